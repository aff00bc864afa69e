//! [`SharePartition`]: one group's records of one partition, for one leader epoch.
//!
//! A change takes effect in memory at once, and is never undone. Rounds take it to the share
//! coordinator, one at a time, each with all that has changed since the last. After a failed round
//! nothing is delivered until one succeeds.
//!
//! A leader may have been replaced without knowing it. The coordinator fences its writes, so it
//! delivers only within [`WRITE_VALIDITY`] of one that succeeded, and its successor waits that out.

use std::mem::{replace, take};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use super::context::{ShareContext, ShareHost};
use super::error::ShareError;
use super::manager::ShareCall;
use super::persister::PersisterError;
use super::states::RecordStates;
use crate::error::ReplicaError;
use crate::fetch::ListOffsetParams;
use crate::partition::{
    FetchReader, IsolationLevel, LeaderOffsets, OffsetSpec, Partition, PartitionReadParams, Ticket,
    TicketList, WaiterRegistration,
};
use ottla_base::common::{LeaderEpoch, Offset};
use ottla_base::env::Instant;
use ottla_base::env::lock_isolated;
use ottla_config::{ShareOffsetReset, ShareSettings};
use ottla_protocol::records::share_state::{SharePartitionKey, ShareState};
use ottla_storage::CompactedAgainst;

const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How often a share partition without locks looks whether it has been reset or deleted.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A change reads the stored state first if the last read is this old. The state epoch of a group
/// that was deleted and has come back may be too low to fence the write.
const CHANGE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// For how long after it was sent a write shows that no later leader delivers.
const WRITE_VALIDITY: Duration = Duration::from_millis(450);
/// A little longer, because the clocks of two brokers may run at different rates.
const SUCCESSOR_DELAY: Duration = Duration::from_millis(500);

type InnerGuard<'a> = std::sync::MutexGuard<'a, PartitionInner>;
type RoundWaiter = oneshot::Sender<Result<(), ShareError>>;

pub(super) struct SharePartition {
    pub key: SharePartitionKey,
    pub replica: Arc<Partition>,
    pub leader_epoch: LeaderEpoch,
    pub context: Arc<ShareContext>,
    pub host: Weak<dyn ShareHost>,
    /// Wakes one waiting fetch, which wakes the next if it leaves anything.
    pub wakeup: Arc<Notify>,
    inner: Mutex<PartitionInner>,
}

#[derive(Default)]
struct PartitionInner {
    /// `None` until it is loaded, and once it is closed.
    records: Option<(RecordStates, StoredMarks)>,
    /// Why the last round failed, or why it is closed.
    failure: Option<ShareError>,
    is_closed: bool,
    has_round: bool,
    has_dead_letter_task: bool,
    /// The next round reads the stored state first.
    needs_check: bool,
    last_check: Instant,
    /// Until when the last write shows that no later leader delivers.
    confirmed_until: Instant,
    /// The high watermark before the reads that have not succeeded yet. A group that begins at
    /// `latest` gets all later records, however long the coordinator takes.
    latest_offset: Option<Offset>,
    check_waiters: Vec<RoundWaiter>,
    write_waiters: Vec<RoundWaiter>,
    session_count: usize,
    /// Connects `wakeup` to the log while there are sessions.
    log_watch: Option<WaiterRegistration>,
    /// Of the sessions that have parked this partition.
    tickets: TicketList,
    expired_count: i64,
    /// The highest end of a backlog that was too small for a fetch, since the last release.
    declined_end: Offset,
}

/// What this leader knows of the stored state. A reset shows in these, even if the group has been
/// deleted and has come back with the same state epoch.
struct StoredMarks {
    state_epoch: i32,
    /// From the last confirmed start offset to the last one that was sent.
    start: RangeInclusive<Offset>,
    /// The highest offset whose state is confirmed.
    last_offset: Option<Offset>,
}

