//! The client's side of a login, for connections between nodes and for the tools.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use zeroize::Zeroizing;

use super::credentials::random_text;
use super::oauth::Extensions;
use super::scram::{ScramClient, ScramLogin};
use super::{LoginError, LoginModules, SaslConfigError, ScramMechanism, plain, read_as_latin1};
use ottla_base::common::Secret;

/// A name and a password, for any number of logins.
///
/// Kafka's broker and tools read their files as Latin-1, so a server may know a password beyond
/// ASCII only in that form. After a refusal, the next login therefore tries the other reading.
pub struct PasswordLogin {
    as_written: PasswordMechanism,
    /// `None` if that is the same.
    as_latin1: Option<PasswordMechanism>,
    uses_latin1: Arc<AtomicBool>,
}

enum PasswordMechanism {
    Plain { message: Zeroizing<Vec<u8>> },
    Scram(Arc<ScramLogin>),
}

impl PasswordLogin {
    pub fn plain(modules: &LoginModules) -> Result<Self, SaslConfigError> {
        Self::new(modules, |name, password| PasswordMechanism::Plain {
            message: plain::client_message(name, password),
        })
    }

    /// With the option `tokenauth=true`, the name is a delegation token's id.
    pub fn scram(
        mechanism: ScramMechanism,
        modules: &LoginModules,
    ) -> Result<Self, SaslConfigError> {
        Self::new(modules, |name, password| {
            let login =
                ScramLogin::new(mechanism, name, Secret::new(password), modules.has_token());
            PasswordMechanism::Scram(Arc::new(login))
        })
    }

    fn new(
        modules: &LoginModules,
        mechanism: impl Fn(&str, &str) -> PasswordMechanism,
    ) -> Result<Self, SaslConfigError> {
        let [name, password] = name_and_password(modules)?;
        let as_latin1 =
            || mechanism(read_as_latin1(name).expose(), read_as_latin1(password).expose());
        Ok(Self {
            as_written: mechanism(name, password),
            as_latin1: (!name.is_ascii() || !password.is_ascii()).then(as_latin1),
            uses_latin1: Arc::default(),
        })
    }

    pub fn uses_latin1(&self) -> bool {
        self.uses_latin1.load(Ordering::Relaxed)
    }

    pub fn start(&self) -> ClientExchange {
        let latin1 = self.as_latin1.as_ref().filter(|_| self.uses_latin1());
        let (first_message, state) = match latin1.unwrap_or(&self.as_written) {
            PasswordMechanism::Plain { message } => (message.clone(), ExchangeState::Verdict),
            PasswordMechanism::Scram(login) => {
                let client = ScramClient::new(login.clone(), random_text());
                (Zeroizing::new(client.first_message()), ExchangeState::Scram(client))
            }
        };
        let reading =
            |_| Reading { is_latin1: latin1.is_some(), next_is_latin1: self.uses_latin1.clone() };
        ClientExchange { first_message, state, reading: self.as_latin1.as_ref().map(reading) }
    }
}

/// The reading of the password that an exchange tries.
struct Reading {
    is_latin1: bool,
    next_is_latin1: Arc<AtomicBool>,
}

fn name_and_password(modules: &LoginModules) -> Result<[&str; 2], SaslConfigError> {
    let option = |key| {
        let reason =
            || modules.error(format!("the login module has no option {key} to log in with"));
        modules.option(key).ok_or_else(reason)
    };
    Ok([option("username")?, option("password")?])
}

/// One login. A refusal is not seen here: it comes as the error code of the server's response.
pub struct ClientExchange {
    first_message: Zeroizing<Vec<u8>>,
    state: ExchangeState,
    reading: Option<Reading>,
}

enum ExchangeState {
    /// The next reply without an error code is the success.
    Verdict,
    Scram(ScramClient),
    OAuth,
    /// The server has refused the token, and only its error code is left to come.
    OAuthRefusal,
}

pub enum ClientStep {
    Send(Vec<u8>),
    Done,
}

impl ClientExchange {
    pub(super) fn oauth(first_message: Zeroizing<Vec<u8>>) -> Self {
        Self { first_message, state: ExchangeState::OAuth, reading: None }
    }

    /// For a mechanism that has one message, which the server accepts or refuses.
    pub fn of_one_message(message: Vec<u8>) -> Self {
        Self { first_message: message.into(), state: ExchangeState::Verdict, reading: None }
    }

    /// For OAUTHBEARER with a token that the caller has made.
    pub fn of_token(token: &str) -> Self {
        Self::oauth(Extensions::default().message_with(token))
    }

    pub fn first_message(&self) -> Vec<u8> {
        self.first_message.to_vec()
    }

    /// Call this when a response has an error code.
    pub fn note_refusal(self) {
        if let Some(Reading { is_latin1, next_is_latin1 }) = self.reading {
            next_is_latin1.store(!is_latin1, Ordering::Relaxed);
        }
    }

    /// Takes the bytes of a response without an error code. No login has more than two.
    pub fn step(&mut self, reply: &[u8]) -> Result<ClientStep, LoginError> {
        match &mut self.state {
            ExchangeState::Verdict => Ok(ClientStep::Done),
            ExchangeState::Scram(client) => {
                Ok(client.step(reply)?.map_or(ClientStep::Done, ClientStep::Send))
            }
            ExchangeState::OAuth if reply.is_empty() => Ok(ClientStep::Done),
            ExchangeState::OAuth => {
                self.state = ExchangeState::OAuthRefusal;
                Ok(ClientStep::Send(vec![1]))
            }
            ExchangeState::OAuthRefusal => Err(LoginError::UnexpectedChallenge),
        }
    }
}
