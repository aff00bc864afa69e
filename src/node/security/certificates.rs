//! The key and trust stores of a node's listeners, and their renewal while it runs.
//!
//! A store changes when its file does, or through a dynamic setting. Either way it is checked first,
//! and a bad one leaves the old one in use, but a listener admits nobody by a trust store that its
//! settings no longer name. The file of revocation lists is watched on its own, so that a bad store
//! holds up no revocation.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use ottla_base::common::lock;
use ottla_base::env::{AbortOnDropHandle, Env, Instant};
use ottla_base::telemetry::{Metrics, ScrapedMetric};
use ottla_broker::ConfigCheck;
use ottla_config::{BrokerConfig, HTTP_LISTENER, SslKeys};
use ottla_security::tls::{ListenerTls, RevocationFile, StoreDigest, StoreFiles, TlsError};

/// Files are used once two looks have found them alike, so that none is caught half written.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// Refused files are tried again, because time may mend them: a certificate becomes valid.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The TLS listeners of a node by name.
pub struct Certificates {
    env: Env,
    listeners: Mutex<BTreeMap<String, Arc<WatchedListener>>>,
    /// Starts with the first listener, so that a node without TLS has no such task.
    watcher: OnceLock<AbortOnDropHandle<()>>,
}

struct WatchedListener {
    name: String,
    tls: Arc<ListenerTls>,
    connects_nodes: bool,
    state: Mutex<WatchState>,
    /// Why the files were last refused. A look at them, which may hang, does not hold this lock.
    refusal: Mutex<Option<TlsError>>,
}

struct WatchState {
    /// The settings that apply. Older ones stay in use while the stores of these are refused.
    keys: SslKeys,
    stores: FileWatch,
    revocation_lists: FileWatch,
    /// The issuers whose lists are known to have expired.
    expired_issuers: Vec<String>,
}

#[derive(Default)]
struct FileWatch {
    /// What the last look found, unless a file could not be read.
    digest: Option<StoreDigest>,
    refusal: Option<Refusal>,
    /// The files have changed, and have yet to settle.
    is_untried: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Urgency {
    AtOnce,
    OnceSettled,
}

struct Refusal {
    error: TlsError,
    retry_time: Instant,
}

impl Certificates {
    pub fn empty(env: &Env) -> Arc<Self> {
        Arc::new(Self { env: env.clone(), listeners: Mutex::default(), watcher: OnceLock::new() })
    }

    /// Loads the stores of every TLS listener that the node has or connects to.
    pub fn load(config: &BrokerConfig, env: &Env) -> Result<Arc<Self>, TlsError> {
        let certificates = Self::empty(env);
        tls_listeners(config).try_for_each(|name| certificates.listener(name, config).map(drop))?;
        Ok(certificates)
    }

    /// The TLS of the listener `name`, which is loaded if it is new.
    pub fn listener(
        self: &Arc<Self>,
        name: &str,
        config: &BrokerConfig,
    ) -> Result<Arc<ListenerTls>, TlsError> {
        if let Some(listener) = self.find(name) {
            return Ok(listener.tls.clone());
        }
        let keys = config.listener_ssl(name);
        let tls = ListenerTls::load(name, &keys, &self.env)?;
        let listeners = &config.listeners;
        let mut own = listeners.client.iter().chain(&listeners.controller);
        tls.log_warnings(name == HTTP_LISTENER || own.any(|listener| listener.name == name));
        let listener = WatchedListener {
            name: name.to_owned(),
            tls,
            connects_nodes: name == listeners.inter_broker || name == listeners.controller_name,
            state: Mutex::new(WatchState {
                keys,
                stores: FileWatch::default(),
                revocation_lists: FileWatch::default(),
                expired_issuers: Vec::new(),
            }),
            refusal: Mutex::default(),
        };
        self.watcher.get_or_init(|| {
            let watching = watch(Arc::downgrade(self), self.env.clone());
            AbortOnDropHandle::new(self.env.tasks.spawn_control(watching))
        });
        let mut listeners = lock(&self.listeners);
        Ok(listeners.entry(name.to_owned()).or_insert(Arc::new(listener)).tls.clone())
    }

