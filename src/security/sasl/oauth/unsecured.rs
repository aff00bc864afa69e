//! Tokens without a signature, Kafka's default. Anybody can make one for any name, so they serve
//! development only. The options are those of Kafka's `OAuthBearerUnsecured…CallbackHandler`s.

use base64::Engine;
use serde_json::{Map, Value};

use super::jwt::{BASE64_URL, Jwt};
use super::validator::{Bearer, TokenRefusal};
use crate::sasl::jaas::LoginModule;

const LIFETIME_SECONDS_DEFAULT: u32 = 3600;

/// What a server demands of an unsecured token.
pub struct UnsecuredRules {
    principal_claim: String,
    scope_claim: String,
    required_scopes: Vec<String>,
    skew_ms: u32,
}

impl UnsecuredRules {
    pub fn new(module: &LoginModule) -> Result<Self, String> {
        let text = |key, default| option(module, key).unwrap_or(default);
        let required_scopes = text("unsecuredValidatorRequiredScope", "").split_whitespace();
        Ok(Self {
            principal_claim: text("unsecuredValidatorPrincipalClaimName", "sub").to_owned(),
            scope_claim: text("unsecuredValidatorScopeClaimName", "scope").to_owned(),
            required_scopes: required_scopes.map(str::to_owned).collect(),
            skew_ms: whole_number(module, "unsecuredValidatorAllowableClockSkewMs")?.unwrap_or(0),
        })
    }

    pub(super) fn check(&self, token: &Jwt<'_>, now_ms: i64) -> Result<Bearer, TokenRefusal> {
        if token.header_text("alg") != Some("none") || !token.signature.is_empty() {
            return Err("the token is signed, and the listener takes only unsecured ones".into());
        }
        let name = token.subject(&self.principal_claim)?.to_owned();
        let skew_ms = i64::from(self.skew_ms);
        let expiry_ms = token.expiry_ms(now_ms, skew_ms)?;
        if token.time_ms("iat")?.is_some_and(|it| it > now_ms + skew_ms || it >= expiry_ms) {
            return Err("the token's claim iat lies in the future or after its exp".into());
        }
        let has_scope =
            |scope: &String| token.texts(&self.scope_claim).any(|it| it.trim() == scope);
        if !self.required_scopes.iter().all(has_scope) {
            let scope = Value::from(format!("[{}]", self.required_scopes.join(", ")));
            let status = format!(r#"{{"status":"insufficient_scope", "scope":{scope}}}"#);
            return Err(TokenRefusal { status, reason: "the token lacks a required scope".into() });
        }
        Ok(Bearer { name, expiry_ms })
    }
}

/// The claims of the tokens that a node or a tool makes for itself.
pub struct UnsecuredClaims {
    claims: Map<String, Value>,
    lifetime_seconds: u32,
}

impl UnsecuredClaims {
    pub fn new(module: &LoginModule) -> Result<Self, String> {
        let mut claims = Map::new();
        for (name, text) in module.options_with_prefix("unsecuredLoginStringClaim_") {
            claims.insert(name.to_owned(), text.into());
        }
        for (name, text) in module.options_with_prefix("unsecuredLoginNumberClaim_") {
            let no_number = |_| format!("unsecuredLoginNumberClaim_{name} is not a number");
            claims.insert(name.to_owned(), text.trim().parse::<f64>().map_err(no_number)?.into());
        }
        for (name, text) in module.options_with_prefix("unsecuredLoginListClaim_") {
            // The first character is the separator.
            let separator = text.chars().next().unwrap_or_default();
            claims.insert(name.to_owned(), text.split(separator).skip(1).collect());
        }
        if let Some(name) = ["iat", "exp"].into_iter().find(|name| claims.contains_key(*name)) {
            return Err(format!("Cannot explicitly set the '{name}' claim"));
        }
        let principal_claim = option(module, "unsecuredLoginPrincipalClaimName").unwrap_or("sub");
        if claims.get(principal_claim).and_then(Value::as_str).is_none_or(|it| it.trim().is_empty())
        {
            return Err(format!(
                "an unsecured login needs the option unsecuredLoginStringClaim_{principal_claim}"
            ));
        }
        let lifetime_seconds = whole_number(module, "unsecuredLoginLifetimeSeconds")?;
        Ok(Self { claims, lifetime_seconds: lifetime_seconds.unwrap_or(LIFETIME_SECONDS_DEFAULT) })
    }

    /// The token has no `iat`: it is made at the moment of the login, and a server whose clock is
    /// a millisecond behind would refuse it as coming from the future.
    pub fn token(&self, now_ms: i64) -> String {
        let mut claims = self.claims.clone();
        let expiry_seconds = now_ms as f64 / 1000.0 + f64::from(self.lifetime_seconds);
        claims.insert("exp".to_owned(), expiry_seconds.into());
        let header = BASE64_URL.encode(r#"{"alg":"none"}"#);
        format!("{header}.{}.", BASE64_URL.encode(Value::Object(claims).to_string()))
    }
}

/// A blank option counts as unset.
fn option<'a>(module: &'a LoginModule, key: &str) -> Option<&'a str> {
    module.option(key).map(str::trim).filter(|text| !text.is_empty())
}

fn whole_number(module: &LoginModule, key: &str) -> Result<Option<u32>, String> {
    let number = option(module, key).map(str::parse).transpose();
    number.map_err(|_| format!("{key} must be a whole number that is not negative"))
}
