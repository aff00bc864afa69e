//! The parts of a JSON Web Token (RFC 7519). Nothing in it is true until a validator says so.

use base64::Engine;
use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde_json::{Map, Value};

/// Parsed JSON takes many times the space of its text, and the sender has proved nothing yet.
/// Providers stay far below this, since their tokens must fit into HTTP headers.
const TOKEN_BYTES_MAX: usize = 64 << 10;

/// Writes no padding, as RFC 7515 demands, and reads it, as Java does.
pub const BASE64_URL: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    GeneralPurposeConfig::new()
        .with_encode_padding(false)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

pub struct Jwt<'a> {
    pub header: Map<String, Value>,
    pub claims: Map<String, Value>,
    /// The text that the signature covers.
    pub signing_input: &'a str,
    pub signature: &'a str,
}

impl<'a> Jwt<'a> {
    /// An error of this and the other methods is a reason for the log, without the token's text.
    pub fn parse(token: &'a str) -> Result<Self, String> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(format!("the token is longer than {TOKEN_BYTES_MAX} bytes"));
        }
        let object = |part: &str| serde_json::from_slice(&BASE64_URL.decode(part).ok()?).ok();
        let parse = || {
            let (signing_input, signature) = token.rsplit_once('.')?;
            let (header, claims) = signing_input.split_once('.')?;
            Some(Self {
                header: object(header)?,
                claims: object(claims)?,
                signing_input,
                signature,
            })
        };
        parse().ok_or_else(|| "the token is not a JWT".to_owned())
    }

    pub fn header_text(&self, name: &str) -> Option<&str> {
        self.header.get(name)?.as_str()
    }

    /// The claim `name` as the name of a user.
    pub fn subject(&self, name: &str) -> Result<&str, String> {
        let text = self.claims.get(name).and_then(Value::as_str);
        let text = text.filter(|text| !text.trim().is_empty());
        text.ok_or_else(|| format!("the token names no user in the claim {name}"))
    }

    /// The texts of a claim that is one text or a list of them.
    pub fn texts(&self, name: &str) -> impl Iterator<Item = &str> {
        let values = match self.claims.get(name) {
            Some(Value::Array(values)) => values.as_slice(),
            other => other.map(std::slice::from_ref).unwrap_or_default(),
        };
        values.iter().filter_map(Value::as_str)
    }

    /// A time claim in milliseconds. It is written in seconds, which may have a fraction.
    pub fn time_ms(&self, name: &str) -> Result<Option<i64>, String> {
        match self.claims.get(name).map(Value::as_f64) {
            None => Ok(None),
            // The cast saturates.
            Some(Some(seconds)) if seconds >= 0.0 => Ok(Some((seconds * 1000.0).round() as i64)),
            Some(_) => Err(format!("the token's claim {name} is not a time")),
        }
    }

    /// Returns the time of `exp` unless that lies `skew_ms` or more in the past.
    pub fn expiry_ms(&self, now_ms: i64, skew_ms: i64) -> Result<i64, String> {
        match self.time_ms("exp")? {
            Some(expiry_ms) if now_ms < expiry_ms.saturating_add(skew_ms) => Ok(expiry_ms),
            Some(expiry_ms) => Err(format!("the token expired {} ms ago", now_ms - expiry_ms)),
            None => Err("the token has no claim exp".to_owned()),
        }
    }
}
