//! Room on the disk of a log directory. Below a reserve clients' appends are refused, so that
//! coordinators, indexes, checkpoints and the metadata log still find some; a full disk is told
//! once when it begins and once when it is over.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use super::error::DiskError;
use crate::env::Files;

/// Kept where nobody says how much; of a small disk a tenth, or it would take no record at all.
fn default_reserve_bytes(total_bytes: u64) -> u64 {
    (32 << 20).min(total_bytes / 10)
}

/// Shared by all logs of a directory.
pub(super) struct DiskReserve {
    files: Files,
    dir: PathBuf,
    /// 0: none is kept.
    reserve_bytes: u64,
    /// What may be appended before the disk is asked again.
    budget_bytes: AtomicI64,
    is_full: AtomicBool,
}

impl DiskReserve {
    /// - `reserve_bytes`: `ottla.disk.reserve.bytes`.
    pub(super) fn new(files: &Files, dir: &Path, reserve_bytes: Option<u64>) -> Self {
        let total_bytes = || files.disk_space(dir).map_or(u64::MAX, |space| space.total_bytes);
        let reserve_bytes = reserve_bytes.unwrap_or_else(|| default_reserve_bytes(total_bytes()));
        let (files, dir) = (files.clone(), dir.to_owned());
        Self { files, dir, reserve_bytes, budget_bytes: AtomicI64::new(0), is_full: false.into() }
    }

    /// Takes room for a client's batch that goes to the end of `path()`.
    /// - Cost: one atomic; a look at the disk each time half the reserve was appended.
    ///
    /// # Errors
    /// A full disk: less than the reserve would be left. The next call asks the disk again.
    pub(super) fn charge(
        &self,
        size_bytes: usize,
        path: impl FnOnce() -> PathBuf,
    ) -> Result<(), DiskError> {
        let size = size_bytes as i64;
        if self.reserve_bytes == 0 || self.budget_bytes.fetch_sub(size, Ordering::Relaxed) >= size {
            return Ok(());
        }
        // A disk that does not even say how full it is will say more when it is written to.
        let Ok(free_bytes) = self.files.free_bytes(&self.dir) else { return Ok(()) };
        let spare = free_bytes.saturating_sub(self.reserve_bytes);
        if spare < size_bytes as u64 {
            self.budget_bytes.store(0, Ordering::Relaxed);
            let reserve_bytes = self.reserve_bytes;
            let what = format!("{free_bytes} bytes are free, {reserve_bytes} are kept in reserve");
            let source = io::Error::new(io::ErrorKind::StorageFull, what);
            let error = DiskError { operation: "append to", path: path(), source };
            self.report_if_full(&error);
            return Err(error);
        }
        let most = spare.min(self.reserve_bytes / 2);
        let most = i64::try_from(most).unwrap_or(i64::MAX);
        self.budget_bytes.store(most.saturating_sub(size), Ordering::Relaxed);
        self.report_if_recovered();
        Ok(())
    }

    /// What clients may still fill; nothing where the disk does not say.
    pub(super) fn spare_bytes(&self) -> u64 {
        self.files.free_bytes(&self.dir).map_or(0, |free| free.saturating_sub(self.reserve_bytes))
    }

    /// Says that the disk is full, if `error` does and it was not said yet.
    pub(super) fn report_if_full(&self, error: &DiskError) {
        if error.is_full() && !self.is_full.swap(true, Ordering::Relaxed) {
            let dir = self.dir.display();
            tracing::error!(%dir, %error, "log directory is full, waiting for room");
        }
    }

    /// Something was written: the disk is not full any more. The little that comes and goes on a full
    /// one is not told, be it a coordinator's batch or a small one that still fits above the reserve.
    pub(super) fn report_if_recovered(&self) {
        let has_room = || {
            let left = self.budget_bytes.load(Ordering::Relaxed).max(0) as u64;
            left >= self.reserve_bytes / 4
        };
        if self.is_full.load(Ordering::Relaxed)
            && has_room()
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
        for (total_bytes, kept) in [(1 << 40, 32 << 20), (100 << 20, 10 << 20), (0, 0)] {
            assert_eq!(default_reserve_bytes(total_bytes), kept);
        }
    }

    #[test]
    fn a_full_disk_recovers_only_with_a_clear_margin() {
        let sim = crate::env::SimFiles::default();
        let room = DiskReserve::new(&Files::Sim(sim.clone()), Path::new("/"), Some(1000));
        let take = |free_bytes, size_bytes| {
            sim.set_free_bytes(free_bytes);
            let taken = room.charge(size_bytes, PathBuf::new);
            // As after each write, of a coordinator too.
            room.report_if_recovered();
            (taken.is_ok(), room.is_full.load(Ordering::Relaxed))
        };
        assert_eq!(take(1300, 100), (true, false));
        assert_eq!(take(1100, 500), (false, true));
        assert_eq!(take(1100, 50), (true, true), "a small one fits");
        assert_eq!(take(1100, 500), (false, true), "and is no news");
        assert_eq!(take(9000, 100), (true, false));
    }
}
