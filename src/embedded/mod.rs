//! The library's public interface: a broker or a cluster that runs inside another program.
//!
//! Unlike `program.rs`, this leaves the process alone. It reads no settings from the environment,
//! prints nothing, and installs no logger, panic hook or signal handler. `test_calls.rs` has the
//! calls of `--test`.

mod test_calls;

use std::fmt::{self, Display};
use std::net::SocketAddr;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};

use tracing::Span;

use crate::cli;
use ottla_base::common::handover;
use ottla_base::env::{Env, Files, Random, Tasks, descriptors};
use ottla_config::{self as config, ConfigMap, StartupSources};
use ottla_node::{
    ControlThread, LocalCluster, LocalNodes, Node, NodeError, NodeOptions, StopMode, StopSignal,
    TopicSpec,
};

pub use test_calls::TestCalls;

/// The reason why a broker did not start, did not stop cleanly, or refused a call.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

impl Error {
    fn new(cause: impl Display) -> Self {
        Self(ottla_base::common::hide_secrets(&cause.to_string()))
    }
}

/// The settings of an [`EmbeddedBroker`], or of all nodes of an [`EmbeddedCluster`].
///
/// Three defaults differ from the binary's, so that several brokers can run side by side:
/// - without `listeners`, the broker listens on a free port of localhost;
/// - without `log.dirs`, its data is in a temporary directory that is removed when it stops;
/// - without `ottla.http.port`, it serves no HTTP.
#[derive(Clone, Default)]
#[must_use]
pub struct Builder {
    settings: ConfigMap,
    java_options: String,
    topics: Vec<TopicSpec>,
    /// See [`StartupSources::is_fork`].
    is_fork: bool,
}

/// Shows only the names of the settings, because their values include passwords.
impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut builder = f.debug_struct("Builder");
        builder.field("settings", &self.settings.keys()).field("topics", &self.topics).finish()
    }
}

impl Builder {
    /// Sets a broker setting by its name in Kafka's `server.properties`.
    pub fn set(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.settings.insert(key.into(), value.into());
        self
    }

    /// Asks clients to log in with PLAIN or SCRAM, like `--sasl`. `users` is `user:password`, or
    /// several of them separated by commas. The first is a super user, and the nodes' own.
    pub fn sasl(self, users: impl Into<String>) -> Self {
        self.set("ottla.sasl", users)
    }

    /// Speaks TLS with certificates of its own, like `--tls auto`. Clients must trust `ca.pem` in
    /// [`EmbeddedBroker::security_dir`].
    pub fn tls_auto(self) -> Self {
        self.set("ottla.tls", "auto")
    }

    /// Sets what Kafka reads from its JVM's `-Dname=value` options, such as
    /// `java.security.auth.login.config`. As in `KAFKA_OPTS`, the value cannot contain a space.
    pub fn java_property(mut self, name: &str, value: &str) -> Self {
        self.java_options += &format!(" -D{name}={value}");
        self
    }

    /// Serves a schema registry, like `--registry`, but on a free port unless `ottla.registry.port`
    /// is set. [`Builder::test`] implies it.
    pub fn registry(self) -> Self {
        self.set("ottla.registry", "true")
    }

    /// Allows the [`TestCalls`], and shortens the waits that only slow tests, like `--test`.
    pub fn test(self) -> Self {
        self.set("ottla.test", "true")
    }

    /// Starts with the records of a JSON Lines file, like `--seed`. It implies [`Builder::test`].
    pub fn seed(self, file: impl AsRef<Path>) -> Self {
        self.test().set("ottla.test.seed", file.as_ref().to_string_lossy())
    }

    /// Starts from another broker's snapshot, like `--from`. It implies [`Builder::test`].
    pub fn start_from(self, snapshot: impl AsRef<Path>) -> Self {
        self.test().set("ottla.test.from", snapshot.as_ref().to_string_lossy())
    }

