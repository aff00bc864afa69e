//! The macros behind the key tables. One row declares a typed field with its key name, default,
//! validator, update mode and documentation.

use super::key::{ConfigKey, ConfigValue, DefaultValue};
use super::value::FromConfigValue;
use crate::error::ConfigError;
use crate::static_config::StaticConfig;

/// A source of unparsed config values.
pub(crate) trait RawConfig {
    /// The text of the key `name`, or `None` if it is not set.
    fn raw_value(&self, name: &str) -> Option<&str>;
}

/// Reads the typed value of `key` from `raw`, falling back to its default.
///
/// # Errors
/// Fails if the value is invalid or a required key is not set.
pub(crate) fn read_typed<T: FromConfigValue>(
    key: &ConfigKey,
    raw: &dyn RawConfig,
) -> Result<T, ConfigError> {
    let parsed = match (raw.raw_value(key.name), key.default) {
        (Some(text), _) | (None, DefaultValue::Text(text)) => key.parse(text)?,
        (None, DefaultValue::Null) => ConfigValue::Null,
        (None, DefaultValue::Required) => {
            let name = key.name;
            return Err(ConfigError::rule(format!(
                "Missing required configuration \"{name}\" which has no default value."
            )));
        }
    };
    let value_text = raw.raw_value(key.name).unwrap_or_default();
    T::from_parsed(parsed)
        .ok_or_else(|| ConfigError::invalid_value(key.name, value_text, "Not allowed here"))
}

/// The values of a family when none of its keys is set. `read` is the family's.
pub(crate) fn defaults<T>(read: fn(&dyn RawConfig) -> Result<T, ConfigError>) -> T {
    read(&StaticConfig::default()).unwrap_or_else(|error| {
        let place = concat!(file!(), ":", line!());
        ottla_base::common::broken_invariant(place, "the defaults are valid", &error.to_string())
    })
}

/// Declares a family of broker keys: a struct with a typed field per row, its `KEYS`, and `read`. A
/// row has this form:
///
/// ```text
/// /// Documentation, which DescribeConfigs sends to clients.
/// field: Type [as ConfigType] = "default" | null | required, Validator;
///     key "key.name", dynamic UpdateMode[, internal];
/// ```
///
/// Fields in braces after the family's name have no key; the caller of `read` derives them.
macro_rules! config_keys {
    (
        $(#[doc = $head:literal])+ $family:ident
            $({ $($(#[doc = $derived_doc:literal])+ $derived:ident: $derived_type:ty,)+ })?;
        $(
            $(#[doc = $doc:literal])+
            $field:ident: $type:ty $(as $kind:ident)? = $default:tt, $validator:expr;
                key $name:literal, dynamic $dynamic:ident $(, $internal:ident)?;
        )+
    ) => {
        $(#[doc = $head])+
        #[derive(Debug, Clone, PartialEq)]
        pub struct $family {
            $($(#[doc = $doc])+ pub $field: $type,)+
            $($($(#[doc = $derived_doc])+ pub $derived: $derived_type,)+)?
        }

        impl $family {
            pub const KEYS: &'static [$crate::ConfigKey] = &[
                $($crate::ConfigKey {
                    $(config_type: $crate::ConfigType::$kind,)?
                    ..$crate::keys::table::row!(
                        $type, $name, $default, $validator, $dynamic, None, [$($internal)?],
                        $($doc),+
                    )
                },)+
            ];

            /// Pairs of key name and field name.
            #[cfg(any(test, feature = "testing"))]
            pub(crate) const FIELDS: &'static [(&'static str, &'static str)] =
                &[$(($name, stringify!($field)),)+];

            pub(crate) fn read(
                raw: &dyn $crate::keys::table::RawConfig,
            ) -> Result<Self, $crate::ConfigError> {
                Ok(Self {
                    $($field: {
                        const KEY: $crate::ConfigKey = $crate::ConfigKey {
                            $(config_type: $crate::ConfigType::$kind,)?
                            ..$crate::keys::table::row!(
                                $type, $name, $default, $validator, $dynamic, None, [], $($doc),+
                            )
                        };
                        $crate::keys::table::read_typed(&KEY, raw)?
                    },)+
                    $($($derived: Default::default(),)+)?
                })
            }
        }
    };
}

/// Builds the [`ConfigKey`] of an honoured key.
macro_rules! row {
    (
        $type:ty, $name:expr, $default:tt, $validator:expr, $dynamic:ident, $broker:expr,
        [$($internal:ident)?], $($doc:expr),+
    ) => {
        $crate::ConfigKey {
            name: $name,
            config_type: <$type as $crate::keys::value::FromConfigValue>::TYPE,
            default: $crate::keys::table::default_value!($default),
            validator: { use $crate::keys::key::Validator::*; $validator },
            update_mode: $crate::keys::key::UpdateMode::$dynamic,
            support: $crate::keys::key::KeySupport::Honoured,
            is_internal: $crate::keys::table::is_internal!($($internal)?),
            broker_synonym: $broker,
            doc: concat!($($doc),+),
        }
    };
}

macro_rules! default_value {
    (null) => {
        $crate::keys::key::DefaultValue::Null
    };
    (required) => {
        $crate::keys::key::DefaultValue::Required
    };
    ($text:literal) => {
        $crate::keys::key::DefaultValue::Text($text)
    };
}

/// Expands to whether a row's optional flag is `internal`.
macro_rules! is_internal {
    (internal) => {
        true
    };
    ($($other:ident)?) => {
        false
    };
}

pub(crate) use {config_keys, default_value, is_internal, row};
