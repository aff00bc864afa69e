//! Converts validated values to the Rust types of config fields.

use std::time::Duration;

use super::key::{ConfigType, ConfigValue};
use ottla_base::common::{Secret, millis};

/// A Rust type that a config field may have.
pub trait FromConfigValue: Sized {
    const TYPE: ConfigType;
    /// Returns `None` only if the key's row allows a value that the type cannot represent. That is
    /// a bug in the table, which the test that reads every default detects.
    fn from_parsed(parsed: ConfigValue) -> Option<Self>;
}

macro_rules! integer_fields {
    ($($type:ty = $kind:ident)+) => {$(
        impl FromConfigValue for $type {
            const TYPE: ConfigType = ConfigType::$kind;
            fn from_parsed(parsed: ConfigValue) -> Option<Self> {
                match parsed {
                    ConfigValue::Int(value) => value.try_into().ok(),
                    _ => None,
                }
            }
        }
    )+};
}

integer_fields! { i16 = Short i32 = Int i64 = Long }

/// A key of Kafka's type `int`, in milliseconds.
impl FromConfigValue for Duration {
    const TYPE: ConfigType = ConfigType::Int;
    fn from_parsed(parsed: ConfigValue) -> Option<Self> {
        i32::from_parsed(parsed).map(millis)
    }
}

impl FromConfigValue for f64 {
    const TYPE: ConfigType = ConfigType::Double;
    fn from_parsed(parsed: ConfigValue) -> Option<Self> {
        match parsed {
            ConfigValue::Double(value) => Some(value),
            _ => None,
        }
    }
}

impl FromConfigValue for bool {
    const TYPE: ConfigType = ConfigType::Boolean;
    fn from_parsed(parsed: ConfigValue) -> Option<Self> {
        match parsed {
            ConfigValue::Boolean(value) => Some(value),
            _ => None,
        }
    }
}

impl FromConfigValue for String {
    const TYPE: ConfigType = ConfigType::String;
    fn from_parsed(parsed: ConfigValue) -> Option<Self> {
        match parsed {
            ConfigValue::Text(text) => Some(text),
            _ => None,
        }
    }
}

impl FromConfigValue for Secret {
    const TYPE: ConfigType = ConfigType::Password;
    fn from_parsed(parsed: ConfigValue) -> Option<Self> {
        String::from_parsed(parsed).map(Self::new)
    }
}

/// The full name of a Java class. Validation admits only those whose behaviour is built in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassName(String);

impl ClassName {
    /// The name without its package.
    pub fn simple_name(&self) -> &str {
        self.0.rsplit('.').next().unwrap_or_default()
    }
}

impl FromConfigValue for ClassName {
    const TYPE: ConfigType = ConfigType::Class;
    fn from_parsed(parsed: ConfigValue) -> Option<Self> {
        String::from_parsed(parsed).map(Self)
    }
}

impl FromConfigValue for Vec<String> {
    const TYPE: ConfigType = ConfigType::List;
    fn from_parsed(parsed: ConfigValue) -> Option<Self> {
        match parsed {
            ConfigValue::List(items) => Some(items),
            _ => None,
        }
    }
}

impl<T: FromConfigValue> FromConfigValue for Option<T> {
    const TYPE: ConfigType = T::TYPE;
    fn from_parsed(parsed: ConfigValue) -> Option<Self> {
        match parsed {
            ConfigValue::Null => Some(None),
            parsed => T::from_parsed(parsed).map(Some),
        }
    }
}

macro_rules! string_enums {
    ($($(#[doc = $doc:literal])+ $name:ident { $($variant:ident = $word:literal,)+ })+) => {$(
        $(#[doc = $doc])+
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $name { $($variant,)+ }

        impl $name {
            pub const NAMES: &'static [&'static str] = &[$($word),+];
        }

        impl FromConfigValue for $name {
            const TYPE: ConfigType = ConfigType::String;
            fn from_parsed(parsed: ConfigValue) -> Option<Self> {
                match parsed {
                    ConfigValue::Text(text) => match text.as_str() {
                        $($word => Some(Self::$variant),)+
                        _ => None,
                    },
                    _ => None,
                }
            }
        }
    )+};
}

string_enums! {
    /// `compression.type`: the codec that batches are stored with. The order is that of Kafka's
    /// error message.
    CompressionType {
        Uncompressed = "uncompressed",
        Zstd = "zstd",
        Lz4 = "lz4",
        Snappy = "snappy",
        Gzip = "gzip",
        Producer = "producer",
    }
    /// `message.timestamp.type`: whether the producer or the broker sets a record's timestamp.
    TimestampType {
        CreateTime = "CreateTime",
        LogAppendTime = "LogAppendTime",
    }
    /// `ssl.client.auth`: whether a client must, may or does not show a certificate.
    ClientAuth {
        Required = "required",
        Requested = "requested",
        None = "none",
    }
}

/// `cleanup.policy`. With neither flag set, records are retained forever.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanupPolicy {
    pub delete: bool,
    pub compact: bool,
}

impl CleanupPolicy {
    pub const NAMES: &'static [&'static str] = &["compact", "delete"];
}

impl FromConfigValue for CleanupPolicy {
    const TYPE: ConfigType = ConfigType::List;
    fn from_parsed(parsed: ConfigValue) -> Option<Self> {
        let items = Vec::from_parsed(parsed)?;
        let has = |word: &str| items.iter().any(|item| item == word);
        Some(Self { delete: has("delete"), compact: has("compact") })
    }
}

/// `group.consumer.migration.policy`: which online conversions between group types are allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MigrationPolicy {
    Disabled,
    /// A consumer group becomes classic when its last consumer-protocol member leaves.
    Downgrade,
    /// A classic group becomes a consumer group when the first consumer-protocol member joins.
    Upgrade,
    Bidirectional,
}

impl MigrationPolicy {
    /// The case-insensitive names, in the order of Kafka's error message.
    pub const NAMES: &'static [&'static str] =
        &["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"];
}

impl FromConfigValue for MigrationPolicy {
    const TYPE: ConfigType = ConfigType::String;
    fn from_parsed(parsed: ConfigValue) -> Option<Self> {
        let text = String::from_parsed(parsed)?;
        let index = Self::NAMES.iter().position(|word| word.eq_ignore_ascii_case(&text))?;
        [Self::Disabled, Self::Downgrade, Self::Upgrade, Self::Bidirectional].get(index).copied()
    }
}
