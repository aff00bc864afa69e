//! Java's `sasl.*` properties, and a login with them on a blocking connection.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::StrBytes;

use super::ClientError;
use super::properties::ClientProperties;
use super::security::reject_classes;
use super::transport::{Transport, call, decode};
use crate::security::sasl::{ClientStep, LoginModules, Mechanism, PasswordLogin, SaslConfigError};

const JAAS_KEY: &str = "sasl.jaas.config";

pub(super) struct SaslLogin {
    mechanism: Mechanism,
    modules: LoginModules,
    login: PasswordLogin,
}

impl From<SaslConfigError> for ClientError {
    fn from(error: SaslConfigError) -> Self {
        Self::Config(error.to_string())
    }
}

impl SaslLogin {
    pub fn from_properties(properties: &ClientProperties) -> Result<Self, ClientError> {
        let name = properties.get("sasl.mechanism").unwrap_or("GSSAPI");
        let mechanism = Mechanism::from_name(name).filter(|it| *it != Mechanism::OAuthBearer);
        let mechanism = mechanism.ok_or_else(|| {
            let reason = "the tools have PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512";
            ClientError::invalid_value("sasl.mechanism", name, reason)
        })?;
        let plugins = [
            "sasl.client.callback.handler.class",
            "sasl.login.callback.handler.class",
            "sasl.login.class",
        ];
        reject_classes(properties, &plugins)?;
        let text = properties.non_empty(JAAS_KEY).ok_or_else(|| {
            ClientError::Config(format!(
                "{JAAS_KEY} is not set (a JAAS file in java.security.auth.login.config is not read)"
            ))
        })?;
        let modules = LoginModules::from_setting(JAAS_KEY, text)?;
        let login = match mechanism {
            Mechanism::Scram(hash) => PasswordLogin::scram(hash, &modules)?,
            _ => PasswordLogin::plain(&modules)?,
        };
        Ok(Self { mechanism, modules, login })
    }

    /// The same login as properties of librdkafka.
    pub fn librdkafka_properties(&self) -> Result<[(&'static str, &str); 3], ClientError> {
        if self.login.is_token() {
            return Err(ClientError::Config(format!(
                "{JAAS_KEY} has tokenauth, and only the admin tools can use delegation tokens"
            )));
        }
        let option = |key| self.modules.option(key).unwrap_or_default();
        Ok([
            ("sasl.mechanism", self.mechanism.name()),
            ("sasl.username", option("username")),
            ("sasl.password", option("password")),
        ])
    }

    pub fn authenticate(&self, transport: &mut Transport) -> Result<(), ClientError> {
        self.handshake(transport)?;
        let mut exchange = self.login.start();
        let mut message = exchange.first_message();
        loop {
            let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
            let response = decode::<SaslAuthenticateRequest>(&mut call(transport, &request)?)?;
            if response.error_code != 0 {
                let text = response.error_message.as_deref().unwrap_or("Authentication failed");
                return Err(ClientError::Sasl(text.to_owned()));
            }
            let step = exchange.step(&response.auth_bytes);
            match step.map_err(|error| ClientError::Sasl(error.to_string()))? {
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
