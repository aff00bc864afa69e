//! An in-memory file system that simulates crashes and I/O errors.
//!
//! It tracks durable state separately from changes that are only in the page cache. A crash
//! preserves the durable state. A seed decides whether each unsynced write survives, is torn or is
//! lost, and which prefix of each directory's unsynced changes survives. Power can fail at any
//! mutating call. The code under test sees an ordinary file system.
//!
//! This file implements the file operations, but for `handle` and `links`. `windows_rules` has what
//! only Windows refuses, and `controls` has the methods that tests call.

#[cfg(any(test, feature = "testing"))]
mod controls;
mod handle;
mod links;
#[cfg(test)]
mod tests;
mod windows_rules;

use std::collections::BTreeMap;
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::watch;

use super::faults::{FaultInjector, FileOp};
use super::files::{DirEntry, OpenMode};
use super::os::simulated_error;
use super::shortage::fatal_sync_error;
use super::trace_hash::TraceHash;
use crate::common::lock;
pub use handle::SimFile;
use windows_rules::WindowsRules;

const ROOT_INODE: usize = 0;
const ENOSPC: i32 = 28;
/// The granularity at which a crash tears a write, as on a real disk.
const SECTOR_BYTES: usize = 512;

/// An in-memory file system. Clones share the same files.
#[derive(Clone)]
pub struct SimFiles(Arc<Mutex<SimDisk>>);

/// The number of calls so far, by class.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FileOpCounts {
    pub writes: u64,
    pub syncs: u64,
    pub dir_changes: u64,
    pub opens: u64,
}

struct SimDisk {
    /// Increases with each crash or kill. Handles and locks of an earlier generation are stale.
    generation: u64,
    inodes: Vec<Inode>,
    locks: Vec<PathBuf>,
    faults: FaultInjector,
    counts: FileOpCounts,
    modified_ms: BTreeMap<usize, i64>,
    free_bytes: u64,
    /// How many mutating calls succeed before the power fails, if a failure is scheduled.
    calls_until_power_loss: Option<u64>,
    /// While this is true, every call fails. `SimFiles::crash` and `SimFiles::kill` reset it.
    powered_off: watch::Sender<bool>,
    is_full: bool,
    /// Until a hard link is made, no file has several names.
    has_links: bool,
    /// Paths lead to entries whose names differ in case.
    ignores_case: bool,
    windows_rules: Option<WindowsRules>,
    /// By inode, where the preallocated space ends. `None` if preallocation is not supported.
    allocated_ends: Option<BTreeMap<usize, usize>>,
    trace: TraceHash,
    /// How long each mutating call blocks its thread.
    #[cfg(any(test, feature = "testing"))]
    call_duration: std::time::Duration,
    /// How much longer each sync takes.
    #[cfg(any(test, feature = "testing"))]
    sync_duration: std::time::Duration,
    /// Until then, a mutating call does not return.
    #[cfg(any(test, feature = "testing"))]
    hang_end: Option<tokio::time::Instant>,
    /// Until then, a sync does not return.
    #[cfg(any(test, feature = "testing"))]
    sync_hang_end: Option<tokio::time::Instant>,
    /// Larger reads fail.
    read_bytes_max: usize,
    /// The inode and the position of a byte that cannot be read.
    bad_byte: Option<(usize, u64)>,
    /// A read through the page cache also fails this near to the bad byte.
    folio_bytes: u64,
}

enum Inode {
    Dir { names: DirEntries, durable: DirEntries, pending: Vec<DirChange> },
    File { content: Vec<u8>, durable: Vec<u8>, pending: Vec<FileChange> },
}

type DirEntries = BTreeMap<String, usize>;

/// An atomic directory change: each name is linked to an inode or removed. A rename does both.
type DirChange = Vec<(String, Option<usize>)>;

#[derive(Clone)]
enum FileChange {
    Write { position: usize, bytes: Vec<u8> },
    SetLen(usize),
}

impl FileChange {
    /// Whether this replaces the beginning of a file of `size_bytes`, within its first sector. A
    /// disk does that wholly or not at all. Nothing else may rely on it, so other writes are torn.
    fn is_header_overwrite(&self, size_bytes: usize) -> bool {
        let limit = size_bytes.min(SECTOR_BYTES);
        matches!(self, Self::Write { position: 0, bytes } if bytes.len() <= limit)
    }

    fn apply(&self, content: &mut Vec<u8>) {
        match self {
            Self::Write { position, bytes } => {
                let end = position + bytes.len();
                if content.len() < end {
                    content.resize(end, 0);
                }
                content[*position..end].copy_from_slice(bytes);
            }
            Self::SetLen(size) => content.resize(*size, 0),
        }
    }
}

