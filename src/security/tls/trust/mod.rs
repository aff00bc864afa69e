//! Decides whether a peer's chain of certificates is trusted, by RFC 5280, section 6, with the
//! verdicts of Java.
//!
//! - This file has the trusted certificates, and searches the paths that lead to them.
//! - `certificate.rs`: what one certificate must be on its own.
//! - `name_constraints.rs`, `policies.rs`: what the authorities of a path demand of those below.
//! - `revocation.rs`: the lists of `ottla.ssl.crl.location`.
//!
//! Only a path whose signatures hold reaches the last three, so a stranger can cause no more work
//! than parsing, the signatures of [`ATTEMPTS_MAX`] issuers, and two passes over the trust store.
//!
//! TLS uses rustls with AWS-LC, which rustls recommends and which also serves SASL. Chains are
//! validated here because no library accepts the same ones as Java. rustls-webpki 0.103 rejects the
//! version 1 and CA-marked leaf certificates that Kafka's instructions produce, critical policies,
//! and several kinds of name constraints. AWS-LC's `X509_verify_cert` needs unsafe bindings, and
//! parses untrusted input in C. pkix-path 0.3 builds no paths, and certval 0.2 is a release
//! candidate.
//!
//! Revocation checks fail closed, because a missing or expired list says nothing about recent
//! revocations.

mod certificate;
mod name_constraints;
mod policies;
mod revocation;

use std::fmt;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::certificate::X509Certificate;

use super::error::StoreError;
use super::hosts::Host;
use super::names::{CanonicalName, distinguished_name};
use super::stores::KeyStore;
use certificate::Certificate;
use ottla_base::env::Files;
pub use revocation::RevocationLists;

/// Java's limit.
const CHAIN_LENGTH_MAX: usize = 10;
/// How often one of the peer's own certificates is tried as an issuer. Ten that sign each other
/// would make a million paths.
const ATTEMPTS_MAX: usize = 24;

/// The side of a connection on which a certificate is shown.
#[derive(Debug, Clone, Copy)]
pub enum PeerRole<'a> {
    Client,
    /// With the name that the certificate must bear, if any.
    Server(Option<&'a ServerName<'a>>),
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

#[derive(Debug)]
struct TrustedCertificate {
    der: CertificateDer<'static>,
    subject_der: Vec<u8>,
    subject: CanonicalName,
}

impl TrustedCertificate {
    fn new(der: CertificateDer<'static>) -> Option<Self> {
        let parsed = Certificate::parse(&der)?;
        let (subject_der, subject) = (parsed.subject().as_raw().to_vec(), parsed.subject_name);
        Some(Self { der, subject_der, subject })
    }
}

#[derive(Debug)]
pub struct TrustStore {
    /// The system's authorities are read when a chain is first checked, which most nodes never do.
    certificates: OnceLock<Vec<TrustedCertificate>>,
    pub is_system: bool,
    /// A listener's successive stores share these, so that a refused store delays no revocation.
    pub(super) revocation_lists: Option<Arc<ArcSwap<RevocationLists>>>,
}

impl TrustStore {
    pub fn new(store: KeyStore) -> Result<Self, StoreError> {
        let certificates: Option<Vec<_>> =
            store.certificates.into_iter().map(TrustedCertificate::new).collect();
        let certificates = certificates.ok_or(StoreError::Damaged)?.into();
        Ok(Self { certificates, is_system: false, revocation_lists: None })
    }

    pub fn of_system() -> Self {
        Self { certificates: OnceLock::new(), is_system: true, revocation_lists: None }
    }

    /// The subjects in DER, by which a client chooses among its keys.
    pub fn subjects(&self) -> impl Iterator<Item = &[u8]> {
        self.certificates.get().into_iter().flatten().map(|it| it.subject_der.as_slice())
    }

    /// Checks that a path leads from `leaf`, over any of `intermediates` in any order, to a trusted
    /// certificate.
    pub fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: PeerRole<'_>,
        now: UnixTime,
    ) -> Result<(), ChainError> {
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let leaf = Certificate::parse(leaf).ok_or_else(ChainError::malformed)?;
        leaf.check_validity(now)?;
        leaf.check_key()?;
        leaf.check_names()?;
        let host = match role {
            PeerRole::Server(Some(server)) => Some(Host::of(server)),
            _ => None,
        };
        let lists = self.revocation_lists.as_ref().map(|lists| lists.load_full());
        if self.certificates().iter().any(|trusted| *trusted.der == *leaf.as_raw()) {
            lists.map_or(Ok(()), |lists| self.check_not_revoked(&leaf, &lists, 0))?;
        } else if intermediates.len() >= CHAIN_LENGTH_MAX {
            return Err(ChainError::of(&leaf, "has too long a chain"));
        } else {
            leaf.check_format()?;
            leaf.check_purpose(role)?;
            let issuers: Option<Vec<_>> =
                intermediates.iter().map(|it| Certificate::parse(it)).collect();
            let issuers = issuers.ok_or_else(ChainError::malformed)?;
            let mut search = PathSearch {
                store: self,
                lists: lists.as_deref(),
                issuers: &issuers,
                host,
                now,
                attempts_left: ATTEMPTS_MAX,
                anchors_left: ATTEMPTS_MAX + 2 * self.certificates().len(),
            };
            search.complete(&[&leaf]).map_err(|refusal| refusal.error)?;
        }
        match host.filter(|host| !host.is_named_by(&leaf, self.is_system)) {
            Some(host) => Err(ChainError::of(&leaf, format!("is not for the host {host}"))),
            None => Ok(()),
        }
    }

    /// A `trusted` certificate also falls with its issuer, if the store has that only as revoked.
    fn check_not_revoked(
        &self,
        trusted: &Certificate<'_>,
        lists: &RevocationLists,
        depth: usize,
    ) -> Result<(), ChainError> {
        lists.check_trusted(trusted)?;
        if trusted.is_self_issued() || depth == CHAIN_LENGTH_MAX {
            return Ok(());
        }
        let issuers = self.named(&trusted.issuer_name).filter(|it| trusted.points_to(it));
        let mut result = Ok(());
        for issuer in issuers.filter(|it| trusted.check_signature(it).is_ok()) {
            result = self.check_authority_not_revoked(&issuer, lists, depth + 1);
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// Authorities that count from 1 give a root's serial number to their first leaf too.
    fn check_authority_not_revoked(
        &self,
        authority: &Certificate<'_>,
        lists: &RevocationLists,
        depth: usize,
    ) -> Result<(), ChainError> {
        match authority.is_self_issued() {
            true => Ok(()),
            false => self.check_not_revoked(authority, lists, depth),
        }
    }

    fn named(&self, subject: &CanonicalName) -> impl Iterator<Item = Certificate<'_>> {
        let named = self.certificates().iter().filter(move |it| it.subject == *subject);
        named.filter_map(|trusted| Certificate::parse(&trusted.der))
    }

    fn certificates(&self) -> &[TrustedCertificate] {
        self.certificates.get_or_init(|| {
            let found = system_certificates();
            if found.is_empty() {
                tracing::warn!(
                    "the system has no trusted certificates; set ssl.truststore.location"
                );
            }
            found.into_iter().filter_map(TrustedCertificate::new).collect()
        })
    }
}

