//! Keeps the key set of an identity provider current, so that no login waits for the provider.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::watch;
use tracing::warn;

use super::endpoint::Endpoint;
use super::jwt::Jwt;
use super::key_set::{KeySet, SignatureError};
use crate::sasl::SaslConfigError;
use crate::sasl::jaas::LoginModule;
use ottla_base::common::doubled_delay;
use ottla_base::env::Env;
use ottla_config::{BrokerConfig, SaslKeys};

const URL_KEY: &str = "sasl.oauthbearer.jwks.endpoint.url";
/// The least time between two refreshes, since anybody can ask for one with a made-up key id.
pub(super) const PROVIDER_PAUSE: Duration = Duration::from_secs(5);
const FILE_PAUSE: Duration = Duration::from_secs(1);

pub struct KeySource {
    fetcher: Arc<KeyFetcher>,
    /// Asks the task for a refresh. Dropping it ends the task.
    refresh_requests: watch::Sender<()>,
}

struct KeyFetcher {
    env: Env,
    endpoint: Endpoint,
    keys: ArcSwap<KeySet>,
    refresh_interval: Duration,
    backoff: Duration,
    backoff_max: Duration,
}

impl KeySource {
    /// The source has no keys, and so refuses every token, until [`Self::start`] has returned.
    pub fn new(
        keys: &SaslKeys,
        module: &LoginModule,
        config: &BrokerConfig,
        env: &Env,
    ) -> Result<Self, SaslConfigError> {
        let url = keys.oauthbearer_jwks_endpoint_url.as_deref();
        let duration = |ms: i64| Duration::from_millis(ms.max(1).unsigned_abs());
        let fetcher = KeyFetcher {
            env: env.clone(),
            endpoint: Endpoint::new(URL_KEY, url, module, Some(config), env)?,
            keys: ArcSwap::default(),
            refresh_interval: duration(keys.oauthbearer_jwks_endpoint_refresh_ms),
            backoff: duration(keys.oauthbearer_jwks_endpoint_retry_backoff_ms),
            backoff_max: duration(keys.oauthbearer_jwks_endpoint_retry_backoff_max_ms),
        };
        Ok(Self { fetcher: Arc::new(fetcher), refresh_requests: watch::Sender::new(()) })
    }

    /// Fetches the keys for the first time, and starts the task that refreshes them. After a
    /// failure it may be called again.
    pub async fn start(&self) -> Result<(), SaslConfigError> {
        let fetcher = self.fetcher.clone();
        fetcher.fetch_with_retries().await.map_err(|it| SaslConfigError::new(URL_KEY, it))?;
        let (mut requests, mut end) =
            (self.refresh_requests.subscribe(), self.refresh_requests.subscribe());
        self.fetcher.env.tasks.spawn_data(async move {
            tokio::select! {
                biased;
                _ = end.wait_for(|()| false) => {}
                () = fetcher.keep_current(&mut requests) => {}
            }
        });
        Ok(())
    }

    /// As in Kafka, a token with a new key is refused, and the client's next attempt finds it.
    pub fn verify(&self, token: &Jwt<'_>) -> Result<(), String> {
        let result = self.fetcher.keys.load().verify(token);
        // Kafka looks at a file for every login, so its users expect a change to count soon.
        if result == Err(SignatureError::UnknownKey) || self.fetcher.endpoint.is_file() {
            self.refresh_requests.send_replace(());
        }
        result.map_err(|error| error.to_string())
    }
}

impl KeyFetcher {
    /// A set without a usable key is a failure, but counts: the provider has withdrawn the others.
    async fn fetch(&self) -> Result<(), String> {
        let keys = KeySet::parse(self.endpoint.get(&self.env).await?.expose().as_bytes())?;
        let result = keys.check_not_empty();
        self.keys.store(Arc::new(keys));
        result
    }

    async fn fetch_with_retries(&self) -> Result<(), String> {
        let clock = &self.env.clock;
        let (deadline, mut backoff) = (clock.deadline_in(self.backoff_max), self.backoff);
        loop {
            let result = self.fetch().await;
            if result.is_ok() || self.endpoint.is_file() || clock.now() >= deadline {
                return result;
            }
            clock.sleep_until(clock.deadline_in(backoff).min(deadline)).await;
            backoff = doubled_delay(backoff, self.backoff, self.backoff_max);
        }
    }

    async fn keep_current(&self, requests: &mut watch::Receiver<()>) {
        let clock = &self.env.clock;
        let pause = if self.endpoint.is_file() { FILE_PAUSE } else { PROVIDER_PAUSE };
        let mut next_refresh = clock.deadline_in(self.refresh_interval);
        loop {
            clock.timeout_at(next_refresh, requests.changed()).await;
            let result = self.fetch().await;
            let delay = if result.is_ok() { self.refresh_interval } else { self.backoff_max };
            next_refresh = clock.deadline_in(delay);
            match result {
                Ok(()) => {}
                Err(error) if self.keys.load().check_not_empty().is_err() => {
                    warn!(%error, "the OAuth key set is empty, so every token is refused");
                }
                Err(error) => {
                    warn!(%error, "cannot refresh the OAuth key set, keeping the old keys")
                }
            }
            clock.sleep(pause.min(delay.max(FILE_PAUSE))).await;
        }
    }
}
