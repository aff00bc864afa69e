//! The free space reserve of a log directory (decision D8).
//!
//! Client appends are rejected below the reserve, so that coordinators can still write. Theirs are
//! rejected before the last few MiB, which are left to indexes, checkpoints and the metadata log. A
//! full disk is logged once, and so is its recovery.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use crate::error::DiskError;
use ottla_base::common::Sharded;
use ottla_base::env::Files;

const DEFAULT_RESERVE_BYTES: u64 = 32 << 20;
/// A thread takes this part of the reserve from the budget at a time, at most that of the default.
const ADVANCE_DIVISOR: u64 = 128;

/// Returns the default, capped at a tenth of the disk so that a small disk still accepts records.
fn default_reserve_bytes(total_bytes: u64) -> u64 {
    DEFAULT_RESERVE_BYTES.min(total_bytes / 10)
}

/// The free space accounting shared by all logs of a directory.
pub(crate) struct DiskReserve {
    files: Files,
    dir: PathBuf,
    /// 0 disables the reserve.
    pub(crate) reserve_bytes: u64,
    /// The bytes that may be appended before free space is queried again.
    budget_bytes: AtomicI64,
    /// What each thread has taken from the budget ahead of its appends.
    advance_bytes: Sharded<AtomicI64>,
    is_full: AtomicBool,
    /// The last result of [`Files::speculative_bytes`]. Only XFS has this.
    speculative_bytes: Option<AtomicU64>,
    /// What `preallocate=true` has reserved behind the active segments.
    pub preallocated_bytes: AtomicU64,
}

impl DiskReserve {
    /// `reserve_bytes` is `ottla.disk.reserve.bytes`, if it is set.
    pub(crate) fn new(files: &Files, dir: &Path, reserve_bytes: Option<u64>) -> Self {
        let total_bytes = || files.disk_space(dir).map_or(u64::MAX, |space| space.total_bytes);
        let reserve_bytes = reserve_bytes.unwrap_or_else(|| default_reserve_bytes(total_bytes()));
        let files = files.clone();
        let dir = dir.to_owned();
        let (budget_bytes, advance_bytes, is_full, preallocated_bytes) = Default::default();
        let speculative_bytes = files.is_xfs(&dir).then(AtomicU64::default);
        Self {
            files,
            dir,
            reserve_bytes,
            budget_bytes,
            advance_bytes,
            is_full,
            speculative_bytes,
            preallocated_bytes,
        }
    }

    /// Accounts for a client's batch that is about to be appended to `path()`. This costs one
    /// atomic operation, plus a free space query each time half the reserve has been appended.
    ///
    /// # Errors
    /// A disk-full error if the batch would use the reserve. The next call queries the disk again.
    pub(crate) fn charge(
        &self,
        size_bytes: usize,
        path: impl FnOnce() -> PathBuf,
    ) -> Result<(), DiskError> {
        self.charge_above(self.reserve_bytes, size_bytes, path)
    }

    /// Like [`Self::charge`], for a follower's copy of such batches. It may use half the reserve, so
    /// that on equal disks the leader refuses producers before its followers drop out of the ISR.
    pub(crate) fn charge_replicated(
        &self,
        size_bytes: usize,
        path: impl FnOnce() -> PathBuf,
    ) -> Result<(), DiskError> {
        self.charge_above(self.reserve_bytes / 2, size_bytes, path)
    }

    /// Call this before a reassignment's copy is charged. It must stop before producers are refused, and
    /// so its refusal does not make the disk count as full.
    pub(crate) fn check_room_for_move(
        &self,
        size_bytes: usize,
        path: PathBuf,
    ) -> Result<(), DiskError> {
        let margin_bytes = self.reserve_bytes.saturating_add(2 * self.journal_reserve_bytes());
        let needed_bytes = margin_bytes.saturating_add(size_bytes as u64);
        match self.free_bytes(needed_bytes) {
            Ok(free_bytes) if self.reserve_bytes > 0 && free_bytes < needed_bytes => {
                let reason =
                    format!("{free_bytes} bytes are free, and a new replica leaves {margin_bytes}");
                let source = io::Error::new(io::ErrorKind::StorageFull, reason);
                Err(DiskError { operation: "append to", path, source })
            }
            _ => Ok(()),
        }
    }

