//! PLAIN (RFC 4616): the client sends `authzid NUL user NUL password`.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{Digest, SHA256, digest};
use zeroize::Zeroizing;

use super::latin1::undo_latin1;
use super::server::{LoginFailure, LoginSuccess};
use ottla_base::common::{is_same_secret, quoted};

/// The users of a listener. Digests are compared instead of passwords, so that the time does not
/// tell a password's length either.
#[derive(Default)]
pub(super) struct PlainUsers {
    digests: BTreeMap<String, Digest>,
}

impl PlainUsers {
    /// The first password of a name counts, as in Kafka.
    pub fn add(&mut self, name: &str, password: &str) {
        self.digests.entry(name.to_owned()).or_insert_with(|| digest(&SHA256, password.as_bytes()));
    }

    /// The user's name as the settings have it, if `password` is that user's.
    pub fn authenticate(&self, name: &str, password: &[u8]) -> Option<String> {
        let name = self.listed_name(name);
        let original = str::from_utf8(password).ok().and_then(undo_latin1);
        let is_misread = original.is_some_and(|it| self.accepts(&name, it.expose().as_bytes()));
        (self.accepts(&name, password) | is_misread).then_some(name)
    }

    fn listed_name(&self, name: &str) -> String {
        let original = undo_latin1(name).filter(|_| !self.digests.contains_key(name));
        original.map_or_else(|| name.to_owned(), |it| it.expose().to_owned())
    }

    fn accepts(&self, name: &str, password: &[u8]) -> bool {
        let offer = digest(&SHA256, password);
        let expected = self.digests.get(name);
        let is_same = is_same_secret(offer.as_ref(), expected.unwrap_or(&offer).as_ref());
        is_same && expected.is_some() && !password.is_empty()
    }

    pub fn log_in(&self, message: &[u8]) -> Result<LoginSuccess, LoginFailure> {
        // Kafka stops counting at four.
        let parts: Vec<&[u8]> = message.split(|byte| *byte == 0).take(4).collect();
        let [authorization_id, name_bytes, password] = parts[..] else {
            let count = parts.len();
            let text = format!("Invalid SASL/PLAIN response: expected 3 tokens, got {count}");
            return Err(LoginFailure::with_message(text));
        };
        if name_bytes.is_empty() {
            return Err(LoginFailure::with_message(
                "Authentication failed: username not specified",
            ));
        }
        if password.is_empty() {
            return Err(LoginFailure::with_message(
                "Authentication failed: password not specified",
            ));
        }
        let name = String::from_utf8_lossy(name_bytes);
        let Some(name) = self.authenticate(&name, password) else {
            let name = self.listed_name(&name);
            // An unknown name stays out of the log: it is often a password in the wrong field.
            let reason = if self.digests.contains_key(&name) {
                format!("wrong password for user {}", quoted(&name))
            } else {
                "unknown user".to_owned()
            };
            let text = "Authentication failed: Invalid username or password";
            return Err(LoginFailure::with_message(text).because(reason));
        };
        if !authorization_id.is_empty() && authorization_id != name_bytes {
            return Err(LoginFailure::foreign_authorization_id());
        }
        Ok(LoginSuccess::user(&name))
    }
}

pub(super) fn client_message(name: &str, password: &str) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(["", name, password].map(str::as_bytes).join(&0))
}
