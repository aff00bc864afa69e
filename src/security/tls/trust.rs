//! Decides whether a peer's chain of certificates is trusted.
//!
//! webpki judges an ordinary chain. It refuses four kinds of leaf that Java accepts and Kafka's
//! users have: one that stands in the trust store itself, one of version 1 (what `openssl x509 -req`
//! signs), one that is marked as an authority, and one for any purpose. For the last three,
//! [`verify_simple_path`] follows the chain, with webpki's signature checks, and refuses whatever
//! restriction it cannot judge.

use std::fmt;
use std::sync::OnceLock;

use der::asn1::BitStringRef;
use der::{AnyRef, Decode, Sequence};
use rustls::pki_types::{
    CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use webpki::{EndEntityCert, KeyUsage, RawPublicKeyEntity};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{self, ParsedExtension};
use x509_parser::x509::X509Version;

use super::error::StoreError;
use super::names::{distinguished_name, parse_certificate};
use super::provider::SIGNATURE_ALGORITHMS;
use super::stores::KeyStore;

/// Java's limit. It bounds the signatures that a stranger can make a node check.
const CHAIN_LENGTH_MAX: usize = 10;

/// The side of a connection on which a certificate is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerRole {
    Client,
    Server,
}

/// Why a chain is refused.
#[derive(thiserror::Error)]
#[error("{0}")]
pub struct ChainError(String);

impl ChainError {
    pub fn of(certificate: &X509Certificate<'_>, problem: impl fmt::Display) -> Self {
        let subject = distinguished_name(certificate.subject());
        // A stranger chooses the subject, and the message goes into the log.
        let subject: String = subject.chars().take(200).flat_map(char::escape_debug).collect();
        Self(format!("the certificate `{subject}` {problem}"))
    }

    pub fn malformed() -> Self {
        Self("a certificate is malformed".to_owned())
    }
}

/// rustls prints this form in its own messages.
impl fmt::Debug for ChainError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A chain that leads to a trusted certificate.
pub struct TrustedChain<'a> {
    pub leaf: X509Certificate<'a>,
    /// Whether an authority may vouch only for some names. That is not checked on a common name.
    pub has_name_constraints: bool,
}

#[derive(Debug)]
struct TrustedCertificate {
    der: CertificateDer<'static>,
    subject: Vec<u8>,
}

impl TrustedCertificate {
    fn new(der: CertificateDer<'static>) -> Option<Self> {
        let subject = parse_certificate(&der)?.subject().as_raw().to_vec();
        Some(Self { der, subject })
    }
}

#[derive(Debug)]
pub struct TrustStore {
    /// The system's authorities are read when a chain is first checked, which most nodes never do.
    certificates: OnceLock<Vec<TrustedCertificate>>,
    pub is_system: bool,
}

impl TrustStore {
    pub fn new(store: KeyStore) -> Result<Self, StoreError> {
        let certificates: Option<Vec<_>> =
            store.certificates.into_iter().map(TrustedCertificate::new).collect();
        let certificates = certificates.ok_or(StoreError::Damaged)?.into();
        Ok(Self { certificates, is_system: false })
    }

    pub fn of_system() -> Self {
        Self { certificates: OnceLock::new(), is_system: true }
    }

    /// The subjects in DER, by which a client chooses among its keys.
    pub fn subjects(&self) -> impl Iterator<Item = &[u8]> {
        self.certificates.get().into_iter().flatten().map(|it| it.subject.as_slice())
    }