    /// Whether a coordinator may append. It asks before it decides on its batch, because a failed
    /// append makes it load its whole state again.
    #[inline]
    pub(crate) fn has_room_for_journal(&self, path: impl FnOnce() -> PathBuf) -> bool {
        self.charge_above(self.journal_reserve_bytes(), 1, path).is_ok()
    }

    /// Accounts for a batch that is appended whatever the free space is.
    pub(crate) fn debit(&self, size_bytes: usize) {
        self.take_from_budget(size_bytes as i64);
    }

    /// Returns whether the budget had `size` left.
    #[inline]
    fn take_from_budget(&self, size: i64) -> bool {
        let advance = self.advance_bytes.local();
        if advance.fetch_sub(size, Ordering::Relaxed) >= size {
            return true;
        }
        let next_advance = (self.reserve_bytes.min(DEFAULT_RESERVE_BYTES) / ADVANCE_DIVISOR) as i64;
        let rest = self
            .budget_bytes
            .fetch_sub(size + next_advance, Ordering::Relaxed)
            .saturating_sub(size);
        advance.store(rest.clamp(0, next_advance), Ordering::Relaxed);
        rest >= 0
    }

    fn set_budget(&self, budget_bytes: i64) {
        self.budget_bytes.store(budget_bytes, Ordering::Relaxed);
        self.advance_bytes.iter().for_each(|advance| advance.store(0, Ordering::Relaxed));
    }

    /// Like [`Self::charge_replicated`], for a copy of a coordinator's batches.
    pub(crate) fn charge_replicated_journal(
        &self,
        size_bytes: usize,
        path: impl FnOnce() -> PathBuf,
    ) -> Result<(), DiskError> {
        self.charge_above(self.journal_reserve_bytes() / 2, size_bytes, path)
    }

    /// What coordinators leave free. Whoever sets a larger reserve means it for them.
    #[inline]
    fn journal_reserve_bytes(&self) -> u64 {
        self.reserve_bytes.min(DEFAULT_RESERVE_BYTES) / 4
    }

    #[inline]
    fn charge_above(
        &self,
        reserve_bytes: u64,
        size_bytes: usize,
        path: impl FnOnce() -> PathBuf,
    ) -> Result<(), DiskError> {
        let size = size_bytes as i64;
        if self.reserve_bytes == 0 || self.take_from_budget(size) {
            return Ok(());
        }
        // If the query fails, let the write proceed and report the real problem.
        let Ok(free_bytes) = self.free_bytes(reserve_bytes.saturating_add(size_bytes as u64))
        else {
            return Ok(());
        };
        if free_bytes.saturating_sub(reserve_bytes) < size_bytes as u64 {
            let reason =
                format!("{free_bytes} bytes are free, {reserve_bytes} are kept in reserve");
            let source = io::Error::new(io::ErrorKind::StorageFull, reason);
            let error = DiskError { operation: "append to", path: path(), source };
            self.report_if_full(&error);
            return Err(error);
        }
        let budget = free_bytes.saturating_sub(self.reserve_bytes).min(self.reserve_bytes / 2);
        let budget = i64::try_from(budget).unwrap_or(i64::MAX);
        self.set_budget(budget.saturating_sub(size));
        self.report_if_recovered();
        Ok(())
    }

    /// Adds what XFS has only set aside, if `needed_bytes` are not free without that.
    fn free_bytes(&self, needed_bytes: u64) -> io::Result<u64> {
        let free_bytes = self.files.free_bytes(&self.dir)?;
        let Some(known) = self.speculative_bytes.as_ref().filter(|_| free_bytes < needed_bytes)
        else {
            return Ok(free_bytes);
        };
        // The count looks at each segment, and does not grow while appends are refused.
        if !self.was_found_full() || free_bytes + known.load(Ordering::Relaxed) >= needed_bytes {
            let own_bytes = self.preallocated_bytes.load(Ordering::Relaxed);
            let surplus_bytes = self.files.speculative_bytes(&self.dir);
            known.store(surplus_bytes.saturating_sub(own_bytes), Ordering::Relaxed);
        }
        Ok(free_bytes + known.load(Ordering::Relaxed))
    }

