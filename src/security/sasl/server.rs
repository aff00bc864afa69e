//! The mechanisms of a listener, and the server's side of a login.

use std::sync::Arc;

use super::credentials::random_text;
use super::oauth::{TokenRefusal, TokenValidator};
use super::plain::PlainUsers;
use super::scram::{ScramServer, ScramUsers};
use super::{CredentialDeletion, CredentialSource, LoginModules, Mechanism, SaslConfigError};
use crate::Principal;
use ottla_base::env::Env;
use ottla_config::BrokerConfig;

/// All that one listener needs to log its clients in.
pub struct ListenerSasl {
    /// In the order of `sasl.enabled.mechanisms`.
    verifiers: Vec<Verifier>,
}

/// What checks the logins of one mechanism.
#[derive(Clone)]
pub(super) enum Verifier {
    Plain(Arc<PlainUsers>),
    Scram(Arc<ScramUsers>),
    OAuth(Arc<TokenValidator>),
}

impl ListenerSasl {
    /// Reads the listener's settings and the login file. [`Self::fetch_keys`] must follow.
    pub fn load(
        listener: &str,
        config: &BrokerConfig,
        env: &Env,
        source: Arc<dyn CredentialSource>,
    ) -> Result<Arc<Self>, SaslConfigError> {
        let mut verifiers: Vec<Verifier> = Vec::new();
        for name in &config.listener_sasl(listener, None).enabled_mechanisms {
            let mechanism = Mechanism::from_setting("sasl.enabled.mechanisms", name)?;
            if verifiers.iter().all(|verifier| verifier.mechanism() != mechanism) {
                verifiers.push(Verifier::load(listener, mechanism, config, env, &source)?);
            }
        }
        Ok(Arc::new(Self { verifiers }))
    }

    /// Fetches the key set of OAUTHBEARER, if one is configured, and starts a task that keeps it
    /// current until the listener is dropped. It must succeed before a client is accepted.
    ///
    /// # Errors
    /// Fails if no usable key arrives within `sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms`.
    pub async fn fetch_keys(&self) -> Result<(), SaslConfigError> {
        for verifier in &self.verifiers {
            if let Verifier::OAuth(validator) = verifier {
                validator.fetch_keys().await?;
            }
        }
        Ok(())
    }

    pub fn mechanisms(&self) -> impl Iterator<Item = Mechanism> {
        self.verifiers.iter().map(Verifier::mechanism)
    }

    /// Checks the Bearer token of an HTTP request as OAUTHBEARER would.
    pub fn check_token(&self, token: &str, now_ms: i64) -> Option<LoginSuccess> {
        let message = format!("n,,\x01auth=Bearer {token}\x01\x01");
        self.verifiers.iter().find_map(|verifier| match verifier {
            Verifier::OAuth(validator) => validator.log_in(message.as_bytes(), now_ms).ok()?.ok(),
            _ => None,
        })
    }

    /// Returns `None` if the mechanism is not enabled.
    pub fn start(&self, mechanism: Mechanism) -> Option<ServerExchange> {
        let verifier = self.verifiers.iter().find(|verifier| verifier.mechanism() == mechanism)?;
        Some(ServerExchange::new(verifier.clone()))
    }
}

/// Checks the name and password of an HTTP login against the PLAIN and SCRAM users of `listeners`.
/// For SCRAM this takes milliseconds, so it belongs on the blocking pool.
pub fn check_password(
    listeners: &[Arc<ListenerSasl>],
    name: &str,
    password: &str,
) -> Option<Principal> {
    let mut verifiers = listeners.iter().flat_map(|listener| &listener.verifiers);
    let name = verifiers.find_map(|verifier| match verifier {
        Verifier::Plain(users) => users.authenticate(name, password.as_bytes()),
        Verifier::Scram(users) => users.accepts(name, password).then(|| name.to_owned()),
        Verifier::OAuth(_) => None,
    });
    name.map(Principal::user)
}

impl Verifier {
    fn load(
        listener: &str,
        mechanism: Mechanism,
        config: &BrokerConfig,
        env: &Env,
        source: &Arc<dyn CredentialSource>,
    ) -> Result<Self, SaslConfigError> {
        let keys = config.listener_sasl(listener, Some(mechanism.name()));
        let modules = LoginModules::of_listener(listener, mechanism, &keys, config, &env.files)?;
        Ok(match mechanism {
            Mechanism::Plain => {
                let mut users = PlainUsers::default();
                let modules = modules.of_mechanism(mechanism);
                for (name, password) in modules.flat_map(|it| it.options_with_prefix("user_")) {
                    users.add(name, password);
                }
                Self::Plain(Arc::new(users))
            }
            Mechanism::Scram(mechanism) => {
                let token_key = config.security.delegation_token_secret_key().cloned();
                Self::Scram(Arc::new(ScramUsers::new(mechanism, source.clone(), token_key)))
            }
            Mechanism::OAuthBearer => {
                Self::OAuth(Arc::new(TokenValidator::load(listener, &keys, &modules, config, env)?))
            }
        })
    }