    /// Drops the TLS of an added listener that is not open, since any of its settings may change.
    pub fn forget_added(&self, name: &str, config: &BrokerConfig) {
        if config.is_added_listener(name) {
            lock(&self.listeners).remove(name);
        }
    }

    /// The listeners that have a certificate, each with the days until it expires.
    pub fn days_left(&self) -> Vec<(String, f64)> {
        self.all().iter().filter_map(|it| Some((it.name.clone(), it.tls.days_left()?))).collect()
    }

    /// One sentence for each listener that runs on other files than a restart would read.
    pub fn refusals(&self) -> Vec<String> {
        let describe = |listener: &Arc<WatchedListener>| {
            let (name, error) = (&listener.name, lock(&listener.refusal).clone()?);
            Some(format!(
                "the listener {name} has refused its changed TLS files, which a restart would use: {error}"
            ))
        };
        self.all().iter().filter_map(describe).collect()
    }

    pub fn register_metrics(self: &Arc<Self>, metrics: &Metrics) {
        let certificates = Arc::downgrade(self);
        metrics.on_scrape(move |page| {
            for (name, days) in certificates.upgrade().iter().flat_map(|it| it.days_left()) {
                let days = format!("{days:.3}");
                page.put_labelled(ScrapedMetric::CertificateDaysLeft, &[&name], days);
            }
        });
    }

    /// Applies dynamic settings. This reads files.
    pub fn configure(&self, config: &BrokerConfig) {
        lock(&self.listeners).retain(|name, _| tls_listeners(config).any(|other| other == name));
        for listener in self.all() {
            let (keys, mut state) = (config.listener_ssl(&listener.name), lock(&listener.state));
            if state.keys != keys {
                (state.keys, state.stores) = (keys, FileWatch::default());
                listener.look_at_files(&mut state, Urgency::AtOnce, &self.env);
            }
        }
    }

    /// What AlterConfigs asks before it accepts a change of this node's settings.
    pub fn config_check(self: &Arc<Self>) -> ConfigCheck {
        let certificates = self.clone();
        Arc::new(move |proposed| {
            let checked = tls_listeners(proposed).try_for_each(|name| {
                certificates.check_listener(name, &proposed.listener_ssl(name))
            });
            checked.map_err(|error| format!("Invalid dynamic configuration: {error}"))
        })
    }

    fn check_listener(&self, name: &str, keys: &SslKeys) -> Result<(), TlsError> {
        let Some(listener) = self.find(name) else {
            return ListenerTls::load(name, keys, &self.env).map(drop);
        };
        let mut state = lock(&listener.state);
        if state.keys == *keys {
            // Setting the same location again is how Kafka is told to read a file anew.
            listener.look_at_files(&mut state, Urgency::AtOnce, &self.env);
            return Ok(());
        }
        StoreFiles::read(keys, &self.env.files)
            .and_then(|files| listener.tls.check(&files, listener.connects_nodes))
            .map_err(|error| error.of_listener(name))
    }

    fn find(&self, name: &str) -> Option<Arc<WatchedListener>> {
        lock(&self.listeners).get(name).cloned()
    }

