//! The errors of startup and shutdown, with hints for the operator.

use std::io;
use std::path::Path;
use std::time::Duration;

use ottla_base::common::Failure;
use ottla_base::machine::SubmitError;
use ottla_cluster::ControllerClientError;
use ottla_metadata::PublishError;
use ottla_quorum::QuorumError;
use ottla_security::sasl::SaslConfigError;
use ottla_security::tls::TlsError;
use ottla_storage::{LogDirError, StorageError};

/// The reason why a node failed to start or to shut down cleanly.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error("cannot listen on {address}: {source}")]
    Bind { address: String, source: io::Error },
    #[error("HTTP: {0}")]
    Http(Box<NodeError>),
    #[error("schema registry: {0}")]
    Registry(Box<NodeError>),
    #[error("cannot resolve `{address}`: {source}")]
    Resolve { address: String, source: io::Error },
    #[error(
        "log directories `{first}` and `{second}` have the same id: one is a copy of the other"
    )]
    DuplicateDirectoryId { first: String, second: String },
    /// The usual cause is a disk that is not mounted.
    #[error(
        "log directory `{dir}` is empty or missing, and a directory that this node used before is \
         absent"
    )]
    EmptyDirectory { dir: String },
    #[error(
        "log directory `{log_dir}` is in use, but the metadata that belongs to it is not in `{dir}`"
    )]
    NoMetadata { dir: String, log_dir: String },
    #[error("the metadata in `{dir}` belongs to another cluster than log directory `{log_dir}`")]
    ForeignMetadata { dir: String, log_dir: String },
    #[error("`{dir}`: {source}")]
    Directory { dir: String, source: io::Error },
    /// This version cannot import Kafka's directory. Nothing in it was modified.
    #[error("`{dir}` cannot be taken over from Kafka: {reason}")]
    Import { dir: String, reason: String },
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    #[error("this version cannot read the cluster's metadata: {0}")]
    Metadata(#[from] PublishError),
    #[error(transparent)]
    OldRelease(#[from] ottla_controller::OldReleaseError),
    #[error("this broker cannot register: {0}")]
    Register(ControllerClientError),
    #[error(
        "no controller was reached within initial.broker.registration.timeout.ms ({} ms)",
        timeout.as_millis()
    )]
    NoController { timeout: Duration },
    #[error("this node belongs to the cluster {cluster_id}, but its controllers to another")]
    ForeignControllers { cluster_id: String },
    #[error(
        "{cause}: the ZooKeeper service has started without its metadata, as it does after `docker \
         compose down` if it has no volume. This broker's records are untouched, but it cannot \
         serve them without that metadata"
    )]
    ZooKeeperDataLost { cause: Box<NodeError>, cluster_id: String },
    #[error("{0}: this broker has joined a cluster at zookeeper.connect, and never runs alone")]
    ZooKeeperAbsent(Box<NodeError>),
    #[error("`{dir}` has a metadata log, but no `meta.properties` with the id of its cluster")]
    NoClusterId { dir: String },
    #[error(
        "log directory `{dir}` has partitions, but the controllers do not know this broker or this \
         directory: their cluster was founded separately, under the same id"
    )]
    UnknownToCluster { dir: String },
    #[error(
        "log directory `{dir}` belongs to a broker that has joined a cluster, but the settings name \
         none of its controllers"
    )]
    LeftCluster { dir: String },
    #[error("`{dir}` has no metadata; recover the quorum on a controller that has kept its disk")]
    NothingToRecover { dir: String },
    #[error("`{dir}` has data that was written without `--test`, which a test could delete")]
    NoTestDirectory { dir: String },
    #[error(transparent)]
    Test(#[from] crate::TestError),
    #[error("the cluster has {count} ACL(s), but this node has no authorizer to enforce them")]
    NoAuthorizer { count: usize },
    #[error("this cluster uses tiered storage, but this node has no `ottla.remote.url`")]
    NoRemoteUrl,
    #[error("{0}")]
    Remote(String),
    #[error("opening the logs did not finish: {0}")]
    Open(tokio::task::JoinError),
    #[error("the controller does not answer: {0}")]
    Controller(#[from] SubmitError),
    #[error("closing the logs did not finish; the next startup recovers them: {0}")]
    Close(tokio::task::JoinError),
    #[error("cannot create topic `{name}`: {reason}")]
    Topic { name: String, reason: String },
    #[error(transparent)]
    Config(#[from] ottla_config::ConfigError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Sasl(#[from] SaslConfigError),
    #[error("{node_count} nodes need a memory ceiling of at least {required_mib} MiB")]
    MemoryCeiling { node_count: u64, required_mib: u64 },
    #[error("cannot start the runtime: {0}")]
    Runtime(io::Error),
    #[error("the node has panicked, see the log")]
    Panic,
}

impl NodeError {
    /// The metadata that belongs to `log_dir` was expected in `dir`.
    pub(super) fn no_metadata(dir: &Path, log_dir: &Path) -> Self {
        Self::NoMetadata { dir: dir.display().to_string(), log_dir: log_dir.display().to_string() }
    }

    /// Returns a `map_err` adapter that attaches `dir` to an I/O error.
    pub(super) fn directory(dir: &Path) -> impl Fn(io::Error) -> Self + '_ {
        move |source| Self::Directory { dir: dir.display().to_string(), source }
    }

    /// Puts the error in the terms of a broker whose settings were written for ZooKeeper.
    pub(super) fn behind_zookeeper(self, cluster_id: String) -> Self {
        match self {
            Self::ForeignControllers { .. } | Self::UnknownToCluster { .. } => {
                Self::ZooKeeperDataLost { cause: Box::new(self), cluster_id }
            }
            Self::NoController { .. } => Self::ZooKeeperAbsent(Box::new(self)),
            _ => self,
        }
    }

    /// Converts the error for the command line, adding a hint where the remedy is known.
    pub fn into_failure(self) -> Failure {
        let failure = Failure::runtime(&self);
        let hint = match &self {
            Self::Test(crate::TestError::Invalid(_)) => return Failure::usage(&self),
            Self::Registry(_) => {
                "give another `--registry-port` (`ottla.registry.port`), or 0 for a free one; the \
                 address is `ottla.registry.host`"
            }
            Self::Http(_) => {
                "give another `--http-port` (`ottla.http.port`), 0 for a free one or -1 for none; \
                 the address is `ottla.http.host`"
            }
            Self::Bind { source, .. } if source.kind() == io::ErrorKind::AddrInUse => {
                "another program listens there; change `listeners` or `--port` (0: a free one)"
            }
            Self::Bind { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
                "ports below 1024 need privileges; give another `--port`"
            }
            Self::Quorum(QuorumError::InUse { .. }) => {
                "another Ottla uses this directory; stop it, or give another `--data-dir`"
            }
            Self::Quorum(error) if error.is_damage() => {
                "if a majority of the other controllers is up, move the files in that directory \
                 away and start again; otherwise restore the node from a backup"
            }
            Self::NoController { .. } => {
                "start the controllers, or correct `controller.quorum.voters` or \
                 `controller.quorum.bootstrap.servers`; the log has the reason if they refuse this node, \
                 and their logs say what they wait for"
            }
            Self::ForeignControllers { .. } => {
                "name this cluster's controllers, or, if they have lost their metadata, put their \
                 disks or a backup back; this directory may have the only copy of its records"
            }
            Self::LeftCluster { .. } => {
                "put back `zookeeper.connect` or `controller.quorum.*`; to run alone, give another \
                 `--data-dir`, or an empty volume"
            }
            Self::UnknownToCluster { .. } => {
                "to go back to this directory's cluster, stop the controllers, move the directories \
                 of the new ones away, and run `ottla tools storage recover-quorum --config FILE` on \
                 one that has its earlier disk or a backup; if these partitions are not needed, empty \
                 the directory"
            }
            Self::ZooKeeperDataLost { cluster_id, .. } => &lost_volume_hint(cluster_id),
            Self::ZooKeeperAbsent(_) => {
                "start the ZooKeeper service, with Ottla's image and its data"
            }
            Self::NoTestDirectory { .. } => "add `--ephemeral`, or give an empty `--data-dir`",
            Self::NoAuthorizer { .. } => {
                "set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer; \
                 to allow everything to everybody, add `--set authorizer.class.name=`"
            }
            Self::NoRemoteUrl => "set it to the cluster's store, on controllers too",
            Self::MemoryCeiling { .. } => "raise `ottla.memory.max.bytes` or the container's limit",
            Self::Runtime(source) if source.kind() == io::ErrorKind::WouldBlock => {
                "raise the limit on processes (`ulimit -u`, `pids.max`) or on memory"
            }
            _ => match self.directory_hint() {
                Some(hint) => hint,
                None => return failure,
            },
        };
        failure.hint(hint)
    }

    fn directory_hint(&self) -> Option<&'static str> {
        Some(match self {
            Self::Directory { .. } => "give another `--data-dir`, or make this one writable",
            Self::Storage(StorageError::LogDir(error)) => storage_hint(error),
            Self::NoClusterId { .. } => "restore that file, or set `ottla.cluster.id`",
            Self::DuplicateDirectoryId { .. } => "leave the copy out of `log.dirs`",
            Self::EmptyDirectory { .. } => {
                "mount its disk; if it is a new disk, start once without it in `log.dirs`; the \
                 partitions of the absent directory are fetched again if they have other \
                 replicas, and otherwise stay offline until it returns"
            }
            Self::NoMetadata { .. } | Self::ForeignMetadata { .. } => {
                "mount its disk, or correct `metadata.log.dir` or `log.dirs`"
            }
            _ => return None,
        })
    }
}

