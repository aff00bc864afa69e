//! Java's `ssl.*` properties: trust and key stores in PEM, PKCS12 and JKS, and the handshake.

use std::fmt::Display;
use std::net::TcpStream;
use std::path::Path;

use openssl::pkey::{PKey, Private};
use openssl::ssl::{ErrorCode, HandshakeError, SslConnector, SslMethod, SslStream, SslVersion};
use openssl::x509::X509;
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::verify::X509VerifyFlags;

use super::ClientError;
use super::properties::{ClientProperties, read_file};
use super::security::reject_classes;
use ottla_security::tls::{KeyStore, StoreError};

/// The statically linked OpenSSL does not know where a distribution stores its CA certificates.
const SYSTEM_CA_FILES: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// A key store or trust store. If it has a key, the certificates are the key's chain, leaf first.
#[derive(Default)]
pub(super) struct OpenSslStore {
    pub key: Option<PKey<Private>>,
    pub certificates: Vec<X509>,
}

pub(super) struct TlsSettings {
    pub authorities: Vec<X509>,
    pub identity: OpenSslStore,
    pub verifies_host: bool,
    pub allows_tls12: bool,
    pub allows_tls13: bool,
    /// Cipher suites by their OpenSSL names. An empty list selects OpenSSL's defaults.
    pub ciphers: Vec<&'static str>,
}

impl TlsSettings {
    pub fn from_properties(properties: &ClientProperties) -> Result<Self, ClientError> {
        reject_classes(properties, &["ssl.engine.factory.class", "security.providers"])?;
        let protocols = properties.non_empty("ssl.enabled.protocols").unwrap_or("TLSv1.2,TLSv1.3");
        let settings = Self {
            authorities: load_authorities(properties)?,
            identity: load_identity(properties)?,
            verifies_host: properties.get("ssl.endpoint.identification.algorithm") != Some(""),
            allows_tls12: protocols.contains("TLSv1.2"),
            allows_tls13: protocols.contains("TLSv1.3"),
            ciphers: parse_ciphers(properties)?,
        };
        if !settings.allows_tls12 && !settings.allows_tls13 {
            let reason = "TLSv1.2 or TLSv1.3 must be among them";
            return Err(ClientError::invalid_value("ssl.enabled.protocols", protocols, reason));
        }
        Ok(settings)
    }

    pub fn handshake(
        &self,
        host: &str,
        socket: TcpStream,
    ) -> Result<SslStream<TcpStream>, ClientError> {
        let session = self.connector()?.configure()?.verify_hostname(self.verifies_host);
        session.connect(host, socket).map_err(|error| match error {
            HandshakeError::SetupFailure(error) => error.into(),
            HandshakeError::WouldBlock(_) => ClientError::Io(std::io::ErrorKind::TimedOut.into()),
            HandshakeError::Failure(stream) => {
                let verify_result = stream.ssl().verify_result();
                let reason = stream.error().to_string();
                if verify_result.as_raw() != 0 {
                    ClientError::Tls(format!("the certificate of {host}: {verify_result}"))
                } else if stream.error().code() == ErrorCode::SSL && !reason.contains("eof") {
                    ClientError::Tls(reason)
                } else {
                    let text = "closed during the TLS handshake; does the listener speak TLS?";
                    ClientError::Io(std::io::Error::other(text))
                }
            }
        })
    }

