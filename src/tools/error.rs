//! How a tool ends other than by doing its work.

use std::fmt::Display;
use std::io;
use std::path::Path;

use super::client::ClientError;
use super::exception::Exception;

pub type ToolResult<T = ()> = Result<T, ToolError>;

/// The dispatcher prints an error on stderr and exits with 1, unless it is an `Exit`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ToolError {
    /// What Kafka's tool would have thrown.
    #[error(transparent)]
    Exception(#[from] Exception),
    /// A text that is printed as it is.
    #[error("{0}")]
    Message(String),
    /// Nothing is left to say: the tool has said it, or nobody reads its output any more.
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
        Self::Message(text.to_string())
    }

    /// `class` is the name of a Java class with its package.
    pub fn exception(class: &str, message: impl Display) -> Self {
        Exception::new(class, message).into()
    }

    pub fn runtime(message: impl Display) -> Self {
        Self::exception("java.lang.RuntimeException", message)
    }

    /// A file could not be opened or read.
    pub fn of_file(path: &Path, error: &io::Error) -> Self {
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
