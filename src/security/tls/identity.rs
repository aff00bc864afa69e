//! A node's private key with its certificates.

use std::collections::BTreeSet;
use std::sync::Arc;

use der::asn1::{BitString, ObjectIdentifier, OctetString};
use der::{Decode, Encode, Sequence};
use pkcs12::safe_bag::PrivateKeyInfo;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{CertifiedKey, SigningKey};
use zeroize::Zeroizing;

use super::error::StoreError;
use super::names::{alternative_names, distinguished_name, parse_certificate};
use super::stores::KeyStore;

#[derive(Debug)]
pub struct Identity {
    pub certified_key: Arc<CertifiedKey>,
    pub subject: String,
    pub alternative_names: BTreeSet<String>,
    /// The subjects and issuers of the chain, in DER.
    pub chain_names: Vec<Vec<u8>>,
    /// When the node's own certificate becomes valid, in seconds since the Unix epoch.
    pub not_before: i64,
    /// When the first certificate of the chain expires.
    pub not_after: i64,
}

impl Identity {
    pub fn new(store: KeyStore) -> Result<Self, StoreError> {
        let key = Zeroizing::new(store.key.ok_or(StoreError::NoKey)?);
        let parsed: Option<Vec<_>> =
            store.certificates.iter().map(|it| parse_certificate(it)).collect();
        let parsed = parsed.ok_or(StoreError::Damaged)?;
        let loaded = any_supported_type(&key).ok();
        // rustls would compare the keys itself, but it cannot read certificates of version 1.
        let found = parsed.iter().enumerate().find_map(|(index, certificate)| {
            let public_key = &*certificate.public_key().subject_public_key.data;
            let key = loaded.clone().or_else(|| load_bare_ec_key(&key, public_key))?;
            let is_own = !public_key.is_empty() && key.public_key()?.ends_with(public_key);
            is_own.then_some((index, key))
        });
        let failure =
            if loaded.is_some() { StoreError::KeyMismatch } else { StoreError::UnusableKey };
        let (index, signing_key) = found.ok_or(failure)?;
        let leaf = &parsed[index];
        let mut chain = store.certificates.clone();
        chain[..=index].rotate_right(1);
        let names = parsed.iter().flat_map(|it| [it.subject(), it.issuer()]);
        let expiries = parsed.iter().map(|it| it.validity().not_after.timestamp());
        Ok(Self {
            certified_key: Arc::new(CertifiedKey::new(chain, signing_key)),
            subject: distinguished_name(leaf.subject()),
            alternative_names: alternative_names(leaf),
            chain_names: names.map(|name| name.as_raw().to_vec()).collect(),
            not_before: leaf.validity().not_before.timestamp(),
            not_after: expiries.min().unwrap_or_default(),
        })
    }
}

/// RFC 5915, section 3.
#[derive(Sequence)]
struct EcPrivateKey {
    version: u8,
    private_key: OctetString,
    #[asn1(context_specific = "0", optional = "true")]
    curve: Option<ObjectIdentifier>,
    #[asn1(context_specific = "1", optional = "true")]
    public_key: Option<BitString>,
}

/// Java stores an EC key without its public half. ring insists on it, and checks that it fits.
fn load_bare_ec_key(key: &PrivateKeyDer<'_>, public_key: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let mut key = match key {
        PrivateKeyDer::Sec1(key) => EcPrivateKey::from_der(key.secret_sec1_der()),
        _ => EcPrivateKey::from_der(
            PrivateKeyInfo::from_der(key.secret_der()).ok()?.private_key.as_bytes(),
        ),
    }
    .ok()?;
    // Old versions of Java drop leading zeros. A point has two numbers of the full length.
    let scalar = key.private_key.as_bytes();
    let padding = vec![0; (public_key.len() / 2).saturating_sub(scalar.len())];
    key.private_key = OctetString::new([&padding, scalar].concat()).ok()?;
    key.public_key = Some(BitString::from_bytes(public_key).ok()?);
    any_supported_type(&Zeroizing::new(PrivateKeyDer::Sec1(key.to_der().ok()?.into()))).ok()
}
