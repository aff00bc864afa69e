//! The server's side of SCRAM.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::users::{Credential, ScramUsers};
use super::{TOKEN_AUTH, split_gs2_header, unescape_name, xor};
use crate::Principal;
use crate::sasl::server::{LoginFailure, LoginSuccess};
use crate::sasl::{CredentialId, Mechanism, ScramCredential};
use ottla_base::common::{is_same_secret, quoted};

/// The first message is kept until the second arrives, for a peer that has proved nothing yet.
const FIRST_MESSAGE_BYTES_MAX: usize = 4096;

/// An exchange that waits for the client's proof.
pub struct ScramServer {
    name: String,
    credential: Credential,
    nonce: String,
    /// The first two messages, as the proof covers them.
    transcript: String,
}

struct ClientFirst<'a> {
    authorization_id: Option<String>,
    /// The message without its GS2 header.
    bare: &'a str,
    name: String,
    nonce: &'a str,
    is_token: bool,
}

impl<'a> ClientFirst<'a> {
    fn parse(message: &'a [u8]) -> Option<Self> {
        if message.len() > FIRST_MESSAGE_BYTES_MAX || !message.is_ascii() {
            return None;
        }
        let (authorization_id, bare) = split_gs2_header(str::from_utf8(message).ok()?)?;
        let mut attributes = bare.split(',');
        let name = unescape_name(attributes.next()?.strip_prefix("n=")?)?;
        let nonce = attributes.next()?.strip_prefix("r=")?;
        if nonce.is_empty() || !nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return None;
        }
        let mut is_token = false;
        for extension in attributes {
            if let (TOKEN_AUTH, value) = parse_extension(extension)? {
                is_token = value.eq_ignore_ascii_case("true");
            }
        }
        Some(Self { authorization_id, bare, name, nonce, is_token })
    }
}

struct ClientFinal<'a> {
    without_proof: &'a str,
    nonce: &'a str,
    proof: Vec<u8>,
}

impl<'a> ClientFinal<'a> {
    /// Like Kafka, this does not compare `c=` with the GS2 header, since no channel is bound.
    fn parse(message: &'a [u8]) -> Option<Self> {
        let (without_proof, proof) = str::from_utf8(message).ok()?.rsplit_once(",p=")?;
        let mut attributes = without_proof.split(',');
        STANDARD.decode(attributes.next()?.strip_prefix("c=")?).ok()?;
        let nonce = attributes.next()?.strip_prefix("r=")?;
        if attributes.any(|extension| parse_extension(extension).is_none()) {
            return None;
        }
        Some(Self { without_proof, nonce, proof: STANDARD.decode(proof).ok()? })
    }
}

/// Splits `key=value`. As in Kafka, a key has only letters, and a value is ASCII without NUL.
fn parse_extension(text: &str) -> Option<(&str, &str)> {
    let (key, value) = text.split_once('=')?;
    let is_key = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic());
    let is_value = !value.is_empty() && value.bytes().all(|byte| matches!(byte, 1..=0x7f));
    (is_key && is_value).then_some((key, value))
}

impl ScramServer {
    /// Reads the client's first message, and returns the challenge.
    pub fn start(
        users: &ScramUsers,
        message: &[u8],
        server_nonce: &str,
        now_ms: i64,
    ) -> Result<(Self, Vec<u8>), LoginFailure> {
        let failure = |reason| invalid_credentials(users, reason);
        let first =
            ClientFirst::parse(message).ok_or_else(|| failure("malformed first message"))?;
        let credential = if first.is_token {
            let token = users.token(&first.name, now_ms);
            let credential = token.and_then(|token| users.token_credential(&token));
            credential.ok_or_else(|| failure("unknown or expired delegation token"))?
        } else {
            Credential::User(users.user(&first.name).ok_or_else(|| failure("unknown user"))?)
        };
        if first.authorization_id.is_some_and(|id| id != first.name) {
            return Err(LoginFailure::foreign_authorization_id());
        }
        let iterations = credential.iterations();
        if iterations < *ScramCredential::ITERATIONS.start() {
            return Err(failure("the user's credential has too few iterations"));
        }
        let nonce = format!("{}{server_nonce}", first.nonce);
        let challenge =
            format!("r={nonce},s={},i={iterations}", STANDARD.encode(credential.salt()));
        let transcript = format!("{},{challenge}", first.bare);
        let server = Self { name: first.name, credential, nonce, transcript };
        Ok((server, challenge.into_bytes()))
    }

    /// Checks the client's proof.
    pub fn finish(
        self,
        users: &ScramUsers,
        message: &[u8],
        now_ms: i64,
    ) -> Result<LoginSuccess, LoginFailure> {
        let is_token_authenticated = matches!(self.credential, Credential::Token(_));
        let kind = if is_token_authenticated { "token" } else { "user" };
        let failure = |reason: &str| {
            invalid_credentials(users, &format!("{reason} for {kind} {}", quoted(&self.name)))
        };
        let last = ClientFinal::parse(message).ok_or_else(|| failure("malformed final message"))?;
        // An ending that is equal does not suffice (CVE-2024-56128).
        if last.nonce != self.nonce {
            return Err(failure("wrong nonce, as librdkafka before 2.6.1 sends it,"));
        }
        // The peer decides how long the login takes, and its credential may be withdrawn meanwhile.
        let (principal, expiry_ms) = if is_token_authenticated {
            let token = users.token(&self.name, now_ms).ok_or_else(|| failure("login too late"))?;
            (token.owner, Some(token.expiry_timestamp_ms.min(token.max_timestamp_ms)))
        } else {
            let is_current = |user: &ScramCredential| user == self.credential.keys();
            users.user(&self.name).filter(is_current).ok_or_else(|| failure("login too late"))?;
            (Principal::user(self.name.as_str()), None)
        };

        let (mechanism, keys) = (users.mechanism, self.credential.keys());
        let transcript = format!("{},{}", self.transcript, last.without_proof);
        let is_proved = |keys: &&ScramCredential| {
            let signature = mechanism.hmac(&keys.stored_key, transcript.as_bytes());
            let stored_key = mechanism.hash(&xor(&last.proof, &signature));
            last.proof.len() == signature.len() && is_same_secret(&stored_key, &keys.stored_key)
        };
        // Two credentials are always checked, so that the time does not tell who has a second one.
        let latin1 = (!is_token_authenticated).then(|| users.latin1_user(&self.name)).flatten();
        let proved = [keys, latin1.as_ref().unwrap_or(keys)].map(|it| Some(it).filter(is_proved));
        let keys = proved[0].or(proved[1]).ok_or_else(|| failure("wrong password"))?;
        let signature = mechanism.hmac(&keys.server_key, transcript.as_bytes());
        let final_bytes = format!("v={}", STANDARD.encode(signature)).into_bytes();
        let deletion = Some(users.deletion(match self.credential {
            Credential::User(_) => CredentialId::User { name: self.name, mechanism },
            Credential::Token(_) => CredentialId::Token { id: self.name },
        }));
        Ok(LoginSuccess { final_bytes, principal, is_token_authenticated, expiry_ms, deletion })
    }
}

fn invalid_credentials(users: &ScramUsers, reason: &str) -> LoginFailure {
    LoginFailure::invalid_credentials(Mechanism::Scram(users.mechanism), reason)
}
