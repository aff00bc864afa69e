//! The token with which a node or a tool logs in: one that it makes, or one that it gets from a
//! file or by the client credentials grant (RFC 6749, section 4.4).

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use tokio::sync::watch;
use tracing::warn;

use super::endpoint::Endpoint;
use super::jwt::Jwt;
use super::message::{Extensions, is_token};
use super::unsecured::UnsecuredClaims;
use crate::sasl::jaas::LoginModule;
use crate::sasl::{ClientExchange, LoginError, LoginModules, SaslConfigError};
use ottla_base::common::Secret;
use ottla_base::env::{Clock, Env, Instant};
use ottla_config::{BrokerConfig, SaslKeys};

/// The least time between two requests, however often connections fail.
const FETCH_PAUSE: Duration = Duration::from_secs(1);

pub struct OAuthLogin {
    origin: TokenOrigin,
    extensions: Extensions,
}

enum TokenOrigin {
    Unsecured(UnsecuredClaims, Clock),
    Provider(Arc<TokenFetcher>),
}

/// Fetches a token when a login needs one, so an idle node asks for none.
struct TokenFetcher {
    env: Env,
    endpoint: Endpoint,
    /// The `Authorization` header and the body of the request. A file needs neither.
    authorization: Secret,
    form: String,
    state: watch::Sender<FetchState>,
}

#[derive(Default)]
struct FetchState {
    token: Option<AccessToken>,
    is_fetching: bool,
    next_fetch: Instant,
    /// Why the last fetch failed.
    error: Option<String>,
}

struct AccessToken {
    text: Secret,
    expiry: Instant,
}

impl OAuthLogin {
    pub fn unsecured(modules: &LoginModules, env: &Env) -> Result<Self, SaslConfigError> {
        let claims = UnsecuredClaims::new(modules.oauth_module()?);
        let claims = claims.map_err(|reason| modules.error(reason))?;
        Self::new(TokenOrigin::Unsecured(claims, env.clock.clone()), modules)
    }

    /// `config` is that of a node, which restricts the URLs.
    pub fn from_provider(
        keys: &SaslKeys,
        modules: &LoginModules,
        config: Option<&BrokerConfig>,
        env: &Env,
    ) -> Result<Self, SaslConfigError> {
        let fetcher = TokenFetcher::new(keys, modules.oauth_module()?, config, env)?;
        Self::new(TokenOrigin::Provider(Arc::new(fetcher)), modules)
    }

    fn new(origin: TokenOrigin, modules: &LoginModules) -> Result<Self, SaslConfigError> {
        let prefix = match origin {
            TokenOrigin::Unsecured(..) => "unsecuredLoginExtension_",
            TokenOrigin::Provider(_) => "extension_",
        };
        let extensions = Extensions::new(modules.oauth_module()?.options_with_prefix(prefix))
            .map_err(|key| {
                modules.error(format!("the extension {key} has a wrong name or value"))
            })?;
        Ok(Self { origin, extensions })
    }

    pub async fn start(&self) -> Result<ClientExchange, LoginError> {
        Ok(ClientExchange::oauth(self.extensions.message_with(self.token().await?.expose())))
    }

    /// The user that the latest token names in `claim`.
    pub(in crate::sasl) fn subject(&self, claim: &str) -> Option<String> {
        let token = match &self.origin {
            TokenOrigin::Unsecured(claims, clock) => Secret::new(claims.token(clock.wall_ms())),
            TokenOrigin::Provider(fetcher) => fetcher.state.borrow().token.as_ref()?.text.clone(),
        };
        Some(Jwt::parse(token.expose()).ok()?.subject(claim).ok()?.to_owned())
    }

    async fn token(&self) -> Result<Secret, LoginError> {
        match &self.origin {
            TokenOrigin::Unsecured(claims, clock) => Ok(Secret::new(claims.token(clock.wall_ms()))),
            TokenOrigin::Provider(fetcher) => fetcher.token().await.map_err(LoginError::NoToken),
        }
    }
}

