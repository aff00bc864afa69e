//! Interprets `security.protocol` in one place, so that all tools agree on it.

use super::ClientError;
use super::properties::ClientProperties;
use super::sasl::SaslLogin;
use super::tls::TlsSettings;

pub(super) struct SecuritySettings {
    pub tls: Option<TlsSettings>,
    pub login: Option<SaslLogin>,
}

impl SecuritySettings {
    /// Uses OpenSSL only for TLS, because initializing it takes longer than most tools run.
    pub fn from_properties(properties: &ClientProperties) -> Result<Self, ClientError> {
        if let Some(value) = properties.non_empty("config.providers") {
            let reason = "the tools have no config providers; put the values into the file";
            return Err(ClientError::invalid_value("config.providers", value, reason));
        }
        let protocol = properties.get("security.protocol").unwrap_or("PLAINTEXT");
        let name = protocol.to_ascii_uppercase();
        if !["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"].contains(&name.as_str()) {
            let reason = "String must be one of (case insensitive): \
                          SASL_SSL, PLAINTEXT, SSL, SASL_PLAINTEXT";
            return Err(ClientError::invalid_value("security.protocol", protocol, reason));
        }
        Ok(Self {
            tls: name
                .ends_with("SSL")
                .then(|| TlsSettings::from_properties(properties))
                .transpose()?,
            login: name
                .starts_with("SASL")
                .then(|| SaslLogin::from_properties(properties))
                .transpose()?,
        })
    }
}

/// Fails if one of the keys is set: each names a plug-in for Java's client.
pub(super) fn reject_classes(
    properties: &ClientProperties,
    keys: &[&str],
) -> Result<(), ClientError> {
    for key in keys {
        if let Some(class) = properties.non_empty(key) {
            return Err(ClientError::invalid_value(key, class, "Java classes cannot be loaded"));
        }
    }
    Ok(())
}
