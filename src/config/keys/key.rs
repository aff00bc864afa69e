//! The definition of a config key, and the parsing and validation of its values.
//!
//! The error messages match Kafka's `ConfigDef`, because clients and tests depend on them.

use std::collections::BTreeSet;

use super::duration;
use crate::error::ConfigError;
use ottla_base::common::format_java_float;

/// The type of a config value, as in Kafka's `ConfigDef.Type`. The discriminant is `config_type` in
/// DescribeConfigs, where 0 means unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    Class = 8,
    Password = 9,
}

/// The value of a key that is not set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DefaultValue {
    /// The key has no default and must be set.
    Required,
    /// The default is null, which has a meaning of its own.
    Null,
    Text(&'static str),
}

/// A constraint on a value beyond its type.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Validator {
    Any,
    AtLeast(i64),
    Between(i64, i64),
    BetweenDoubles(f64, f64),
    /// A level from 1 to 9, or -1 for the library's default.
    GzipLevel,
    OneOf(&'static [&'static str]),
    OneOfAnyCase(&'static [&'static str]),
    /// A possibly empty list of the given words.
    ListOf(&'static [&'static str]),
    /// A non-empty list of the given words.
    SomeOf(&'static [&'static str]),
    /// Any non-empty list.
    NotEmptyList,
    NotEmpty,
    /// `partition:broker,…` or `*`.
    ThrottledReplicas,
    NodeIds,
    /// `earliest`, `latest`, or `by_duration:` followed by a non-negative ISO 8601 duration.
    ShareOffsetReset,
}

/// Whether a broker key can be changed at run time; Kafka's "update mode".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpdateMode {
    ReadOnly,
    /// Can be changed for individual brokers only.
    PerBroker,
    /// Can be changed for individual brokers, or as a cluster-wide default.
    ClusterWide,
}

/// How Ottla treats one of Kafka's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeySupport {
    Honoured,
    /// The key tunes a part of Kafka that has no counterpart in Ottla.
    NoEffect,
    /// The key belongs to a feature that Ottla does not implement yet.
    NotImplemented,
    /// Ignoring the key would be unsafe, so any non-default value is rejected with this reason.
    Rejected(&'static str),
}

/// The definition of a config key, from one row of a key table.
#[derive(Debug, Clone, Copy)]
pub struct ConfigKey {
    pub name: &'static str,
    pub config_type: ConfigType,
    pub default: DefaultValue,
    pub validator: Validator,
    pub update_mode: UpdateMode,
    pub support: KeySupport,
    /// Whether DescribeConfigs omits the key unless it is set.
    pub is_internal: bool,
    /// For a topic or group key, the broker key that supplies its default.
    pub broker_synonym: Option<&'static str>,
    /// The documentation in DescribeConfigs. For a key that is not honoured, this is the reason.
    pub doc: &'static str,
}

/// A parsed and validated value.
#[derive(Debug, Clone, PartialEq)]
pub enum ConfigValue {
    Null,
    Boolean(bool),
    Int(i64),
    Double(f64),
    Text(String),
    List(Vec<String>),
}

impl ConfigKey {
    pub fn is_dynamic(&self) -> bool {
        self.update_mode != UpdateMode::ReadOnly
    }

    pub fn is_sensitive(&self) -> bool {
        self.config_type == ConfigType::Password
    }