    fn connector(&self) -> Result<SslConnector, ClientError> {
        let mut builder = SslConnector::builder(SslMethod::tls_client())?;
        let mut trust = X509StoreBuilder::new()?;
        for authority in &self.authorities {
            trust.add_cert(authority.clone())?;
        }
        // Java trusts every certificate in a trust store, not only roots.
        trust.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
        builder.set_cert_store(trust.build());
        if let (Some(key), [leaf, chain @ ..]) =
            (&self.identity.key, &self.identity.certificates[..])
        {
            builder.set_certificate(leaf)?;
            builder.set_private_key(key)?;
            for certificate in chain {
                builder.add_extra_chain_cert(certificate.clone())?;
            }
        }
        // OpenSSL configures TLS 1.3 suites separately. Only their names begin with `TLS_`.
        let (tls13_suites, tls12_suites): (Vec<&str>, Vec<&str>) =
            self.ciphers.iter().copied().partition(|name| name.starts_with("TLS_"));
        if !tls13_suites.is_empty() {
            builder.set_ciphersuites(&tls13_suites.join(":"))?;
        }
        if !tls12_suites.is_empty() {
            builder.set_cipher_list(&tls12_suites.join(":"))?;
        }
        let tls12 = self.allows_tls12 && (self.ciphers.is_empty() || !tls12_suites.is_empty());
        let tls13 = self.allows_tls13 && (self.ciphers.is_empty() || !tls13_suites.is_empty());
        let version =
            |is_tls13: bool| if is_tls13 { SslVersion::TLS1_3 } else { SslVersion::TLS1_2 };
        builder.set_min_proto_version(Some(version(!tls12)))?;
        builder.set_max_proto_version(Some(version(tls13)))?;
        Ok(builder.build())
    }
}

fn parse_ciphers(properties: &ClientProperties) -> Result<Vec<&'static str>, ClientError> {
    let Some(names) = properties.non_empty("ssl.cipher.suites") else { return Ok(Vec::new()) };
    let translate = |name: &str| match openssl::ssl::cipher_name(&name.replace('\0', " ")) {
        "(NONE)" => Err(ClientError::invalid_value("ssl.cipher.suites", name, "no such suite")),
        known => Ok(known),
    };
    names.split(',').map(str::trim).map(translate).collect()
}

fn load_authorities(properties: &ClientProperties) -> Result<Vec<X509>, ClientError> {
    if let Some(text) = properties.non_empty("ssl.truststore.certificates") {
        let store = KeyStore::read_pem(text, None);
        return Ok(check_store("ssl.truststore.certificates", store)?.certificates);
    }
    let variable = std::env::var("SSL_CERT_FILE").ok().filter(|path| !path.is_empty());
    let path = properties
        .non_empty("ssl.truststore.location")
        .or(variable.as_deref())
        .or_else(|| SYSTEM_CA_FILES.iter().copied().find(|path| Path::new(path).exists()))
        .ok_or_else(|| {
            ClientError::Config("This system has no CA file: set ssl.truststore.location".into())
        })?;
    let password = properties.non_empty("ssl.truststore.password");
    let store = KeyStore::read(&read_file(Path::new(path))?, password, None);
    Ok(check_store(path, store)?.certificates)
}

fn load_identity(properties: &ClientProperties) -> Result<OpenSslStore, ClientError> {
    let password = properties.non_empty("ssl.keystore.password");
    let key_password = properties.non_empty("ssl.key.password").or(password).or(Some(""));
    let texts = ["ssl.keystore.key", "ssl.keystore.certificate.chain"];
    let text: String = texts.iter().filter_map(|key| properties.get(key)).collect();
    if !text.is_empty() {
        return check_store(&texts.join(" with "), KeyStore::read_pem(&text, key_password));
    }
    match properties.non_empty("ssl.keystore.location") {
        Some(path) => {
            check_store(path, KeyStore::read(&read_file(Path::new(path))?, password, key_password))
        }
        None => Ok(OpenSslStore::default()),
    }
}

/// Hands what the broker's reader of stores has found to OpenSSL.
fn check_store(
    name: &str,
    store: Result<KeyStore, StoreError>,
) -> Result<OpenSslStore, ClientError> {
    let failure = |reason: &dyn Display| {
        ClientError::Config(format!("Failed to load SSL keystore {name}: {reason}"))
    };
    let store = store.map_err(|error| failure(&error))?;
    if store.certificates.is_empty() {
        return Err(failure(&"it has no certificate"));
    }
    let key = store.key.as_ref().map(|key| PKey::private_key_from_der(key.secret_der()));
    let certificates = store.certificates.iter().map(|der| X509::from_der(der));
    Ok(OpenSslStore {
        key: key.transpose().map_err(|error| failure(&error))?,
        certificates: certificates.collect::<Result<_, _>>().map_err(|error| failure(&error))?,
    })
}
