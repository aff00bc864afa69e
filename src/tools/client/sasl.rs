//! Java's `sasl.*` properties, as the credentials of a login.

use ottla_security::sasl::{
    ClientExchange, LoginError, LoginModules, Mechanism, PasswordLogin, SaslConfigError,
};

use super::ClientError;
use super::aws::IamLogin;
use super::oauth::{HANDLER_KEY, TokenSource};
use super::properties::ClientProperties;

pub(super) const JAAS_KEY: &str = "sasl.jaas.config";

pub struct SaslLogin {
    pub mechanism: &'static str,
    credentials: Credentials,
}

enum Credentials {
    Password(PasswordLogin),
    OAuth(Box<TokenSource>),
    Iam(Box<IamLogin>),
}

impl From<SaslConfigError> for ClientError {
    fn from(error: SaslConfigError) -> Self {
        Self::Config(error.to_string())
    }
}

impl From<LoginError> for ClientError {
    fn from(error: LoginError) -> Self {
        Self::Sasl(error.to_string())
    }
}

impl SaslLogin {
    pub fn from_properties(properties: &ClientProperties) -> Result<Self, ClientError> {
        if let Some(login) = IamLogin::from_properties(properties)? {
            return Ok(Self {
                mechanism: login.mechanism(),
                credentials: Credentials::Iam(login.into()),
            });
        }
        let name = properties.get("sasl.mechanism").unwrap_or("GSSAPI");
        let mechanism = Mechanism::from_name(name).ok_or_else(|| {
            let reason =
                "the tools have PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and AWS_MSK_IAM";
            ClientError::invalid_value("sasl.mechanism", name, reason)
        })?;
        properties.reject_classes(&["sasl.client.callback.handler.class", "sasl.login.class"])?;
        if mechanism != Mechanism::OAuthBearer {
            properties.reject_classes(&[HANDLER_KEY])?;
        }
        let text = properties.non_empty(JAAS_KEY).ok_or_else(|| {
            ClientError::Config(format!(
                "{JAAS_KEY} is not set (a JAAS file in java.security.auth.login.config is not read)"
            ))
        })?;
        let modules = LoginModules::from_setting(JAAS_KEY, text)?;
        let credentials = match mechanism {
            Mechanism::Plain => Credentials::Password(PasswordLogin::plain(&modules)?),
            Mechanism::Scram(hash) => Credentials::Password(PasswordLogin::scram(hash, &modules)?),
            Mechanism::OAuthBearer => {
                Credentials::OAuth(Box::new(TokenSource::new(properties, &modules)?))
            }
        };
        Ok(Self { mechanism: mechanism.name(), credentials })
    }

    /// `address` is the node's `host:port`.
    pub fn start(&self, address: &str) -> Result<ClientExchange, ClientError> {
        match &self.credentials {
            Credentials::Password(login) => Ok(login.start()),
            Credentials::OAuth(tokens) => tokens.start(),
            Credentials::Iam(login) => login.start(address),
        }
    }
}
