//! The library's public interface: a broker that runs inside another program.
//!
//! Unlike `program.rs`, this leaves the process alone. It reads no settings from the environment,
//! prints nothing, and installs no logger, panic hook or signal handler.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::mpsc;
use std::thread::JoinHandle;

use tokio::sync::oneshot;

use crate::cli::{self, NodeOptions, TopicSpec};
use crate::config::{self, ConfigMap, StartupSources};
use crate::env::{Files, Random};
use crate::node::{MemoryBudget, Node, Runtimes, SHUTDOWN_GRACE};

/// The reason why a broker did not start, or did not stop cleanly.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

impl Error {
    fn new(cause: impl Display) -> Self {
        Self(cause.to_string())
    }
}

/// The settings of an [`EmbeddedBroker`].
///
/// Three defaults differ from the binary's, so that several brokers can run side by side:
/// - without `listeners`, the broker listens on a free port of localhost;
/// - without `log.dirs`, its data is in a temporary directory that is removed when it stops;
/// - without `ottla.http.port`, it serves no HTTP.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct Builder {
    settings: ConfigMap,
    topics: Vec<TopicSpec>,
}

impl Builder {
    /// Sets a broker setting by its name in Kafka's `server.properties`.
    pub fn set(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.settings.insert(key.into(), value.into());
        self
    }

    /// Creates a topic during startup, unless it exists.
    pub fn topic(mut self, name: impl Into<String>, partitions: i32) -> Self {
        let name = name.into();
        self.topics.retain(|topic| topic.name != name);
        let partitions = Some(partitions);
        self.topics.push(TopicSpec { name, partitions, replicas: None, configs: ConfigMap::new() });
        self
    }

    /// Starts the broker and blocks until it serves clients.
    ///
    /// # Errors
    /// A setting or topic is invalid, a port is in use, or a data directory cannot be opened.
    pub fn start(self) -> Result<EmbeddedBroker, Error> {
        let options = self.into_options()?;
        let (ready_sender, ready) = mpsc::channel();
        let (keep_alive, stop_signal) = oneshot::channel();
        let thread = Runtimes::control_thread()
            .spawn(move || run_node(options, ready_sender, stop_signal))
            .map_err(|error| Error(format!("cannot start the broker's thread: {error}")))?;
        let mut thread = ControlThread { keep_alive: Some(keep_alive), handle: Some(thread) };
        match ready.recv() {
            Ok(address) => Ok(EmbeddedBroker { address, thread }),
            Err(closed) => thread.join().and(Err(Error::new(closed))),
        }
    }

    fn into_options(self) -> Result<NodeOptions, Error> {
        let Self { mut settings, topics } = self;
        if settings.contains_key("advertised.listeners") && !settings.contains_key("listeners") {
            return Err(Error::new(
                "`advertised.listeners` cannot refer to a free port; set `listeners` too",
            ));
        }
        let port = (!settings.contains_key("listeners")).then_some(0);
        let is_ephemeral = !settings.contains_key("log.dirs") && !settings.contains_key("log.dir");
        if is_ephemeral {
            settings.insert("log.dirs".to_owned(), cli::ephemeral_dir(&Random::Os));
        }
        settings.entry("ottla.http.port".to_owned()).or_insert_with(|| "-1".to_owned());
        let arguments =
            settings.into_iter().map(|(key, value)| (key.clone(), key, value)).collect();
        let sources =
            StartupSources { arguments, port, files: Files::Real, ..StartupSources::default() };
        let (config, notices) = config::load(&sources).map_err(Error::new)?;
        Ok(NodeOptions {
            config,
            notices,
            topics,
            is_ephemeral,
            is_image: false,
            is_embedded: true,
        })
    }
}

/// A running broker. Dropping it stops it.
///
/// It runs on threads of its own, so it needs no async runtime and may be used inside one. It logs
/// through `tracing`. Like the binary, it aborts the process if its last log directory or its
/// metadata directory fails, or if it finds one of its own invariants broken.
#[derive(Debug)]
#[must_use = "the broker stops when this is dropped"]
pub struct EmbeddedBroker {
    address: SocketAddr,
    thread: ControlThread,
}

impl EmbeddedBroker {
    /// Returns a builder with the default settings.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// The address to which the first client listener is bound.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops the broker and blocks until its ports and directories are free again. Requests in
    /// progress get up to five seconds to finish.
    ///
    /// # Errors
    /// The logs could not be flushed. The next broker on them then recovers as after a crash.
    pub fn stop(mut self) -> Result<(), Error> {
        self.thread.join()
    }
}

#[derive(Debug)]
struct ControlThread {
    /// The node shuts down when this is dropped.
    keep_alive: Option<oneshot::Sender<()>>,
    handle: Option<JoinHandle<Result<(), Error>>>,
}

impl ControlThread {
    fn join(&mut self) -> Result<(), Error> {
        self.keep_alive = None;
        let Some(handle) = self.handle.take() else { return Ok(()) };
        handle.join().unwrap_or_else(|_| Err(Error::new("the broker's thread panicked")))
    }
}

impl Drop for ControlThread {
    fn drop(&mut self) {
        if let Err(error) = self.join() {
            tracing::error!(%error, "the embedded broker did not stop cleanly");
        }
    }
}

/// Runs a node from startup to shutdown.
fn run_node(
    options: NodeOptions,
    ready: mpsc::Sender<SocketAddr>,
    stop_signal: oneshot::Receiver<()>,
) -> Result<(), Error> {
    let budget = MemoryBudget::from_config(&options.config, &Files::Real);
    let runtimes = Runtimes::new(&options.config, budget)
        .map_err(|error| Error(format!("cannot start the runtime: {error}")))?;
    options.notices.log();
    let ephemeral_dir = options.is_ephemeral.then(|| options.config.log.directories()[0].clone());
    let result = runtimes.control.block_on(async {
        let node = Node::start(options, runtimes.env.clone()).await.map_err(Error::new)?;
        // `Builder::start` holds the receiver until it gets this.
        let _ = ready.send(node.address());
        let _ = stop_signal.await;
        node.shut_down(SHUTDOWN_GRACE).await.map_err(Error::new)
    });
    runtimes.shut_down(SHUTDOWN_GRACE);
    if let Some(dir) = ephemeral_dir.filter(|_| result.is_err()) {
        // The node removes it only in a clean shutdown, and may have failed before creating it.
        let _ = Files::Real.remove_dir_all(dir.as_ref());
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn default_brokers_run_side_by_side_inside_an_async_runtime() {
        let net = crate::env::Net::default();
        let brokers = [(); 2].map(|()| EmbeddedBroker::builder().start().unwrap());
        assert_ne!(brokers[0].address(), brokers[1].address());
        for broker in brokers {
            net.connect(&broker.address().to_string()).await.unwrap();
            broker.stop().unwrap();
        }
    }

    #[test]
    fn a_failed_startup_names_its_cause() {
        let running = EmbeddedBroker::builder().start().unwrap();
        let occupied = format!("PLAINTEXT://{}", running.address());
        for (builder, cause) in [
            (Builder::default().set("num.partition", "3"), "num.partition"),
            (Builder::default().set("num.partitions", "many"), "many"),
            (Builder::default().set("listeners", occupied), "cannot listen"),
            (Builder::default().set("advertised.listeners", "PLAINTEXT://h:1"), "set `listeners`"),
            (Builder::default().topic("a b", 1), "cannot create topic `a b`"),
        ] {
            let error = builder.start().unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
