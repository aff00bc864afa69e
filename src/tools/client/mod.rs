//! Client configuration and connection security, shared by the admin and console tools.
//!
//! `properties` reads Java client properties, and `keys` lists those that have an effect. `tls`, `sasl`
//! and `oauth` interpret the security settings, with the broker's own readers of stores, rules of trust
//! and SASL mechanisms. `transport` opens sockets, and `response` decodes what comes from them.
//! `metrics` has what the console tools measure on them.
//! `aws/` logs in to Amazon MSK with IAM. `registry/` is the client of a schema registry.
//! Kafka's requests, routing and retries belong in `admin`.
//!
//! The tools have their own client, because librdkafka's admin API lacks transactions, log
//! directories, features and the quorum. It would also need a second cryptography library:
//! openssl-sys 0.9.119 needs aws-lc-sys 0.47 with libssl, whose build takes CMake, a C++ compiler
//! and libclang, while rustls uses 0.48.

mod aws;
mod keys;
pub mod metrics;
mod oauth;
pub mod properties;
pub mod registry;
pub mod response;
mod sasl;
mod tls;
pub mod transport;

use rustls::CertificateError;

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

    /// rustls would print the reason for refusing a certificate inside the names of its types.
    pub fn from_handshake(error: &std::io::Error) -> Self {
        Self::Tls(match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(CertificateError::Other(it))) => it.to_string(),
            _ => error.to_string(),
        })
    }

    pub fn invalid_value(key: &str, value: &str, reason: &str) -> Self {
        let value = ottla_base::common::hide_in_value(value);
        Self::Config(format!("Invalid value {value} for configuration {key}: {reason}"))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Error;
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_refused_certificate_is_reported_in_plain_words() {
        let reason = rustls::OtherError(Arc::new(Error::other("it has expired")));
        let error = Error::other(rustls::Error::from(CertificateError::Other(reason)));
        let text = ClientError::from_handshake(&error).to_string();
        assert_eq!(text, "SSL handshake failed: it has expired");
    }
}