/// Each `down` leaves another unnamed volume behind, so the command looks for the cluster's id.
/// It must not use `--rm`, with which podman deletes the volumes that it has looked into.
fn lost_volume_hint(cluster_id: &str) -> String {
    format!(
        "`down` has left that service's earlier volume behind. This prints its name:\n    \
         for v in $(docker volume ls -qf dangling=true); do docker run --name ottla-search -v \
         $v:/var/lib/kafka/data:ro,nocopy ottla grep -qsFe {cluster_id} \
         /var/lib/kafka/data/.controller/meta.properties && echo $v; docker rm ottla-search > \
         /dev/null; done\n \
         Give the service `volumes: [metadata:/var/lib/zookeeper/data]`, add `metadata: {{external: \
         true, name: NAME}}` to the file's own `volumes:`, and run `down` and `up` again. To give the \
         records up instead, run `docker compose down --volumes`"
    )
}

fn storage_hint(error: &LogDirError) -> &'static str {
    match error {
        LogDirError::InUse { .. } => "stop the other process, or give another `--data-dir`",
        LogDirError::NotALogDirectory { .. } => "give an empty directory with `--data-dir`",
        LogDirError::ClusterIdMismatch { .. } => {
            "give another `--data-dir`, or drop `--set ottla.cluster.id` to start that cluster"
        }
        LogDirError::NodeIdMismatch { .. } => {
            "give another `--data-dir`, or the node's own `node.id`"
        }
        LogDirError::NameTooLong { .. } => "give the topic a shorter name",
        LogDirError::MalformedFile { .. } => "restore the file, or give another `--data-dir`",
    }
}