    /// Offers the APIs of an older Kafka, like `--as-kafka 3.9`. It implies [`Builder::test`].
    pub fn as_kafka(self, release: &str) -> Self {
        self.test().set("ottla.test.as.kafka", release)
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
        let options = self.clone().into_options()?;
        if options.config.ottla.brokers.is_some() {
            return Err(Error::new("`ottla.brokers` describes a cluster; call `start_cluster`"));
        }
        let security_dir = options.config.switch_dir();
        let (thread, (address, registry_url, calls)) =
            start_thread(options, async |options, env, ready, mut stop| {
                let tasks = env.tasks.clone();
                let node = Node::start(options, env).await?;
                let calls =
                    TestCalls { control: node.test_control().cloned(), tasks, builder: self };
                let _ = ready.send((node.address(), node.registry_url().map(str::to_owned), calls));
                stop.wait().await.shut_down(node).await
            })?;
        Ok(EmbeddedBroker { calls, address, registry_url, security_dir, thread })
    }

    /// Starts a cluster with the nodes 1 to `brokers`, and blocks until each of them knows all the
    /// others. Each node gets a directory in `log.dirs`. If `listeners` has a port, it is that of
    /// node 1, and the other nodes get the ports that follow it.
    ///
    /// # Errors
    /// As for [`Builder::start`], or a setting is given that must differ from node to node.
    pub fn start_cluster(self, brokers: usize) -> Result<EmbeddedCluster, Error> {
        let options = self.clone().set("ottla.brokers", brokers.to_string()).into_options()?;
        let security_dir = options.config.switch_dir();
        let (thread, handle) = start_thread(options, async |options, env, ready, mut stop| {
            let tasks = env.tasks.clone();
            let cluster = LocalCluster::start(options, env).await?;
            let (nodes, addresses) = (cluster.nodes().clone(), cluster.addresses().to_vec());
            let calls = TestCalls { control: nodes.test_control().cloned(), tasks, builder: self };
            let registry_url = cluster.registry_url().map(str::to_owned);
            let _ = ready.send(ClusterHandle { nodes, addresses, registry_url, calls });
            stop.wait().await;
            cluster.shut_down().await
        })?;
        Ok(EmbeddedCluster { handle, security_dir, thread })
    }

