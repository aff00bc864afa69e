//! The client's side of a login, for connections between nodes and for the tools.

use std::sync::Arc;

use zeroize::Zeroizing;

use super::credentials::random_text;
use super::oauth::Extensions;
use super::scram::{ScramClient, ScramLogin};
use super::{LoginError, LoginModules, SaslConfigError, ScramMechanism, plain};
use ottla_base::common::Secret;

/// A name and a password, for any number of logins.
pub struct PasswordLogin(PasswordMechanism);

enum PasswordMechanism {
    Plain { message: Zeroizing<Vec<u8>> },
    Scram(Arc<ScramLogin>),
}

impl PasswordLogin {
    pub fn plain(modules: &LoginModules) -> Result<Self, SaslConfigError> {
        let [name, password] = name_and_password(modules)?;
        Ok(Self(PasswordMechanism::Plain { message: plain::client_message(name, password) }))
    }

    /// With the option `tokenauth=true`, the name is a delegation token's id.
    pub fn scram(
        mechanism: ScramMechanism,
        modules: &LoginModules,
    ) -> Result<Self, SaslConfigError> {
        let [name, password] = name_and_password(modules)?;
        let login = ScramLogin::new(mechanism, name, Secret::new(password), modules.has_token());
        Ok(Self(PasswordMechanism::Scram(Arc::new(login))))
    }

    pub fn start(&self) -> ClientExchange {
        let (first_message, state) = match &self.0 {
            PasswordMechanism::Plain { message } => (message.clone(), ExchangeState::Verdict),
            PasswordMechanism::Scram(login) => {
                let client = ScramClient::new(login.clone(), random_text());
                (Zeroizing::new(client.first_message()), ExchangeState::Scram(client))
            }
        };
        ClientExchange { first_message, state }
    }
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
        Self { first_message, state: ExchangeState::OAuth }
    }

    /// For a mechanism that has one message, which the server accepts or refuses.
    pub fn of_one_message(message: Vec<u8>) -> Self {
        Self { first_message: message.into(), state: ExchangeState::Verdict }
    }

    /// For OAUTHBEARER with a token that the caller has made.
    pub fn of_token(token: &str) -> Self {
        Self::oauth(Extensions::default().message_with(token))
    }

    pub fn first_message(&self) -> Vec<u8> {
        self.first_message.to_vec()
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
