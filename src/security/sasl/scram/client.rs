//! The client's side of SCRAM.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

use super::{TOKEN_AUTH, escape_name, xor};
use crate::sasl::{LoginError, ScramMechanism};
use ottla_base::common::{Secret, is_same_secret, lock};

/// Fewer iterations would let a rogue server guess the password cheaply; more would let it stall
/// the thread. Kafka stores at most 16384, but the tools also meet other servers.
const ITERATIONS: RangeInclusive<i32> = 4096..=100_000;

/// A name with its password, shared by all connections that log in with it.
pub struct ScramLogin {
    mechanism: ScramMechanism,
    name: String,
    password: Secret,
    pub is_token: bool,
    /// The last derivation. A user has one salt in a cluster, so one is enough.
    cache: Mutex<Option<Arc<SaltedPassword>>>,
}

struct SaltedPassword {
    salt: Vec<u8>,
    iterations: i32,
    key: Zeroizing<Vec<u8>>,
}

impl ScramLogin {
    pub fn new(mechanism: ScramMechanism, name: &str, password: Secret, is_token: bool) -> Self {
        Self { mechanism, name: name.to_owned(), password, is_token, cache: Mutex::default() }
    }

    fn salted_password(&self, salt: Vec<u8>, iterations: i32) -> Zeroizing<Vec<u8>> {
        let cached = lock(&self.cache).clone();
        if let Some(cached) = cached.filter(|it| it.salt == salt && it.iterations == iterations) {
            return cached.key.clone();
        }
        let key = self.mechanism.salted_password(self.password.expose(), &salt, iterations);
        *lock(&self.cache) = Some(Arc::new(SaltedPassword { salt, iterations, key: key.clone() }));
        key
    }
}

pub struct ScramClient {
    login: Arc<ScramLogin>,
    nonce: String,
    /// What the server's last message must hold. It is known once the proof is made.
    server_signature: Option<Vec<u8>>,
}

impl ScramClient {
    pub fn new(login: Arc<ScramLogin>, nonce: String) -> Self {
        Self { login, nonce, server_signature: None }
    }

    pub fn first_message(&self) -> Vec<u8> {
        format!("n,,{}", self.first_message_bare()).into_bytes()
    }

    fn first_message_bare(&self) -> String {
        let bare = format!("n={},r={}", escape_name(&self.login.name), self.nonce);
        if self.login.is_token { format!("{bare},{TOKEN_AUTH}=true") } else { bare }
    }

    /// Returns the next message, or `None` when the server has proved that it knows the user.
    pub fn step(&mut self, reply: &[u8]) -> Result<Option<Vec<u8>>, LoginError> {
        let reply = str::from_utf8(reply).map_err(|_| LoginError::Scram("message"))?;
        let Some(expected) = &self.server_signature else { return self.prove(reply).map(Some) };
        let signature = attribute(reply, "v=").and_then(|text| STANDARD.decode(text).ok());
        match signature {
            Some(signature) if is_same_secret(&signature, expected) => Ok(None),
            _ => Err(LoginError::Scram("signature")),
        }
    }

    fn prove(&mut self, challenge: &str) -> Result<Vec<u8>, LoginError> {
        let nonce = attribute(challenge, "r=").filter(|nonce| nonce.starts_with(&self.nonce));
        let nonce = nonce.ok_or(LoginError::Scram("nonce"))?;
        let salt = attribute(challenge, "s=").and_then(|salt| STANDARD.decode(salt).ok());
        let salt = salt.ok_or(LoginError::Scram("salt"))?;
        let iterations = attribute(challenge, "i=")
            .and_then(|count| count.parse().ok())
            .filter(|count| ITERATIONS.contains(count))
            .ok_or(LoginError::Scram("iteration count"))?;

        let mechanism = self.login.mechanism;
        let salted_password = self.login.salted_password(salt, iterations);
        let without_proof = format!("c=biws,r={nonce}");
        let transcript = format!("{},{challenge},{without_proof}", self.first_message_bare());
        let client_key = mechanism.client_key(&salted_password);
        let signature = mechanism.hmac(&mechanism.hash(&client_key), transcript.as_bytes());
        let server_key = mechanism.server_key(&salted_password);
        self.server_signature = Some(mechanism.hmac(&server_key, transcript.as_bytes()));
        let proof = STANDARD.encode(xor(&client_key, &signature));
        Ok(format!("{without_proof},p={proof}").into_bytes())
    }
}

fn attribute<'a>(message: &'a str, prefix: &str) -> Option<&'a str> {
    message.split(',').find_map(|part| part.strip_prefix(prefix))
}
