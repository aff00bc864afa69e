//! Periodic sweeps that abort timed-out transactions and expire idle transactional ids.

use std::time::Duration;

use super::machine::TxnDecider;
use super::state::TxnMetadata;
use super::types::TxnState;
use ottla_base::common::{TransactionalId, millis};
use ottla_base::env::Instant;
use ottla_config::TxnKeys;

/// The most transactional ids that one decision examines.
const IDS_PER_STEP_MAX: usize = 1_000;
/// A transaction with this timeout never times out.
const NO_TIMEOUT_MS: i32 = i32::MAX;

/// The purpose of a sweep. The discriminant is its index in the soft state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SweepKind {
    /// Aborts transactions that have exceeded their timeout.
    Abort = 0,
    /// Removes transactional ids that have been idle for `transactional.id.expiration.ms`.
    Expire = 1,
}

impl SweepKind {
    pub const ALL: [Self; 2] = [Self::Abort, Self::Expire];

    fn interval(self, config: &TxnKeys) -> Duration {
        let interval_ms = match self {
            Self::Abort => config.abort_interval_ms,
            Self::Expire => config.expire_interval_ms,
        };
        millis(interval_ms)
    }
}

/// The schedule and progress of a periodic sweep.
#[derive(Debug)]
pub struct Sweep {
    pub kind: SweepKind,
    pub deadline: Instant,
    /// The id at which a sweep in progress continues.
    resume_from: Option<TransactionalId>,
}

impl Sweep {
    pub fn new(kind: SweepKind, config: &TxnKeys, now: Instant) -> Self {
        Self { kind, deadline: now + kind.interval(config), resume_from: None }
    }
}

impl TxnDecider<'_> {
    /// Runs one bounded step of a sweep and schedules the next.
    pub fn sweep(&mut self, kind: SweepKind) {
        let first = self.soft.sweeps[kind as usize].resume_from.take().unwrap_or_default();
        let resume_from = self.sweep_step(kind, first, self.cx.now_ms);
        let delay =
            if resume_from.is_some() { Duration::ZERO } else { kind.interval(&self.config) };
        self.soft.sweeps[kind as usize] =
            Sweep { kind, deadline: self.cx.now + delay, resume_from };
    }

    /// Sweeps what is due at `time_ms`, from `first` on. Returns the id at which to continue.
    pub(super) fn sweep_step(
        &mut self,
        kind: SweepKind,
        first: TransactionalId,
        time_ms: i64,
    ) -> Option<TransactionalId> {
        let state = self.state;
        let candidates: &mut dyn Iterator<Item = _> = match kind {
            SweepKind::Abort => &mut state.recent_from(first),
            SweepKind::Expire => &mut state.iter_from(first),
        };
        for (examined, (id, txn)) in candidates.enumerate() {
            if examined == IDS_PER_STEP_MAX || !self.sweep_id(kind, &id, &txn, time_ms) {
                return Some(id);
            }
        }
        None
    }

    /// Aborts or expires `id` if that is due. Returns `false` if this decision's batch is full, so
    /// that the next step must start with `id`.
    fn sweep_id(
        &mut self,
        kind: SweepKind,
        id: &TransactionalId,
        txn: &TxnMetadata,
        time_ms: i64,
    ) -> bool {
        let is_batch_empty = self.decision.records.is_empty();
        let result = match kind {
            SweepKind::Abort if Self::is_timed_out(txn, time_ms) => self.fence_and_abort(id, txn),
            SweepKind::Expire if self.is_expired(txn, time_ms) => {
                self.soft.last_epochs.remove(id);
                self.write(id, None).map(drop)
            }
            _ => Ok(()),
        };
        // Skip a record that does not even fit in an empty batch, or the sweep would never finish.
        result.is_ok() || is_batch_empty
    }

    fn is_timed_out(txn: &TxnMetadata, time_ms: i64) -> bool {
        txn.state == TxnState::Ongoing
            && txn.timeout_ms != NO_TIMEOUT_MS
            && txn.start_ms + i64::from(txn.timeout_ms) < time_ms
    }

    fn is_expired(&self, txn: &TxnMetadata, time_ms: i64) -> bool {
        txn.is_idle() && txn.last_update_ms <= time_ms - i64::from(self.config.id_expiration_ms)
    }
}
