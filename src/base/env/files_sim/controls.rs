//! The methods that tests use to crash, fill and inspect the simulated file system.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{FileChange, FileOpCounts, Inode, SECTOR_BYTES, SimDisk, SimFiles, apply_dir_change};
use crate::env::Random;
use crate::env::faults::{FaultInjector, FileOp, InjectedFault};

impl SimFiles {
    /// Simulates a reboot after power loss. `seed` decides which unsynced changes survive, are torn
    /// or are lost. Open files and locks become stale.
    pub fn crash(&self, seed: u64) {
        let mut state = self.state();
        let random = Random::seeded(seed);
        state.restart();
        for inode in &mut state.inodes {
            match inode {
                Inode::Dir { names, durable, pending } => {
                    let surviving = random.below(pending.len() as u64 + 1) as usize;
                    pending[..surviving]
                        .iter()
                        .for_each(|change| apply_dir_change(durable, change));
                    pending.clear();
                    names.clone_from(durable);
                }
                Inode::File { content, durable, pending } => {
                    for change in pending.drain(..) {
                        let surviving = change.tear(durable.len(), &random);
                        surviving.into_iter().for_each(|change| change.apply(durable));
                    }
                    content.clone_from(durable);
                }
            }
        }
    }

    /// Simulates `kill -9`: the page cache survives, but open files and locks become stale.
    pub fn kill(&self) {
        self.state().restart();
    }

    /// Cuts the power after `calls_to_skip` more writes, syncs or directory changes. The next such
    /// call fails, possibly half done, and all later calls fail too.
    pub fn lose_power_after(&self, calls_to_skip: u64) {
        self.state().calls_until_power_loss = Some(calls_to_skip);
    }

    /// Makes all calls fail until the next [`SimFiles::crash`] or [`SimFiles::kill`], so that the
    /// destructors of a dead process change nothing.
    pub fn power_off(&self) {
        let mut state = self.state();
        state.generation += 1;
        state.powered_off.send_replace(true);
    }

    /// Makes each write, sync and directory change block its thread for `duration`. This affects
    /// only the tasks of a `Scheduler`.
    pub fn set_call_duration(&self, duration: Duration) {
        self.state().call_duration = duration;
    }

    /// Makes those calls block their threads until `duration` from now.
    pub fn hang_for(&self, duration: Duration) {
        self.state().hang_end = Some(tokio::time::Instant::now() + duration);
    }

    /// Like [`Self::hang_for`], but only for syncs.
    pub fn hang_syncs_for(&self, duration: Duration) {
        self.state().sync_hang_end = Some(tokio::time::Instant::now() + duration);
    }

    /// Makes each sync block its thread for `duration` more.
    pub fn set_sync_duration(&self, duration: Duration) {
        self.state().sync_duration = duration;
    }

    /// Shows the content of a file. No fault affects this, and nothing counts it.
    pub fn peek<R>(&self, path: &Path, inspect: impl FnOnce(&[u8]) -> R) -> Option<R> {
        let state = self.state();
        let content = state.content(state.resolve(path).ok()?).ok()?;
        Some(inspect(content))
    }

    /// Like [`Self::peek`], for the entries of a directory.
    pub fn peek_dir(&self, dir: &Path) -> Vec<PathBuf> {
        let state = self.state();
        match state.resolve(dir).map(|inode| &state.inodes[inode]) {
            Ok(Inode::Dir { names, .. }) => names.keys().map(|name| dir.join(name)).collect(),
            _ => Vec::new(),
        }
    }

    /// Makes each read of this byte fail with EIO, until it is cut off or the faults are cleared.
    pub fn make_unreadable(&self, path: &Path, position: u64) {
        let mut state = self.state();
        state.bad_byte = state.resolve(path).ok().map(|inode| (inode, position));
    }

    /// As on Btrfs, an unreadable byte then fails all of its folio, unless the read is uncached.
    pub fn set_folio_bytes(&self, folio_bytes: u64) {
        self.state().folio_bytes = folio_bytes;
    }

    /// Makes reads of more than `bytes_max` fail with EIO, as at bad sectors between the headers.
    /// Returns the previous limit.
    pub fn fail_reads_above(&self, bytes_max: usize) -> usize {
        std::mem::replace(&mut self.state().read_bytes_max, bytes_max)
    }

