//! The runtime's task: follows the leadership, loads the machine, runs timers, releases what
//! commits, delivers effects.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use tokio::sync::watch;

use super::leading::{ActiveMachine, MachinePhase, RuntimeInner};
use super::runtime::{RuntimeCore, RuntimeState};
use super::{
    JournalEntry, JournalError, Leadership, Machine, NotReadyError, Position, Record, ReplayEntry,
};
use crate::common::Offset;
use crate::env::Instant;

/// One read of the load; between two of them others run.
const LOAD_CHUNK_BYTES: usize = 1 << 20;
/// How long to wait before looking again at a journal that said no.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// What the task does after a look.
enum DriverAction {
    Continue,
    Load,
    Stop,
    Sleep {
        deadline: Option<Instant>,
        /// Something is held until a commit.
        wake_on_commit: bool,
    },
}

/// Why a load did not end in a machine that decides.
enum JournalLoadError {
    /// The leadership changed, or the journal grew: the loop starts over.
    Superseded,
    /// The same load can succeed later.
    Retriable(String),
    /// A record that this version must know and does not.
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
    let (mut leadership, mut committed) = (core.leadership.clone(), core.committed.clone());
    leadership.mark_changed();
    loop {
        if leadership.has_changed().unwrap_or(false) {
            core.apply_leadership(*leadership.borrow_and_update());
        }
        // Marked seen before the look, so that a commit during it wakes us again.
        committed.mark_unchanged();
        let next = match core.poll() {
            DriverAction::Load => core.load(&leadership).await,
            next => next,
        };
        let (deadline, commit) = match next {
            DriverAction::Stop => return,
            DriverAction::Continue | DriverAction::Load => continue,
            DriverAction::Sleep { deadline, wake_on_commit: commit } => (deadline, commit),
        };
        let journal_is_there = tokio::select! {
            biased;
            changed = leadership.changed() => {
                leadership.mark_changed();
                changed.is_ok()
            }
            changed = committed.changed(), if commit => changed.is_ok(),
            () = core.wake_driver.notified() => true,
            () = core.sleep_until(deadline) => true,
        };
        if !journal_is_there {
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

    /// Takes a new leadership over, or the same one again: the machine of before is dropped.
    fn apply_leadership(&self, now: Leadership) {
        if now.is_leader {
            self.unload(MachinePhase::Loading, RuntimeState::Loading { epoch: now.epoch });
        } else {
            self.unload(MachinePhase::Idle, RuntimeState::Idle);
        }
    }

    /// Runs what is due, releases what is committed, and says what comes next.
    fn poll(&self) -> DriverAction {
        let inner = self.lock();
        match inner.phase {
            MachinePhase::Leading(_) => self.poll_leading(inner),
            MachinePhase::Stopped => DriverAction::Stop,
            MachinePhase::Loading => DriverAction::Load,
            MachinePhase::Failed => {
                drop(inner);
                self.apply_leadership(*self.leadership.borrow());
                DriverAction::Continue
            }
            MachinePhase::Idle | MachinePhase::Broken => {
                DriverAction::Sleep { deadline: None, wake_on_commit: false }
            }
        }
    }

    fn poll_leading(&self, mut inner: MutexGuard<'_, RuntimeInner<M>>) -> DriverAction {
        let (now, is_ready) = (self.env.clock.now(), self.journal.check_ready().is_ok());
        if is_ready && inner.next_deadline().is_some_and(|due| due <= now) {
            self.fire_timers(&mut inner);
        }
        let MachinePhase::Leading(leading) = &inner.phase else { return DriverAction::Continue };
        let epoch = leading.epoch;
        let committed = *self.committed.borrow();
        let released = inner.complete_up_to(committed);
        let effects = inner.take_committed_effects(committed);
        let soonest = if is_ready { now } else { now + RETRY_BACKOFF };
        let deadline = inner.next_deadline().map(|due| due.max(soonest));
        let commit = inner.is_awaiting_commit();
        inner.driver_deadline = deadline;
        drop(inner);
        released.send();
        for effect in effects {
            (self.on_effect)(effect, epoch);
        }
        DriverAction::Sleep { deadline, wake_on_commit: commit }
    }

    /// Decides one bounded round of due requests; nobody waits for their answers.
    fn fire_timers(&self, inner: &mut RuntimeInner<M>) {
        let world = self.inputs.load();
        let (ticket, seed) = (inner.next_ticket(), inner.next_seed());
        let MachinePhase::Leading(leading) = &mut inner.phase else { return };
        let cx = self.context(&world, leading.epoch, leading.end_offset, ticket, seed);
        let due = leading.machine.expired_timers(&mut leading.soft, &cx);
        for request in due {
            let ticket = inner.next_ticket();
            // What time brings writes for no producer.
            let _ = self.run_decision(inner, &world, ticket, |machine, soft, cx| {
                machine.decide(soft, request, cx)
            });
        }
    }

    /// Rebuilds the machine from its journal and lets it decide.
    async fn load(&self, leadership: &watch::Receiver<Leadership>) -> DriverAction {
        let now = *self.leadership.borrow();
        let loaded = match self.replay_journal(leadership).await {
            Ok((machine, end)) => self.become_leader(machine, end, now),
            Err(error) => Err(error),
        };
        match loaded {
            Ok(()) | Err(JournalLoadError::Superseded) => DriverAction::Continue,
            Err(JournalLoadError::Retriable(error)) => {
                tracing::warn!(error, epoch = now.epoch, "journal not loaded, trying again");
                let deadline = self.env.clock.deadline_in(RETRY_BACKOFF);
                DriverAction::Sleep { deadline: Some(deadline), wake_on_commit: false }
            }
            Err(JournalLoadError::Undecodable { offset: at, reason }) => {
                tracing::error!(offset = at, error = reason, "journal cannot be loaded");
                self.unload(MachinePhase::Broken, RuntimeState::Broken);
                DriverAction::Continue
            }
        }
    }

    /// Returns the machine with all of the journal replayed, and the journal's end.
    async fn replay_journal(
        &self,
        leadership: &watch::Receiver<Leadership>,
    ) -> Result<(M, Offset), JournalLoadError> {
        let (mut machine, mut next) = (self.snapshot_source)();
        let mut skipped = 0_u64;
        loop {
            let entries = self.journal.read(next, LOAD_CHUNK_BYTES)?;
            let Some(last) = entries.last() else { break };
            next = last.position.0 + 1;
            // By value, so that machines which load side by side hold no entries while they wait.
            for entry in entries {
                skipped += u64::from(!replay_entry(&mut machine, &entry)?);
            }
            tokio::task::yield_now().await;
            if leadership.has_changed().unwrap_or(true) || self.is_stopped() {
                return Err(JournalLoadError::Superseded);
            }
        }
        if skipped > 0 {
            tracing::warn!(skipped, "records of types unknown to this version were skipped");
        }
        // Compaction may have taken the last records away, then the end lies further on.
        Ok((machine, next.max(self.journal.end_offset())))
    }

    fn is_stopped(&self) -> bool {
        matches!(self.lock().phase, MachinePhase::Stopped)
    }

    fn become_leader(
        &self,
        machine: M,
        end: Offset,
        now: Leadership,
    ) -> Result<(), JournalLoadError> {
        let world = self.inputs.load();
        let mut inner = self.lock();
        if !matches!(inner.phase, MachinePhase::Loading) || *self.leadership.borrow() != now {
            return Err(JournalLoadError::Superseded);
        }
        self.journal.check_ready()?;
        let (ticket, seed) = (inner.next_ticket(), inner.next_seed());
        let cx = self.context(&world, now.epoch, end, ticket, seed);
        let (soft, decision) = machine.on_elected(&cx);
        let leading = ActiveMachine { machine, soft, epoch: now.epoch, end_offset: end };
        inner.phase = MachinePhase::Leading(Box::new(leading));
        let decided = self.run_decision(&mut inner, &world, ticket, |_, _, _| decision);
        if decided.is_err() || !inner.is_leading() {
            return Err(JournalLoadError::Retriable(
                "the records of the election were not appended".into(),
            ));
        }
        self.state.send_replace(RuntimeState::Leading { epoch: now.epoch });
        Ok(())
    }
}

/// Whether the entry was of a known type.
fn replay_entry<M: Machine>(
    machine: &mut M,
    entry: &JournalEntry,
) -> Result<bool, JournalLoadError> {
    let at = entry.position;
    let Some(record) = &entry.record else {
        machine.replay(ReplayEntry { kind: entry.kind, record: None }, at);
        return Ok(true);
    };
    let decoded = M::Record::decode(record);
    match decoded.map_err(|reason| JournalLoadError::Undecodable { offset: at.0, reason })? {
        Some(record) => {
            machine.replay(ReplayEntry { kind: entry.kind, record: Some(&record) }, Position(at.0));
            Ok(true)
        }
        None => Ok(false),
    }
}