    /// The default as text, or `None` if it is null or the key is required.
    pub fn default_text(&self) -> Option<&'static str> {
        match self.default {
            DefaultValue::Required | DefaultValue::Null => None,
            DefaultValue::Text(text) => Some(text),
        }
    }

    /// Parses and validates `text` as a value of this key. Errors have Kafka's messages.
    pub fn parse(&self, text: &str) -> Result<ConfigValue, ConfigError> {
        let invalid = |value_text: &str, reason: String| {
            let value_text = if self.is_sensitive() { "[hidden]" } else { value_text };
            ConfigError::invalid_value(self.name, value_text, reason)
        };
        let parsed = self.parse_type(text.trim()).map_err(|reason| invalid(text, reason))?;
        match &parsed {
            ConfigValue::List(items) => self.check_list(items)?,
            ConfigValue::Text(text) if self.validator == Validator::ShareOffsetReset => {
                self.check_offset_reset(text)?;
            }
            scalar => {
                self.validator.check(scalar).map_err(|reason| invalid(&scalar.render(), reason))?
            }
        }
        Ok(parsed)
    }

    fn parse_type(&self, text: &str) -> Result<ConfigValue, String> {
        let number = |min: i64, max: i64| match text.parse::<i64>() {
            Ok(value) if (min..=max).contains(&value) => Ok(ConfigValue::Int(value)),
            _ => Err(format!(
                "Not a number of type {}",
                format!("{:?}", self.config_type).to_uppercase()
            )),
        };
        match self.config_type {
            ConfigType::Boolean if text.eq_ignore_ascii_case("true") => {
                Ok(ConfigValue::Boolean(true))
            }
            ConfigType::Boolean if text.eq_ignore_ascii_case("false") => {
                Ok(ConfigValue::Boolean(false))
            }
            ConfigType::Boolean => Err("Expected value to be either true or false".to_owned()),
            ConfigType::Short => number(i16::MIN.into(), i16::MAX.into()),
            ConfigType::Int => number(i32::MIN.into(), i32::MAX.into()),
            ConfigType::Long => number(i64::MIN, i64::MAX),
            ConfigType::Double => match parse_java_double(text) {
                Some(value) => Ok(ConfigValue::Double(value)),
                None => Err("Not a number of type DOUBLE".to_owned()),
            },
            ConfigType::String | ConfigType::Class | ConfigType::Password => {
                Ok(ConfigValue::Text(text.to_owned()))
            }
            ConfigType::List if text.is_empty() => Ok(ConfigValue::List(Vec::new())),
            ConfigType::List => {
                // Kafka removes duplicate entries from all lists except those of throttled
                // replicas.
                let may_repeat = self.validator == Validator::ThrottledReplicas;
                let mut seen = BTreeSet::new();
                let items =
                    text.split(',').map(str::trim).filter(|item| may_repeat || seen.insert(*item));
                Ok(ConfigValue::List(items.map(str::to_owned).collect()))
            }
        }
    }

    fn check_list(&self, items: &[String]) -> Result<(), ConfigError> {
        let name = self.name;
        let allowed: &[&str] = match self.validator {
            Validator::ListOf(allowed) | Validator::SomeOf(allowed) => allowed,
            Validator::ThrottledReplicas => return self.check_throttled(items),
            Validator::NodeIds if items.iter().any(|it| !matches!(it.parse::<i32>(), Ok(0..))) => {
                let reason = "Value must be node ids, separated by commas".to_owned();
                return Err(ConfigError::invalid_value(self.name, &items.join(","), reason));
            }
            _ => &[],
        };
        if items.is_empty()
            && matches!(self.validator, Validator::SomeOf(_) | Validator::NotEmptyList)
        {
            let valid_values = match allowed {
                [] => "any non-empty value".to_owned(),
                allowed => format!("[{}]", allowed.join(", ")),
            };
            return Err(ConfigError::rule(format!(
                "Configuration '{name}' must not be empty. Valid values include: {valid_values}"
            )));
        }
        if items.iter().any(String::is_empty) {
            let reason = format!("Configuration '{name}' values must not be empty.");
            return Err(ConfigError::rule(reason));
        }
        match items.iter().find(|item| !allowed.is_empty() && !allowed.contains(&item.as_str())) {
            Some(item) => {
                let reason = format!("String must be one of: {}", allowed.join(", "));
                Err(ConfigError::invalid_value(name, item, reason))
            }
            None => Ok(()),
        }
    }

    fn check_offset_reset(&self, text: &str) -> Result<(), ConfigError> {
        let is_duration = |span: &str| duration::parse(span).is_some_and(|it| !it.is_negative());
        if matches!(text, "earliest" | "latest")
            || text.strip_prefix("by_duration:").is_some_and(is_duration)
        {
            return Ok(());
        }
        let name = self.name;
        let reason = format!(
            "Invalid value `{text}` for configuration {name}. The value must be either \
             'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'."
        );
        Err(ConfigError::invalid_value(name, text, reason))
    }

    fn check_throttled(&self, items: &[String]) -> Result<(), ConfigError> {
        let is_number = |s: &str| !s.is_empty() && s.bytes().all(|byte| byte.is_ascii_digit());
        let is_pair = |item: &String| {
            item.split_once(':').is_some_and(|(left, right)| is_number(left) && is_number(right))
        };
        if items.iter().all(|item| item.is_empty() || is_pair(item)) || items.concat() == "*" {
            return Ok(());
        }
        let name = self.name;
        let reason = format!(
            "{name} must be the literal '*' or a list of replicas in the following format: \
             [partitionId]:[brokerId],[partitionId]:[brokerId],..."
        );
        Err(ConfigError::invalid_value(name, &format!("[{}]", items.join(", ")), reason))
    }
}