impl StoredMarks {
    fn matches(&self, stored: &ShareState) -> bool {
        stored.state_epoch == self.state_epoch
            && self.start.contains(&stored.start_offset)
            && (self.last_offset < Some(stored.start_offset) || !stored.batches.is_empty())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RoundPurpose {
    /// To load the state, or learn whether it has been reset.
    Check,
    /// To know that the changes so far are stored. A reset fails this.
    Write,
}

/// The outcome of a round. The round goes on if this is dropped.
pub(super) struct PendingRound(oneshot::Receiver<Result<(), ShareError>>);

impl PendingRound {
    pub async fn wait(self) -> Result<(), ShareError> {
        self.0.await.unwrap_or(Err(PersisterError::Unavailable.into()))
    }
}

/// A session's use of a share partition.
pub(super) struct PartitionLease(pub Arc<SharePartition>);

impl PartitionLease {
    pub fn new(share: Arc<SharePartition>) -> Self {
        let mut inner = lock_isolated(&share.inner);
        inner.session_count += 1;
        inner.log_watch.get_or_insert_with(|| share.replica.watch_reads(share.wakeup.clone()));
        drop(inner);
        Self(share)
    }
}

impl Drop for PartitionLease {
    fn drop(&mut self) {
        let mut inner = lock_isolated(&self.0.inner);
        inner.session_count -= 1;
        if inner.session_count == 0 {
            inner.log_watch = None;
        }
    }
}

impl SharePartition {
    pub fn new(
        key: SharePartitionKey,
        replica: Arc<Partition>,
        leader_epoch: LeaderEpoch,
        context: &Arc<ShareContext>,
        host: &Arc<dyn ShareHost>,
    ) -> Self {
        let (context, host) = (context.clone(), Arc::downgrade(host));
        let (wakeup, inner) = Default::default();
        Self { key, replica, leader_epoch, context, host, wakeup, inner }
    }

    /// Closes the share partition if its leadership has ended.
    pub fn log_offsets(&self) -> Result<LeaderOffsets, ShareError> {
        let error: ShareError = match self.replica.leader_offsets() {
            Ok(offsets) if offsets.epoch == self.leader_epoch => return Ok(offsets),
            Ok(_) => PersisterError::FencedLeaderEpoch.into(),
            Err(error) => error.into(),
        };
        self.close(error.clone());
        Err(error)
    }

    pub fn may_warn(&self) -> bool {
        self.context.may_warn(&self.key.group_id)
    }

    pub fn is_closed(&self) -> bool {
        lock_isolated(&self.inner).is_closed
    }

    pub fn is_current(&self) -> bool {
        self.log_offsets().is_ok() && !self.is_closed()
    }

    /// Forgets the state. All who wait for anything get `error`.
    pub fn close(&self, error: ShareError) {
        let mut inner = lock_isolated(&self.inner);
        for waiter in
            take(&mut inner.check_waiters).into_iter().chain(take(&mut inner.write_waiters))
        {
            _ = waiter.send(Err(error.clone()));
        }
        (inner.records, inner.failure, inner.is_closed) = (None, Some(error), true);
        self.wake_fetches(&mut inner);
    }

    fn wake_fetches(&self, inner: &mut PartitionInner) {
        self.wakeup.notify_one();
        take(&mut inner.tickets).give_back();
    }

    /// Takes the `ticket` of a session that has `partition_count` partitions, if there is nothing to
    /// deliver. Returns whether it did.
    pub fn park(&self, call: &ShareCall, partition_count: usize, ticket: Ticket) -> bool {
        let mut inner = lock_isolated(&self.inner);
        // A record returns all tickets, which costs more than it saves if many share few partitions.
        if inner.session_count >= partition_count || inner.failure.is_some() {
            return false;
        }
        let next =
            inner.records.as_ref().and_then(|(states, _)| states.next_offset(&call.settings));
        let Some(fetch_offset) = next else { return false };
        let position = PartitionReadParams {
            reader: &FetchReader::LeaderOnly,
            isolation: call.isolation(),
            fetch_offset,
            max_bytes: 0,
            current_leader_epoch: Some(self.leader_epoch),
            last_fetched_epoch: None,
            log_start_offset: -1,
            compacted_against: CompactedAgainst::NONE,
            high_watermark: Offset::MAX,
        };
        inner.tickets.push(ticket.clone());
        // The replica's lock may wait for a disk.
        drop(inner);
        matches!(self.replica.plan_read(&position, Some(ticket)), Ok((read, None)) if !read.is_evicted)
    }

    /// Looks at the states, if they are loaded.
    pub fn inspect<T>(&self, look: impl FnOnce(&RecordStates) -> T) -> Option<T> {
        lock_isolated(&self.inner).records.as_ref().map(|(states, _)| look(states))
    }

    pub fn expired_count(&self) -> i64 {
        lock_isolated(&self.inner).expired_count
    }

    /// Wakes all waiting fetches, once for each `end` of the backlog: it is too small for the one
    /// that was woken, but others may ask for fewer bytes.
    pub fn decline(&self, end: Offset) {
        let mut inner = lock_isolated(&self.inner);
        if end > inner.declined_end {
            inner.declined_end = end;
            self.wakeup.notify_waiters();
        }
    }

    /// Changes the states for a fetch, and has that stored in the background.
    pub fn deliver<T>(
        self: &Arc<Self>,
        change: impl FnOnce(&mut RecordStates) -> T,
    ) -> Result<T, ShareError> {
        let mut inner = lock_isolated(&self.inner);
        if let Some(failure) = &inner.failure {
            return Err(failure.clone());
        }
        let (states, _) = inner.records.as_mut().ok_or(PersisterError::Unavailable)?;
        let result = change(states);
        if states.is_dirty() {
            self.start_rounds(inner);
        }
        Ok(result)
    }

    /// Changes the states, wakes a fetch if that frees any records, and has the change stored.
    pub fn change(
        self: &Arc<Self>,
        settings: &ShareSettings,
        change: impl FnOnce(&mut RecordStates) -> Result<(), ShareError>,
    ) -> Result<PendingRound, ShareError> {
        let mut inner = lock_isolated(&self.inner);
        let (states, _) = inner.records.as_mut().ok_or(ShareError::NotLoaded)?;
        let before = states.next_offset(settings);
        change(states)?;
        if states.next_offset(settings) != before {
            inner.declined_end = 0;
            self.wake_fetches(&mut inner);
        }
        let age = self.context.env.clock.now() - inner.last_check;
        inner.needs_check |= age >= CHANGE_CHECK_INTERVAL;
        Ok(self.join_round(inner, RoundPurpose::Write))
    }

    /// Starts a write, unless a recent one shows that no later leader delivered before `time`.
    pub fn confirm_leadership(
        self: &Arc<Self>,
        time: Instant,
        settings: &ShareSettings,
    ) -> Result<Option<PendingRound>, ShareError> {
        if time < lock_isolated(&self.inner).confirmed_until {
            return Ok(None);
        }
        let write = self.change(settings, |states| {
            states.mark_dirty();
            Ok(())
        });
        write.map(Some)
    }

    /// Lets `release` free or finish records. Their member may have left the group long ago, so the
    /// state may have been reset meanwhile.
    pub fn release(self: &Arc<Self>, release: impl FnOnce(&mut RecordStates)) {
        let mut inner = lock_isolated(&self.inner);
        let Some((states, _)) = &mut inner.records else { return };
        release(states);
        if states.is_dirty() {
            (inner.needs_check, inner.declined_end) = (true, 0);
            self.wake_fetches(&mut inner);
            self.start_rounds(inner);
        }
    }

    /// Has the stored state read, and all changes written.
    pub fn check(self: &Arc<Self>, purpose: RoundPurpose) -> PendingRound {
        let mut inner = lock_isolated(&self.inner);
        inner.needs_check = true;
        self.join_round(inner, purpose)
    }

    fn join_round(
        self: &Arc<Self>,
        mut inner: InnerGuard<'_>,
        purpose: RoundPurpose,
    ) -> PendingRound {
        let (sender, receiver) = oneshot::channel();
        if !inner.is_closed {
            match purpose {
                RoundPurpose::Check => inner.check_waiters.push(sender),
                RoundPurpose::Write => inner.write_waiters.push(sender),
            }
            self.start_rounds(inner);
        }
        PendingRound(receiver)
    }

    fn start_rounds(self: &Arc<Self>, mut inner: InnerGuard<'_>) {
        if !replace(&mut inner.has_round, true) {
            drop(inner);
            self.context.run_eagerly(Box::pin(self.clone().run_rounds()));
        }
    }

    async fn run_rounds(self: Arc<Self>) {
        while let Some(host) = self.host.upgrade().filter(|_| self.is_current()) {
            let (needs_check, mut waiters) = {
                let mut inner = lock_isolated(&self.inner);
                (take(&mut inner.needs_check), take(&mut inner.check_waiters))
            };
            let mut result = Ok(());
            if needs_check {
                result = Box::pin(self.read(&*host, !waiters.is_empty())).await;
            }
            waiters.append(&mut lock_isolated(&self.inner).write_waiters);
            if result.is_ok() {
                result = self.write(&*host).await;
            }
            drop(host);
            let has_more = self.finish_round(&result);
            waiters.into_iter().for_each(|waiter| _ = waiter.send(result.clone()));
            match result {
                _ if !has_more => return,
                // The request that started the rounds is not to do the work of others.
                Ok(()) => tokio::task::yield_now().await,
                Err(_) => self.context.env.clock.sleep(RETRY_DELAY).await,
            }
        }
    }

    /// Returns whether another round is needed.
    fn finish_round(self: &Arc<Self>, result: &Result<(), ShareError>) -> bool {
        if let Err(ShareError::Persister(error)) = result
            && *error != PersisterError::Unavailable
        {
            self.close((*error).into());
        }
        let inner = &mut *lock_isolated(&self.inner);
        if inner.is_closed {
            return false;
        }
        if replace(&mut inner.failure, result.clone().err()).is_some() && result.is_ok() {
            self.wake_fetches(inner);
        }
        inner.needs_check |= result.is_err();
        inner.latest_offset.take_if(|_| result.is_ok());
        inner.has_round = inner.needs_check || !inner.write_waiters.is_empty();
        if let Some((states, _)) = &mut inner.records {
            if result.is_err() {
                states.mark_all_dirty();
            }
            inner.has_round |= states.is_dirty();
            if !inner.has_dead_letter_task && states.dead_letter_count() > 0 {
                inner.has_dead_letter_task = true;
                self.context.spawn(self.clone().run_dead_letters());
            }
        }
        inner.has_round
    }

    /// Whether the task that writes dead letters has more to do. If not, it must end.
    pub fn continues_dead_letters(&self) -> bool {
        let mut inner = lock_isolated(&self.inner);
        inner.has_dead_letter_task =
            inner.records.as_ref().is_some_and(|(states, _)| states.dead_letter_count() > 0);
        inner.has_dead_letter_task
    }

    /// Loads the stored state, unless it is the one that this leader has been writing.
    async fn read(&self, host: &dyn ShareHost, is_for_fetch: bool) -> Result<(), ShareError> {
        let log = self.log_offsets()?;
        let latest = *lock_isolated(&self.inner).latest_offset.get_or_insert(log.high_watermark);
        let log = LeaderOffsets { high_watermark: latest, ..log };
        let stored = host.persister().read(&self.key, self.leader_epoch).await?;
        let was_loaded;
        {
            let mut inner = lock_isolated(&self.inner);
            inner.last_check = self.context.env.clock.now();
            if inner.records.as_ref().is_some_and(|(_, marks)| marks.matches(&stored)) {
                return Ok(());
            }
            was_loaded = inner.records.take().is_some();
            for waiter in inner.write_waiters.drain(..) {
                _ = waiter.send(Err(PersisterError::FencedStateEpoch.into()));
            }
            // Only a fetch decides where a group begins.
            if was_loaded && stored.start_offset < 0 && !is_for_fetch {
                return Err(PersisterError::FencedStateEpoch.into());
            }
        }
        // No earlier leader has delivered unless it has stored where the group begins.
        if !was_loaded && stored.start_offset >= 0 && self.leader_epoch.0 > 0 && host.has_peers() {
            self.context.env.clock.sleep(SUCCESSOR_DELAY).await;
        }
        let settings = host.share_settings(&self.key.group_id);
        let start = match stored.start_offset {
            ..0 => self.initial_offset(host, settings.offset_reset, log).await?,
            start => start,
        };
        if start > log.log_end && self.may_warn() {
            tracing::warn!(
                group = &*self.key.group_id, partition = %self.replica.name(), start, log.log_end,
                "a share group starts beyond the end of the log, and skips all records until there"
            );
        }
        let mut states = RecordStates::load(start, &stored.batches, &settings);
        if stored.start_offset < 0 {
            states.mark_all_dirty();
        }
        let marks = StoredMarks {
            state_epoch: stored.state_epoch,
            start: stored.start_offset..=stored.start_offset,
            last_offset: stored.batches.last().map(|batch| batch.last_offset),
        };
        let mut inner = lock_isolated(&self.inner);
        if !inner.is_closed {
            // Nothing is delivered before this round has stored the start.
            inner.failure = Some(PersisterError::Unavailable.into());
            inner.records = Some((states, marks));
        }
        Ok(())
    }

    async fn initial_offset(
        &self,
        host: &dyn ShareHost,
        reset: ShareOffsetReset,
        log: LeaderOffsets,
    ) -> Result<Offset, ReplicaError> {
        let age_ms = match reset {
            ShareOffsetReset::Earliest => return Ok(log.log_start),
            ShareOffsetReset::Latest => return Ok(log.high_watermark),
            ShareOffsetReset::ByDuration { age_ms } => age_ms,
        };
        let time_ms = self.context.env.clock.wall_ms().saturating_sub(age_ms).max(0);
        let params = ListOffsetParams {
            partition: self.replica.clone(),
            spec: OffsetSpec::AtOrAfter(time_ms),
            requester: IsolationLevel::ReadUncommitted.into(),
            current_leader_epoch: None,
        };
        let listed = host.reader().list_offsets(vec![params]).await.pop().transpose()?;
        Ok(listed.map(|it| it.offset).filter(|offset| *offset >= 0).unwrap_or(log.high_watermark))
    }

    async fn write(&self, host: &dyn ShareHost) -> Result<(), ShareError> {
        let change = {
            let mut inner = lock_isolated(&self.inner);
            let (states, marks) = inner.records.as_mut().ok_or(ShareError::NotLoaded)?;
            let Some(change) = states.take_change(marks.state_epoch) else { return Ok(()) };
            marks.start = *marks.start.start()..=change.start_offset;
            change
        };
        let start = change.start_offset;
        let last_offset = change.batches.last().map(|batch| batch.last_offset);
        let confirmed_until = self.context.env.clock.deadline_in(WRITE_VALIDITY);
        host.persister().write(&self.key, self.leader_epoch, change).await?;
        let mut inner = lock_isolated(&self.inner);
        inner.confirmed_until = confirmed_until;
        if let Some((_, marks)) = &mut inner.records {
            (marks.start, marks.last_offset) = (start..=start, marks.last_offset.max(last_offset));
        }
        Ok(())
    }

    /// Ends the locks that are due at `time`, and finishes the records that the log no longer has.
    pub fn expire(self: &Arc<Self>, time: Instant) {
        let (Some(host), Ok(log)) = (self.host.upgrade(), self.log_offsets()) else { return };
        let is_due = |states: &RecordStates| {
            states.start() < log.log_start || states.next_deadline().is_some_and(|it| it <= time)
        };
        if self.inspect(is_due) == Some(true) {
            let (settings, mut count) = (host.share_settings(&self.key.group_id), 0);
            self.release(|states| {
                count = states.expire_locks(time, &settings);
                states.follow_log_start(log.log_start, &settings);
            });
            lock_isolated(&self.inner).expired_count += count;
        }
    }

    /// Does what is due at `now`, and returns when the next lock expires. A share partition without
    /// sessions stays for the sake of its metrics, unless memory is short.
    pub fn sweep(self: &Arc<Self>, now: Instant) -> Option<Instant> {
        self.expire(now);
        let host = self.host.upgrade().filter(|_| !self.is_closed())?;
        let deadline = self.inspect(RecordStates::next_deadline).flatten();
        let mut inner = lock_isolated(&self.inner);
        inner.tickets.drop_ownerless();
        if deadline.is_some() || inner.has_dead_letter_task {
            return deadline;
        }
        let is_unloadable = inner.records.is_none() && inner.failure.is_some();
        let is_unused = inner.session_count == 0;
        if is_unused && (is_unloadable || !inner.has_round && host.headroom().is_exhausted()) {
            drop(inner);
            self.close(ShareError::NotLoaded);
        } else if inner.records.is_some() && now - inner.last_check >= IDLE_CHECK_INTERVAL {
            inner.needs_check = true;
            self.start_rounds(inner);
        }
        None
    }
}
