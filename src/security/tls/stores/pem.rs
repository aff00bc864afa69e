//! PEM, parsed by hand: in a setting it stands on one line, which the usual parsers reject.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use der::Decode;
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use rustls::pki_types::PrivateKeyDer;
use zeroize::Zeroizing;

use super::encryption::Password;
use super::{KeyStore, StoreError};

pub const BEGIN: &str = "-----BEGIN";
const END: &str = "-----END";
const DASHES: &str = "-----";

pub fn read(text: &str, key_password: Option<&str>) -> Result<KeyStore, StoreError> {
    let mut store = KeyStore::default();
    for block in text.split(BEGIN).skip(1) {
        let (label, rest) = block.split_once(DASHES).ok_or(StoreError::Damaged)?;
        let (body, _) = rest.split_once(END).ok_or(StoreError::Damaged)?;
        match (label.trim(), key_password) {
            ("CERTIFICATE", _) => store.certificates.push(decode(body, "CERTIFICATE")?.into()),
            (label, Some(password)) if label.ends_with("PRIVATE KEY") => {
                if store.key.is_some() {
                    return Err(StoreError::SeveralKeys);
                }
                store.key = Some(read_key(label, body, password)?);
            }
            _ => {}
        }
    }
    Ok(store)
}

fn read_key(label: &str, body: &str, password: &str) -> Result<PrivateKeyDer<'static>, StoreError> {
    if body.contains("Proc-Type:") {
        return Err(StoreError::Unsupported("an encrypted key that is not PKCS#8".into()));
    }
    let der = decode(body, "PRIVATE KEY")?;
    match label {
        "PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs8(der.into())),
        "RSA PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs1(der.into())),
        "EC PRIVATE KEY" => Ok(PrivateKeyDer::Sec1(der.into())),
        "ENCRYPTED PRIVATE KEY" => {
            Password::new(password).decrypt_key(&EncryptedPrivateKeyInfo::from_der(&der)?)
        }
        _ => Err(StoreError::UnusableKey),
    }
}

fn decode(body: &str, label: &'static str) -> Result<Vec<u8>, StoreError> {
    // An environment variable keeps the two characters of an escaped line end.
    let pieces = body.split("\\n").flat_map(|line| line.split("\\r"));
    let text = Zeroizing::new(pieces.flat_map(str::split_whitespace).collect::<String>());
    STANDARD.decode(text.as_bytes()).map_err(|_| StoreError::Base64(label))
}
