//! The messages that members exchange. `codec.rs` has their format.
//!
//! A request carries a term instead of a vote, because its sender can only speak for itself.

use bytes::Bytes;

use super::divergence::LogMark;
use super::origin::Origin;
use super::types::{LogId, RaftEntry, ReplicaKey, SnapshotMeta};

/// The versions of the format that a member can read and write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct VersionRange {
    pub min: u16,
    pub max: u16,
}

impl VersionRange {
    pub const SUPPORTED: Self = Self { min: 1, max: 1 };

    /// The highest version that both this release and the peer support.
    pub fn settle(self) -> Option<u16> {
        let version = self.max.min(Self::SUPPORTED.max);
        (version >= self.min.max(Self::SUPPORTED.min)).then_some(version)
    }
}

/// The author of a message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Sender {
    pub key: ReplicaKey,
    pub address: String,
    pub cluster_id: Option<String>,
    /// The history of the sender's log, or `None` while that log is empty. It tells apart two
    /// clusters that were founded under the same configured cluster id.
    pub origin: Option<Origin>,
}

impl Sender {
    /// Whether the two are known to belong to different clusters or histories.
    pub fn is_foreign_to(&self, other: &Self) -> bool {
        matches!((&self.cluster_id, &other.cluster_id), (Some(a), Some(b)) if a != b)
            || matches!((self.origin, other.origin), (Some(a), Some(b)) if a.history_id != b.history_id)
    }

    /// See [`Origin::supersedes`].
    pub fn supersedes(&self, other: &Self) -> bool {
        self.origin.zip(other.origin).is_some_and(|(own, other)| own.supersedes(other))
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Message<B> {
    pub sender: Sender,
    /// The member that alone may answer, or `None` for whoever has the address.
    pub recipient: Option<ReplicaKey>,
    pub body: B,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Request {
    /// Asks who has the address, and whether it has a log.
    Hello,
    /// Sent by a member that hears no leader. It tells the sender's address, and makes the sender a
    /// learner if the recipient leads.
    Join,
    /// Asks a follower to renew its promise. It is answered from memory, so that a slow disk does
    /// not cost the leader its lease.
    Heartbeat {
        term: u64,
        committed: Option<LogId>,
    },
    /// Asks whether the recipient would vote for the sender. It changes nobody's term.
    /// The sender will never lead in `resigned_term` or before.
    PreVote {
        last_log_id: Option<LogId>,
        resigned_term: u64,
    },
    Vote {
        term: u64,
        last_log_id: Option<LogId>,
    },
    /// The leader of `term` has given up its lease, and proposes who should stand first.
    Resign {
        term: u64,
        successor: ReplicaKey,
    },
    Append(AppendRequest),
    Snapshot(SnapshotRequest),
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct AppendRequest {
    pub term: u64,
    pub previous: Option<LogId>,
    pub previous_checksum: Option<u32>,
    pub committed: Option<LogId>,
    pub entries: Vec<RaftEntry>,
}

/// One chunk of the leader's checkpoint file.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct SnapshotRequest {
    pub term: u64,
    pub meta: SnapshotMeta,
    pub position: u64,
    pub bytes: Bytes,
    pub is_last: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Response {
    Refused(Refusal),
    /// Answers a Resign, or a chunk of a snapshot.
    Done,
    /// Answers an Append or a chunk whose leader has been superseded.
    HigherTerm(u64),
    Hello(HelloResponse),
    Join {
        leader_address: Option<String>,
    },
    Heartbeat(HeartbeatResponse),
    PreVote {
        is_granted: bool,
        resigned_term: u64,
        /// The latest term in which the member can no longer vote.
        voted_term: u64,
        /// The last entry that the member knows to be committed.
        committed: Option<LogMark>,
    },
    Vote {
        is_granted: bool,
        term: u64,
        last_log_id: Option<LogId>,
    },
    /// Without `is_matching`, the follower's log lacks the entry before the ones sent.
    Append {
        is_matching: bool,
        has_promised: bool,
    },
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct HelloResponse {
    pub has_log: bool,
    /// `None` without a log, and before Raft runs.
    pub last_log_id: Option<LogId>,
    /// Whether the node leads with a lease. It is sent only with `last_log_id`.
    pub is_leader: bool,
    /// Whether the node's key is durable. A node that has yet to find its cluster says so only to
    /// the founder that it backs.
    pub has_identity: bool,
    /// Whether the node hears a leader, so that its membership is current. Without a log, whether
    /// it backs another node as the founder.
    pub has_leader: bool,
    /// Whether the key of the caller is in that membership. Without a log, whether the caller may
    /// count this node for a majority that founds without the rest.
    pub knows_caller: bool,
    /// Whether a new cluster may be founded with this node as a voter.
    pub may_found: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct HeartbeatResponse {
    pub has_promised: bool,
    /// By how much the promise is longer than the shortest.
    pub promise_extension_ms: u32,
    /// Whether the follower has yet to learn of the leader's election or of its latest commit.
    pub needs_append: bool,
    /// Whether the follower asks to become a voter.
    pub wants_vote: bool,
    /// Whether the follower's own calls to the leader fail.
    pub cannot_call_leader: bool,
    pub high_watermark: i64,
}

/// Why a request had no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("it is starting, stopping or waiting for its disk")]
    NotReady = 0,
    #[error("it belongs to another cluster")]
    ForeignCluster = 1,
    #[error("another member has its address now")]
    WrongRecipient = 2,
    #[error("it has promised a leader not to vote")]
    Promised = 3,
    #[error("the request contradicts what it has")]
    Inconsistent = 4,
}