    /// Checks that every certificate from `leaf` to a trusted one is valid at `now`. Unlike in Java,
    /// that includes the trusted one.
    pub fn verify<'a>(
        &self,
        leaf: &'a CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: PeerRole,
        now: UnixTime,
    ) -> Result<TrustedChain<'a>, ChainError> {
        let parsed = parse_certificate(leaf).ok_or_else(ChainError::malformed)?;
        check_validity(&parsed, now)?;
        if self.certificates().iter().any(|trusted| *trusted.der == **leaf) {
            return Ok(TrustedChain { leaf: parsed, has_name_constraints: false });
        }
        if intermediates.len() >= CHAIN_LENGTH_MAX {
            return Err(ChainError::of(&parsed, "has too long a chain"));
        }
        if role == PeerRole::Client && !permits(&parsed, |usage| usage.digital_signature()) {
            return Err(ChainError::of(&parsed, "has a key that is not meant for signatures"));
        }
        let issuers: Option<Vec<_>> =
            intermediates.iter().map(|it| parse_certificate(it)).collect();
        let issuers = issuers.ok_or_else(ChainError::malformed)?;
        let anchors = self.anchors_for(&parsed, &issuers, now)?;
        let has_name_constraints = issuers.iter().chain(&anchors).any(has_name_constraints);
        let rules = PathRules { role, now };
        if parsed.version() == X509Version::V3 && !parsed.is_ca() && !has_any_purpose(&parsed) {
            verify_with_webpki(leaf, &issuers, &anchors, rules)
                .map_err(|error| ChainError::of(&parsed, format!("is not trusted: {error}")))?;
        } else {
            verify_simple_path(&parsed, &issuers, &anchors, rules)?;
        }
        Ok(TrustedChain { leaf: parsed, has_name_constraints })
    }

    /// The trusted certificates that the chain names as issuers and that may issue others now.
    fn anchors_for(
        &self,
        leaf: &X509Certificate<'_>,
        issuers: &[X509Certificate<'_>],
        now: UnixTime,
    ) -> Result<Vec<X509Certificate<'_>>, ChainError> {
        let is_named = |subject: &[u8]| {
            leaf.issuer().as_raw() == subject
                || issuers.iter().any(|issuer| issuer.issuer().as_raw() == subject)
        };
        let named = self.certificates().iter().filter(|trusted| is_named(&trusted.subject));
        let mut anchors = Vec::new();
        let mut refusal = None;
        for anchor in named.filter_map(|trusted| parse_certificate(&trusted.der)) {
            // A client whose own certificate is trusted must not be able to make itself others.
            let is_old_root = anchor.version() == X509Version::V1
                && anchor.subject().as_raw() == anchor.issuer().as_raw();
            let authority = if is_old_root { Ok(()) } else { check_authority(&anchor, 0) };
            match authority.and_then(|()| check_validity(&anchor, now)) {
                Ok(()) => anchors.push(anchor),
                Err(error) => refusal = Some(error),
            }
        }
        if anchors.is_empty() {
            return Err(refusal.unwrap_or_else(|| ChainError::of(leaf, NO_ISSUER)));
        }
        Ok(anchors)
    }

    fn certificates(&self) -> &[TrustedCertificate] {
        self.certificates.get_or_init(|| {
            let found = rustls_native_certs::load_native_certs().certs;
            if found.is_empty() {
                tracing::warn!(
                    "the system has no trusted certificates; set ssl.truststore.location"
                );
            }
            found.into_iter().filter_map(TrustedCertificate::new).collect()
        })
    }
}

const NO_ISSUER: &str = "is not signed by anybody in the trust store";

#[derive(Clone, Copy)]
struct PathRules {
    role: PeerRole,
    now: UnixTime,
}

