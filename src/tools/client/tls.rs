//! Java's `ssl.*` properties as a rustls configuration, with the broker's stores and rules of trust.

use std::path::Path;
use std::sync::Arc;

use ottla_base::env::{Clock, Files};
use ottla_config::{ConfigMap, SslKeys, StartupSources};
use ottla_security::tls::{
    Identity, KeyStore, StoreError, TrustStore, client_config_with_stores, unsupported_algorithms,
};
use rustls::{CipherSuite, ClientConfig};

use super::ClientError;
use super::properties::{ClientProperties, read_file};
use crate::java;
use crate::output::warn;

/// Properties that choose among the JVM's implementations, with the values that ask for nothing
/// but its usual rules. Any other may restrict TLS in a way that the tools cannot follow.
#[rustfmt::skip]
const IMPLEMENTATIONS: [(&str, &[&str]); 4] = [
    ("ssl.protocol", &["TLSv1.3", "TLSv1.2", "TLS", "SSL", "Default"]),
    ("ssl.provider", &["SunJSSE"]),
    ("ssl.keymanager.algorithm", &["SunX509", "NewSunX509", "PKIX", "IbmX509"]),
    ("ssl.trustmanager.algorithm", &["PKIX", "SunPKIX", "X509", "X.509", "SunX509", "IbmPKIX", "IbmX509"]),
];

pub fn client_config(properties: &ClientProperties) -> Result<Arc<ClientConfig>, ClientError> {
    let environment = Vec::from_iter(std::env::vars_os());
    let options = StartupSources::from_environment(&environment, Files::Real).java_properties();
    let properties = &with_jvm_trust(properties.clone(), &options)?;
    let keys = read_keys(properties)?;
    let names = java::join(unsupported_algorithms(&keys), ", ");
    if !names.is_empty() {
        warn(format!("Warning: skipping unsupported TLS protocols or cipher suites: {names}."));
    }
    let trust_store = Arc::new(load_trust_store(properties)?);
    let identity = load_identity(properties)?.map(Arc::new);
    client_config_with_stores(&keys, identity, trust_store, &Clock::real())
        .map_err(|error| ClientError::Config(error.to_string()))
}

/// Java's client falls back on the JVM's trust store before it trusts the public authorities.
pub fn with_jvm_trust(
    mut properties: ClientProperties,
    options: &ConfigMap,
) -> Result<ClientProperties, ClientError> {
    const REVOCATION: &str = "com.sun.net.ssl.checkRevocation";
    let option = |name: &str| options.get(name).map(String::as_str).filter(|it| !it.is_empty());
    if option(REVOCATION).is_some_and(|it| it.eq_ignore_ascii_case("true")) {
        return Err(ClientError::Config(format!("-D{REVOCATION} is not supported by the tools")));
    }
    let has_store = properties.non_empty("ssl.truststore.location").is_some();
    if let Some(path) = option("javax.net.ssl.trustStore").filter(|_| !has_store) {
        let password = option("javax.net.ssl.trustStorePassword").unwrap_or_default();
        properties.set("ssl.truststore.location", path);
        properties.set("ssl.truststore.password", password);
    }
    Ok(properties)
}

fn read_keys(properties: &ClientProperties) -> Result<SslKeys, ClientError> {
    properties.reject_classes(&["ssl.engine.factory.class", "security.providers"])?;
    for (key, choices) in IMPLEMENTATIONS {
        if properties.non_empty(key).is_some() {
            properties.choice(key, choices)?;
        }
    }
    let mut names = properties.iter().map(|(key, _)| key);
    if let Some(key) = names.find(|it| it.contains("ssl.crl") && properties.non_empty(it).is_some())
    {
        return Err(ClientError::Config(format!("{key} is not supported by the tools")));
    }
    if let Some(name) = properties.list("ssl.cipher.suites").find(|name| !is_cipher_suite(name)) {
        return Err(ClientError::invalid_value("ssl.cipher.suites", name, "no such suite"));
    }
    let algorithm = properties.get("ssl.endpoint.identification.algorithm").unwrap_or("https");
    Ok(SslKeys {
        enabled_protocols: enabled_protocols(properties)?,
        cipher_suites: properties.list("ssl.cipher.suites").map(str::to_owned).collect(),
        endpoint_identification_algorithm: if algorithm.is_empty() { "" } else { "https" }.into(),
        ..SslKeys::default()
    })
}