    fn into_options(self) -> Result<NodeOptions, Error> {
        let Self { mut settings, java_options, topics, is_fork } = self;
        if settings.contains_key("advertised.listeners") && !settings.contains_key("listeners") {
            return Err(Error::new(
                "`advertised.listeners` cannot refer to a free port; set `listeners` too",
            ));
        }
        let port = (!settings.contains_key("listeners")).then_some(0);
        let has_dir = settings.contains_key("log.dirs") || settings.contains_key("log.dir");
        let is_ephemeral = is_fork || !has_dir;
        if is_ephemeral {
            settings.insert("log.dirs".to_owned(), cli::ephemeral_dir(&Random::Os));
        }
        settings.entry("ottla.http.port".to_owned()).or_insert_with(|| "-1".to_owned());
        settings.entry("ottla.registry.port".to_owned()).or_insert_with(|| "0".to_owned());
        let arguments =
            settings.into_iter().map(|(key, value)| (key.clone(), key, value)).collect();
        let sources = StartupSources {
            arguments,
            variables: vec![("KAFKA_OPTS".to_owned(), java_options)],
            port,
            is_fork,
            throwaway: is_ephemeral.then_some(config::ThrowawayReason::Ephemeral),
            files: Files::Real,
            ..StartupSources::default()
        };
        let (config, notices) = config::load(&sources).map_err(Error::new)?;
        Ok(NodeOptions {
            topics,
            is_ephemeral,
            is_embedded: true,
            ..NodeOptions::new(config, notices)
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
    // This is dropped first, because the thread's runtime waits until nobody can spawn tasks on it.
    calls: TestCalls,
    address: SocketAddr,
    registry_url: Option<String>,
    security_dir: Option<PathBuf>,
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

    /// That address as a client's `bootstrap.servers`.
    pub fn bootstrap_servers(&self) -> String {
        self.address.to_string()
    }

    /// A serializer's `schema.registry.url`, after [`Builder::registry`].
    pub fn registry_url(&self) -> Option<&str> {
        self.registry_url.as_deref()
    }

    /// Starts another broker with this one's settings, and its records, topics and offsets of now.
    pub fn fork(&self) -> Result<Self, Error> {
        self.fork_builder(None)?.start()
    }

    /// Like [`Self::fork`], from one of this broker's snapshots.
    pub fn fork_from(&self, snapshot: &str) -> Result<Self, Error> {
        self.fork_builder(Some(snapshot))?.start()
    }

    /// The directory with what clients need after [`Builder::sasl`] or [`Builder::tls_auto`]:
    /// `client.properties` for Java and `librdkafka.properties`, and with TLS `ca.pem`.
    pub fn security_dir(&self) -> Option<&Path> {
        self.security_dir.as_deref()
    }

    /// Stops the broker and blocks until its ports and directories are free again. Requests in
    /// progress get up to five seconds to finish.
    ///
    /// # Errors
    /// The logs could not be flushed. The next broker on them then recovers as after a crash.
    pub fn stop(self) -> Result<(), Error> {
        let Self { calls, mut thread, .. } = self;
        drop(calls);
        thread.join().map_err(Error::new)
    }
}

impl Deref for EmbeddedBroker {
    type Target = TestCalls;

    fn deref(&self) -> &TestCalls {
        &self.calls
    }
}

/// A running cluster whose nodes can be stopped, killed and started again, for tests of failover.
/// Dropping it stops it.
///
/// Every node is a broker. The first three are also the controllers, or with fewer nodes the first
/// one. A topic survives the loss of a node if it is created with a replication factor above one.
/// What [`EmbeddedBroker`] says about threads, logs and aborts applies to each node.
///
/// ```
/// use ottla::EmbeddedBroker;
///
/// let cluster = EmbeddedBroker::builder().topic("orders", 6).start_cluster(3)?;
///
/// // Any Kafka client takes this as its `bootstrap.servers`.
/// let bootstrap_servers = cluster.bootstrap_servers();
/// # assert_eq!(bootstrap_servers.split(',').count(), 3);
///
/// cluster.stop_node(2)?;
/// cluster.start_node(2)?;
/// cluster.kill_node(3)?;
///
/// cluster.stop()?;
/// # Ok::<(), ottla::Error>(())
/// ```
#[must_use = "the cluster stops when this is dropped"]
pub struct EmbeddedCluster {
    // As in `EmbeddedBroker`, this is dropped first.
    handle: ClusterHandle,
    security_dir: Option<PathBuf>,
    thread: ControlThread,
}

struct ClusterHandle {
    nodes: Arc<LocalNodes>,
    addresses: Vec<SocketAddr>,
    registry_url: Option<String>,
    calls: TestCalls,
}

impl EmbeddedCluster {
    /// The addresses of all nodes, whether they run or not, separated by commas.
    pub fn bootstrap_servers(&self) -> String {
        self.handle.nodes.bootstrap_servers()
    }

    /// The address to which the node's client listener is bound. A restart does not change it.
    pub fn address(&self, node_id: i32) -> Option<SocketAddr> {
        let index = self.handle.nodes.describe().iter().position(|node| node.node_id == node_id)?;
        self.handle.addresses.get(index).copied()
    }

    /// See [`EmbeddedBroker::registry_url`]. It answers through any node that runs.
    pub fn registry_url(&self) -> Option<&str> {
        self.handle.registry_url.as_deref()
    }

    /// See [`EmbeddedBroker::security_dir`]. The files are the same for all nodes.
    pub fn security_dir(&self) -> Option<&Path> {
        self.security_dir.as_deref()
    }

    /// The id of the node that is the active controller. During an election there is none.
    pub fn active_controller(&self) -> Option<i32> {
        let nodes = self.handle.nodes.describe();
        nodes.iter().find(|node| node.active_controller).map(|node| node.node_id)
    }

    /// Shuts a node down as SIGTERM would, unless it is stopped, and blocks until it has ended.
    ///
    /// # Errors
    /// There is no such node, or its logs could not be flushed.
    pub fn stop_node(&self, node_id: i32) -> Result<(), Error> {
        let nodes = self.handle.nodes.clone();
        block_on(&self.tasks, async move { nodes.stop(node_id, StopMode::Controlled).await })?
            .map_err(Error::new)
    }

    /// Ends a node as `kill -9` would: it flushes nothing and tells nobody. Blocks until it has ended.
    ///
    /// # Errors
    /// There is no such node.
    pub fn kill_node(&self, node_id: i32) -> Result<(), Error> {
        let nodes = self.handle.nodes.clone();
        block_on(&self.tasks, async move { nodes.stop(node_id, StopMode::Kill).await })?
            .map_err(Error::new)
    }

    /// Starts a node again, unless it runs, and blocks until it serves clients.
    ///
    /// It cannot do that while a majority of the controllers is down. The call then returns at
    /// once, and the one that restores the majority waits for this node too.
    ///
    /// # Errors
    /// There is no such node, or it failed to start.
    pub fn start_node(&self, node_id: i32) -> Result<(), Error> {
        let nodes = self.handle.nodes.clone();
        block_on(&self.tasks, async move { nodes.start(node_id).await })?.map_err(Error::new)
    }

    /// Starts another cluster with this one's settings, and its records, topics and offsets of now.
    pub fn fork(&self) -> Result<Self, Error> {
        self.fork_builder(None)?.start_cluster(self.handle.addresses.len())
    }

    /// Like [`Self::fork`], from one of this cluster's snapshots.
    pub fn fork_from(&self, snapshot: &str) -> Result<Self, Error> {
        self.fork_builder(Some(snapshot))?.start_cluster(self.handle.addresses.len())
    }

    /// Stops all nodes and blocks until their ports and directories are free again.
    ///
    /// # Errors
    /// The logs of a node could not be flushed.
    pub fn stop(self) -> Result<(), Error> {
        let Self { handle, mut thread, .. } = self;
        drop(handle);
        thread.join().map_err(Error::new)
    }
}

impl Deref for EmbeddedCluster {
    type Target = TestCalls;

    fn deref(&self) -> &TestCalls {
        &self.handle.calls
    }
}

impl fmt::Debug for EmbeddedCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("EmbeddedCluster").field(&self.handle.nodes.describe()).finish()
    }
}

/// Runs `action` on the control thread, because the caller's may belong to another runtime.
fn block_on<T: Send + 'static>(
    tasks: &Tasks,
    action: impl Future<Output = T> + Send + 'static,
) -> Result<T, Error> {
    let (send, receive) = handover();
    tasks.spawn_control(async move { send(action.await) });
    receive().map_err(Error::new)
}