fn verify_with_webpki(
    leaf: &CertificateDer<'_>,
    issuers: &[X509Certificate<'_>],
    anchors: &[X509Certificate<'_>],
    rules: PathRules,
) -> Result<(), webpki::Error> {
    // webpki does not ask whether an issuer's key may sign certificates (RFC 5280, 6.1.4).
    let issuers = issuers.iter().filter(|issuer| check_authority(issuer, 0).is_ok());
    let issuers: Vec<_> = issuers.map(|it| CertificateDer::from(it.as_raw())).collect();
    let anchors: Vec<_> = anchors.iter().map(|it| CertificateDer::from(it.as_raw())).collect();
    let anchors: Vec<_> =
        anchors.iter().filter_map(|it| webpki::anchor_from_trusted_cert(it).ok()).collect();
    let usage = match rules.role {
        PeerRole::Client => KeyUsage::client_auth(),
        PeerRole::Server => KeyUsage::server_auth(),
    };
    let leaf = EndEntityCert::try_from(leaf)?;
    let algorithms = SIGNATURE_ALGORITHMS.all;
    leaf.verify_for_usage(algorithms, &anchors, &issuers, rules.now, usage, None, None).map(drop)
}

/// Follows `issuers` from `leaf` to one of `anchors`, without trying a second way.
fn verify_simple_path<'a>(
    leaf: &X509Certificate<'a>,
    issuers: &[X509Certificate<'a>],
    anchors: &[X509Certificate<'_>],
    rules: PathRules,
) -> Result<(), ChainError> {
    let mut unused: Vec<_> = issuers.iter().collect();
    let mut current = leaf;
    loop {
        check_extensions(current, rules.role)?;
        if let Some(anchor) = anchors.iter().find(|anchor| is_signed_by(current, anchor)) {
            return match has_name_constraints(anchor) {
                true => Err(ChainError::of(anchor, UNJUDGED_EXTENSION)),
                false => Ok(()),
            };
        }
        let depth = issuers.len() - unused.len();
        let position =
            unused.iter().position(|it| it.subject().as_raw() == current.issuer().as_raw());
        let issuer = position.map(|position| unused.remove(position));
        let issuer = issuer.filter(|issuer| is_signed_by(current, issuer));
        current = issuer.ok_or_else(|| ChainError::of(leaf, NO_ISSUER))?;
        check_validity(current, rules.now)?;
        check_authority(current, depth)?;
    }
}

const UNJUDGED_EXTENSION: &str =
    "has a restriction that needs a leaf certificate of version 3 which is no authority";

fn check_extensions(certificate: &X509Certificate<'_>, role: PeerRole) -> Result<(), ChainError> {
    for extension in certificate.extensions() {
        let problem = match extension.parsed_extension() {
            ParsedExtension::ExtendedKeyUsage(usage) => match role {
                _ if usage.any => continue,
                PeerRole::Client if !usage.client_auth => "is not meant for clients",
                PeerRole::Server if !usage.server_auth => "is not meant for servers",
                _ => continue,
            },
            ParsedExtension::BasicConstraints(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::SubjectAlternativeName(_) => continue,
            ParsedExtension::ParseError { .. } => "has a malformed extension",
            ParsedExtension::NameConstraints(_) => UNJUDGED_EXTENSION,
            _ if extension.critical => "has an unknown critical extension",
            _ => continue,
        };
        return Err(ChainError::of(certificate, problem));
    }
    Ok(())
}

/// Checks that `certificate` may issue others, with `depth` authorities between it and the leaf.
fn check_authority(certificate: &X509Certificate<'_>, depth: usize) -> Result<(), ChainError> {
    let constraints = certificate.basic_constraints().ok().flatten().map(|it| it.value);
    let is_authority = constraints.is_some_and(|constraints| {
        constraints.ca && constraints.path_len_constraint.is_none_or(|max| depth <= max as usize)
    });
    let may_sign = permits(certificate, |usage| usage.key_cert_sign());
    if certificate.version() == X509Version::V3 && is_authority && may_sign {
        return Ok(());
    }
    Err(ChainError::of(certificate, "is not an authority that may sign this chain"))
}

/// Whether the key may be used for `purpose`. Without the extension, it may be used for all.
fn permits(certificate: &X509Certificate<'_>, purpose: fn(&extensions::KeyUsage) -> bool) -> bool {
    certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| purpose(usage.value)))
}

fn has_any_purpose(certificate: &X509Certificate<'_>) -> bool {
    matches!(certificate.extended_key_usage(), Ok(Some(usage)) if usage.value.any)
}

fn check_validity(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), ChainError> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let (start, end) = (certificate.validity().not_before, certificate.validity().not_after);
    if now < start.timestamp() {
        return Err(ChainError::of(certificate, format!("is not valid before {start}")));
    }
    if now > end.timestamp() {
        return Err(ChainError::of(certificate, format!("has expired on {end}")));
    }
    Ok(())
}

fn has_name_constraints(certificate: &X509Certificate<'_>) -> bool {
    !matches!(certificate.name_constraints(), Ok(None))
}

/// The three parts of a certificate. x509-parser does not keep the bytes of the second.
#[derive(Sequence)]
struct SignedData<'a> {
    content: AnyRef<'a>,
    algorithm: AnyRef<'a>,
    signature: BitStringRef<'a>,
}

fn is_signed_by(certificate: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> bool {
    let Ok(signed) = SignedData::from_der(certificate.as_raw()) else { return false };
    let algorithms = SIGNATURE_ALGORITHMS.all.iter().copied();
    let algorithms = algorithms.filter(|it| *it.signature_alg_id() == *signed.algorithm.value());
    let content = certificate.tbs_certificate.as_ref();
    certificate.issuer().as_raw() == issuer.subject().as_raw()
        && has_signed(issuer, algorithms, content, signed.signature.raw_bytes())
}

/// Whether the key of `signer` has signed `message` with one of `algorithms`.
pub fn has_signed(
    signer: &X509Certificate<'_>,
    mut algorithms: impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = SubjectPublicKeyInfoDer::from(signer.public_key().raw);
    RawPublicKeyEntity::try_from(&key).is_ok_and(|key| {
        algorithms.any(|algorithm| key.verify_signature(algorithm, message, signature).is_ok())
    })
}
