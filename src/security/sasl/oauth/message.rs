//! The client's message: `n,[a=authzid],^Aauth=Bearer TOKEN^A[key=value^A…]^A`.

use zeroize::Zeroizing;

use crate::sasl::scram::split_gs2_header;

const SEPARATOR: char = '\x01';
const AUTH_KEY: &str = "auth";

pub struct ClientMessage<'a> {
    pub authorization_id: Option<String>,
    pub token: &'a str,
}

impl<'a> ClientMessage<'a> {
    /// Extensions are checked for their form and then ignored, as by Kafka's own handlers.
    pub fn parse(message: &'a [u8]) -> Option<Self> {
        let (authorization_id, rest) = split_gs2_header(str::from_utf8(message).ok()?)?;
        let pairs = rest.strip_prefix(SEPARATOR)?.strip_suffix("\x01\x01")?;
        let mut auth = None;
        for pair in pairs.split(SEPARATOR) {
            let (key, value) = pair.split_once('=').filter(|it| is_pair(it.0, it.1))?;
            if key == AUTH_KEY {
                auth = Some(value);
            }
        }
        let (scheme, token) = auth?.split_once(' ')?;
        let token = token.trim_start_matches(' ');
        let is_bearer = scheme.eq_ignore_ascii_case("bearer") && is_token(token);
        is_bearer.then_some(Self { authorization_id, token })
    }
}

/// Whether `text` is a `b64token` of RFC 6750.
pub fn is_token(text: &str) -> bool {
    let text = text.trim_end_matches('=');
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._~+/".contains(&it))
}

fn is_pair(key: &str, value: &str) -> bool {
    let is_value_byte = |byte: u8| byte.is_ascii_graphic() || b" \t\r\n".contains(&byte);
    let is_key = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic());
    is_key && !value.is_empty() && value.bytes().all(is_value_byte)
}

/// The extensions of a client's message, ready to be sent.
#[derive(Default)]
pub struct Extensions(String);

impl Extensions {
    /// # Errors
    /// Returns the key of the first pair that cannot be sent.
    pub fn new<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Result<Self, &'a str> {
        let mut text = String::new();
        for (key, value) in pairs {
            if key == AUTH_KEY || !is_pair(key, value) {
                return Err(key);
            }
            text += &format!("{key}={value}{SEPARATOR}");
        }
        Ok(Self(text))
    }

    pub fn message_with(&self, token: &str) -> Zeroizing<Vec<u8>> {
        let parts = ["n,,\x01", AUTH_KEY, "=Bearer ", token, "\x01", &self.0, "\x01"];
        Zeroizing::new(parts.concat().into_bytes())
    }
}