impl TokenFetcher {
    fn new(
        keys: &SaslKeys,
        module: &LoginModule,
        config: Option<&BrokerConfig>,
        env: &Env,
    ) -> Result<Self, SaslConfigError> {
        let url = keys.oauthbearer_token_endpoint_url.as_deref();
        let endpoint =
            Endpoint::new("sasl.oauthbearer.token.endpoint.url", url, module, config, env)?;
        // A setting takes precedence over the older option of the login module.
        let value = |setting: Option<&str>, option: &str| {
            let value = setting.or(module.option(option)).map(str::trim);
            value.filter(|value| !value.is_empty()).map(Secret::new)
        };
        let id = value(keys.oauthbearer_client_id.as_deref(), "clientId");
        let secret =
            value(keys.oauthbearer_client_secret.as_ref().map(Secret::expose), "clientSecret");
        let authorization = match (id, secret) {
            (Some(id), Some(secret)) => {
                let pair = Secret::new(format!("{}:{}", id.expose(), secret.expose()));
                Secret::new(format!("Basic {}", STANDARD.encode(pair.expose())))
            }
            _ if endpoint.is_file() => Secret::default(),
            _ => {
                return Err(SaslConfigError::new(
                    "sasl.oauthbearer.client.credentials.client.id and .secret",
                    "both are needed to get a token, or the JAAS options clientId and \
                     clientSecret; a login with an assertion is not supported",
                ));
            }
        };
        // Kafka sends the scope as it is written.
        let scope = value(keys.oauthbearer_scope.as_deref(), "scope");
        let scope = scope.map(|scope| format!("&scope={}", scope.expose())).unwrap_or_default();
        let form = format!("grant_type=client_credentials{scope}");
        Ok(Self { env: env.clone(), endpoint, authorization, form, state: Default::default() })
    }

    /// Waits only if there is no valid token. The request has a task of its own, so it goes on
    /// when the connection that caused it gives up.
    async fn token(self: &Arc<Self>) -> Result<Secret, String> {
        let now = self.env.clock.now();
        let is_due = self.state.send_if_modified(|state| {
            let is_due = !state.is_fetching && now >= state.next_fetch;
            state.is_fetching |= is_due;
            is_due
        });
        if is_due {
            let fetcher = self.clone();
            self.env.tasks.spawn_data(async move { fetcher.refresh().await });
        }
        let valid_token = |state: &FetchState| {
            state.token.as_ref().filter(|token| now < token.expiry).map(|token| token.text.clone())
        };
        let mut updates = self.state.subscribe();
        let state = updates.wait_for(|it| !it.is_fetching || valid_token(it).is_some()).await;
        let state = state.map_err(|error| error.to_string())?;
        let reason =
            || state.error.clone().unwrap_or_else(|| "the last one has expired".to_owned());
        valid_token(&state).ok_or_else(reason)
    }

    async fn refresh(&self) {
        let result = self.fetch().await;
        let now = self.env.clock.now();
        if let Err(error) = &result {
            warn!(%error, "cannot get an OAuth token to log in with");
        }
        self.state.send_modify(|state| {
            state.is_fetching = false;
            // Like Kafka, this asks for the next token after four fifths of the lifetime.
            let lifetime = result.as_ref().map_or(Duration::ZERO, |token| token.expiry - now);
            state.next_fetch = now + (lifetime / 5 * 4).max(FETCH_PAUSE);
            state.error = result.map(|token| state.token = Some(token)).err();
        });
    }

    async fn fetch(&self) -> Result<AccessToken, String> {
        let text = match &self.endpoint {
            Endpoint::File(_) => Secret::new(self.endpoint.get(&self.env).await?.expose().trim()),
            Endpoint::Http(http) => {
                let body = http.post_form(&self.authorization, &self.form, &self.env).await?;
                let body: Value = serde_json::from_str(body.expose()).unwrap_or_default();
                let token = |key| body[key].as_str().map(str::trim).filter(|it| !it.is_empty());
                let token = token("access_token").or(token("id_token"));
                Secret::new(token.ok_or("the provider's answer holds no token")?)
            }
        };
        if !is_token(text.expose()) {
            return Err("the token is not a JWT".to_owned());
        }
        let now_ms = self.env.clock.wall_ms();
        let lifetime_ms = Jwt::parse(text.expose())?.expiry_ms(now_ms, 0)? - now_ms;
        let expiry = self.env.clock.deadline_in(Duration::from_millis(lifetime_ms.unsigned_abs()));
        Ok(AccessToken { text, expiry })
    }
}
