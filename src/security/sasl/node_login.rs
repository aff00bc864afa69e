//! How a node logs in to other nodes.

use super::oauth::OAuthLogin;
use super::{ClientExchange, LoginError, LoginModules, Mechanism, PasswordLogin, SaslConfigError};
use ottla_base::env::Env;
use ottla_config::BrokerConfig;

/// The node's own login on one listener. Share it among connections, because it keeps the salted
/// password or the access token.
pub struct ClientLogin {
    mechanism: Mechanism,
    credentials: Credentials,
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
        Ok(Self { mechanism, credentials: credentials.unwrap_or_else(Credentials::Missing) })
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
