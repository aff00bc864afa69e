//! The runtime's background task. It follows leadership changes, loads the machine, fires timers,
//! and releases responses and effects as the journal commits.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use tokio::sync::watch;

use super::inner::{ActiveMachine, Completions, MachinePhase, RuntimeInner};
use super::runtime::{RuntimeCore, RuntimeState, SubmitError};
use super::{JournalEntry, JournalError, Leadership, Machine, NotReadyError, Record, ReplayEntry};
use crate::common::Offset;
use crate::env::Instant;

/// How much of the journal a load reads before it yields to other tasks.
pub(super) const LOAD_CHUNK_BYTES: usize = 1 << 20;
/// The delay before retrying a journal that failed or was not ready.
pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// What the driver does next.
enum DriverAction {
    Continue,
    Load,
    Stop,
    Sleep {
        deadline: Option<Instant>,
        /// Whether a response, read or effect is waiting for a commit.
        wake_on_commit: bool,
    },
}

/// Why loading the machine failed.
pub(super) enum JournalLoadError {
    /// The leadership changed or the runtime was stopped during the load.
    Superseded,
    /// The journal failed or was not ready; a later attempt may succeed.
    Retriable(String),
    /// A record can be neither decoded nor skipped.
    Undecodable { offset: Offset, reason: String },
}

impl From<JournalError> for JournalLoadError {
    fn from(error: JournalError) -> Self {
        Self::Retriable(error.to_string())
    }
}

impl From<NotReadyError> for JournalLoadError {
    fn from(error: NotReadyError) -> Self {
        Self::Retriable(error.to_string())
    }
}

pub(super) async fn run<M: Machine>(core: Arc<RuntimeCore<M>>) {
    let mut leadership = core.leadership.clone();
    let mut committed = core.committed.clone();
    leadership.mark_changed();
    loop {
        if leadership.has_changed().unwrap_or(false) {
            // The channel must not stay borrowed while the runtime is locked.
            let current = *leadership.borrow_and_update();
            core.apply_leadership(current);
        }
        // Mark the offset as seen before polling, so that a commit during the poll wakes us again.
        committed.mark_unchanged();
        let action = match core.poll() {
            DriverAction::Load => core.load(&leadership).await,
            action => action,
        };
        let (deadline, wake_on_commit) = match action {
            DriverAction::Stop => return,
            DriverAction::Continue | DriverAction::Load => continue,
            DriverAction::Sleep { deadline, wake_on_commit } => (deadline, wake_on_commit),
        };
        let is_journal_open = tokio::select! {
            biased;
            changed = leadership.changed() => {
                leadership.mark_changed();
                changed.is_ok()
            }
            changed = committed.changed(), if wake_on_commit => changed.is_ok(),
            () = core.wake_driver.notified() => true,
            () = core.sleep_until(deadline) => true,
        };
        if !is_journal_open {
            return core.unload(MachinePhase::Stopped, RuntimeState::Stopped);
        }
    }
}

impl<M: Machine> RuntimeCore<M> {
    async fn sleep_until(&self, deadline: Option<Instant>) {
        match deadline {
            Some(deadline) => self.env.clock.sleep_until(deadline).await,
            None => std::future::pending().await,
        }
    }

    /// Drops the current machine, even if the epoch is unchanged, and schedules a load if this node
    /// is the leader.
    fn apply_leadership(&self, leadership: Leadership) {
        if leadership.is_leader {
            self.unload(MachinePhase::Loading, RuntimeState::Loading { epoch: leadership.epoch });
        } else {
            self.unload(MachinePhase::Idle, RuntimeState::Idle);
        }
    }

    /// Fires expired timers, releases committed responses and effects, and returns the next action.
    fn poll(&self) -> DriverAction {
        let inner = self.lock();
        match inner.phase {
            MachinePhase::Leading(_) => self.poll_leading(inner),
            MachinePhase::Stopped => DriverAction::Stop,
            MachinePhase::Loading => DriverAction::Load,
            MachinePhase::Failed => {
                drop(inner);
                let current = *self.leadership.borrow();
                self.apply_leadership(current);
                DriverAction::Continue
            }
            MachinePhase::Idle | MachinePhase::Broken => {
                DriverAction::Sleep { deadline: None, wake_on_commit: false }
            }
        }
    }

