//! Reads Java's JKS key store format, which OpenSSL does not support.

use bytes::Buf;
use openssl::pkey::{PKey, Private};
use openssl::sha::sha1;
use openssl::x509::X509;

use super::tls::{KeyStore, KeyStoreError};

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const VERSION: u32 = 2;
const KEY_ENTRY: u32 = 1;
const DIGEST_BYTES: usize = 20;
/// The JKS checksum covers the password, this phrase and the contents, in that order.
const CHECKSUM_PHRASE: &[u8] = b"Mighty Aphrodite";
const CORRUPT_FILE: &str = "the file is cut off or damaged";

/// Returns the first key and its chain if `key_password` is given, otherwise each entry's
/// certificate. As in Java, the checksum is verified only if `password` is given.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<KeyStore, KeyStoreError> {
    let (mut contents, checksum) = bytes.split_last_chunk::<DIGEST_BYTES>().ok_or(CORRUPT_FILE)?;
    if let Some(password) = password
        && sha1(&[&utf16(password)[..], CHECKSUM_PHRASE, contents].concat()) != *checksum
    {
        return Err("Keystore was tampered with, or password was incorrect".into());
    }
    let input = &mut contents;
    take(input, MAGIC.len())?;
    if input.try_get_u32()? != VERSION {
        return Err("it is of an unknown version of JKS".into());
    }
    let mut certificates = Vec::new();
    for _ in 0..input.try_get_u32()? {
        let kind = input.try_get_u32()?;
        let _alias = read_field(input, 2)?;
        let _creation_time = input.try_get_u64()?;
        if kind != KEY_ENTRY {
            certificates.push(read_certificate(input)?);
            continue;
        }
        let key = read_field(input, 4)?;
        let length = input.try_get_u32()?;
        let chain: Vec<X509> =
            (0..length).map(|_| read_certificate(input)).collect::<Result<_, _>>()?;
        if let Some(password) = key_password {
            return Ok(KeyStore { key: Some(decrypt_key(key, password)?), certificates: chain });
        }
        certificates.extend(chain.into_iter().next());
    }
    Ok(KeyStore { key: None, certificates })
}

fn read_certificate(input: &mut &[u8]) -> Result<X509, KeyStoreError> {
    let _type = read_field(input, 2)?;
    Ok(X509::from_der(read_field(input, 4)?)?)
}

/// The key is XORed with a chain of SHA-1 digests, and stored between their seed and a checksum.
fn decrypt_key(mut der: &[u8], password: &str) -> Result<PKey<Private>, KeyStoreError> {
    let mut sequence = read_der_value(&mut der)?;
    let _algorithm = read_der_value(&mut sequence)?;
    let data = read_der_value(&mut sequence)?;
    let (seed, data) = data.split_first_chunk::<DIGEST_BYTES>().ok_or(CORRUPT_FILE)?;
    let (data, checksum) = data.split_last_chunk::<DIGEST_BYTES>().ok_or(CORRUPT_FILE)?;
    let password = utf16(password);
    let mut mask = *seed;
    let mut key: Vec<u8> = Vec::new();
    for chunk in data.chunks(DIGEST_BYTES) {
        mask = sha1(&[&password[..], &mask[..]].concat());
        key.extend(chunk.iter().zip(mask).map(|(byte, mask)| byte ^ mask));
    }
    if sha1(&[&password[..], &key[..]].concat()) != *checksum {
        return Err("Cannot recover key with ssl.key.password".into());
    }
    Ok(PKey::private_key_from_pkcs8(&key)?)
}

fn read_der_value<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], KeyStoreError> {
    let _tag = input.try_get_u8()?;
    match usize::from(input.try_get_u8()?) {
        length @ 0..=0x7f => take(input, length),
        width @ 0x81..=0x84 => read_field(input, width - 0x80),
        _ => Err(CORRUPT_FILE.into()),
    }
}

/// Reads a field with a length prefix of `width` bytes.
fn read_field<'a>(input: &mut &'a [u8], width: usize) -> Result<&'a [u8], KeyStoreError> {
    let length = input.try_get_uint(width)?;
    take(input, usize::try_from(length)?)
}

fn take<'a>(input: &mut &'a [u8], length: usize) -> Result<&'a [u8], KeyStoreError> {
    Ok(input.split_off(..length).ok_or(CORRUPT_FILE)?)
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
