//! Java's `ssl.*` properties as a rustls configuration, with the broker's stores and rules of trust.

use std::path::Path;
use std::sync::Arc;

use ottla_base::env::Clock;
use ottla_config::SslKeys;
use ottla_security::tls::{Identity, KeyStore, StoreError, TrustStore, client_config_with_stores};
use rustls::ClientConfig;

use super::ClientError;
use super::properties::{ClientProperties, read_file};

pub fn client_config(properties: &ClientProperties) -> Result<Arc<ClientConfig>, ClientError> {
    properties.reject_classes(&["ssl.engine.factory.class", "security.providers"])?;
    let algorithm = properties.get("ssl.endpoint.identification.algorithm").unwrap_or("https");
    let keys = SslKeys {
        enabled_protocols: properties.list("ssl.enabled.protocols").map(str::to_owned).collect(),
        cipher_suites: properties.list("ssl.cipher.suites").map(str::to_owned).collect(),
        endpoint_identification_algorithm: if algorithm.is_empty() { "" } else { "https" }.into(),
        ..SslKeys::default()
    };
    let trust_store = Arc::new(load_trust_store(properties)?);
    let identity = load_identity(properties)?.map(Arc::new);
    client_config_with_stores(&keys, identity, trust_store, &Clock::real())
        .map_err(|error| ClientError::Config(error.to_string()))
}

fn load_trust_store(properties: &ClientProperties) -> Result<TrustStore, ClientError> {
    let (name, store) = if let Some(text) = properties.non_empty("ssl.truststore.certificates") {
        ("ssl.truststore.certificates", KeyStore::read_pem(text, None))
    } else if let Some(path) = properties.non_empty("ssl.truststore.location") {
        let password = properties.non_empty("ssl.truststore.password");
        (path, KeyStore::read(&read_file(Path::new(path))?, password, None))
    } else {
        return Ok(TrustStore::of_system());
    };
    store.and_then(TrustStore::new).map_err(|error| store_error(name, &error))
}

fn load_identity(properties: &ClientProperties) -> Result<Option<Identity>, ClientError> {
    let password = properties.non_empty("ssl.keystore.password");
    let key_password = properties.non_empty("ssl.key.password").or(password).or(Some(""));
    let texts = ["ssl.keystore.key", "ssl.keystore.certificate.chain"];
    let text: String = texts.iter().filter_map(|key| properties.get(key)).collect();
    let (name, store) = if !text.is_empty() {
        (
            "ssl.keystore.key with ssl.keystore.certificate.chain",
            KeyStore::read_pem(&text, key_password),
        )
    } else if let Some(path) = properties.non_empty("ssl.keystore.location") {
        (path, KeyStore::read(&read_file(Path::new(path))?, password, key_password))
    } else {
        return Ok(None);
    };
    store.and_then(Identity::new).map(Some).map_err(|error| store_error(name, &error))
}

fn store_error(name: &str, error: &StoreError) -> ClientError {
    ClientError::Config(format!("Failed to load SSL keystore {name}: {error}"))
}
