//! Reads Java's own format of key stores, which OpenSSL does not know.

use bytes::Buf;
use openssl::pkey::{PKey, Private};
use openssl::sha::sha1;
use openssl::x509::X509;

use super::tls::{Store, StoreError};

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const VERSION: u32 = 2;
const KEY_ENTRY: u32 = 1;
const DIGEST_BYTES: usize = 20;
/// The format has these words between the password and the contents in its checksum.
const CHECKSUM_PHRASE: &[u8] = b"Mighty Aphrodite";
const DAMAGED: &str = "the file is cut off or damaged";

/// With a `key_password`, gives the first key and its chain; otherwise each entry's certificate.
/// Without a `password` the checksum is not looked at, as in Java.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Store, StoreError> {
    let (mut contents, checksum) = bytes.split_last_chunk::<DIGEST_BYTES>().ok_or(DAMAGED)?;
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
        let _alias = field(input, 2)?;
        let _creation_time = input.try_get_u64()?;
        if kind != KEY_ENTRY {
            certificates.push(certificate(input)?);
            continue;
        }
        let key = field(input, 4)?;
        let length = input.try_get_u32()?;
        let chain: Vec<X509> = (0..length).map(|_| certificate(input)).collect::<Result<_, _>>()?;
        if let Some(password) = key_password {
            return Ok(Store { key: Some(decrypt_key(key, password)?), certificates: chain });
        }
        certificates.extend(chain.into_iter().next());
    }
    Ok(Store { key: None, certificates })
}

fn certificate(input: &mut &[u8]) -> Result<X509, StoreError> {
    let _type = field(input, 2)?;
    Ok(X509::from_der(field(input, 4)?)?)
}

/// The key is masked by a chain of SHA-1 digests, and stands between their seed and a checksum.
fn decrypt_key(mut der: &[u8], password: &str) -> Result<PKey<Private>, StoreError> {
    let mut sequence = der_value(&mut der)?;
    let _algorithm = der_value(&mut sequence)?;
    let data = der_value(&mut sequence)?;
    let (seed, data) = data.split_first_chunk::<DIGEST_BYTES>().ok_or(DAMAGED)?;
    let (data, checksum) = data.split_last_chunk::<DIGEST_BYTES>().ok_or(DAMAGED)?;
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

fn der_value<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], StoreError> {
    let _tag = input.try_get_u8()?;
    match usize::from(input.try_get_u8()?) {
        length @ 0..=0x7f => take(input, length),
        width @ 0x81..=0x84 => field(input, width - 0x80),
        _ => Err(DAMAGED.into()),
    }
}

/// Bytes behind their length, which is `width` bytes wide.
fn field<'a>(input: &mut &'a [u8], width: usize) -> Result<&'a [u8], StoreError> {
    let length = input.try_get_uint(width)?;
    take(input, usize::try_from(length)?)
}

fn take<'a>(input: &mut &'a [u8], length: usize) -> Result<&'a [u8], StoreError> {
    Ok(input.split_off(..length).ok_or(DAMAGED)?)
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
