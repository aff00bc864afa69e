//! The error type of configuration parsing and validation.

use super::static_config::ConfigOrigin;

/// An invalid broker, topic or group configuration.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
pub enum ConfigError {
    /// The value is invalid for its key. The message is Kafka's.
    #[error("Invalid value {value} for configuration {name}: {reason}")]
    InvalidValue { name: String, value: String, reason: String },
    /// This type of resource has no such key. The message is Kafka's.
    #[error("Unknown {resource} config name: {name}")]
    UnknownName { resource: &'static str, name: String },
    /// Another rule is violated: for example, values conflict or a required key is missing. The
    /// message is Kafka's if Kafka has the same rule.
    #[error("{reason}")]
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
