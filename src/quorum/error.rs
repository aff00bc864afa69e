//! Fatal errors of the metadata quorum.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use ottla_base::env::Tasks;

/// Emptying whole directories would destroy partitions that the cluster waits for.
const RECOVERED_TWICE_ADVICE: &str = "If `recover-quorum` was executed on several nodes, keep all \
    partitions, and move only the files in `__ottla_metadata` away on all of them but one";

/// The reason why the quorum failed to start or has stopped. Every variant terminates the node and
/// needs the operator's attention.
#[derive(Debug, thiserror::Error)]
pub enum QuorumError {
    /// The log was created by another node, or on another disk of this node.
    #[error("`{}` belongs to {actual}, this is {expected}", path.display())]
    WrongOwner { path: PathBuf, actual: String, expected: String },
    /// Another process, or another node in this process, has locked the directory.
    #[error("`{}` is in use: {source}", path.display())]
    InUse { path: PathBuf, source: io::Error },
    /// Data that had been synced is no longer readable.
    #[error("`{}` is corrupt at byte {position}: {reason}", path.display())]
    Corrupt { path: PathBuf, position: usize, reason: String },
    /// An I/O operation failed. If it was a write, the change may or may not be on disk.
    #[error("`{}`: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// This node is the only voter of its cluster, and a configured voter has another cluster.
    #[error(
        "`{}` holds a cluster of its own, which the voter at {address} in controller.quorum.voters \
         cannot join, because {reason}. {RECOVERED_TWICE_ADVICE}. Two clusters cannot be merged: keep \
         the directories of one node and start the others with empty ones, or correct \
         controller.quorum.voters",
        path.display()
    )]
    RivalCluster { path: PathBuf, address: String, reason: String },
    /// Too many of the other voters belong to another cluster, which may have the same id.
    #[error(
        "`{}` belongs to another cluster than the other voters: {reason}. Nothing was changed. \
         {RECOVERED_TWICE_ADVICE}. Otherwise, to join them, start this node on empty directories; to \
         go on with this node's cluster instead, stop them and give them their earlier directories; \
         if those are lost, give them empty ones, and run `ottla tools storage recover-quorum \
         --config FILE` here",
        path.display()
    )]
    OtherFounding { path: PathBuf, reason: String },
    /// The quorum was recovered on this node, but the earlier one works again.
    #[error(
        "the quorum was recovered in `{}`, but the controller at {address} is in the earlier one, \
         which works. To keep that, move the files in this directory away and start again; to give \
         up its newer changes, stop its controllers and start this node first",
        path.display()
    )]
    EarlierQuorum { path: PathBuf, address: String },
    /// The member's log has been replaced with an empty one, so the next startup joins the quorum.
    #[error(
        "this node's metadata conflicts with the quorum's, because {reason}. It is kept in `{}`, and \
         the node takes the quorum's when it starts again",
        path.display()
    )]
    SetAside { path: PathBuf, reason: String },
    /// openraft stopped unexpectedly.
    #[error("Raft failed: {0}")]
    Raft(String),
}

impl QuorumError {
    pub(super) fn raft(error: impl Display) -> Self {
        Self::Raft(error.to_string())
    }

    /// Whether a file has gone bad on its disk, so that only another copy of the metadata helps.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Corrupt { .. } => true,
            Self::Io { source, .. } => ottla_base::env::is_unreadable(source),
            _ => false,
        }
    }

    /// Returns a `map_err` adapter that attaches `path` to an I/O error.
    pub(super) fn io(path: &Path) -> impl Fn(io::Error) -> Self + '_ {
        move |source| Self::Io { path: path.to_path_buf(), source }
    }
}

/// Logs `error` and terminates the process.
///
/// After a failed fsync, nothing in memory can be assumed to be on disk. The next startup rewrites
/// the log before relying on it.
pub fn exit_on_fatal_error(error: &QuorumError, tasks: &Tasks) {
    tracing::error!(%error, "metadata quorum failed, stopping");
    tasks.abort_process();
}
