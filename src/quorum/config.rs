//! What a node tells the quorum about itself and about the other members.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::discovery::Discovery;
use super::error::QuorumError;
use super::inbox::QuorumInbox;
use super::peers::QuorumTransport;
use super::timeouts::QuorumTimeouts;
use super::types::ReplicaKey;
use super::writer::WalWriteMode;
use ottla_base::machine::JournalBatch;

/// Called at most once, when the quorum cannot continue. See [`super::exit_on_fatal_error`].
pub type FatalErrorHandler = Arc<dyn Fn(&QuorumError) + Send + Sync>;

/// A controller that the configuration names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contact {
    /// `None` for a bootstrap server, whose id is known only once it answers.
    pub node_id: Option<i32>,
    /// The `host:port` of its controller listener.
    pub address: String,
}

impl Contact {
    /// Whether this is the node of `config`, as far as can be told without calling it.
    pub(super) fn is_local(&self, config: &MemberConfig) -> bool {
        self.node_id.map_or(self.address == config.address, |id| id == config.key.node_id)
    }
}

/// Where the other controllers are, and how one becomes a voter. Either list may be empty or name
/// only this node.
#[derive(Debug, Clone)]
pub enum VoterSource {
    /// `controller.quorum.voters`: a member with one of these ids becomes a voter by itself.
    Static(Vec<Contact>),
    /// `controller.quorum.bootstrap.servers`: a member becomes a voter when an operator adds it, or
    /// by itself if `auto_join` is set.
    Bootstrap { contacts: Vec<Contact>, auto_join: bool },
}

impl VoterSource {
    pub(super) fn contacts(&self) -> &[Contact] {
        let (Self::Static(contacts) | Self::Bootstrap { contacts, .. }) = self;
        contacts
    }

    /// The entry of `node_id` in `controller.quorum.voters`.
    pub(super) fn static_voter(&self, node_id: i32) -> Option<&Contact> {
        match self {
            Self::Static(voters) => voters.iter().find(|voter| voter.node_id == Some(node_id)),
            Self::Bootstrap { .. } => None,
        }
    }
}

/// Whether, and with whom, a node without a log may found a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Founding {
    /// At once and as the only voter, without asking anybody.
    Alone,
    /// With all contacts of the [`VoterSource`], once each has said that it has no log. Of voters
    /// with a cluster id, a majority suffices after a while.
    WithContacts,
    /// The same among the controllers of `--initial-controllers`.
    Among(Vec<Contact>),
    /// The node belongs to a cluster that exists already: it has data but no log, or was formatted
    /// with `--no-initial-controllers`. Nobody founds a cluster with it.
    Never,
}

/// The identity of the local member, and its way to the others.
#[derive(Clone)]
pub struct MemberConfig {
    /// The quorum's directory, which is created if it is missing. With [`Founding::Alone`] it
    /// becomes durable only when its parent is synced, so create it before writing the parent's
    /// `meta.properties`, which does that.
    pub dir: PathBuf,
    /// The owner of the log, or else the key that the node would like. See [`Discovery::key`].
    pub key: ReplicaKey,
    /// The `host:port` at which other members reach this one.
    pub address: String,
    /// The id from the node's configuration or directories, if they have one.
    pub cluster_id: Option<String>,
    pub voters: VoterSource,
    pub founding: Founding,
    /// How long a voter must be silent before a new member with its node id, but at another
    /// address, replaces it.
    pub replacement_delay: Duration,
    pub timeouts: QuorumTimeouts,
    pub transport: Arc<dyn QuorumTransport>,
    pub inbox: QuorumInbox,
}

/// The settings of [`super::Quorum::open`].
pub struct QuorumConfig {
    pub member: MemberConfig,
    /// The id that the node has made durable after the discovery.
    pub cluster_id: String,
    pub discovery: Discovery,
    /// The first batches of a new log, starting at offset 0. Only a founder uses them.
    pub bootstrap_batches: Vec<JournalBatch>,
    pub write_mode: WalWriteMode,
    /// Under a memory ceiling, the most that the log may grow between snapshots, and the most that
    /// is retained of what a snapshot covers.
    pub log_bytes_max: usize,
    /// Whether a founder draws a history id even if it is the only voter. Otherwise its directory id
    /// serves as one, which keeps the log of a single node readable for the earliest releases.
    pub expects_other_nodes: bool,
    pub on_fatal: FatalErrorHandler,
}