fn apply_dir_change(names: &mut DirEntries, change: &DirChange) {
    for (name, target) in change {
        match target {
            Some(inode) => names.insert(name.clone(), *inode),
            None => names.remove(name),
        };
    }
}

impl Default for SimFiles {
    fn default() -> Self {
        let root = Inode::Dir {
            names: DirEntries::new(),
            durable: DirEntries::new(),
            pending: Vec::new(),
        };
        Self(Arc::new(Mutex::new(SimDisk {
            generation: 0,
            inodes: vec![root],
            locks: Vec::new(),
            faults: FaultInjector::default(),
            counts: FileOpCounts::default(),
            modified_ms: BTreeMap::new(),
            free_bytes: u64::MAX,
            calls_until_power_loss: None,
            powered_off: watch::Sender::new(false),
            is_full: false,
            has_links: false,
            ignores_case: false,
            windows_rules: None,
            allocated_ends: None,
            trace: TraceHash::default(),
            #[cfg(any(test, feature = "testing"))]
            call_duration: std::time::Duration::ZERO,
            #[cfg(any(test, feature = "testing"))]
            sync_duration: std::time::Duration::ZERO,
            #[cfg(any(test, feature = "testing"))]
            hang_end: None,
            #[cfg(any(test, feature = "testing"))]
            sync_hang_end: None,
            read_bytes_max: usize::MAX,
            bad_byte: None,
            folio_bytes: 1,
        })))
    }
}

fn not_found_error(path: &Path) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("{}: no such file", path.display()))
}

fn stale_handle_error() -> io::Error {
    io::Error::other("the handle was opened before the crash")
}

impl SimDisk {
    fn check_power(&self) -> io::Result<()> {
        if *self.powered_off.borrow() { Err(stale_handle_error()) } else { Ok(()) }
    }

    /// Counts a mutating call, and fails it on power loss, a full disk or an injected fault.
    fn begin_op(&mut self, op: FileOp, needs_space: bool) -> io::Result<()> {
        self.check_power()?;
        #[cfg(any(test, feature = "testing"))]
        super::scheduler::block_thread(self.call_duration);
        #[cfg(any(test, feature = "testing"))]
        self.hang_end.into_iter().for_each(super::scheduler::block_thread_until);
        match self.calls_until_power_loss {
            None => {}
            Some(0) => {
                self.generation += 1;
                self.powered_off.send_replace(true);
                return Err(stale_handle_error());
            }
            Some(calls_to_skip) => self.calls_until_power_loss = Some(calls_to_skip - 1),
        }
        if self.is_full && needs_space {
            self.faults.hit_count += 1;
            return Err(simulated_error(ENOSPC));
        }
        match op {
            FileOp::Write => self.counts.writes += 1,
            FileOp::Sync | FileOp::SyncData => self.counts.syncs += 1,
            FileOp::DirChange => self.counts.dir_changes += 1,
            _ => {}
        }
        self.faults.intercept(op)
    }

    /// Begins a call that changes nothing on disk, and so never triggers a power loss.
    fn begin_query(&mut self, op: FileOp) -> io::Result<()> {
        self.check_power()?;
        self.faults.intercept(op)
    }

    fn stat(&mut self, path: &Path) -> io::Result<usize> {
        self.begin_query(FileOp::Stat)?;
        self.find(path)
    }

    fn find(&self, path: &Path) -> io::Result<usize> {
        self.check_power()?;
        self.resolve(path)
    }

    fn resolve(&self, path: &Path) -> io::Result<usize> {
        let mut inode = ROOT_INODE;
        for component in path.components() {
            let Component::Normal(name) = component else { continue };
            let Inode::Dir { names, .. } = &self.inodes[inode] else {
                return Err(not_found_error(path));
            };
            let entry = match self.ignores_case {
                true => names.iter().find(|it| name.eq_ignore_ascii_case(it.0)).map(|it| it.1),
                false => names.get(&*name.to_string_lossy()),
            };
            inode = *entry.ok_or_else(|| not_found_error(path))?;
        }
        Ok(inode)
    }

    /// Returns the inode of the parent directory and the file name.
    fn parent(&self, path: &Path) -> io::Result<(usize, String)> {
        let name = path.file_name().ok_or_else(|| not_found_error(path))?;
        let dir = self.find(path.parent().unwrap_or(Path::new("")))?;
        Ok((dir, name.to_string_lossy().into_owned()))
    }