    fn mechanism(&self) -> Mechanism {
        match self {
            Self::Plain(_) => Mechanism::Plain,
            Self::Scram(users) => Mechanism::Scram(users.mechanism),
            Self::OAuth(_) => Mechanism::OAuthBearer,
        }
    }
}

/// One login. It succeeds or fails within two steps.
pub struct ServerExchange {
    mechanism: Mechanism,
    state: ExchangeState,
}

enum ExchangeState {
    FirstMessage(Verifier),
    ScramProof(Arc<ScramUsers>, Box<ScramServer>),
    /// The client has been told why its token is refused, and must acknowledge that (RFC 7628).
    OAuthRefusal(LoginFailure),
    Over,
}

pub enum ServerStep {
    /// These bytes go to the client, whose reply is the next step.
    Challenge(Vec<u8>),
    Success(LoginSuccess),
    Failure(LoginFailure),
}

pub struct LoginSuccess {
    /// The last message to the client, which may be empty.
    pub final_bytes: Vec<u8>,
    pub principal: Principal,
    pub is_token_authenticated: bool,
    /// The wall time at which the token expires. Within the clock skew it lies in the past.
    pub expiry_ms: Option<i64>,
    /// `None` if the credential cannot be deleted while the node runs.
    pub deletion: Option<CredentialDeletion>,
}

#[derive(Debug)]
pub struct LoginFailure {
    message: FailureMessage,
    /// The cause, for the log only: it tells whether a user exists. The client's text is escaped.
    pub reason: String,
}

#[derive(Debug)]
enum FailureMessage {
    Text(String),
    InvalidCredentials(Mechanism),
}

impl ServerExchange {
    pub(super) fn new(verifier: Verifier) -> Self {
        Self { mechanism: verifier.mechanism(), state: ExchangeState::FirstMessage(verifier) }
    }

    /// Takes the client's next message. `now_ms` is the wall time.
    pub fn step(&mut self, message: &[u8], now_ms: i64) -> ServerStep {
        self.advance(message, now_ms).unwrap_or_else(ServerStep::Failure)
    }

    fn advance(&mut self, message: &[u8], now_ms: i64) -> Result<ServerStep, LoginFailure> {
        match std::mem::replace(&mut self.state, ExchangeState::Over) {
            ExchangeState::FirstMessage(Verifier::Plain(users)) => {
                users.log_in(message).map(ServerStep::Success)
            }
            ExchangeState::FirstMessage(Verifier::Scram(users)) => {
                let nonce = random_text();
                let (server, challenge) = ScramServer::start(&users, message, &nonce, now_ms)?;
                self.state = ExchangeState::ScramProof(users, Box::new(server));
                Ok(ServerStep::Challenge(challenge))
            }
            ExchangeState::ScramProof(users, server) => {
                server.finish(&users, message, now_ms).map(ServerStep::Success)
            }
            ExchangeState::FirstMessage(Verifier::OAuth(validator)) => {
                Ok(match validator.log_in(message, now_ms)? {
                    Ok(success) => ServerStep::Success(success),
                    Err(TokenRefusal { status, reason }) => {
                        let failure = LoginFailure::with_message(&status).because(reason);
                        self.state = ExchangeState::OAuthRefusal(failure);
                        ServerStep::Challenge(status.into_bytes())
                    }
                })
            }
            // Kafka would take another token here, without end and without the delay of a failure.
            ExchangeState::OAuthRefusal(failure) => Err(failure),
            ExchangeState::Over => {
                Err(LoginFailure::invalid_credentials(self.mechanism, "the login is over"))
            }
        }
    }
}

impl LoginSuccess {
    pub(super) fn user(name: &str) -> Self {
        Self {
            final_bytes: Vec::new(),
            principal: Principal::user(name),
            is_token_authenticated: false,
            expiry_ms: None,
            deletion: None,
        }
    }
}

impl LoginFailure {
    /// Kafka's text for the client.
    pub fn message(&self, is_reauthentication: bool) -> String {
        let occasion = if is_reauthentication { "re-authentication" } else { "authentication" };
        match &self.message {
            FailureMessage::Text(text) => text.clone(),
            FailureMessage::InvalidCredentials(mechanism) => format!(
                "Authentication failed during {occasion} due to invalid credentials with SASL \
                 mechanism {mechanism}"
            ),
        }
    }

    pub(super) fn with_message(text: impl Into<String>) -> Self {
        let text = text.into();
        Self { reason: text.clone(), message: FailureMessage::Text(text) }
    }

    pub(super) fn invalid_credentials(mechanism: Mechanism, reason: &str) -> Self {
        Self { message: FailureMessage::InvalidCredentials(mechanism), reason: reason.to_owned() }
    }

    /// Nobody may act under another's name (CVE-2017-12610).
    pub(super) fn foreign_authorization_id() -> Self {
        Self::with_message(
            "Authentication failed: Client requested an authorization id that is different from \
             username",
        )
    }

    pub(super) fn because(self, reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), ..self }
    }
}
