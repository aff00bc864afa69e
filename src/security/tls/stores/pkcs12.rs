//! PKCS12 as keytool and OpenSSL write it. Libraries that read a whole store take one password,
//! while Java lets the key have its own.

use der::asn1::{ContextSpecific, ObjectIdentifier, OctetString};
use der::{Any, Decode, Encode};
use pkcs12::cms::content_info::ContentInfo;
use pkcs12::cms::encrypted_data::EncryptedData;
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use pkcs12::{CertBag, Pfx, SafeBag};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::encryption::Password;
use super::{KeyStore, StoreError, ber};
use crate::tls::names::{CanonicalName, parse_certificate};
use ottla_base::common::CompactSort;

const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
const ENCRYPTED_DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.6");
/// The attribute that a key shares with its certificate.
const LOCAL_KEY_ID: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.21");
/// The attribute with which Java marks a trusted certificate.
const TRUSTED_USAGE: ObjectIdentifier =
    ObjectIdentifier::new_unwrap("2.16.840.1.113894.746875.1.1");
/// Each section may cost a key derivation. Stores have two.
const SECTIONS_MAX: usize = 8;

pub fn read(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<KeyStore, StoreError> {
    let bags = read_bags(bytes, password)?;
    let key_types = [pkcs12::PKCS_12_KEY_BAG_OID, pkcs12::PKCS_12_PKCS8_KEY_BAG_OID];
    let key = bags.iter().find(|bag| key_types.contains(&bag.bag_id));
    let mut certificates: Vec<_> =
        bags.iter().filter(|bag| bag.bag_id == pkcs12::PKCS_12_CERT_BAG_OID).collect();
    let (Some(key), Some(key_password)) = (key, key_password) else {
        // Java does not trust the issuers that only accompany a key.
        let is_entry = |bag| attribute(bag, TRUSTED_USAGE).or(attribute(bag, LOCAL_KEY_ID));
        let trusted =
            certificates.into_iter().filter(|bag| key.is_none() || is_entry(*bag).is_some());
        let certificates = trusted.map(read_certificate).collect::<Result<_, _>>()?;
        return Ok(KeyStore { key: None, certificates });
    };
    certificates
        .compact_sort_by_key(|bag| attribute(bag, LOCAL_KEY_ID) != attribute(key, LOCAL_KEY_ID));
    let certificates: Vec<_> =
        certificates.into_iter().map(read_certificate).collect::<Result<_, _>>()?;
    let key = read_key(key, key_password)?;
    Ok(KeyStore { key: Some(key), certificates: chain_of_first(&certificates)? })
}

fn read_bags(bytes: &[u8], text: Option<&str>) -> Result<Vec<SafeBag>, StoreError> {
    let store = Pfx::from_der(&ber::to_der(bytes)?)?;
    let contents = store.auth_safe.content.value();
    let mut password = Password::new(text.unwrap_or_default());
    if let (Some(mac), Some(text)) = (&store.mac_data, text)
        && !password.verifies(mac, contents)?
    {
        password = Password::without_terminator();
        if !text.is_empty() || !password.verifies(mac, contents)? {
            return Err(StoreError::Pkcs12Password);
        }
    }
    let sections = Vec::<ContentInfo>::from_der(&ber::to_der(contents)?)?;
    if sections.len() > SECTIONS_MAX {
        return Err(StoreError::Unsupported(format!("a store of {} sections", sections.len())));
    }
    let mut bags = Vec::new();
    for section in sections {
        bags.extend(Vec::<SafeBag>::from_der(&ber::to_der(&open_section(&section, &password)?)?)?);
    }
    Ok(bags)
}

fn open_section(section: &ContentInfo, password: &Password<'_>) -> Result<Vec<u8>, StoreError> {
    match section.content_type {
        DATA => Ok(section.content.value().to_vec()),
        ENCRYPTED_DATA => {
            let content = EncryptedData::from_der(&section.content.to_der()?)?.enc_content_info;
            let data = content.encrypted_content.as_ref().map(OctetString::as_bytes);
            let cipher = &content.content_enc_alg;
            let plain =
                password.decrypt(cipher.oid, cipher.parameters.as_ref(), data.unwrap_or_default());
            plain?.ok_or(StoreError::Pkcs12Password)
        }
        other => Err(StoreError::Unsupported(format!("content of the type {other}"))),
    }
}

fn attribute(bag: &SafeBag, name: ObjectIdentifier) -> Option<&Any> {
    let attribute = bag.bag_attributes.as_ref()?.iter().find(|attribute| attribute.oid == name)?;
    attribute.values.iter().next()
}

fn read_certificate(bag: &SafeBag) -> Result<CertificateDer<'static>, StoreError> {
    let content = ContextSpecific::<CertBag>::from_der(&bag.bag_value)?.value;
    Ok(content.cert_value.as_bytes().to_vec().into())
}

fn read_key(bag: &SafeBag, password: &str) -> Result<PrivateKeyDer<'static>, StoreError> {
    let der = ContextSpecific::<Any>::from_der(&bag.bag_value)?.value.to_der()?;
    if bag.bag_id == pkcs12::PKCS_12_KEY_BAG_OID {
        return Ok(PrivateKeyDer::Pkcs8(der.into()));
    }
    let key = EncryptedPrivateKeyInfo::from_der(&der)?;
    match Password::new(password).decrypt_key(&key) {
        Err(_) if password.is_empty() => Password::without_terminator().decrypt_key(&key),
        result => result,
    }
}

/// The first certificate and its issuers. A store has them in any order, and among others.
fn chain_of_first(
    certificates: &[CertificateDer<'static>],
) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let parsed: Option<Vec<_>> = certificates.iter().map(|it| parse_certificate(it)).collect();
    let mut rest = parsed.ok_or(StoreError::Damaged)?;
    let mut chain = Vec::new();
    let mut next = (!rest.is_empty()).then_some(0);
    while let Some(index) = next {
        let certificate = rest.remove(index);
        let issuer = CanonicalName::of(certificate.issuer());
        let is_root = issuer == CanonicalName::of(certificate.subject());
        next = rest.iter().position(|it| !is_root && CanonicalName::of(it.subject()) == issuer);
        chain.push(certificate.as_raw().to_vec().into());
    }
    Ok(chain)
}
