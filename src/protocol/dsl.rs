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
        $crate::dsl::define_struct! { $(#[$doc])* $name { $($fields)* } }
        $crate::dsl::describe! { own $name { $($fields)* } }
        $($crate::dsl::describe! { message $name $versions $flexible })?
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
                $crate::dsl::describe! { library $name { $($fields)* } }
                $($crate::dsl::describe! { message $name $versions $flexible })?
            )+
        }
    };
}

/// Defines a struct with `with_…` methods like kafka-protocol's, and implements `Default` and
/// `WireValue` for it.
macro_rules! define_struct {
    ($(#[$doc:meta])* $name:ident { $(
        $field:ident: $kind:tt, $versions:literal
            $(, null $null:literal)? $(, tag $tag:literal)? $(= $default:expr)?;
    )* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq)]
        pub struct $name {
            $(pub $field: $crate::dsl::rust_type!($kind $(, null $null)?),)*
        }

        impl $name {
            pastey::paste! {$(
                #[inline]
                pub fn [<with_ $field>](
                    mut self,
                    value: $crate::dsl::rust_type!($kind $(, null $null)?),
                ) -> Self {
                    self.$field = value;
                    self
                }
            )*}
        }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $($field: $crate::dsl::default_value!(
                        $(null $null)? $(= $default)?
                    ),)*
                }
            }
        }

        // Each field's schema has the field's name, so that the codec need not expand it again.
        impl $crate::codec::FieldsOf<$name> {
            $(const fn $field() -> &'static $crate::schema::Field {
                const { &$crate::dsl::field!($field: $kind, $versions $(, null $null)? $(, tag $tag)?) }
            })*
        }

        impl $crate::codec::WireValue for $name {
            #[inline]
            fn read(
                bytes: &mut bytes::Bytes,
                format: $crate::codec::WireFormat,
            ) -> Result<Self, $crate::wire::DecodeError> {
                use $crate::codec;
                let mut this = Self::default();
                let _fields = &mut this; // unused if the struct has no fields
                $({
                    let field = const { codec::FieldsOf::<$name>::$field() };
                    if field.is_untagged_in(format.version) {
                        _fields.$field = codec::read_field(bytes, format, field)?;
                    }
                })*
                if format.flexible {
                    codec::read_tagged_fields(bytes, |_tag, _value| {
                        $($crate::dsl::if_tagged!($($tag)? {
                            let field = const { codec::FieldsOf::<$name>::$field() };
                            if field.is_tagged_as(_tag, format.version) {
                                _fields.$field = codec::read_field(_value, format, field)?;
                            }
                        });)*
                        Ok(())
                    })?;
                }
                Ok(this)
            }

            fn write<O: $crate::wire::WireOutput>(
                &self,
                out: &mut O,
                format: $crate::codec::WireFormat,
            ) -> Result<(), $crate::wire::EncodeError> {
                use $crate::codec;
                let mut _tagged = codec::TaggedFieldWriter::default();
                $({
                    let field = const { codec::FieldsOf::<$name>::$field() };
                    if field.is_untagged_in(format.version) {
                        codec::write_field(&self.$field, out, format, field)?;
                    }
                    $crate::dsl::if_tagged!($($tag)? {
                        if field.versions.contains(format.version) {
                            let default = $crate::dsl::default_value!(
                                $(null $null)? $(= $default)?
                            );
                            _tagged.write(&self.$field, default, format, field)?;
                        }
                    });
                })*
                if format.flexible {
                    _tagged.finish(out);
                }
                Ok(())
            }

            #[inline]
            fn read_nullable(
                bytes: &mut bytes::Bytes,
                format: $crate::codec::WireFormat,
            ) -> Result<Option<Self>, $crate::wire::DecodeError> {
                $crate::codec::read_nullable_struct(bytes, format)
            }

            fn write_nullable<O: $crate::wire::WireOutput>(
                value: Option<&Self>,
                out: &mut O,
                format: $crate::codec::WireFormat,
            ) -> Result<(), $crate::wire::EncodeError> {
                $crate::codec::write_nullable_struct(value, out, format)
            }
        }
    };
}

/// Expands to the block if a tag precedes it. Few fields have one, and the compiler would check and
/// instantiate the dead code of all others.
macro_rules! if_tagged {
    ($tag:literal $code:tt) => {
        $code
    };
    ($code:tt) => {};
}

