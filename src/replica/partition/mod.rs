//! [`Partition`]: one replica on this broker, with its log, leadership and high watermark.
//!
//! The mutable state is in `state.rs`, behind the lock of `locking.rs`. It has a `slot.rs` for the log,
//! the `role.rs` that the metadata gives it, and the `duty.rs` that follows from both. Only
//! `transition.rs` changes those three, for the events of this file. `policy.rs` says what may happen to the
//! records, and `cut.rs` is the way to take any from the log's end.
//!
//! Each other file adds one group of operations:
//! - `append.rs`: the append path, and the acknowledgements that follow an append.
//! - `read.rs`: planning a fetch. `divergence.rs` compares the reader's log with this one.
//! - `follow.rs`: what a follower does with its leader's responses.
//! - `followers.rs`, `isr.rs`: what a leader knows of its followers, and its changes of the ISR.
//! - `handover.rs`: a planned change of leader, and when `acks=1` waits for the followers.
//! - `mirror.rs`: a leader that copies a partition of another cluster.
//! - `log_report.rs`: how far the log goes, for an election.
//! - `offsets.rs`: offset queries and DeleteRecords.
//! - `orphans.rs`: transactions that their coordinators may have lost.
//! - `maintenance.rs`: flushes, compaction and checkpoints. `retention.rs` finds the old segments.
//! - `tier.rs`: the steps of tiered storage.
//! - `purges.rs`: when compaction may remove tombstones and markers.
//! - `repair.rs`: replacing a corrupt segment.
//! - `restore.rs`: a test's reset, snapshot and restore.
//! - `future_log.rs`: the copy of the log that a move between directories builds.
//! - `stats.rs`: snapshots for metrics and DescribeLogDirs.
//! - `tickets.rs`: tells fetches when the `snapshot.rs` changes, and `exposure.rs` tells the simulation.
//! - `waiters.rs`: other requests that wait for an offset.
//!
//! A partition knows nothing about other partitions, and only the index of its log directory. It
//! returns disk errors to its caller, which handles them after the lock is released, because taking
//! a directory offline locks every partition.

mod append;
mod cut;
mod divergence;
mod duty;
#[cfg(any(test, feature = "testing"))]
mod exposure;
mod follow;
mod followers;
mod future_log;
mod handover;
mod isr;
mod locking;
mod log_report;
mod maintenance;
mod mirror;
mod offsets;
mod orphans;
mod policy;
mod purges;
mod read;
mod repair;
mod restore;
mod retention;
mod role;
mod slot;
mod snapshot;
mod state;
mod stats;
mod tickets;
mod tier;
mod transition;
mod waiters;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use arc_swap::{ArcSwap, Guard};
use tokio::sync::watch;

use self::locking::Backlog;
use self::repair::RepairFlags;
use self::slot::LogSlot;
use self::state::PartitionState;
use self::transition::Event;
use self::waiters::PendingWakeups;
use crate::disks::Disks;
use crate::error::ReplicaError;
use ottla_base::common::{
    BrokerId, LeaderEpoch, NO_OFFSET, Offset, TopicId, TopicName, TopicPartition, lock,
};
use ottla_base::machine::Leadership;
use ottla_base::reached;
use ottla_config::TopicConfig;
use ottla_metadata::PartitionRegistration;
use ottla_storage::{Log, LogConfig};

pub use append::VerificationParams;
pub(super) use append::{
    AppendError, AppendParams, AppendSource, AppendedBatch, PendingAck, RequiredAcks,
};
pub use cut::Truncation;
pub(super) use cut::TruncationProgress;
pub use follow::{FetchPosition, FollowerStep, LeaderRecords, encode_compacted_against};
pub(super) use followers::{IsrStep, PROPOSAL_RETRY_DELAY};
pub(super) use future_log::{FutureLog, FutureLogRead, MoveError};
pub(super) use handover::CATCH_UP_MAX;
pub use isr::{IsrProposal, ProposalOutcome};
pub(super) use maintenance::{FlushRound, FlushScope};
pub use mirror::{CopyPosition, MirrorAppendParams, MirrorStatus};
pub use offsets::{ListedOffset, OffsetRequester, OffsetSpec};
pub use orphans::ProducerInLog;
pub(super) use policy::{
    LogPolicy, PurgeLimit, PurgeWait, Refill, UploadPressure, UploadTerms, Writer,
};
#[cfg(test)]
pub(super) use read::READ_ATTEMPTS_MAX;
pub use read::{FetchReader, FollowerFetch, IsolationLevel, LogReadInfo};
pub(super) use read::{LeaderOffsets, PartitionReadParams, SentOffsets, retry_if_segment_deleted};
pub(super) use repair::{RepairSource, RewritePermit};
pub(super) use role::ReplicaRole;
pub(super) use state::flushes_every_append;
pub use stats::LogDescription;
pub(super) use stats::PartitionStats;
pub(super) use tickets::{ReturnedTickets, Ticket, TicketList};
pub(super) use tier::{BucketDuty, ReplicaFacts, Term, TierStatus};
pub(super) use waiters::WaiterRegistration;
#[cfg(any(test, feature = "testing"))]
pub use {exposure::ReplicaChange, snapshot::ReplicaSnapshot};

