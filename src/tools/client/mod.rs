//! Client configuration and connection security, shared by the admin and console tools.
//!
//! `properties` reads Java client properties. `tls`, `sasl` and `oauth` interpret the security
//! settings, with the broker's own readers of stores, rules of trust and SASL mechanisms. `transport`
//! opens sockets, and `response` decodes what comes from them. Requests, routing and retries belong
//! in `admin`.

mod oauth;
pub mod properties;
pub mod response;
mod sasl;
mod tls;
pub mod transport;

/// A failure to configure a client or to log in. No retry would mend it.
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