    fn change_dir(&mut self, dir: usize, change: DirChange) -> io::Result<()> {
        self.check_names(dir, &change)?;
        for (name, target) in &change {
            self.trace.update(name.as_bytes());
            self.trace.update(&[u8::from(target.is_some())]);
        }
        // Only creating an entry needs free space; renames and removals do not.
        let needs_space = matches!(change.as_slice(), [(_, Some(_))]);
        self.begin_op(FileOp::DirChange, needs_space)?;
        let Inode::Dir { names, pending, .. } = &mut self.inodes[dir] else {
            return Err(io::Error::from(io::ErrorKind::NotADirectory));
        };
        apply_dir_change(names, &change);
        pending.push(change);
        Ok(())
    }

    fn create(&mut self, path: &Path, inode: Inode) -> io::Result<usize> {
        let (dir, name) = self.parent(path)?;
        let new_inode = self.inodes.len();
        self.change_dir(dir, vec![(name, Some(new_inode))])?;
        self.inodes.push(inode);
        Ok(new_inode)
    }

    fn sync(&mut self, inode: usize) -> io::Result<()> {
        self.trace.update(&inode.to_be_bytes());
        let op = match self.inodes[inode] {
            Inode::Dir { .. } => FileOp::Sync,
            Inode::File { .. } => FileOp::SyncData,
        };
        let result = self.begin_op(op, false);
        #[cfg(any(test, feature = "testing"))]
        super::scheduler::block_thread(self.sync_duration);
        #[cfg(any(test, feature = "testing"))]
        self.sync_hang_end.into_iter().for_each(super::scheduler::block_thread_until);
        if self.check_power().is_err() {
            return result;
        }
        match &mut self.inodes[inode] {
            Inode::Dir { durable, pending, .. } => {
                let pending = std::mem::take(pending);
                if result.is_ok() {
                    pending.iter().for_each(|change| apply_dir_change(durable, change));
                }
            }
            Inode::File { durable, pending, .. } => {
                let pending = std::mem::take(pending);
                if result.is_ok() {
                    pending.iter().for_each(|change| change.apply(durable));
                }
            }
        }
        result
    }

    fn change_file(&mut self, inode: usize, mut change: FileChange) -> io::Result<()> {
        self.trace.update(&inode.to_be_bytes());
        match &change {
            FileChange::Write { position, bytes } => {
                self.trace.update(&position.to_be_bytes());
                self.trace.update(bytes);
            }
            FileChange::SetLen(size) => self.trace.update(&size.to_be_bytes()),
        }
        let allocated_end = self.allocated_ends.as_ref().and_then(|ends| ends.get(&inode).copied());
        let has_first_sector = !self.content(inode)?.is_empty();
        let needs_space = match &change {
            _ if has_first_sector && change.is_header_overwrite(SECTOR_BYTES) => false,
            FileChange::Write { position, bytes } => {
                allocated_end.is_none_or(|end| position + bytes.len() > end)
            }
            FileChange::SetLen(_) => false,
        };
        let result = self.begin_op(FileOp::Write, needs_space);
        if result.is_err() {
            if change.is_header_overwrite(self.content(inode)?.len()) {
                return result;
            }
            match &mut change {
                FileChange::Write { bytes, .. } => bytes.truncate(bytes.len() / 2),
                FileChange::SetLen(_) => return result,
            }
        }
        if let FileChange::SetLen(size) = change {
            self.bad_byte.take_if(|(bad_inode, at)| *bad_inode == inode && *at >= size as u64);
        }
        let Inode::File { content, pending, .. } = &mut self.inodes[inode] else {
            return Err(io::Error::from(io::ErrorKind::IsADirectory));
        };
        change.apply(content);
        pending.push(change);
        result
    }

    fn content(&self, inode: usize) -> io::Result<&Vec<u8>> {
        match &self.inodes[inode] {
            Inode::File { content, .. } => Ok(content),
            Inode::Dir { .. } => Err(io::Error::from(io::ErrorKind::IsADirectory)),
        }
    }
}

