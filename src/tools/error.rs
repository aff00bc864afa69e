//! Errors and early exits of the tools.

use std::fmt::Display;
use std::io;
use std::path::Path;

use super::client::ClientError;
use super::exception::Exception;
use ottla_base::common::hide_secrets;

pub type ToolResult<T = ()> = Result<T, ToolError>;

/// The dispatcher prints an error on stderr and exits with 1, unless it is an `Exit`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ToolError {
    /// The exception that Kafka's tool would have thrown.
    #[error(transparent)]
    Exception(#[from] Exception),
    /// A message that is printed verbatim.
    #[error("{0}")]
    Message(String),
    /// A silent exit: the tool has already printed its message, or its output was closed.
    #[error("exit code {0}")]
    Exit(u8),
}

impl From<ClientError> for Exception {
    fn from(error: ClientError) -> Self {
        Self::new(error.exception(), error)
    }
}

impl From<ClientError> for ToolError {
    fn from(error: ClientError) -> Self {
        Self::Exception(error.into())
    }
}

impl ToolError {
    pub fn message(text: impl Display) -> Self {
        Self::Message(hide_secrets(&text.to_string()))
    }

    /// `class` is the name of a Java class with its package.
    pub fn exception(class: &str, message: impl Display) -> Self {
        Exception::new(class, message).into()
    }

    pub fn runtime(message: impl Display) -> Self {
        Self::exception("java.lang.RuntimeException", message)
    }

    /// Converts a failure to open or read a file into Java's exception for it.
    pub fn from_file_error(path: &Path, error: &io::Error) -> Self {
        let path = path.display();
        match error.kind() {
            io::ErrorKind::NotFound => Self::exception("java.nio.file.NoSuchFileException", path),
            io::ErrorKind::PermissionDenied => {
                Self::exception("java.nio.file.AccessDeniedException", path)
            }
            _ => Self::exception("java.io.IOException", format!("{path}: {error}")),
        }
    }

    pub fn illegal_argument(message: impl Display) -> Self {
        Self::exception("java.lang.IllegalArgumentException", message)
    }
}

/// Fails with a verbatim `message` unless `condition` holds.
pub fn ensure(condition: bool, message: impl Display) -> ToolResult {
    if condition { Ok(()) } else { Err(ToolError::message(message)) }
}