/// The cell through which config changes reach an open log.
pub type SharedLogConfig = Arc<ArcSwap<LogConfig>>;

/// A replica of a partition on this broker.
pub struct Partition {
    pub topic: TopicName,
    pub topic_id: TopicId,
    /// See [`ottla_metadata::TopicImage::folder_id`].
    pub(crate) folder_id: TopicId,
    pub index: i32,
    broker_id: BrokerId,
    /// The index of the log directory. It is only changed under the lock.
    dir_index: AtomicUsize,
    /// The directory of the latest future log, or else of the log.
    last_move_target: AtomicUsize,
    config: Arc<ArcSwap<TopicConfig>>,
    log_config: SharedLogConfig,
    disks: Arc<Disks>,
    state: Mutex<PartitionState>,
    backlog: Backlog,
    #[cfg(any(test, feature = "testing"))]
    hold: ottla_base::env::LockHold,
    /// That of the latest role, for a scrape that cannot have the lock.
    registration: Mutex<Option<Arc<PartitionRegistration>>>,
    /// It is only changed under the lock.
    is_handing_over: AtomicBool,
    journal_watches: OnceLock<JournalWatches>,
    repair_flags: RepairFlags,
}

/// The channels that notify a coordinator whose journal is this partition.
struct JournalWatches {
    leadership: watch::Sender<Leadership>,
    committed: watch::Sender<Offset>,
}

/// The storage that a new [`Partition`] starts with.
pub struct PartitionLogs {
    pub disks: Arc<Disks>,
    pub dir_index: usize,
    /// `None` if the directory is offline or the log could not be created.
    pub log: Option<Box<Log>>,
    pub log_config: SharedLogConfig,
    /// The checkpointed high watermark. The log may end before it.
    pub high_watermark: Offset,
    /// The copy left by a move that a restart interrupted.
    pub future: Option<FutureLog>,
    /// From here on, the log lacks records that this replica once had.
    pub damaged_from: Option<Offset>,
}

/// Why a partition is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartitionCloseReason {
    /// The topic was deleted, or the replica was reassigned to another broker.
    Removed,
    Shutdown,
}

/// The storage that a partition hands back when it is closed.
pub struct ClosedPartition {
    /// The current log and the future log, if present, each with the index of its directory.
    pub logs: Vec<(usize, Box<Log>)>,
    pub high_watermark: Offset,
}

impl Partition {
    /// Creates a replica that has no leader until [`Partition::apply_role`] is called.
    pub(crate) fn new(
        name: TopicPartition,
        topic_id: TopicId,
        folder_id: TopicId,
        broker_id: BrokerId,
        config: Arc<ArcSwap<TopicConfig>>,
        logs: PartitionLogs,
    ) -> Self {
        Self {
            topic: name.topic,
            topic_id,
            folder_id,
            index: name.partition,
            broker_id,
            dir_index: AtomicUsize::new(logs.dir_index),
            last_move_target: logs
                .future
                .as_ref()
                .map_or(logs.dir_index, FutureLog::dir_index)
                .into(),
            config,
            log_config: logs.log_config,
            disks: logs.disks,
            backlog: Backlog::default(),
            #[cfg(any(test, feature = "testing"))]
            hold: Default::default(),
            registration: Mutex::default(),
            state: Mutex::new(PartitionState::new(
                logs.log,
                logs.future,
                logs.high_watermark,
                logs.damaged_from,
            )),
            is_handing_over: AtomicBool::new(false),
            journal_watches: OnceLock::new(),
            repair_flags: RepairFlags::default(),
        }
    }

    pub fn name(&self) -> TopicPartition {
        TopicPartition { topic: self.topic.clone(), partition: self.index }
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.with_state(|state, _| state.role().leader_epoch)
    }

    pub fn high_watermark(&self) -> Offset {
        self.with_state(|state, _| state.high_watermark())
    }

    pub(crate) fn dir_index(&self) -> usize {
        self.dir_index.load(Ordering::Acquire)
    }

    /// The topic's current config.
    #[inline]
    pub fn config(&self) -> Guard<Arc<TopicConfig>> {
        self.config.load()
    }

    pub(crate) fn log_config(&self) -> SharedLogConfig {
        self.log_config.clone()
    }

    /// Calls `inspect` with the log, under the lock.
    ///
    /// # Errors
    /// Fails if the log is offline or the replica has been removed.
    pub fn with_log<R>(&self, inspect: impl FnOnce(&Log) -> R) -> Result<R, ReplicaError> {
        self.with_state(|state, _| state.online_log().map(|log| inspect(log)))
    }

    /// Applies the leadership and ISR from the metadata image.
    pub(crate) fn apply_role(self: &Arc<Self>, role: ReplicaRole) {
        *lock(&self.registration) = Some(role.partition.clone());
        self.change_state(move |partition, state, wakeups| {
            reached!("deferred role", partition.backlog.has_changes());
            partition.transition(state, Event::Registered(role), wakeups);
        });
    }