/// Runs `work` on a new control thread, and blocks until it sends the value that says it is ready.
fn start_thread<T: Send + 'static>(
    options: NodeOptions,
    work: impl AsyncFnOnce(NodeOptions, Env, mpsc::Sender<T>, StopSignal) -> Result<(), NodeError>
    + Send
    + 'static,
) -> Result<(ControlThread, T), Error> {
    /// Linux's usual limit. One that high stays, because the program may rely on it for `select`.
    const USUAL_DESCRIPTOR_LIMIT: u64 = 1024;
    // A shell on macOS allows 256, which three nodes exceed.
    if descriptors::limit() < USUAL_DESCRIPTOR_LIMIT {
        descriptors::raise_limit();
    }
    options.log_notices();
    let (sender, ready) = mpsc::channel();
    let work = async move |options, env, stop| work(options, env, sender, stop).await;
    let mut thread =
        ControlThread::spawn(options, Span::none(), work, |_| {}).map_err(Error::new)?;
    match ready.recv() {
        Ok(value) => Ok((thread, value)),
        Err(closed) => Err(thread.join().map_or_else(Error::new, |()| Error::new(closed))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn default_brokers_run_side_by_side_inside_an_async_runtime() {
        let net = ottla_base::env::Net::default();
        let brokers = [(); 2].map(|()| EmbeddedBroker::builder().start().unwrap());
        assert_ne!(brokers[0].address(), brokers[1].address());
        for broker in brokers {
            net.connect(&broker.address().to_string()).await.unwrap();
            broker.stop().unwrap();
        }
    }

    #[cfg(unix)]
    #[test]
    #[ignore = "run in another process by the test below"]
    fn child_starts_with_few_descriptors() {
        let _broker = EmbeddedBroker::builder().start().unwrap();
        assert!(descriptors::limit() > 256);
    }

    #[cfg(unix)]
    #[test]
    fn the_descriptor_limit_of_a_mac_is_raised() {
        let mut child = std::process::Command::new("sh");
        child.args([
            "-c",
            r#"ulimit -Sn 256 && exec "$0" --ignored child_starts_with_few_descriptors"#,
        ]);
        let output = child.arg(std::env::current_exe().unwrap()).output().unwrap();
        let stdout = String::from_utf8(output.stdout).unwrap();
        assert!(stdout.contains("1 passed; 0 failed"), "{stdout}");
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