    fn poll_leading(&self, mut inner: MutexGuard<'_, RuntimeInner<M>>) -> DriverAction {
        let now = self.env.clock.now();
        let readiness = self.journal.check_ready();
        let is_ready = readiness.is_ok() && !self.is_disk_stalled();
        if is_ready && inner.next_deadline().is_some_and(|due| due <= now) {
            self.fire_timers(&mut inner);
        }
        let MachinePhase::Leading(leading) = &inner.phase else { return DriverAction::Continue };
        let epoch = leading.epoch;
        let committed = self.committed_offset(&inner);
        let completions = inner.complete_up_to(committed);
        // Nothing is committed until replicas return, which may take longer than any client waits.
        let is_stalled = readiness == Err(NotReadyError::NotEnoughReplicas);
        let interrupted = is_stalled.then(|| inner.interrupt_deferred());
        let effects = inner.take_committed_effects(committed);
        let soonest = if is_ready { now } else { now + RETRY_BACKOFF };
        let deadline = inner.next_deadline().map(|due| due.max(soonest));
        let wake_on_commit = inner.is_awaiting_commit();
        inner.driver_deadline = deadline;
        drop(inner);
        completions.send();
        interrupted.into_iter().for_each(Completions::send);
        for effect in effects {
            (self.on_effect)(effect, epoch);
        }
        DriverAction::Sleep { deadline, wake_on_commit }
    }

    /// Runs one decision for each of a bounded number of expired timers.
    fn fire_timers(&self, inner: &mut RuntimeInner<M>) {
        let inputs = self.inputs.load();
        let seed = inner.next_seed();
        let MachinePhase::Leading(leading) = &mut inner.phase else { return };
        let cx = self.context(&inputs, leading.epoch, leading.end_offset, seed);
        for timer in leading.machine.expired_timers(&mut leading.soft, &cx) {
            // Timers never write on behalf of a producer, so the journal cannot reject one.
            let _ = self.run_decision(inner, &inputs, |machine, soft, cx| {
                machine.on_timer(soft, timer, cx)
            });
        }
    }

    /// Rebuilds the machine from its journal and starts accepting requests.
    async fn load(&self, leadership: &watch::Receiver<Leadership>) -> DriverAction {
        let current = *self.leadership.borrow();
        let loaded = match self.replay_journal(leadership).await {
            Ok((machine, end_offset)) => self.become_leader(machine, end_offset, current),
            Err(error) => Err(error),
        };
        match loaded {
            Ok(()) | Err(JournalLoadError::Superseded) => DriverAction::Continue,
            Err(JournalLoadError::Retriable(error)) => {
                tracing::warn!(
                    error,
                    epoch = current.epoch,
                    "failed to load the journal, retrying"
                );
                let deadline = self.env.clock.deadline_in(RETRY_BACKOFF);
                DriverAction::Sleep { deadline: Some(deadline), wake_on_commit: false }
            }
            Err(JournalLoadError::Undecodable { offset, reason }) => {
                tracing::error!(
                    offset,
                    error = reason,
                    "cannot decode a journal record; it is corrupt or needs a newer version"
                );
                self.unload(MachinePhase::Broken, RuntimeState::Broken);
                DriverAction::Continue
            }
        }
    }

    /// Returns the machine with the whole journal replayed, and the journal's end offset.
    async fn replay_journal(
        &self,
        leadership: &watch::Receiver<Leadership>,
    ) -> Result<(M, Offset), JournalLoadError> {
        let (mut machine, mut next_offset) = (self.snapshot_source)();
        let mut skipped = 0_u64;
        while let Some(count) = self.replay_chunk(&mut machine, &mut next_offset)? {
            skipped += count;
            tokio::task::yield_now().await;
            if leadership.has_changed().unwrap_or(true) || self.is_stopped() {
                return Err(JournalLoadError::Superseded);
            }
        }
        warn_of_skipped(skipped);
        Ok((machine, next_offset))
    }

