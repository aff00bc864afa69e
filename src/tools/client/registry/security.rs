//! The properties of Confluent's registry client for logins and TLS.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_config::StartupSources;
use ottla_security::sasl::LoginModules;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use crate::client::properties::ClientProperties;
use crate::client::{ClientError, tls};

/// The header `Authorization`. `url_login` is the URL's `user:password`, and may be empty.
pub fn authorization(
    properties: &ClientProperties,
    url_login: &str,
) -> Result<Option<String>, ClientError> {
    const USER_INFO: &str = "basic.auth.user.info";
    const JAAS: &str = "sasl.jaas.config";
    properties.choice("bearer.auth.credentials.source", &["STATIC_TOKEN"])?;
    if let Some(token) = properties.non_empty("bearer.auth.token") {
        return Ok(Some(format!("Bearer {token}")));
    }
    let source = properties
        .choice("basic.auth.credentials.source", &["URL", "USER_INFO", "SASL_INHERIT"])?;
    let required = |key| {
        let missing = || ClientError::Config(format!("The source {source} needs --property {key}"));
        properties.non_empty(key).ok_or_else(missing)
    };
    let login = match source {
        "USER_INFO" => required(USER_INFO)?.to_owned(),
        "SASL_INHERIT" => {
            let modules = LoginModules::from_setting(JAAS, required(JAAS)?)?;
            ["username", "password"].map(|key| modules.option(key).unwrap_or_default()).join(":")
        }
        _ if url_login.is_empty() => properties.get(USER_INFO).unwrap_or_default().to_owned(),
        _ => url_login.to_owned(),
    };
    Ok((!login.is_empty()).then(|| format!("Basic {}", STANDARD.encode(login))))
}

/// Confluent's scripts pass `SCHEMA_REGISTRY_OPTS` to the JVM, whose stores are the defaults.
pub fn tls_config(mut properties: ClientProperties) -> Result<Arc<ClientConfig>, ClientError> {
    let text = std::env::var("SCHEMA_REGISTRY_OPTS").unwrap_or_default();
    let variables = vec![("KAFKA_OPTS".to_owned(), text)];
    let options = StartupSources { variables, ..StartupSources::default() }.java_properties();
    for [key, option] in [
        ["ssl.keystore.location", "javax.net.ssl.keyStore"],
        ["ssl.keystore.password", "javax.net.ssl.keyStorePassword"],
    ] {
        properties.set_default(key, options.get(option).map_or("", String::as_str));
    }
    tls::client_config(&tls::with_jvm_trust(properties, &options)?)
}

pub fn trust_any_certificate(config: &mut ClientConfig) {
    let schemes = config.crypto_provider().signature_verification_algorithms.supported_schemes();
    config.dangerous().set_certificate_verifier(Arc::new(AnyServer(schemes)));
}

/// It checks no signature either, as one by an unknown key proves nothing.
#[derive(Debug)]
struct AnyServer(Vec<SignatureScheme>);

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.clone()
    }
}
