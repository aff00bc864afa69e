//! The macros that declare the schema table.
//!
//! - `messages!` declares schemas together with their Rust structs and codecs.
//! - `schemas!` declares only schemas, for structs of the kafka-protocol library.
//!
//! A struct with a version range is a top-level message. A struct without one is part of the
//! message above it. Each line declares one field:
//!
//! ```text
//! name: type, "versions" [, null "versions"] [, tag number] [= default];
//! ```
//!
//! Versions use the notation of Kafka's schema files (`"3+"`, `"0-12"`, `"4"`). A type is one of:
//!
//! - Kafka's `bool int8 int16 uint16 int32 int64 float64 uuid string bytes records`;
//! - the name of a struct, or `[type]` for an array;
//! - `text`, an owned string for records that outlive their batch (`string` is a slice of the
//!   frame);
//! - `secret`, bytes that `Debug` does not show;
//! - `stored`, the records of a response, which may be sent directly from their file.
//!
//! A field with `null` is an `Option`. Without an explicit default a field has its type's default,
//! wrapped in `Some` if it is nullable, as in Kafka.

/// Declares messages with their schemas, structs and codecs.
macro_rules! messages {
    ($(
        $(#[$doc:meta])*
        struct $name:ident $($versions:literal flexible $flexible:literal)? { $($fields:tt)* }
    )+) => {$(
        $crate::protocol::dsl::define_struct! { $(#[$doc])* $name { $($fields)* } }
        $crate::protocol::dsl::describe! { own $name { $($fields)* } }
        $(
            $crate::protocol::dsl::describe! { message $name $versions $flexible }
            $crate::protocol::dsl::impl_message_codec! { $name }
        )?
    )+};
}

/// Declares the schemas of the structs in one module of kafka-protocol.
macro_rules! schemas {
    ($module:ident: $(
        struct $name:ident $($versions:literal flexible $flexible:literal)? { $($fields:tt)* }
    )+) => {
        mod $module {
            use kafka_protocol::messages::$module::*;
            $(
                $crate::protocol::dsl::describe! { library $name { $($fields)* } }
                $($crate::protocol::dsl::describe! { message $name $versions $flexible })?
            )+
        }
    };
}

/// Defines a struct and implements `Default` and `WireValue` for it.
macro_rules! define_struct {
    ($(#[$doc:meta])* $name:ident { $(
        $field:ident: $kind:tt, $versions:literal
            $(, null $null:literal)? $(, tag $tag:literal)? $(= $default:expr)?;
    )* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq)]
        pub struct $name {
            $(pub $field: $crate::protocol::dsl::rust_type!($kind $(, null $null)?),)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $($field: $crate::protocol::dsl::default_value!(
                        $(null $null)? $(= $default)?
                    ),)*
                }
            }
        }

        impl $crate::protocol::codec::WireValue for $name {
            fn read(
                bytes: &mut bytes::Bytes,
                format: $crate::protocol::codec::WireFormat,
            ) -> Result<Self, $crate::protocol::wire::DecodeError> {
                use $crate::protocol::codec;
                let mut this = Self::default();
                let _fields = &mut this; // unused if the struct has no fields
                $({
                    const FIELD: &$crate::protocol::schema::Field = &$crate::protocol::dsl::field!(
                        $field: $kind, $versions $(, null $null)? $(, tag $tag)?
                    );
                    if FIELD.is_untagged_in(format.version) {
                        _fields.$field = codec::read_field(bytes, format, FIELD)?;
                    }
                })*
                if format.flexible {
                    codec::read_tagged_fields(bytes, |_tag, _value| {
                        $({
                            const FIELD: &$crate::protocol::schema::Field = &$crate::protocol::dsl::field!(
                                $field: $kind, $versions $(, null $null)? $(, tag $tag)?
                            );
                            if FIELD.is_tagged_as(_tag, format.version) {
                                _fields.$field = codec::read_field(_value, format, FIELD)?;
                            }
                        })*
                        Ok(())
                    })?;
                }
                Ok(this)
            }

            fn write<O: $crate::protocol::wire::WireOutput>(
                &self,
                out: &mut O,
                format: $crate::protocol::codec::WireFormat,
            ) -> Result<(), $crate::protocol::wire::EncodeError> {
                use $crate::protocol::codec;
                let mut _tagged = codec::TaggedFieldWriter::new();
                $({
                    const FIELD: &$crate::protocol::schema::Field = &$crate::protocol::dsl::field!(
                        $field: $kind, $versions $(, null $null)? $(, tag $tag)?
                    );
                    if FIELD.is_untagged_in(format.version) {
                        codec::write_field(&self.$field, out, format, FIELD)?;
                    } else if FIELD.tag.is_some() && FIELD.versions.contains(format.version) {
                        let default = $crate::protocol::dsl::default_value!(
                            $(null $null)? $(= $default)?
                        );
                        _tagged.write(&self.$field, default, format, FIELD)?;
                    }
                })*
                if format.flexible {
                    _tagged.finish(out);
                }
                Ok(())
            }

            fn read_nullable(
                bytes: &mut bytes::Bytes,
                format: $crate::protocol::codec::WireFormat,
            ) -> Result<Option<Self>, $crate::protocol::wire::DecodeError> {
                $crate::protocol::codec::read_nullable_struct(bytes, format)
            }

            fn write_nullable<O: $crate::protocol::wire::WireOutput>(
                value: Option<&Self>,
                out: &mut O,
                format: $crate::protocol::codec::WireFormat,
            ) -> Result<(), $crate::protocol::wire::EncodeError> {
                $crate::protocol::codec::write_nullable_struct(value, out, format)
            }
        }
    };
}

