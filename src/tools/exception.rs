//! Java's exceptions as Kafka's tools print them. Scripts search for these names and messages.

use std::fmt::Display;

use ottla_base::common::hide_secrets;
use ottla_protocol::error::ErrorCode;

/// Displays as Java's `toString()`; `message` is its `getMessage()`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{class}: {message}")]
pub struct Exception {
    pub class: String,
    pub message: String,
    /// The corresponding protocol error code, if any.
    pub code: Option<ErrorCode>,
}

impl Exception {
    /// `class` is the name of a Java class with its package.
    pub fn new(class: &str, message: impl Display) -> Self {
        Self { class: class.to_owned(), message: hide_secrets(&message.to_string()), code: None }
    }

    /// Creates the exception for an error code, with the default message unless one is given.
    pub fn from_code(code: ErrorCode, message: Option<&str>) -> Self {
        let failure = if code == ErrorCode::None { ErrorCode::UnknownServerError } else { code };
        let (class, default_message) = failure.exception();
        let package = if code == ErrorCode::InvalidRecord { "common" } else { "common.errors" };
        Self {
            class: format!("org.apache.kafka.{package}.{class}"),
            message: message.unwrap_or(default_message).to_owned(),
            code: Some(code),
        }
    }

    /// Turns the error code and message of a response into a result.
    pub fn check(code: i16, message: Option<&str>) -> Result<(), Self> {
        // In versions without a message the codec fills in an empty one.
        let message = message.filter(|message| !message.is_empty());
        ErrorCode::check(code).map_err(|code| Self::from_code(code, message))
    }

    pub fn is(&self, code: ErrorCode) -> bool {
        self.code == Some(code)
    }

    /// Whether the broker lacks the API or the user is not authorized to call it.
    pub fn is_api_unavailable(&self) -> bool {
        self.is(ErrorCode::UnsupportedVersion) || self.is(ErrorCode::ClusterAuthorizationFailed)
    }

    /// Wraps the exception as `Future.get()` does. Many of Kafka's tools print it without
    /// unwrapping.
    pub fn into_execution_exception(self) -> Self {
        Self { code: self.code, ..Self::new("java.util.concurrent.ExecutionException", &self) }
    }
}