impl Validator {
    fn check(&self, parsed: &ConfigValue) -> Result<(), String> {
        let at_least = |min: &dyn std::fmt::Display| format!("Value must be at least {min}");
        let at_most = |max: &dyn std::fmt::Display| format!("Value must be no more than {max}");
        let reason = match (*self, parsed) {
            (Self::AtLeast(min) | Self::Between(min, _), ConfigValue::Int(value))
                if *value < min =>
            {
                at_least(&min)
            }
            (Self::Between(_, max), ConfigValue::Int(value)) if *value > max => at_most(&max),
            (Self::BetweenDoubles(min, _), ConfigValue::Double(value)) if *value < min => {
                at_least(&min)
            }
            // NaN fails both comparisons, so it needs an explicit check.
            (Self::BetweenDoubles(_, max), ConfigValue::Double(value))
                if *value > max || value.is_nan() =>
            {
                at_most(&max)
            }
            (Self::GzipLevel, ConfigValue::Int(value)) if !matches!(value, -1 | 1..=9) => {
                "Value must be between 1 and 9 or equal to -1".to_owned()
            }
            (Self::OneOf(allowed), ConfigValue::Text(text))
                if !allowed.contains(&text.as_str()) =>
            {
                format!("String must be one of: {}", allowed.join(", "))
            }
            (Self::OneOfAnyCase(allowed), ConfigValue::Text(text))
                if !allowed.iter().any(|word| word.eq_ignore_ascii_case(text)) =>
            {
                format!("String must be one of (case insensitive): {}", allowed.join(", "))
            }
            (Self::NotEmpty, ConfigValue::Text(text)) if text.is_empty() => {
                "String must be non-empty".to_owned()
            }
            _ => return Ok(()),
        };
        Err(reason)
    }
}

impl ConfigValue {
    /// Formats the value as DescribeConfigs does. Null becomes the empty string, so callers that
    /// care must check for it first.
    pub fn render(&self) -> String {
        match self {
            Self::Null => String::new(),
            Self::Boolean(value) => value.to_string(),
            Self::Int(value) => value.to_string(),
            Self::Double(value) => format_java_float(*value),
            Self::Text(text) => text.clone(),
            Self::List(items) => items.join(","),
        }
    }
}

/// Parses a double like Java, which allows a type suffix and only the spellings `NaN` and
/// `Infinity`.
fn parse_java_double(text: &str) -> Option<f64> {
    if text.ends_with("NaN") || text.ends_with("Infinity") {
        return text.parse().ok();
    }
    let number = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
    number.parse().ok().filter(|_| number.contains(|c: char| c.is_ascii_digit()))
}