    fn all(&self) -> Vec<Arc<WatchedListener>> {
        lock(&self.listeners).values().cloned().collect()
    }
}

impl WatchedListener {
    fn look_at_files(&self, state: &mut WatchState, urgency: Urgency, env: &Env) {
        // First, because new stores may have an authority whose list has come with them.
        self.look_at_revocation_lists(state, urgency, env);
        let (listener, keys) = (&self.name, &state.keys);
        let files = StoreFiles::read(keys, &env.files);
        let digest = files.as_ref().ok().map(StoreFiles::digest);
        let replace = || self.tls.replace(&files?, self.connects_nodes);
        match state.stores.replace_if_due(digest, urgency, env, replace) {
            Ok(false) => {}
            Ok(true) => {
                let days_left = self.tls.days_left().map(f64::floor);
                tracing::info!(listener, days_left, "new connections use the changed TLS stores");
            }
            Err(error) => tracing::error!(
                listener,
                key_store = keys.keystore_location,
                trust_store = keys.truststore_location,
                %error,
                "changed TLS stores refused, keeping the old"
            ),
        }
        // A refusal stands until the files that have replaced the refused ones are tried.
        let refusal = state.stores.refusal.as_ref().or(state.revocation_lists.refusal.as_ref());
        let mut last_refusal = lock(&self.refusal);
        if refusal.is_some() || !(state.stores.is_untried || state.revocation_lists.is_untried) {
            *last_refusal = refusal.map(|it| it.error.clone());
        }
        drop(last_refusal);
        if self.tls.close_unless_trusting(keys) {
            tracing::error!(
                listener,
                "no client is admitted until the stored TLS stores can be read"
            );
        }
    }

    fn look_at_revocation_lists(&self, state: &mut WatchState, urgency: Urgency, env: &Env) {
        let Some(file) = self.tls.read_revocation_file(&env.files) else { return };
        let listener = &self.name;
        let digest = file.as_ref().ok().map(RevocationFile::digest);
        let replace = || self.tls.replace_revocation_lists(&file?);
        match state.revocation_lists.replace_if_due(digest, urgency, env, replace) {
            Ok(false) => {}
            Ok(true) => {
                tracing::info!(listener, "new connections use the changed revocation lists")
            }
            Err(error) => {
                tracing::error!(listener, %error, "changed revocation lists refused, keeping the old");
            }
        }
        let issuers = self.tls.issuers_with_expired_lists();
        if issuers.iter().any(|issuer| !state.expired_issuers.contains(issuer)) {
            tracing::error!(
                listener,
                ?issuers,
                "revocation lists have expired, so all certificates of their issuers are refused; \
                 renew the file of ottla.ssl.crl.location"
            );
        }
        state.expired_issuers = issuers;
    }
}

impl FileWatch {
    /// Calls `replace` if the files, which have `digest` now, are to be tried. Returns whether that
    /// changed anything, or an error that is new.
    fn replace_if_due(
        &mut self,
        digest: Option<StoreDigest>,
        urgency: Urgency,
        env: &Env,
        replace: impl FnOnce() -> Result<bool, TlsError>,
    ) -> Result<bool, TlsError> {
        let has_changed = std::mem::replace(&mut self.digest, digest) != digest;
        if has_changed {
            self.refusal = None;
        }
        let is_waiting = self.refusal.as_ref().is_some_and(|it| env.clock.now() < it.retry_time);
        self.is_untried = urgency == Urgency::OnceSettled && has_changed;
        if urgency == Urgency::OnceSettled && (has_changed || is_waiting) {
            return Ok(false);
        }
        let logged = self.refusal.take().map(|refusal| refusal.error);
        replace().or_else(|error| {
            let retry_time = env.clock.deadline_in(RETRY_INTERVAL);
            self.refusal = Some(Refusal { error: error.clone(), retry_time });
            if logged.as_ref() == Some(&error) { Ok(false) } else { Err(error) }
        })
    }
}

async fn watch(certificates: Weak<Certificates>, env: Env) {
    loop {
        env.clock.sleep(WATCH_INTERVAL).await;
        let Some(listeners) = certificates.upgrade().map(|it| it.all()) else { return };
        let reader = env.clone();
        let look = move || {
            for listener in listeners {
                listener.look_at_files(&mut lock(&listener.state), Urgency::OnceSettled, &reader);
            }
        };
        // The panic hook has reported a failure, and the next look may succeed.
        let _ = env.tasks.spawn_blocking(look).await;
    }
}

fn tls_listeners(config: &BrokerConfig) -> impl Iterator<Item = &str> {
    config.listeners.in_use().filter(|(_, protocol)| protocol.uses_tls()).map(|(name, _)| name)
}

#[cfg(test)]
#[path = "certificates_tests.rs"]
mod tests;
