//! Java's `sasl.*` properties, and a login with them on a blocking connection.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::StrBytes;

use super::ClientError;
use super::oauth::{HANDLER_KEY, TokenSource};
use super::properties::ClientProperties;
use super::security::reject_classes;
use super::transport::{Transport, call, decode};
use ottla_security::sasl::{
    ClientStep, LoginError, LoginModules, Mechanism, PasswordLogin, SaslConfigError,
};

const JAAS_KEY: &str = "sasl.jaas.config";

pub(super) struct SaslLogin {
    mechanism: Mechanism,
    modules: LoginModules,
    credentials: Credentials,
}

enum Credentials {
    Password(PasswordLogin),
    OAuth(Box<TokenSource>),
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
        let name = properties.get("sasl.mechanism").unwrap_or("GSSAPI");
        let mechanism = Mechanism::from_name(name).ok_or_else(|| {
            let reason = "the tools have PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER";
            ClientError::invalid_value("sasl.mechanism", name, reason)
        })?;
        reject_classes(properties, &["sasl.client.callback.handler.class", "sasl.login.class"])?;
        if mechanism != Mechanism::OAuthBearer {
            reject_classes(properties, &[HANDLER_KEY])?;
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
        Ok(Self { mechanism, modules, credentials })
    }

    /// The same login as properties of librdkafka, which asks for OAuth tokens by a callback. Its
    /// SCRAM has no extensions, and the callback cannot pass any.
    pub fn librdkafka_properties(&self) -> Result<Vec<(&'static str, &str)>, ClientError> {
        let refuse = |reason| Err(ClientError::Config(format!("{JAAS_KEY} has {reason}")));
        let option = |key| self.modules.option(key).unwrap_or_default();
        let mechanism = ("sasl.mechanism", self.mechanism.name());
        match &self.credentials {
            Credentials::Password(login) if login.is_token() => {
                refuse("tokenauth, and only the admin tools can use delegation tokens")
            }
            Credentials::Password(_) => Ok(vec![
                mechanism,
                ("sasl.username", option("username")),
                ("sasl.password", option("password")),
            ]),
            Credentials::OAuth(tokens) if tokens.login.has_extensions() => {
                refuse("a SASL extension, and only the admin tools can send one")
            }
            Credentials::OAuth(_) => Ok(vec![mechanism]),
        }
    }

    pub fn token_source(&self) -> Option<&TokenSource> {
        match &self.credentials {
            Credentials::Password(_) => None,
            Credentials::OAuth(tokens) => Some(tokens),
        }
    }

    pub fn authenticate(&self, transport: &mut Transport) -> Result<(), ClientError> {
        self.handshake(transport)?;
        let mut exchange = match &self.credentials {
            Credentials::Password(login) => login.start(),
            Credentials::OAuth(tokens) => tokens.start()?,
        };
        let mut message = exchange.first_message();
        loop {
            let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
            let response = decode::<SaslAuthenticateRequest>(&mut call(transport, &request)?)?;
            if response.error_code != 0 {
                let text = response.error_message.as_deref().unwrap_or("Authentication failed");
                return Err(ClientError::Sasl(text.to_owned()));
            }
            match exchange.step(&response.auth_bytes)? {
                ClientStep::Send(next) => message = next,
                ClientStep::Done => return Ok(()),
            }
        }
    }

    fn handshake(&self, transport: &mut Transport) -> Result<(), ClientError> {
        let mechanism = self.mechanism.name();
        let request =
            SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(mechanism));
        let response = decode::<SaslHandshakeRequest>(&mut call(transport, &request)?)?;
        let offers: Vec<&str> = response.mechanisms.iter().map(StrBytes::as_str).collect();
        let offers = format!("enabled mechanisms are [{}]", offers.join(", "));
        match ResponseError::try_from_code(response.error_code) {
            None => Ok(()),
            Some(ResponseError::UnsupportedSaslMechanism) => Err(ClientError::SaslMechanism(
                format!("Client SASL mechanism '{mechanism}' not enabled in the server, {offers}"),
            )),
            Some(_) => Err(ClientError::Sasl(format!(
                "Unexpected handshake request with client mechanism {mechanism}, {offers}"
            ))),
        }
    }
}
