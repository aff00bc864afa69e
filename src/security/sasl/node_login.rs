//! How a node logs in to other nodes.

use super::oauth::OAuthLogin;
use super::{ClientExchange, LoginError, LoginModules, Mechanism, PasswordLogin, SaslConfigError};
use crate::Principal;
use ottla_base::env::Env;
use ottla_config::BrokerConfig;

/// The node's own login on one listener. Share it among connections, because it keeps the salted
/// password or the access token.
pub struct ClientLogin {
    mechanism: Mechanism,
    credentials: Credentials,
    /// The user of a password. That of a delegation token is known only to the server.
    user: Option<String>,
    /// The claim that names the user in a provider's token.
    subject_claim: String,
}

enum Credentials {
    Password(PasswordLogin),
    OAuth(OAuthLogin),
    /// The module serves clients but gives the node no login. Kafka starts like this, and a single
    /// node never notices.
    Missing(SaslConfigError),
}

impl ClientLogin {
    /// As in Kafka, the login comes from the same module as the listener's server side.
    pub fn load(
        listener: &str,
        mechanism: &str,
        config: &BrokerConfig,
        env: &Env,
    ) -> Result<Self, SaslConfigError> {
        let place = format!("the mechanism between nodes on listener {listener}");
        let mechanism = Mechanism::from_setting(&place, mechanism)?;
        let keys = config.listener_sasl(listener, Some(mechanism.name()));
        let modules = LoginModules::of_listener(listener, mechanism, &keys, config, &env.files)?;
        let credentials = match mechanism {
            Mechanism::Plain => PasswordLogin::plain(&modules).map(Credentials::Password),
            Mechanism::Scram(hash) => {
                PasswordLogin::scram(hash, &modules).map(Credentials::Password)
            }
            Mechanism::OAuthBearer if keys.fetches_own_token() => {
                let login = OAuthLogin::from_provider(&keys, &modules, Some(config), env)?;
                Ok(Credentials::OAuth(login))
            }
            Mechanism::OAuthBearer => OAuthLogin::unsecured(&modules, env).map(Credentials::OAuth),
        };
        Ok(Self {
            mechanism,
            credentials: credentials.unwrap_or_else(Credentials::Missing),
            user: modules.option("username").filter(|_| !modules.has_token()).map(str::to_owned),
            subject_claim: keys.oauthbearer_sub_claim_name,
        })
    }

    /// Whom the node logs in as, if it can tell.
    pub fn principal(&self) -> Option<Principal> {
        let name = match &self.credentials {
            Credentials::OAuth(login) => login.subject(&self.subject_claim),
            _ => self.user.clone(),
        };
        name.map(Principal::user)
    }

    pub fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// Waits only if an identity provider must first be asked for a token.
    pub async fn start(&self) -> Result<ClientExchange, LoginError> {
        match &self.credentials {
            Credentials::Password(login) => Ok(login.start()),
            Credentials::OAuth(login) => login.start().await,
            Credentials::Missing(error) => Err(LoginError::Config(error.clone())),
        }
    }
}
