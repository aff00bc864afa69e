//! Gives rustls the trust store, the node's key and the node's clock.

use std::fmt;
use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::{CertifiedKey, Signer, SigningKey};
use rustls::time_provider::TimeProvider;
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError,
    SignatureAlgorithm, SignatureScheme,
};

use super::identity::Identity;
use super::names::{is_for_server, parse_certificate};
use super::provider::SIGNATURE_ALGORITHMS;
use super::trust::{ChainError, PeerRole, TrustStore, has_signed};
use ottla_base::common::millis;
use ottla_base::env::Clock;

/// Java's clients refuse a handshake message of twice this size.
const HINT_BYTES_MAX: usize = 16 << 10;

/// Sends the alert that Java sends for every refused certificate, `certificate_unknown`.
impl From<ChainError> for Error {
    fn from(error: ChainError) -> Self {
        CertificateError::Other(OtherError(Arc::new(error))).into()
    }
}

/// Implements the methods that both verifier traits have. rustls's own implementations cannot read
/// certificates of version 1.
macro_rules! verify_handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let signer = parse_certificate(certificate).ok_or_else(ChainError::malformed)?;
            let schemes = SIGNATURE_ALGORITHMS.mapping.iter();
            let schemes = schemes.filter(|(scheme, _)| *scheme == signed.scheme);
            let algorithms = schemes.flat_map(|(_, algorithms)| algorithms.iter().copied());
            match has_signed(&signer, algorithms, message, signed.signature()) {
                true => Ok(HandshakeSignatureValid::assertion()),
                false => Err(CertificateError::BadSignature.into()),
            }
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let signer = parse_certificate(certificate).ok_or_else(ChainError::malformed)?;
            let (key, algorithms) = (signer.public_key().raw.into(), &*SIGNATURE_ALGORITHMS);
            rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signed, algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            SIGNATURE_ALGORITHMS.supported_schemes()
        }
    };
}

#[derive(Debug)]
pub struct ClientVerifier {
    trust_store: Arc<TrustStore>,
    is_required: bool,
    hints: Vec<DistinguishedName>,
}

impl ClientVerifier {
    pub fn new(trust_store: Arc<TrustStore>, is_required: bool) -> Self {
        // Without hints a client shows whichever certificate it has.
        let fits = trust_store.subjects().map(<[u8]>::len).sum::<usize>() <= HINT_BYTES_MAX;
        let hints = trust_store.subjects().filter(|_| fits).map(|it| it.to_vec().into()).collect();
        Self { trust_store, is_required, hints }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust_store.verify(leaf, intermediates, PeerRole::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    verify_handshake_signatures!();
}

#[derive(Debug)]
pub struct ServerVerifier {
    pub trust_store: Arc<TrustStore>,
    pub checks_host: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let chain = self.trust_store.verify(leaf, intermediates, PeerRole::Server, now)?;
        if self.checks_host && !is_for_server(&chain.leaf, server, !chain.has_name_constraints) {
            let problem = format!("is not for the host {}", server.to_str());
            return Err(ChainError::of(&chain.leaf, problem).into());
        }
        Ok(ServerCertVerified::assertion())
    }

    verify_handshake_signatures!();
}

/// As in Java, a node shows its certificate only to a server that names one of its issuers, or
/// none. Where a certificate is optional, it is then anonymous instead of refused.
impl ResolvesClientCert for Identity {
    fn resolve(&self, hints: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_named = self.chain_names.iter().any(|name| hints.contains(&name.as_slice()));
        (is_named || hints.is_empty()).then(|| self.certified_key.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// The key of a listener without a key store. It fits no client, so that each gets Kafka's alert,
/// `handshake_failure`.
#[derive(Debug)]
pub struct MissingKey;

impl SigningKey for MissingKey {
    fn choose_scheme(&self, _: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        None
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::Anonymous
    }
}

pub struct WallClock(pub Clock);

impl WallClock {
    pub fn now(clock: &Clock) -> UnixTime {
        UnixTime::since_unix_epoch(millis(clock.wall_ms()))
    }
}

impl TimeProvider for WallClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(Self::now(&self.0))
    }
}

impl fmt::Debug for WallClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WallClock")
    }
}