    /// The free space above the reserve, or 0 if the query fails.
    pub(crate) fn spare_bytes(&self) -> u64 {
        self.files.free_bytes(&self.dir).map_or(0, |free| free.saturating_sub(self.reserve_bytes))
    }

    pub(crate) fn was_found_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Whether an append has been rejected for lack of space, and no clear margin has been freed
    /// since. This queries the disk only after such a rejection.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.was_found_full() && self.spare_bytes() <= self.reserve_bytes / 4
    }

    /// Logs the first disk-full error since the last recovery, and has the next charge query the disk.
    pub(crate) fn report_if_full(&self, error: &DiskError) {
        if !error.is_full() {
            return;
        }
        self.set_budget(0);
        if !self.is_full.swap(true, Ordering::Relaxed) {
            let dir = self.dir.display();
            tracing::error!(%dir, %error, "log directory is full, free space to resume appends");
        }
    }

    /// Logs the recovery from a full disk after a successful write. A margin is required, so that a
    /// coordinator's batch or a small one that still fits does not make the state flap.
    pub(crate) fn report_if_recovered(&self) {
        let has_margin = || {
            let budget = self.budget_bytes.load(Ordering::Relaxed).max(0) as u64;
            budget >= self.reserve_bytes / 4
        };
        if self.is_full.load(Ordering::Relaxed)
            && has_margin()
            && self.is_full.swap(false, Ordering::Relaxed)
        {
            tracing::info!(dir = %self.dir.display(), "log directory has room again");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_disk_keeps_a_small_reserve() {
        for (total_bytes, expected) in [(1 << 40, 32 << 20), (100 << 20, 10 << 20), (0, 0)] {
            assert_eq!(default_reserve_bytes(total_bytes), expected);
        }
    }

    #[test]
    fn followers_use_half_the_reserve_and_leave_none_of_it_to_producers() {
        let sim = ottla_base::env::SimFiles::default();
        let reserve = DiskReserve::new(&Files::Sim(sim.clone()), Path::new("/"), Some(1000));
        sim.set_free_bytes(900);
        assert!(reserve.charge_replicated(400, PathBuf::new).is_ok());
        assert!(reserve.charge(1, PathBuf::new).is_err());
        assert!(reserve.charge_replicated(401, PathBuf::new).unwrap_err().is_full());
    }

    #[test]
    fn coordinators_and_their_followers_leave_the_last_of_the_reserve() {
        let sim = ottla_base::env::SimFiles::default();
        let reserve = DiskReserve::new(&Files::Sim(sim.clone()), Path::new("/"), Some(1000));
        sim.set_free_bytes(1400);
        assert!(reserve.has_room_for_journal(PathBuf::new));
        reserve.debit(1149);
        sim.set_free_bytes(251);
        assert!(reserve.has_room_for_journal(PathBuf::new));
        sim.set_free_bytes(250);
        assert!(!reserve.has_room_for_journal(PathBuf::new));
        assert!(reserve.charge_replicated_journal(125, PathBuf::new).is_ok());
        assert!(reserve.charge_replicated_journal(126, PathBuf::new).is_err());
    }

    #[test]
    fn a_full_disk_recovers_only_with_a_clear_margin() {
        let sim = ottla_base::env::SimFiles::default();
        let reserve = DiskReserve::new(&Files::Sim(sim.clone()), Path::new("/"), Some(1000));
        let charge = |free_bytes, size_bytes| {
            sim.set_free_bytes(free_bytes);
            let result = reserve.charge(size_bytes, PathBuf::new);
            // The log does this after every write, including a coordinator's.
            reserve.report_if_recovered();
            (result.is_ok(), reserve.is_full.load(Ordering::Relaxed))
        };
        assert_eq!(charge(1300, 100), (true, false));
        assert_eq!(charge(1100, 500), (false, true));
        assert_eq!(charge(1100, 50), (true, true), "a small one fits");
        assert_eq!(charge(1100, 500), (false, true), "the disk is still full");
        assert_eq!(charge(9000, 100), (true, false));
    }
}