    /// Replays some entries, and returns how many were skipped, or `None` at the journal's end.
    fn replay_chunk(
        &self,
        machine: &mut M,
        next_offset: &mut Offset,
    ) -> Result<Option<u64>, JournalLoadError> {
        // Compaction may have removed the last records. Another writer may add some after the read.
        let end_offset = self.journal.end_offset().max(*next_offset);
        let entries = self.journal.read(*next_offset, LOAD_CHUNK_BYTES)?;
        *next_offset = entries.last().map_or(end_offset, |last| last.position.0 + 1);
        let mut skipped = 0;
        for entry in &entries {
            skipped += u64::from(!replay_entry(machine, entry)?);
        }
        Ok((!entries.is_empty()).then_some(skipped))
    }

    /// Replays some of what others have written. Returns whether the machine has reached `target`.
    pub fn replay_toward(&self, target: Offset) -> Result<bool, SubmitError> {
        let mut inner = self.lock();
        self.check_loaded(&inner)?;
        let MachinePhase::Leading(leading) = &mut inner.phase else {
            return Err(SubmitError::Loading);
        };
        if leading.end_offset >= target {
            return Ok(true);
        }
        let Ok(skipped) = self.replay_chunk(&mut leading.machine, &mut leading.end_offset) else {
            self.fail(&mut inner);
            self.wake_driver.notify_one();
            return Err(SubmitError::Loading);
        };
        Ok(skipped.map(warn_of_skipped).is_none())
    }

    fn is_stopped(&self) -> bool {
        matches!(self.lock().phase, MachinePhase::Stopped)
    }

    fn become_leader(
        &self,
        machine: M,
        end_offset: Offset,
        leadership: Leadership,
    ) -> Result<(), JournalLoadError> {
        let inputs = self.inputs.load();
        let mut inner = self.lock();
        if !matches!(inner.phase, MachinePhase::Loading) || *self.leadership.borrow() != leadership
        {
            return Err(JournalLoadError::Superseded);
        }
        match self.journal.check_ready() {
            // What is committed can be read without the missing replicas, and without space.
            Ok(()) | Err(NotReadyError::NotEnoughReplicas | NotReadyError::DiskFull) => {}
            Err(error) => return Err(error.into()),
        }
        let seed = inner.next_seed();
        let cx = self.context(&inputs, leadership.epoch, end_offset, seed);
        let (soft, decision) = machine.on_elected(&cx);
        let leading = ActiveMachine {
            machine,
            soft,
            epoch: leadership.epoch,
            end_offset,
            loaded_end_offset: end_offset,
            committed_view: None,
        };
        inner.phase = MachinePhase::Leading(Box::new(leading));
        let appended = self.run_decision(&mut inner, &inputs, |_, _, _| decision);
        if appended.is_err() || !inner.is_leading() {
            return Err(JournalLoadError::Retriable(
                "failed to append the new leader's initial records".into(),
            ));
        }
        self.state.send_replace(RuntimeState::Leading { epoch: leadership.epoch });
        Ok(())
    }
}

fn warn_of_skipped(skipped: u64) {
    if skipped > 0 {
        tracing::warn!(skipped, "records of types unknown to this version were skipped");
    }
}

/// Replays one entry. Returns `false` if it was skipped because its record type is unknown.
pub(super) fn replay_entry<M: Machine>(
    machine: &mut M,
    entry: &JournalEntry,
) -> Result<bool, JournalLoadError> {
    let position = entry.position;
    let Some(record) = &entry.record else {
        machine.replay(ReplayEntry { kind: entry.kind, record: None }, position);
        return Ok(true);
    };
    let decoded = M::Record::decode(record);
    match decoded.map_err(|reason| JournalLoadError::Undecodable { offset: position.0, reason })? {
        Some(mut record) => {
            record.set_timestamp(entry.timestamp_ms);
            machine.replay(ReplayEntry { kind: entry.kind, record: Some(&record) }, position);
            Ok(true)
        }
        None => Ok(false),
    }
}