/// As in Java, `ssl.protocol=TLSv1.2` rules out TLS 1.3 even if that is enabled.
fn enabled_protocols(properties: &ClientProperties) -> Result<Vec<String>, ClientError> {
    const TLS_12: &str = "TLSv1.2";
    let enabled = Vec::from_iter(properties.list("ssl.enabled.protocols").map(str::to_owned));
    if !properties.get("ssl.protocol").is_some_and(|it| it.eq_ignore_ascii_case(TLS_12)) {
        Ok(enabled)
    } else if enabled.is_empty() || enabled.iter().any(|it| it == TLS_12) {
        Ok(vec![TLS_12.to_owned()])
    } else {
        Err(ClientError::invalid_value("ssl.protocol", TLS_12, "ssl.enabled.protocols lacks it"))
    }
}

/// Whether the suite exists, supported or not. Java begins the oldest names with `SSL_`.
fn is_cipher_suite(name: &str) -> bool {
    let name = name.replace("SSL_", "TLS_");
    let mut names = (0..=u16::MAX).filter_map(|code| CipherSuite::from(code).as_str());
    names.any(|known| known.replace("TLS13_", "TLS_") == name)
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

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(settings: &[[&str; 2]]) -> Result<SslKeys, ClientError> {
        let mut properties = ClientProperties::default();
        settings.iter().for_each(|[key, value]| properties.set(*key, *value));
        read_keys(&properties)
    }

    #[test]
    fn a_restriction_that_cannot_be_followed_is_refused_by_name() {
        for [key, value] in [
            ["ssl.cipher.suites", "TLS_AES_128_GCM_SHA256,TLS_AES_256_GCM_SHA348"],
            ["ssl.cipher.suites", "ECDHE-RSA-AES256-GCM-SHA384"],
            ["ssl.protocol", "TLSv1.1"],
            ["ssl.protocol", "TLSv1.2"],
            ["ssl.provider", "BCJSSE"],
            ["ssl.keymanager.algorithm", "Spiffe"],
            ["ssl.trustmanager.algorithm", "Spiffe"],
            ["ssl.crl.location", "/revoked.pem"],
        ] {
            let error = keys(&[["ssl.enabled.protocols", "TLSv1.3"], [key, value]]).err().unwrap();
            assert!(error.to_string().contains(key), "{error}");
        }
    }

    #[test]
    fn what_java_users_commonly_write_is_accepted() {
        let suites = "TLS_AES_128_GCM_SHA256, TLS_DHE_RSA_WITH_AES_256_GCM_SHA384,\
                      SSL_RSA_WITH_3DES_EDE_CBC_SHA,TLS_EMPTY_RENEGOTIATION_INFO_SCSV";
        let settings =
            [["ssl.cipher.suites", suites], ["ssl.provider", ""], ["ssl.protocol", "TLS"]];
        assert_eq!(keys(&settings).unwrap().cipher_suites.len(), 4);
    }

    #[test]
    fn the_jvms_trust_store_is_the_default_and_its_revocation_check_is_refused() {
        const KEY: &str = "ssl.truststore.location";
        let parse = |text: &str| {
            let variables = vec![("KAFKA_OPTS".to_owned(), text.to_owned())];
            StartupSources { variables, ..StartupSources::default() }.java_properties()
        };
        let options =
            &parse("-Xmx1g -Djavax.net.ssl.trustStore='/jvm' -Djavax.net.ssl.trustStorePassword=x");
        let mut properties = with_jvm_trust(ClientProperties::default(), options).unwrap();
        assert_eq!(
            [KEY, "ssl.truststore.password"].map(|key| properties.get(key)),
            [Some("/jvm"), Some("x")]
        );
        properties.set(KEY, "/own");
        assert_eq!(with_jvm_trust(properties.clone(), options).unwrap().get(KEY), Some("/own"));
        assert!(
            with_jvm_trust(properties, &parse("-Dcom.sun.net.ssl.checkRevocation=true")).is_err()
        );
    }

    #[test]
    fn the_protocol_caps_the_enabled_versions() {
        for enabled in ["", "TLSv1.3,TLSv1.2"] {
            let keys = keys(&[["ssl.protocol", "TLSv1.2"], ["ssl.enabled.protocols", enabled]]);
            assert_eq!(keys.unwrap().enabled_protocols, ["TLSv1.2"]);
        }
    }
}
