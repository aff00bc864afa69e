//! The server's side of OAUTHBEARER: which tokens it accepts.

use tracing::warn;

use super::jwt::Jwt;
use super::key_source::KeySource;
use super::message::ClientMessage;
use super::unsecured::UnsecuredRules;
use crate::sasl::{LoginFailure, LoginModules, LoginSuccess, Mechanism, SaslConfigError};
use ottla_base::env::Env;
use ottla_config::{BrokerConfig, SaslKeys};

pub enum TokenValidator {
    Unsecured(UnsecuredRules),
    Signed(SignedRules),
}

/// What a server demands of a signed token.
pub struct SignedRules {
    keys: KeySource,
    /// Empty, and `issuer` is `None`, only if the settings expressly waive the check.
    audiences: Vec<String>,
    issuer: Option<String>,
    principal_claim: String,
    skew_ms: i64,
}

/// Whom an accepted token names, and until when.
pub(super) struct Bearer {
    pub name: String,
    pub expiry_ms: i64,
}

pub struct TokenRefusal {
    /// The JSON that the client gets.
    pub status: String,
    pub reason: String,
}

impl<T: Into<String>> From<T> for TokenRefusal {
    fn from(reason: T) -> Self {
        Self { status: r#"{"status":"invalid_token"}"#.to_owned(), reason: reason.into() }
    }
}

impl TokenValidator {
    pub fn load(
        listener: &str,
        keys: &SaslKeys,
        modules: &LoginModules,
        config: &BrokerConfig,
        env: &Env,
    ) -> Result<Self, SaslConfigError> {
        let module = modules.oauth_module()?;
        if !keys.validates_signed_tokens() {
            let rules = UnsecuredRules::new(module).map_err(|reason| modules.error(reason))?;
            warn!(
                listener,
                "OAUTHBEARER accepts unsigned tokens, so anybody can log in under any name; for \
                 signed ones set listener.name.NAME.oauthbearer.sasl.server.callback.handler.class"
            );
            return Ok(Self::Unsecured(rules));
        }
        // Without these a token for another service would do (CVE-2026-110985, CVE-2026-110952).
        let missing = |what: &str| {
            let reason = format!(
                "listener {listener} checks signed tokens and needs it, unless \
                 sasl.oauthbearer.allow.unverified.{what} is true"
            );
            Err(SaslConfigError::new(format!("sasl.oauthbearer.expected.{what}"), reason))
        };
        let mut audiences = keys.oauthbearer_expected_audience.clone();
        audiences.retain(|audience| !audience.is_empty());
        if audiences.is_empty() && !keys.oauthbearer_allow_unverified_audience {
            return missing("audience");
        }
        let issuer = keys.oauthbearer_expected_issuer.clone().filter(|issuer| !issuer.is_empty());
        if issuer.is_none() && !keys.oauthbearer_allow_unverified_issuer {
            return missing("issuer");
        }
        Ok(Self::Signed(SignedRules {
            keys: KeySource::new(keys, module, config, env)?,
            audiences,
            issuer,
            principal_claim: keys.oauthbearer_sub_claim_name.clone(),
            skew_ms: i64::from(keys.oauthbearer_clock_skew_seconds.max(0)) * 1000,
        }))
    }

    pub async fn fetch_keys(&self) -> Result<(), SaslConfigError> {
        match self {
            Self::Unsecured(_) => Ok(()),
            Self::Signed(rules) => rules.keys.start().await,
        }
    }

    /// A refused token is explained to the client before the login fails. The outer error is a
    /// failure without that round.
    pub fn log_in(
        &self,
        message: &[u8],
        now_ms: i64,
    ) -> Result<Result<LoginSuccess, TokenRefusal>, LoginFailure> {
        let message = ClientMessage::parse(message).ok_or_else(|| {
            LoginFailure::invalid_credentials(Mechanism::OAuthBearer, "malformed first message")
        })?;
        let Bearer { name, expiry_ms } = match self.check(message.token, now_ms) {
            Ok(bearer) => bearer,
            Err(refusal) => return Ok(Err(refusal)),
        };
        if let Some(id) = message.authorization_id.filter(|id| *id != name) {
            let text = format!(
                "Authentication failed: Client requested an authorization id ({id:.200}) that is \
                 different from the token's principal name ({name:.200})"
            );
            let reason = "the authorization id is not the token's principal";
            return Err(LoginFailure::with_message(text).because(reason));
        }
        Ok(Ok(LoginSuccess { expiry_ms: Some(expiry_ms), ..LoginSuccess::user(&name) }))
    }

    fn check(&self, token: &str, now_ms: i64) -> Result<Bearer, TokenRefusal> {
        let token = Jwt::parse(token)?;
        match self {
            Self::Unsecured(rules) => rules.check(&token, now_ms),
            Self::Signed(rules) => Ok(rules.check(&token, now_ms)?),
        }
    }
}

impl SignedRules {
    fn check(&self, token: &Jwt<'_>, now_ms: i64) -> Result<Bearer, String> {
        self.keys.verify(token)?;
        let expiry_ms = token.expiry_ms(now_ms, self.skew_ms)?;
        token.time_ms("iat")?.ok_or("the token has no claim iat")?;
        if token.time_ms("nbf")?.is_some_and(|start_ms| start_ms > now_ms + self.skew_ms) {
            return Err("the token is not valid yet".into());
        }
        let is_expected = |audience: &str| self.audiences.iter().any(|it| it == audience);
        if !self.audiences.is_empty() && !token.texts("aud").any(is_expected) {
            return Err("the token names none of sasl.oauthbearer.expected.audience".into());
        }
        let issuer = token.claims.get("iss").and_then(|issuer| issuer.as_str());
        if self.issuer.is_some() && issuer != self.issuer.as_deref() {
            return Err("the token is not from sasl.oauthbearer.expected.issuer".into());
        }
        // Kafka trims the name. Here ` admin` is not `admin`, whom the provider did not vouch for.
        Ok(Bearer { name: token.subject(&self.principal_claim)?.to_owned(), expiry_ms })
    }
}
