//! Why SASL cannot be set up, and why a client's login fails. Neither ever holds a secret.

use std::fmt::Display;

/// A mistake in the settings, which stops the start.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {reason}")]
pub struct SaslConfigError {
    /// The key of a setting, or the path of a login file.
    pub place: String,
    pub reason: String,
}

impl SaslConfigError {
    pub(super) fn new(place: impl Display, reason: impl Display) -> Self {
        Self { place: place.to_string(), reason: reason.to_string() }
    }
}

/// Why a client cannot go on with its login.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    #[error(transparent)]
    Config(SaslConfigError),
    /// Holds the part of the server's message that is wrong.
    #[error("Invalid SCRAM server {0}")]
    Scram(&'static str),
    #[error("The server goes on with a login that is over")]
    UnexpectedChallenge,
    #[error("No OAuth token could be obtained: {0}")]
    NoToken(String),
}