/// Implements `MessageCodec` for a top-level message.
macro_rules! impl_message_codec {
    ($name:ident) => {
        impl $crate::protocol::wire::MessageCodec for $name {
            fn decode(
                bytes: &mut bytes::Bytes,
                version: i16,
            ) -> Result<Self, $crate::protocol::wire::DecodeError> {
                $crate::protocol::codec::decode_message(bytes, version)
            }

            fn encode<O: $crate::protocol::wire::WireOutput>(
                &self,
                out: &mut O,
                version: i16,
            ) -> Result<(), $crate::protocol::wire::EncodeError> {
                $crate::protocol::codec::encode_message(self, out, version)
            }
        }
    };
}

/// Implements the schema traits for a struct with our `own` codec, for a struct of the `library`,
/// or for a top-level `message`.
macro_rules! describe {
    (own $name:ident $fields:tt) => {
        $crate::protocol::dsl::describe! { @struct $name $fields false }
    };
    (library $name:ident $fields:tt) => {
        $crate::protocol::dsl::describe! { @struct $name $fields true }
    };
    (message $name:ident $versions:literal $flexible:literal) => {
        impl $crate::protocol::schema::HasMessageSchema for $name {
            const MESSAGE: $crate::protocol::schema::MessageSchema = $crate::protocol::schema::MessageSchema {
                schema: &<$name as $crate::protocol::schema::HasSchema>::SCHEMA,
                versions: $crate::protocol::schema::Versions::parse($versions),
                flexible: $crate::protocol::schema::Versions::parse($flexible),
            };
        }
    };
    (@struct $name:ident { $(
        $field:ident: $kind:tt, $versions:literal
            $(, null $null:literal)? $(, tag $tag:literal)? $(= $default:expr)?;
    )* } $uses_library_codec:literal) => {
        impl $crate::protocol::schema::HasSchema for $name {
            const SCHEMA: $crate::protocol::schema::Schema = $crate::protocol::schema::Schema {
                name: stringify!($name),
                fields: &[$($crate::protocol::dsl::field!(
                    $field: $kind, $versions $(, null $null)? $(, tag $tag)? $(= $default)?
                ),)*],
                decoded_bytes: size_of::<$name>(),
                uses_library_codec: $uses_library_codec,
            };
        }

        impl $crate::protocol::error_codes::ErrorCodes for $name {
            #[inline]
            fn error_codes(&self, _version: i16, _visit: &mut impl FnMut(i16)) {
                $(if const { $crate::protocol::schema::Versions::parse($versions) }.contains(_version) {
                    $crate::protocol::error_codes::visit_field_error_codes!(
                        $field $kind, self.$field, _version, _visit
                    );
                })*
            }
        }
    };
}

