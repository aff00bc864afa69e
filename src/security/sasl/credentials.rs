//! What the metadata log holds about SCRAM users and delegation tokens, and how it is derived.

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::Arc;

use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

use super::ScramMechanism;
use crate::Principal;
use ottla_base::common::Secret;
use ottla_base::invariant;

/// Looks up the users and tokens of the cluster. It is called during logins and must not block.
pub trait CredentialSource: Send + Sync {
    fn scram_credential(&self, name: &str, mechanism: ScramMechanism) -> Option<ScramCredential>;

    /// The credential for [`super::read_as_latin1`] of the user's password, with the same salt and
    /// iterations. Only a source that knows the password itself has one.
    fn latin1_credential(&self, _name: &str, _: ScramMechanism) -> Option<ScramCredential> {
        None
    }

    /// Also returns a token that has expired, if it is not removed yet.
    fn token(&self, id: &str) -> Option<DelegationToken>;

    /// Completes once the credential has been deleted. A new password does not end it, so that
    /// connected clients outlast a rotation.
    fn deletion(&self, _: CredentialId) -> CredentialDeletion {
        Box::pin(std::future::pending())
    }
}

pub type CredentialDeletion = Pin<Box<dyn Future<Output = ()> + Send>>;

/// What a SCRAM login has proved that it knows.
#[derive(Debug, Clone)]
pub enum CredentialId {
    User { name: String, mechanism: ScramMechanism },
    Token { id: String },
}

/// What a server needs to check a SCRAM login (RFC 5802, section 3). Its `Debug` shows no key.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
    pub iterations: i32,
}

impl ScramCredential {
    /// The iteration counts that Kafka stores.
    pub const ITERATIONS: RangeInclusive<i32> = 4096..=16384;
    pub const ITERATIONS_DEFAULT: i32 = 4096;

    /// Makes a new salt of printable characters, as Kafka does.
    pub fn random_salt() -> Vec<u8> {
        random_text().into_bytes()
    }

    /// Takes milliseconds, see [`ScramMechanism::salted_password`].
    pub fn from_password(
        mechanism: ScramMechanism,
        password: &str,
        salt: Vec<u8>,
        iterations: i32,
    ) -> Self {
        let salted_password = mechanism.salted_password(password, &salt, iterations);
        Self::from_salted_password(mechanism, &salted_password, salt, iterations)
    }

    pub fn from_salted_password(
        mechanism: ScramMechanism,
        salted_password: &[u8],
        salt: Vec<u8>,
        iterations: i32,
    ) -> Self {
        let stored_key = mechanism.hash(&mechanism.client_key(salted_password));
        let server_key = mechanism.server_key(salted_password);
        Self { salt, stored_key, server_key, iterations }
    }
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

impl ScramMechanism {
    /// PBKDF2, which takes a millisecond or two for 4096 iterations. Like Kafka, it does not
    /// normalize the password. A count below 1 is taken as 1, so callers check the range.
    pub fn salted_password(
        self,
        password: &str,
        salt: &[u8],
        iterations: i32,
    ) -> Zeroizing<Vec<u8>> {
        let algorithm = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let iterations = u32::try_from(iterations).ok().and_then(NonZeroU32::new);
        let iterations = iterations.unwrap_or(NonZeroU32::MIN);
        let mut key = Zeroizing::new(vec![0; self.digest().output_len()]);
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut key);
        key
    }

    pub(super) fn client_key(self, salted_password: &[u8]) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(self.hmac(salted_password, b"Client Key"))
    }

    pub(super) fn server_key(self, salted_password: &[u8]) -> Vec<u8> {
        self.hmac(salted_password, b"Server Key")
    }

    pub(super) fn hmac(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), message).as_ref().to_vec()
    }

    pub(super) fn hash(self, message: &[u8]) -> Vec<u8> {
        digest::digest(self.digest(), message).as_ref().to_vec()
    }

    fn digest(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        }
    }
}

/// A delegation token (KIP-48). It holds no secret: its password is [`token_hmac`] of its id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelegationToken {
    pub id: Arc<str>,
    pub owner: Principal,
    pub requester: Principal,
    pub renewers: Vec<Principal>,
    pub issue_timestamp_ms: i64,
    /// No renewal reaches beyond this time.
    pub max_timestamp_ms: i64,
    pub expiry_timestamp_ms: i64,
}

impl DelegationToken {
    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.expiry_timestamp_ms.min(self.max_timestamp_ms) < now_ms
    }
}

/// The 64 bytes that prove the possession of a token. `secret_key` is
/// `delegation.token.secret.key`. Compare them with `is_same_secret`.
pub fn token_hmac(secret_key: &Secret, token_id: &str) -> Vec<u8> {
    ScramMechanism::Sha512.hmac(secret_key.expose().as_bytes(), token_id.as_bytes())
}

/// The SCRAM password of a token.
pub(super) fn token_password(secret_key: &Secret, token_id: &str) -> Secret {
    Secret::new(STANDARD.encode(Zeroizing::new(token_hmac(secret_key, token_id))))
}

/// 128 bits of the system's randomness in hexadecimal digits, for a nonce or a salt.
pub(super) fn random_text() -> String {
    let mut bytes = [0; 16];
    invariant!(SystemRandom::new().fill(&mut bytes).is_ok(), "the system gives no random numbers");
    format!("{:032x}", u128::from_be_bytes(bytes))
}
