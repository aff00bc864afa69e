//! Client configuration and connection security, shared by the admin and console tools.
//!
//! `properties` reads Java client properties, and `security`, `tls`, `sasl` and `oauth` interpret
//! the security settings, with the broker's own readers of stores and its SASL mechanisms.
//! `transport` and `response` serve the admin client; `librdkafka` configures the console tools.
//! Routing and retries belong in `admin`.

pub mod librdkafka;
mod oauth;
pub mod properties;
pub mod response;
mod sasl;
mod security;
mod tls;
pub mod transport;

/// A failure to configure or connect a client. Only `Io` is retriable.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("{0}")]
    NoSuchFile(String),
    #[error("{0}")]
    Config(String),
    #[error("SSL handshake failed: {0}")]
    Tls(String),
    #[error("{0}")]
    Sasl(String),
    #[error("{0}")]
    SaslMechanism(String),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

impl ClientError {
    pub fn is_retriable(&self) -> bool {
        matches!(self, Self::Io(_))
    }

    /// The class of the exception that Java's client throws in this case.
    pub fn exception(&self) -> &'static str {
        match self {
            Self::NoSuchFile(_) => "java.nio.file.NoSuchFileException",
            Self::Config(_) => "org.apache.kafka.common.config.ConfigException",
            Self::Tls(_) => "org.apache.kafka.common.errors.SslAuthenticationException",
            Self::Sasl(_) => "org.apache.kafka.common.errors.SaslAuthenticationException",
            Self::SaslMechanism(_) => {
                "org.apache.kafka.common.errors.UnsupportedSaslMechanismException"
            }
            Self::Io(_) => "java.io.IOException",
        }
    }

    pub fn invalid_value(key: &str, value: &str, reason: &str) -> Self {
        Self::Config(format!("Invalid value {value} for configuration {key}: {reason}"))
    }
}

impl From<openssl::error::ErrorStack> for ClientError {
    fn from(error: openssl::error::ErrorStack) -> Self {
        Self::Config(format!("OpenSSL refuses the security settings: {error}"))
    }
}
