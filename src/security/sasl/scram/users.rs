//! Whom a SCRAM listener knows: users, and delegation tokens.
//!
//! A token is known by its password. Deriving its credential takes a millisecond or two, so that is
//! done once, when the first proof arrives: neither when the token is made nor for every login.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use crate::sasl::credentials::token_password;
use crate::sasl::latin1::undo_latin1;
use crate::sasl::{
    CredentialDeletion, CredentialId, CredentialSource, DelegationToken, ScramCredential,
    ScramMechanism,
};
use ottla_base::common::{Secret, is_same_secret, lock};

/// The cache of tokens is not searched for removed ones below this size.
const PURGE_SIZE_MIN: usize = 64;

pub struct ScramUsers {
    pub mechanism: ScramMechanism,
    source: Arc<dyn CredentialSource>,
    /// `delegation.token.secret.key`, without which no token is accepted.
    token_key: Option<Secret>,
    tokens: Mutex<TokenCache>,
}

#[derive(Default)]
struct TokenCache {
    by_id: BTreeMap<Arc<str>, Arc<TokenCredential>>,
    /// Twice the size after the last purge, which makes its cost constant per token.
    purge_size: usize,
}

pub(super) enum Credential {
    User(ScramCredential),
    Token(Arc<TokenCredential>),
}

pub(super) struct TokenCredential {
    mechanism: ScramMechanism,
    password: Secret,
    salt: Vec<u8>,
    keys: OnceLock<ScramCredential>,
}

impl TokenCredential {
    fn new(mechanism: ScramMechanism, password: Secret) -> Arc<Self> {
        let salt = ScramCredential::random_salt();
        Arc::new(Self { mechanism, password, salt, keys: OnceLock::new() })
    }
}

impl Credential {
    pub fn salt(&self) -> &[u8] {
        match self {
            Self::User(credential) => &credential.salt,
            Self::Token(credential) => &credential.salt,
        }
    }

    pub fn iterations(&self) -> i32 {
        match self {
            Self::User(credential) => credential.iterations,
            Self::Token(_) => ScramCredential::ITERATIONS_DEFAULT,
        }
    }

    pub fn keys(&self) -> &ScramCredential {
        match self {
            Self::User(credential) => credential,
            Self::Token(token) => token.keys.get_or_init(|| {
                let (password, salt) = (token.password.expose(), token.salt.clone());
                ScramCredential::from_password(token.mechanism, password, salt, self.iterations())
            }),
        }
    }
}

impl ScramUsers {
    pub fn new(
        mechanism: ScramMechanism,
        source: Arc<dyn CredentialSource>,
        token_key: Option<Secret>,
    ) -> Self {
        Self { mechanism, source, token_key, tokens: Mutex::default() }
    }

    pub(super) fn user(&self, name: &str) -> Option<ScramCredential> {
        self.source.scram_credential(name, self.mechanism)
    }

    pub(super) fn latin1_user(&self, name: &str) -> Option<ScramCredential> {
        self.source.latin1_credential(name, self.mechanism)
    }

    pub(super) fn deletion(&self, id: CredentialId) -> CredentialDeletion {
        self.source.deletion(id)
    }

    /// Looks up a token that has not expired. Kafka accepts an expired one until it is removed.
    pub(super) fn token(&self, id: &str, now_ms: i64) -> Option<DelegationToken> {
        self.source.token(id).filter(|token| !token.is_expired(now_ms))
    }

    pub(super) fn token_credential(&self, token: &DelegationToken) -> Option<Credential> {
        let key = self.token_key.as_ref()?;
        let mut tokens = lock(&self.tokens);
        if tokens.by_id.len() >= tokens.purge_size.max(PURGE_SIZE_MIN) {
            tokens.by_id.retain(|id, _| self.source.token(id).is_some());
            tokens.purge_size = 2 * tokens.by_id.len();
        }
        let credential = || TokenCredential::new(self.mechanism, token_password(key, &token.id));
        let credential = tokens.by_id.entry(token.id.clone()).or_insert_with(credential);
        Some(Credential::Token(credential.clone()))
    }

    /// Checks a password that was sent in the clear. An unknown name costs a derivation too, so
    /// that the time does not tell who exists.
    pub fn accepts(&self, name: &str, password: &str) -> bool {
        let user = self.user(name);
        let (salt, iterations) = match &user {
            Some(user) => (user.salt.clone(), user.iterations),
            None => (Vec::new(), ScramCredential::ITERATIONS_DEFAULT),
        };
        let is_correct = |text: &str| {
            let offer =
                ScramCredential::from_password(self.mechanism, text, salt.clone(), iterations);
            user.as_ref().is_some_and(|user| is_same_secret(&offer.stored_key, &user.stored_key))
        };
        is_correct(password) | undo_latin1(password).is_some_and(|it| is_correct(it.expose()))
    }

    #[cfg(test)]
    pub(super) fn cached_token_count(&self) -> usize {
        lock(&self.tokens).by_id.len()
    }
}