/// The simulated counterparts of the methods of `Files`.
impl SimFiles {
    fn state(&self) -> MutexGuard<'_, SimDisk> {
        lock(&self.0)
    }

    pub(super) fn open(&self, path: &Path, mode: OpenMode) -> io::Result<SimFile> {
        let mut state = self.state();
        state.counts.opens += 1;
        state.begin_query(FileOp::Open)?;
        let inode = match (state.find(path), mode) {
            (Ok(_), OpenMode::CreateNew) => {
                return Err(io::Error::from(io::ErrorKind::AlreadyExists));
            }
            (Ok(inode), _) => inode,
            (Err(_), OpenMode::Create | OpenMode::CreateNew) => {
                let content = Vec::new();
                let durable = Vec::new();
                state.create(path, Inode::File { content, durable, pending: Vec::new() })?
            }
            (Err(error), _) => return Err(error),
        };
        state.content(inode)?;
        let number = state.note_open(path);
        Ok(SimFile { files: self.clone(), inode, generation: state.generation, mode, number })
    }

    pub(super) fn file_size(&self, path: &Path) -> io::Result<u64> {
        let mut state = self.state();
        let inode = state.stat(path)?;
        state.content(inode).map(|content| content.len() as u64)
    }

    /// Returns the time set by `SimFiles::set_modified`. Writes do not update it.
    pub(super) fn modified_ms(&self, path: &Path) -> io::Result<Option<i64>> {
        let mut state = self.state();
        let inode = state.stat(path)?;
        Ok(state.modified_ms.get(&inode).copied())
    }

    /// Sets a file's modification time.
    pub fn set_modified(&self, path: &Path, modified_ms: i64) -> io::Result<()> {
        let mut state = self.state();
        let inode = state.find(path)?;
        state.modified_ms.insert(inode, modified_ms);
        Ok(())
    }

    pub(super) fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut state = self.state();
        state.begin_query(FileOp::Open)?;
        let Inode::Dir { names, .. } = &state.inodes[state.find(dir)?] else {
            return Err(io::Error::from(io::ErrorKind::NotADirectory));
        };
        let is_dir = |inode: usize| matches!(state.inodes[inode], Inode::Dir { .. });
        let entry = |(name, child): (&String, &usize)| DirEntry {
            name: name.clone(),
            is_dir: is_dir(*child),
        };
        Ok(names.iter().map(entry).collect())
    }

    pub(super) fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state();
        let mut ancestors: Vec<&Path> = dir.ancestors().collect();
        ancestors.reverse();
        for path in ancestors.into_iter().filter(|path| path.file_name().is_some()) {
            if state.find(path).is_err() {
                let names = DirEntries::new();
                let durable = DirEntries::new();
                state.create(path, Inode::Dir { names, durable, pending: Vec::new() })?;
            }
        }
        Ok(())
    }

    pub(super) fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state();
        let moved = state.find(from)?;
        let (source, target) = (state.parent(from)?, state.parent(to)?);
        state.check_rename(moved, &target)?;
        let ((from_dir, from_name), (to_dir, to_name)) = (source.clone(), target.clone());
        if from_dir == to_dir {
            state.change_dir(to_dir, vec![(from_name, None), (to_name, Some(moved))])?;
        } else {
            state.change_dir(to_dir, vec![(to_name, Some(moved))])?;
            state.change_dir(from_dir, vec![(from_name, None)])?;
        }
        state.note_move(&source, Some(&target));
        Ok(())
    }

    /// Removes a file, or a directory recursively.
    pub(super) fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        let inode = state.find(path)?;
        state.check_tree(inode)?;
        let (dir, name) = state.parent(path)?;
        state.change_dir(dir, vec![(name.clone(), None)])?;
        state.note_move(&(dir, name), None);
        Ok(())
    }

    pub(super) fn free_bytes(&self) -> io::Result<u64> {
        let mut state = self.state();
        state.begin_query(FileOp::Stat)?;
        if state.is_full {
            state.faults.hit_count += 1;
            return Ok(0);
        }
        Ok(state.free_bytes)
    }

    pub(super) fn stat(&self, path: &Path) -> io::Result<()> {
        self.state().stat(path).map(drop)
    }

    pub(super) fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.begin_query(FileOp::Open)?;
        let inode = state.find(dir)?;
        state.sync(inode).map_err(fatal_sync_error)
    }

    pub(super) fn lock(&self, path: &Path) -> io::Result<SimLock> {
        self.open(path, OpenMode::Create)?;
        let mut state = self.state();
        if state.locks.iter().any(|locked_path| locked_path == path) {
            return Err(io::Error::from(io::ErrorKind::WouldBlock));
        }
        state.locks.push(path.to_owned());
        Ok(SimLock { files: self.clone(), path: path.to_owned(), generation: state.generation })
    }
}

/// A simulated file lock, released on drop or by a crash.
pub struct SimLock {
    files: SimFiles,
    path: PathBuf,
    generation: u64,
}

impl SimLock {
    /// Whether there has been no crash or kill since the lock was acquired.
    pub(super) fn is_current(&self) -> bool {
        self.files.state().generation == self.generation
    }
}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut state = self.files.state();
        if state.generation == self.generation {
            state.locks.retain(|locked_path| *locked_path != self.path);
        }
    }
}
