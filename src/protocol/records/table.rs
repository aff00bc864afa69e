//! The macro that declares a family of a coordinator's records.

/// Declares each record type by its id, variant, key and value. All of them use version 0.
macro_rules! coordinator_records {
    ($family:ident; $($(#[$doc:meta])* $kind:literal $name:ident($key:ident, $value:ident);)*) => {
        /// A value of `None` is a tombstone.
        #[derive(Debug, Clone, PartialEq)]
        pub enum $family {
            $($(#[$doc])* $name($key, Option<$value>),)*
        }

        impl $family {
            /// Encodes the key and value of the log record.
            ///
            /// # Errors
            /// A field is too long.
            pub fn encode(
                &self,
            ) -> Result<(bytes::Bytes, Option<bytes::Bytes>), $crate::wire::EncodeError> {
                match self {
                    $(Self::$name(key, value) => super::group::encode_record($kind, key, value, 0),)*
                }
            }

            /// Returns `None` if the record's type does not belong to this family.
            ///
            /// # Errors
            /// The record is corrupt, or its value has a version above 0.
            pub fn decode(
                key: &[u8],
                value: Option<&[u8]>,
            ) -> Result<Option<Self>, $crate::wire::DecodeError> {
                use super::group::{decode_value, split_prefix};
                use $crate::wire::MessageCodec;
                Ok(match key.first_chunk().copied().map(i16::from_be_bytes) {
                    $(Some($kind) => Some(Self::$name(
                        $key::decode(&mut split_prefix(key)?.0, 0)?,
                        decode_value(value.map(split_prefix).transpose()?)?,
                    )),)*
                    _ => None,
                })
            }
        }

        #[cfg(any(test, feature = "testing"))]
        pub(crate) const MESSAGES: &[&$crate::schema::MessageSchema] = {
            use $crate::schema::HasMessageSchema;
            &[$(&$key::MESSAGE, &$value::MESSAGE,)*]
        };

        /// The key and value schemas of the record type `kind`.
        pub fn schemas_for_type(kind: i16) -> Option<super::RecordSchemas> {
            match kind {
                $($kind => Some(super::RecordSchemas::new::<$key, $value>()),)*
                _ => None,
            }
        }
    };
}

pub(super) use coordinator_records;