/// Expands to a [`Field`](crate::protocol::schema::Field).
macro_rules! field {
    ($name:ident: $kind:tt, $versions:literal
        $(, null $null:literal)? $(, tag $tag:literal)? $(= $default:expr)?) => {
        $crate::protocol::schema::Field {
            name: stringify!($name),
            kind: $crate::protocol::dsl::kind!($kind),
            versions: $crate::protocol::schema::Versions::parse($versions),
            nullable: $crate::protocol::schema::Versions::parse(
                $crate::protocol::dsl::or!("none" $(, $null)?)
            ),
            tag: $crate::protocol::dsl::or!(None $(, Some($tag))?),
            #[cfg(any(test, feature = "internals"))]
            default: $crate::protocol::dsl::or!("" $(, stringify!($default))?),
        }
    };
}

/// Expands to the Rust type of a field, which is an `Option` if `null` follows the type.
macro_rules! rust_type {
    ($kind:tt, null $versions:literal) => { Option<$crate::protocol::dsl::rust_type!($kind)> };
    (int8) => { i8 };
    (int16) => { i16 };
    (uint16) => { u16 };
    (int32) => { i32 };
    (int64) => { i64 };
    (float64) => { f64 };
    (uuid) => { uuid::Uuid };
    (string) => { $crate::protocol::StrBytes };
    (text) => { std::sync::Arc<str> };
    (bytes) => { bytes::Bytes };
    (secret) => { $crate::protocol::wire::SecretBytes };
    (records) => { bytes::Bytes };
    (stored) => { $crate::protocol::wire::ResponseRecords };
    ([$element:ident]) => { Vec<$crate::protocol::dsl::rust_type!($element)> };
    ($name:ident) => { $name };
}

/// Expands to the [`FieldType`](crate::protocol::schema::FieldType) of a field.
macro_rules! kind {
    (bool) => {
        $crate::protocol::schema::FieldType::Bool
    };
    (int8) => {
        $crate::protocol::schema::FieldType::Int8
    };
    (int16) => {
        $crate::protocol::schema::FieldType::Int16
    };
    (uint16) => {
        $crate::protocol::schema::FieldType::Uint16
    };
    (int32) => {
        $crate::protocol::schema::FieldType::Int32
    };
    (int64) => {
        $crate::protocol::schema::FieldType::Int64
    };
    (float64) => {
        $crate::protocol::schema::FieldType::Float64
    };
    (uuid) => {
        $crate::protocol::schema::FieldType::Uuid
    };
    (string) => {
        $crate::protocol::schema::FieldType::String
    };
    (text) => {
        $crate::protocol::schema::FieldType::String
    };
    (bytes) => {
        $crate::protocol::schema::FieldType::Bytes
    };
    (secret) => {
        $crate::protocol::schema::FieldType::Bytes
    };
    (records) => {
        $crate::protocol::schema::FieldType::Records
    };
    (stored) => {
        $crate::protocol::schema::FieldType::Records
    };
    ([$element:ident]) => {
        $crate::protocol::schema::FieldType::Array(&$crate::protocol::dsl::kind!($element))
    };
    ($name:ident) => {
        $crate::protocol::schema::FieldType::Struct(
            &<$name as $crate::protocol::schema::HasSchema>::SCHEMA,
        )
    };
}

/// Expands to the default value of a field.
macro_rules! default_value {
    ($(null $null:literal)? = $default:expr) => {
        $default
    };
    (null $null:literal) => {
        Some(Default::default())
    };
    () => {
        Default::default()
    };
}

/// Expands to the second argument if there is one, and otherwise to the first.
macro_rules! or {
    ($first:expr) => {
        $first
    };
    ($first:expr, $second:expr) => {
        $second
    };
}

pub(crate) use {
    default_value, define_struct, describe, field, impl_message_codec, kind, messages, or,
    rust_type, schemas,
};