/// macOS has its authorities in one file, too.
fn system_certificates() -> Vec<CertificateDer<'static>> {
    #[cfg(any(target_os = "linux", windows))]
    if cfg!(windows) || !ottla_base::env::platform::IS_PORTABLE {
        return rustls_native_certs::load_native_certs().certs;
    }
    let path = std::env::var_os("SSL_CERT_FILE").unwrap_or_else(|| "/etc/ssl/cert.pem".into());
    let pem = Files::Real.read(path.as_ref()).unwrap_or_default();
    CertificateDer::pem_slice_iter(&pem).flatten().collect()
}

/// A search in depth from the leaf. A path is a list of certificates that begins with the leaf, in
/// which each has signed the one before.
struct PathSearch<'a> {
    store: &'a TrustStore,
    lists: Option<&'a RevocationLists>,
    issuers: &'a [Certificate<'a>],
    host: Option<Host<'a>>,
    now: i64,
    attempts_left: usize,
    /// Thousands of trusted certificates may have one name, and each attempt would try them all.
    anchors_left: usize,
}

/// Of several refusals the one with the most progress is reported, since the others are dead ends.
struct Refusal {
    progress: Progress,
    error: ChainError,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    NoIssuerFound,
    IssuerFound,
    AnchorReached,
}

impl<'a> PathSearch<'a> {
    fn complete(&mut self, path: &[&'a Certificate<'a>]) -> Result<(), Refusal> {
        let (leaf, last) = (path[0], path[path.len() - 1]);
        let error = ChainError::of(leaf, "is not signed by anybody in the trust store");
        let mut best = Refusal { progress: Progress::NoIssuerFound, error };
        let mut note = |progress, error| {
            if progress > best.progress {
                best = Refusal { progress, error };
            }
        };
        for anchor in self.store.named(&last.issuer_name).take(self.anchors_left) {
            self.anchors_left -= 1;
            if !last.points_to(&anchor) {
                continue;
            }
            let signed = anchor.check_anchor().and_then(|()| last.check_signature(&anchor));
            match signed.map(|()| self.check_path(path, &anchor)) {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => note(Progress::AnchorReached, error),
                Err(error) => note(Progress::IssuerFound, error),
            }
        }
        for issuer in self.issuers.iter().filter(|it| it.subject_name == last.issuer_name) {
            if self.attempts_left == 0 || path.iter().any(|it| it.as_raw() == issuer.as_raw()) {
                continue;
            }
            self.attempts_left -= 1;
            let signed = self.check_issuer(issuer).and_then(|()| last.check_signature(issuer));
            match signed.map(|()| self.complete(&[path, &[issuer]].concat())) {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(refusal)) => note(refusal.progress, refusal.error),
                Err(error) => note(Progress::IssuerFound, error),
            }
        }
        Err(best)
    }

    fn check_issuer(&self, issuer: &Certificate<'_>) -> Result<(), ChainError> {
        issuer.check_authority()?;
        issuer.check_format()?;
        issuer.check_names()?;
        issuer.check_validity(self.now)
    }

    /// Java takes only the name and the key of `anchor`. Its dates and its name constraints count
    /// here too.
    fn check_path(
        &self,
        path: &[&Certificate<'_>],
        anchor: &Certificate<'_>,
    ) -> Result<(), ChainError> {
        anchor.check_validity(self.now)?;
        for (position, authority) in path.iter().enumerate().skip(1) {
            let below = path[1..position].iter().filter(|it| !it.is_self_issued()).count();
            if authority.path_length_max().is_some_and(|max| below > max) {
                return Err(ChainError::of(authority, "permits no further authority below it"));
            }
        }
        name_constraints::check(path, anchor, self.host)?;
        policies::check(path)?;
        let Some(lists) = self.lists else { return Ok(()) };
        self.store.check_authority_not_revoked(anchor, lists, 0)?;
        lists.check_path(path, anchor, self.now)
    }
}
