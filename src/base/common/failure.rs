//! The form of a command-line error: what is wrong, where, and what to do about it.

use std::fmt;

use super::hide_secrets;

/// An error that ends the program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The code is 2 for a usage error and 1 for a runtime error.
    pub exit_code: u8,
    message: String,
    location: Option<String>,
    hint: Option<String>,
}

impl Failure {
    /// The arguments or settings are invalid.
    pub fn usage(message: impl fmt::Display) -> Self {
        Self { exit_code: 2, message: message.to_string(), location: None, hint: None }
    }

    /// A valid command could not be carried out.
    pub fn runtime(message: impl fmt::Display) -> Self {
        Self { exit_code: 1, ..Self::usage(message) }
    }

    /// Adds the location: a file and line, an argument or an address.
    #[must_use]
    pub fn at(self, place: impl fmt::Display) -> Self {
        Self { location: Some(place.to_string()), ..self }
    }

    /// Adds what the user can do about it.
    #[must_use]
    pub fn hint(self, hint: impl fmt::Display) -> Self {
        Self { hint: Some(hint.to_string()), ..self }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "error: {}", hide_secrets(&self.message))?;
        if let Some(at) = &self.location {
            write!(f, "\n   at: {}", hide_secrets(at))?;
        }
        if let Some(hint) = &self.hint {
            write!(f, "\n hint: {}", hide_secrets(hint))?;
        }
        Ok(())
    }
}
