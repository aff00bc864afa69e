//! The error type of configuration parsing and validation.

use std::fmt::Display;

use super::broker_key;
use super::static_config::ConfigOrigin;
use ottla_base::common::{EncodingError, Failure, hide_in_value, hide_secrets};

/// An invalid broker, topic or group configuration.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
pub enum ConfigError {
    /// The value is invalid for its key. The message is Kafka's.
    #[error(
        "Invalid value {} for configuration {name}: {}",
        hide_in_value(value),
        hide_secrets(&reason.replace(value.as_str(), &hide_in_value(value)))
    )]
    InvalidValue { name: String, value: String, reason: String },
    /// This type of resource has no such key. The message is Kafka's.
    #[error("Unknown {resource} config name: {}", hide_secrets(name))]
    UnknownName { resource: &'static str, name: String },
    /// Another rule is violated: for example, values conflict or a required key is missing. The
    /// message is Kafka's if Kafka has the same rule.
    #[error("{}", hide_secrets(reason))]
    Rule { reason: String, hint: Option<String> },
    /// An error in the static configuration, with the place where the offending value was set.
    #[error("{error}")]
    WithOrigin { error: Box<ConfigError>, origin: ConfigOrigin },
}

impl ConfigError {
    pub(crate) fn invalid_value(name: &str, value: &str, reason: impl Into<String>) -> Self {
        Self::InvalidValue { name: name.to_owned(), value: value.to_owned(), reason: reason.into() }
    }

    pub(crate) fn rule(reason: impl Into<String>) -> Self {
        Self::Rule { reason: reason.into(), hint: None }
    }

    pub(crate) fn encoding(path: &str, error: EncodingError) -> Self {
        Self::rule(format!("{path}: {error}"))
    }

    pub fn rule_with_hint(reason: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Rule { reason: reason.into(), hint: Some(hint.into()) }
    }

    pub fn with_origin(self, origin: &ConfigOrigin) -> Self {
        match self {
            Self::WithOrigin { .. } => self,
            error => Self::WithOrigin { error: Box::new(error), origin: origin.clone() },
        }
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        let usage = |message: &dyn Display, hint: Option<String>| {
            hint.into_iter().fold(Self::usage(message), Self::hint)
        };
        match error {
            ConfigError::WithOrigin { error, origin } => Self::from(*error).at(origin),
            ConfigError::Rule { reason, hint } => usage(&reason, hint),
            ConfigError::InvalidValue { .. } => usage(&error, value_hint(&error)),
            other => Self::usage(other),
        }
    }
}

/// Describes the setting that has an invalid value, including its default.
fn value_hint(error: &ConfigError) -> Option<String> {
    let ConfigError::InvalidValue { name, .. } = error else { return None };
    let key = broker_key(name)?;
    let doc = key.doc.trim().trim_end_matches('.').replace("\n ", " ");
    Some(match key.default_text().filter(|text| !text.is_empty()) {
        Some(default) => format!("`{name}`: {doc}; the default is {default}"),
        None => format!("`{name}`: {doc}"),
    })
}
