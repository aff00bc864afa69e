//! openraft's type configuration, and aliases for its generic types.

use std::collections::BTreeSet;
use std::fmt;
use std::future::Future;
use std::io::Cursor;
use std::time::Duration;

use bytes::Bytes;
use openraft::{AsyncRuntime, BasicNode, OptionalSend, TokioRuntime};
use uuid::Uuid;

use ottla_base::common::Offset;
use ottla_base::env::{JoinHandle, Random, spawn_from_library};

/// Identifies a quorum member. The directory id makes a node with a wiped disk a new member.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaKey {
    pub node_id: i32,
    pub directory_id: Uuid,
}

impl fmt::Display for ReplicaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} with directory id ", self.node_id)?;
        f.write_str(&ottla_base::common::format_uuid(self.directory_id))
    }
}

/// The payload of a Raft entry: one or more encoded Kafka record batches. The base offset and
/// leader epoch in each batch header identify the state that the batch was decided on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Proposal(pub Bytes);

/// The result of applying one Raft entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ProposalResult {
    /// `false` if any batch of the entry was skipped as stale.
    pub is_fully_applied: bool,
    /// The offset after the last applied record.
    pub end_offset: Offset,
}

openraft::declare_raft_types!(
    pub(super) TypeConfig:
        D = Proposal,
        R = ProposalResult,
        NodeId = ReplicaKey,
        Node = BasicNode,
        Entry = openraft::Entry<TypeConfig>,
        SnapshotData = Cursor<Vec<u8>>,
        Responder = openraft::impls::OneshotResponder<TypeConfig>,
        AsyncRuntime = RaftRuntime,
);

pub(super) type Raft = openraft::Raft<TypeConfig>;
pub(super) type RaftEntry = openraft::Entry<TypeConfig>;
pub(super) type LogId = openraft::LogId<ReplicaKey>;
pub(super) type Vote = openraft::Vote<ReplicaKey>;
pub(super) type Membership = openraft::Membership<ReplicaKey, BasicNode>;
pub(super) type StoredMembership = openraft::StoredMembership<ReplicaKey, BasicNode>;
pub(super) type SnapshotMeta = openraft::SnapshotMeta<ReplicaKey, BasicNode>;
pub(super) type RaftStorageError = openraft::StorageError<ReplicaKey>;

pub(super) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(openraft::CommittedLeaderId::new(term, ReplicaKey::default()), index)
}

pub(super) fn term_to_epoch(term: u64) -> i32 {
    i32::try_from(term).unwrap_or(i32::MAX)
}

/// The vote of a member that knows of `term` but has not voted in it.
pub(super) fn vote_for_nobody(term: u64) -> Vote {
    Vote { leader_id: openraft::LeaderId { term, voted_for: None }, committed: false }
}

pub(super) fn empty_snapshot() -> openraft::Snapshot<TypeConfig> {
    openraft::Snapshot { meta: SnapshotMeta::default(), snapshot: Box::default() }
}

pub(super) fn is_voter(membership: &Membership, key: ReplicaKey) -> bool {
    membership.get_joint_config().iter().any(|voters| voters.contains(&key))
}

pub(super) fn has_sole_voter(membership: &Membership, key: ReplicaKey) -> bool {
    is_majority(membership.get_joint_config(), |voter| voter == key)
}

/// Whether those for whom `agrees` holds are a majority in each set of voters. There are two sets
/// while the voters are being changed, and none before a member has received its first entry.
pub(super) fn is_majority(
    voter_sets: &[BTreeSet<ReplicaKey>],
    agrees: impl Fn(ReplicaKey) -> bool,
) -> bool {
    let has_majority = |voters: &BTreeSet<ReplicaKey>| {
        voters.iter().filter(|voter| agrees(**voter)).count() * 2 > voters.len()
    };
    !voter_sets.is_empty() && voter_sets.iter().all(has_majority)
}

/// openraft's Tokio runtime with `env`'s tasks and a fixed random sequence, which keep simulations
/// deterministic.
///
/// openraft uses random numbers only for its election timer, and that timer is disabled in favour
/// of the one in `election.rs`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RaftRuntime;

pub(super) struct RaftRng(Random);

impl rand_of_openraft::RngCore for RaftRng {
    fn next_u32(&mut self) -> u32 {
        self.0.next_u64() as u32
    }

    fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    fn fill_bytes(&mut self, out: &mut [u8]) {
        fill_random_bytes(self, out);
    }

    fn try_fill_bytes(&mut self, out: &mut [u8]) -> Result<(), rand_of_openraft::Error> {
        fill_random_bytes(self, out);
        Ok(())
    }
}

fn fill_random_bytes(random: &mut RaftRng, out: &mut [u8]) {
    for chunk in out.chunks_mut(8) {
        chunk.copy_from_slice(&random.0.next_u64().to_le_bytes()[..chunk.len()]);
    }
}

type Tokio = TokioRuntime;

impl AsyncRuntime for RaftRuntime {
    type JoinError = <Tokio as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = JoinHandle<T>;
    type Sleep = <Tokio as AsyncRuntime>::Sleep;
    type Instant = <Tokio as AsyncRuntime>::Instant;
    type TimeoutError = <Tokio as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <Tokio as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = RaftRng;
    type OneshotSender<T: OptionalSend> = <Tokio as AsyncRuntime>::OneshotSender<T>;
    type OneshotReceiver<T: OptionalSend> = <Tokio as AsyncRuntime>::OneshotReceiver<T>;
    type OneshotReceiverError = <Tokio as AsyncRuntime>::OneshotReceiverError;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        spawn_from_library(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Tokio::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        Tokio::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        Tokio::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        RaftRng(Random::seeded(0))
    }

    fn oneshot<T: OptionalSend>() -> (Self::OneshotSender<T>, Self::OneshotReceiver<T>) {
        Tokio::oneshot()
    }
}