    /// Reacts to a changed topic config. New values of `min.insync.replicas` or `flush.messages`
    /// may allow the high watermark to advance.
    pub(crate) fn reconfigure(self: &Arc<Self>) {
        self.change_state(Self::advance_high_watermark);
    }

    /// Gives up a log whose directory is gone, so that an empty one is created in `dir_index`.
    pub(crate) fn give_up_lost_log(self: &Arc<Self>, dir_index: usize) {
        self.change_state(move |partition, state, wakeups| {
            if state.log().is_none() {
                tracing::warn!(
                    partition = %partition.name(),
                    "a partition whose only replica is lost begins anew, empty or from its bucket"
                );
                partition.dir_index.store(dir_index, Ordering::Release);
                partition.transition(state, Event::LogGivenUp, wakeups);
            }
        });
    }

    /// Whether the log could not be created yet and is still wanted.
    pub(crate) fn needs_log(&self) -> bool {
        self.with_state(|state, _| matches!(state.slot, LogSlot::Wanted { .. }))
    }

    /// Brings a partition online whose log could not be created earlier.
    pub(crate) fn install_log(&self, log: Log) {
        let event = Event::LogCreated(Box::new(log));
        self.with_state(|state, wakeups| self.transition(state, event, wakeups));
    }

    /// Stops serving requests, wakes all waiters and hands back the logs.
    pub(crate) fn close(&self, reason: PartitionCloseReason) -> ClosedPartition {
        self.with_state(|state, wakeups| {
            let log = self.transition(state, Event::Closed(reason), wakeups);
            let log = log.map(|log| (self.dir_index(), log));
            let future = state.take_future().map(FutureLog::into_parts);
            ClosedPartition {
                logs: log.into_iter().chain(future).collect(),
                high_watermark: state.high_watermark(),
            }
        })
    }

    /// Drops any log that this partition has in a failed directory.
    pub(crate) fn handle_dir_failure(self: &Arc<Self>, dir_index: usize) {
        self.change_state(move |partition, state, wakeups| {
            if partition.dir_index() == dir_index {
                partition.transition(state, Event::DirFailed, wakeups);
            } else if state.future().is_some_and(|future| future.dir_index() == dir_index) {
                state.take_future();
            }
        });
    }

    pub(crate) fn watch_leadership(&self) -> watch::Receiver<Leadership> {
        self.journal_watches().leadership.subscribe()
    }

    /// Watches the high watermark. It stands still while another broker leads.
    pub(crate) fn watch_committed(&self) -> watch::Receiver<Offset> {
        self.journal_watches().committed.subscribe()
    }

    /// Creates the channels on first use, since only coordinator partitions need them.
    fn journal_watches(&self) -> &JournalWatches {
        let is_first_use = self.journal_watches.get().is_none();
        let watches = self.journal_watches.get_or_init(|| JournalWatches {
            leadership: watch::Sender::default(),
            committed: watch::Sender::new(NO_OFFSET),
        });
        if is_first_use {
            self.with_state(|state, _| self.notify_leadership(state));
        }
        watches
    }

    /// A coordinator reads the committed offset first and the leadership second. The order here
    /// makes sure that it never pairs a new leadership's offset with an old leadership.
    fn notify_leadership(&self, state: &PartitionState) {
        let Some(watches) = self.journal_watches.get() else { return };
        let is_leader = state.is_leader() && state.log().is_some();
        let current = Leadership { epoch: state.role().leader_epoch.0, is_leader };
        if *watches.leadership.borrow() == current {
            return;
        }
        if is_leader {
            watches.committed.send_replace(NO_OFFSET);
        }
        watches.leadership.send_replace(current);
        if is_leader {
            watches.committed.send_replace(state.high_watermark());
        }
    }

    /// Advances the high watermark if possible and wakes the satisfied waiters. Call it after every
    /// change to an end offset, the ISR or the config.
    fn advance_high_watermark(&self, state: &mut PartitionState, wakeups: &mut PendingWakeups) {
        let config = self.config.load();
        // The config may be newer than the role, whose successor is then in the backlog.
        if !self.backlog.has_changes()
            && state.advance_high_watermark(&config)
            && let Some(watches) = self.journal_watches.get()
        {
            watches.committed.send_replace(state.high_watermark());
        }
        state.wake_satisfied_waiters(&config, wakeups);
    }
}

#[cfg(any(test, feature = "testing"))]
impl Partition {
    pub fn with_log_mut<R>(&self, change: impl FnOnce(&mut Log) -> R) -> R {
        self.with_state(|state, _| change(state.online_log().expect("the log is online")))
    }

    #[cfg(test)]
    pub(crate) fn ticket_count(&self) -> usize {
        self.with_state(|state, _| state.tickets.as_ref().map_or(0, |it| it.count()))
    }

    pub fn has_waiters(&self) -> bool {
        self.with_state(|state, _| !state.waiters.is_empty())
    }
}