/// Implements the schema traits for a struct with our `own` codec, for a struct of the `library`,
/// or for a top-level `message`.
macro_rules! describe {
    (own $name:ident $fields:tt) => {
        $crate::dsl::describe! { @struct $name $fields false }
    };
    (library $name:ident $fields:tt) => {
        $crate::dsl::describe! { @struct $name $fields true }
    };
    (message $name:ident $versions:literal $flexible:literal) => {
        impl $crate::schema::HasMessageSchema for $name {
            const MESSAGE: $crate::schema::MessageSchema = $crate::schema::MessageSchema {
                schema: &<$name as $crate::schema::HasSchema>::SCHEMA,
                versions: $crate::schema::Versions::parse($versions),
                flexible: $crate::schema::Versions::parse($flexible),
            };
        }
    };
    (@struct $name:ident { $(
        $field:ident: $kind:tt, $versions:literal
            $(, null $null:literal)? $(, tag $tag:literal)? $(= $default:expr)?;
    )* } $uses_library_codec:literal) => {
        impl $crate::schema::HasSchema for $name {
            const SCHEMA: $crate::schema::Schema = $crate::schema::Schema {
                name: stringify!($name),
                fields: &[$($crate::dsl::field!(
                    $field: $kind, $versions $(, null $null)? $(, tag $tag)? $(= $default)?
                ),)*],
                decoded_bytes: size_of::<$name>(),
                uses_library_codec: $uses_library_codec,
            };
        }

        impl $crate::wire::ThrottleField for $name {
            $($crate::dsl::throttle_field! { $field })*
        }

        impl $crate::error_codes::ErrorCodes for $name {
            #[inline]
            fn error_codes(&self, _version: i16, _visit: &mut impl FnMut(i16)) {
                $($crate::error_codes::visit_field_error_codes!(
                    $field $kind, $versions, self.$field, _version, _visit
                );)*
            }
        }
    };
}

/// Expands to the method of `ThrottleField` if this is that field.
macro_rules! throttle_field {
    (throttle_time_ms) => {
        fn throttle_time_ms(&mut self) -> Option<&mut i32> {
            Some(&mut self.throttle_time_ms)
        }
    };
    ($other:ident) => {};
}

/// Expands to a [`Field`](crate::schema::Field).
macro_rules! field {
    ($name:ident: $kind:tt, $versions:literal
        $(, null $null:literal)? $(, tag $tag:literal)? $(= $default:expr)?) => {
        $crate::schema::Field {
            name: stringify!($name),
            kind: $crate::dsl::kind!($kind),
            versions: $crate::schema::Versions::parse($versions),
            nullable: $crate::schema::Versions::parse(
                $crate::dsl::or!("none" $(, $null)?)
            ),
            tag: $crate::dsl::or!(None $(, Some($tag))?),
            is_copied: $crate::dsl::is_text(stringify!($kind)),
            #[cfg(any(test, feature = "testing"))]
            default: $crate::dsl::or!("" $(, stringify!($default))?),
        }
    };
}

pub(crate) const fn is_text(kind: &str) -> bool {
    matches!(kind.as_bytes(), b"text" | b"[text]")
}

/// Expands to the Rust type of a field, which is an `Option` if `null` follows the type.
macro_rules! rust_type {
    ($kind:tt, null $versions:literal) => { Option<$crate::dsl::rust_type!($kind)> };
    (int8) => { i8 };
    (int16) => { i16 };
    (uint16) => { u16 };
    (int32) => { i32 };
    (int64) => { i64 };
    (float64) => { f64 };
    (uuid) => { uuid::Uuid };
    (string) => { $crate::StrBytes };
    (text) => { std::sync::Arc<str> };
    (bytes) => { bytes::Bytes };
    (secret) => { $crate::wire::SecretBytes };
    (records) => { bytes::Bytes };
    (stored) => { $crate::wire::ResponseRecords };
    ([$element:ident]) => { Vec<$crate::dsl::rust_type!($element)> };
    ($name:ident) => { $name };
}

/// Expands to the [`FieldType`](crate::schema::FieldType) of a field.
macro_rules! kind {
    (bool) => {
        $crate::schema::FieldType::Bool
    };
    (int8) => {
        $crate::schema::FieldType::Int8
    };
    (int16) => {
        $crate::schema::FieldType::Int16
    };
    (uint16) => {
        $crate::schema::FieldType::Uint16
    };
    (int32) => {
        $crate::schema::FieldType::Int32
    };
    (int64) => {
        $crate::schema::FieldType::Int64
    };
    (float64) => {
        $crate::schema::FieldType::Float64
    };
    (uuid) => {
        $crate::schema::FieldType::Uuid
    };
    (string) => {
        $crate::schema::FieldType::String
    };
    (text) => {
        $crate::schema::FieldType::String
    };
    (bytes) => {
        $crate::schema::FieldType::Bytes
    };
    (secret) => {
        $crate::schema::FieldType::Bytes
    };
    (records) => {
        $crate::schema::FieldType::Records
    };
    (stored) => {
        $crate::schema::FieldType::Records
    };
    ([$element:ident]) => {
        $crate::schema::FieldType::Array(&$crate::dsl::kind!($element))
    };
    ($name:ident) => {
        $crate::schema::FieldType::Struct(&<$name as $crate::schema::HasSchema>::SCHEMA)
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
    default_value, define_struct, describe, field, if_tagged, kind, messages, or, rust_type,
    schemas, throttle_field,
};