    pub fn has_power(&self) -> bool {
        !*self.state().powered_off.borrow()
    }

    /// Completes when the power fails.
    pub async fn power_lost(&self) {
        let mut powered_off = self.state().powered_off.subscribe();
        // The sender lives in `self`, so waiting cannot fail.
        let _ = powered_off.wait_for(|powered_off| *powered_off).await;
    }

    /// While the disk is full, writes and file creation fail with `ENOSPC`.
    pub fn set_full(&self, is_full: bool) {
        self.state().is_full = is_full;
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn ignore_case(&self) {
        self.state().ignores_case = true;
    }

    /// Refuses from now on what Windows refuses. Call it before any file is open.
    pub fn enforce_windows_rules(&self) {
        self.state().windows_rules.get_or_insert_default();
    }

    /// Lets files preallocate space, which they can then write to while the disk is full.
    #[cfg(any(test, feature = "testing"))]
    pub fn support_preallocation(&self) {
        self.state().allocated_ends = Some(Default::default());
    }

    /// The number of calls since the last crash or kill that hit an injected fault or a full disk.
    pub fn faults_hit(&self) -> u64 {
        self.state().faults.hit_count
    }

    /// A hash of the sequence of writes, syncs and directory changes so far.
    pub fn trace(&self) -> u64 {
        self.state().trace.value()
    }

    /// Makes one call of class `op` fail with `errno` (EIO 5, ENOSPC 28, EMFILE 24), after
    /// `calls_to_skip` have succeeded. A failed write stores half its bytes, and a failed fsync
    /// discards the changes that it should have made durable.
    pub fn inject_fault(&self, op: FileOp, calls_to_skip: u64, errno: i32) {
        self.state().faults.add(InjectedFault { op, calls_to_skip, calls_to_fail: 1, errno });
    }

    /// Like [`SimFiles::inject_fault`], but all later calls of the class fail too.
    pub fn inject_lasting_fault(&self, op: FileOp, calls_to_skip: u64, errno: i32) {
        self.state().faults.add(InjectedFault {
            op,
            calls_to_skip,
            calls_to_fail: u64::MAX,
            errno,
        });
    }

    /// Ends the injected faults, and calls off a power loss that is still to come.
    pub fn clear_faults(&self) {
        let mut state = self.state();
        state.faults.clear();
        state.bad_byte = None;
        state.calls_until_power_loss = None;
    }

    /// Sets the reported free space. Writes are not checked against it.
    pub fn set_free_bytes(&self, free_bytes: u64) {
        self.state().free_bytes = free_bytes;
    }

    pub fn counts(&self) -> FileOpCounts {
        self.state().counts
    }
}

impl SimDisk {
    fn restart(&mut self) {
        self.generation += 1;
        self.locks.clear();
        self.windows_rules.iter_mut().for_each(|rules| *rules = Default::default());
        self.faults = FaultInjector::default();
        self.calls_until_power_loss = None;
        self.powered_off.send_replace(false);
    }
}

impl FileChange {
    /// Returns the parts of this change that survive a crash: all, none, a prefix, or random
    /// sectors. A lost sector keeps its previous content, or zeros past the old end of the file.
    fn tear(self, durable_size: usize, random: &Random) -> Vec<Self> {
        if self.is_header_overwrite(durable_size) {
            return Vec::from_iter((random.below(2) == 0).then_some(self));
        }
        let (position, bytes) = match self {
            Self::Write { position, bytes } => (position, bytes),
            Self::SetLen(_) => return Vec::from_iter((random.below(2) == 0).then_some(self)),
        };
        match random.below(4) {
            0 => vec![Self::Write { position, bytes }],
            1 => Vec::new(),
            2 => {
                let surviving = random.below(bytes.len() as u64 + 1) as usize;
                vec![Self::Write { position, bytes: bytes[..surviving].to_vec() }]
            }
            _ => {
                let extension = Self::Write { position: position + bytes.len(), bytes: Vec::new() };
                let sectors = (position..).step_by(SECTOR_BYTES).zip(bytes.chunks(SECTOR_BYTES));
                let surviving = sectors.filter(|_| random.below(2) == 1);
                let surviving = surviving.map(|(position, sector)| {
                    let bytes = sector.to_vec();
                    Self::Write { position, bytes }
                });
                surviving.chain([extension]).collect()
            }
        }
    }
}
