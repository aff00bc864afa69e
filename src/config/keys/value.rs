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

/// Each row has a field type, the type of its key, and the variant that holds its value.
macro_rules! plain_fields {
    ($($type:ty: $kind:ident, $variant:ident;)+) => {$(
        impl FromConfigValue for $type {
            const TYPE: ConfigType = ConfigType::$kind;

            fn from_parsed(parsed: ConfigValue) -> Option<Self> {
                match parsed {
                    ConfigValue::$variant(value) => value.try_into().ok(),
                    _ => None,
                }
            }
        }
    )+};
}

plain_fields! {
    i16: Short, Int;
    i32: Int, Int;
    i64: Long, Int;
    f64: Double, Double;
    bool: Boolean, Boolean;
    String: String, Text;
    Vec<String>: List, List;
}

/// A key of Kafka's type `int`, in milliseconds. One that is declared `as Long` is cut to the same
/// 24 days, so that no deadline overflows.
impl FromConfigValue for Duration {
    const TYPE: ConfigType = ConfigType::Int;
    fn from_parsed(parsed: ConfigValue) -> Option<Self> {
        i64::from_parsed(parsed).map(|count| millis(count.min(i64::from(i32::MAX))))
    }
}

impl FromConfigValue for Secret {
    const TYPE: ConfigType = ConfigType::Password;
    fn from_parsed(parsed: ConfigValue) -> Option<Self> {
        String::from_parsed(parsed).map(Self::new)
    }
}

/// The full name of a Java class. Validation admits only those whose behaviour is built in.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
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
    ($($(#[doc = $doc:literal])+ $name:ident {
        $($(#[doc = $variant_doc:literal])* $variant:ident = $word:literal,)+
    })+) => {$(
        $(#[doc = $doc])+
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $name { $($(#[doc = $variant_doc])* $variant,)+ }

        impl $name {
            pub const NAMES: &'static [&'static str] = &[$($word),+];
        }

        impl FromConfigValue for $name {
            const TYPE: ConfigType = ConfigType::String;
            fn from_parsed(parsed: ConfigValue) -> Option<Self> {
                // The key's validator has decided whether the case matters.
                match String::from_parsed(parsed)? {
                    $(text if text.eq_ignore_ascii_case($word) => Some(Self::$variant),)+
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
    /// `group.consumer.migration.policy`: which online conversions between group types are allowed.
    MigrationPolicy {
        Disabled = "DISABLED",
        /// A consumer group becomes classic when its last consumer-protocol member leaves.
        Downgrade = "DOWNGRADE",
        /// A classic group becomes a consumer group when the first consumer-protocol member joins.
        Upgrade = "UPGRADE",
        Bidirectional = "BIDIRECTIONAL",
    }
    /// `ottla.remote.*.credentials`: whether a node without a key may ask its platform for one.
    StoreCredentials {
        Static = "static",
        Platform = "platform",
    }
    /// `ottla.remote.restore.access`: whose users, ACLs and quotas a restore to a point gets.
    RestoredAccess {
        Newest = "newest",
        Point = "point",
    }
    /// `ottla.remote.s3.checksum`: the checksum that a put carries.
    S3Checksum {
        None = "none",
        Sha256 = "sha256",
        Crc64Nvme = "crc64nvme",
    }
    /// `ottla.remote.s3.encryption`: who manages the key with which S3 encrypts an object.
    S3Encryption {
        None = "none",
        S3 = "sse-s3",
        Kms = "sse-kms",
    }
    /// `ottla.remote.s3.etags`: whether an ETag in `If-Match` has its quotes.
    EtagStyle {
        Quoted = "quoted",
        Bare = "bare",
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
