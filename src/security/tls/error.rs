//! Why TLS cannot be set up. No message holds a password or anything of a key.

/// A problem with the settings or the stores of TLS.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(String);

impl TlsError {
    pub(super) fn new(reason: impl Into<String>) -> Self {
        Self(reason.into())
    }

    /// Names the listener, since its settings may stand under its prefix or without one.
    pub fn of_listener(self, listener: &str) -> Self {
        Self(format!("TLS of listener {listener}: {}", self.0))
    }
}

/// Why the content of a store is of no use. The caller adds the setting and the file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error(
        "it is neither JKS, PKCS12 nor PEM; if it is PEM, its encoding may be the cause, so save it as UTF-8"
    )]
    UnknownFormat,
    #[error("the file is cut off or damaged")]
    Damaged,
    #[error("Keystore was tampered with, or password was incorrect")]
    JksPassword,
    #[error("keystore password was incorrect")]
    Pkcs12Password,
    #[error("Cannot recover key with ssl.key.password")]
    KeyPassword,
    #[error("it has no private key")]
    NoKey,
    #[error("it has more than one private key")]
    SeveralKeys,
    #[error("it has no certificate")]
    NoCertificate,
    #[error("its {0} is not in Base64")]
    Base64(&'static str),
    #[error("its private key belongs to none of its certificates")]
    KeyMismatch,
    #[error(
        "its private key is damaged, or is none of RSA with 2048 to 8192 bits, EC on P-256, \
         P-384 or P-521, and Ed25519"
    )]
    UnusableKey,
    #[error("{0} is not supported; convert it with keytool or openssl")]
    Unsupported(String),
}

impl From<der::Error> for StoreError {
    fn from(_: der::Error) -> Self {
        Self::Damaged
    }
}

impl From<bytes::TryGetError> for StoreError {
    fn from(_: bytes::TryGetError) -> Self {
        Self::Damaged
    }
}
