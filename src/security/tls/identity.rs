//! A node's private key with its certificates.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::sign::CertifiedKey;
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
        let signing_key = any_supported_type(&key).map_err(|_| StoreError::UnusableKey)?;
        let own_key = signing_key.public_key().ok_or(StoreError::UnusableKey)?;
        // rustls would compare the keys itself, but it cannot read certificates of version 1.
        let index = parsed.iter().position(|certificate| {
            let public_key = &*certificate.public_key().subject_public_key.data;
            !public_key.is_empty() && own_key.ends_with(public_key)
        });
        let index = index.ok_or(StoreError::KeyMismatch)?;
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
