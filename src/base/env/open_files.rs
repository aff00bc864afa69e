//! Closes this process's handles where Windows would refuse a change because of them.
//!
//! Windows renames or removes no directory with an open file, replaces no open file, and keeps the
//! name of a removed file until its last handle closes. Fetches and flushes hold handles for as
//! long as they like, so the handles yield instead of their holders:
//!
//! - When a directory is renamed, its files are closed and opened again at their new paths.
//! - The handle of a file that is removed or replaced is revoked. Calls on it fail with a `NotFound`
//!   that has no error code, which a log takes for a segment that was deleted on purpose.
//!
//! Elsewhere only a simulated disk that enforces Windows' rules tracks its handles.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex, PoisonError, RwLock, RwLockWriteGuard};

use super::{File, Files, OpenMode, os};
use crate::common::lock;

/// The tracked handles, by the address of their state. While it is locked, none opens or closes.
#[derive(Debug, Default)]
pub(super) struct OpenFiles(Mutex<BTreeMap<usize, Entry>>);

#[derive(Debug)]
struct Entry {
    path: PathBuf,
    mode: OpenMode,
    state: Arc<RwLock<HandleState>>,
}

#[derive(Debug)]
enum HandleState {
    Open(File),
    Revoked,
    /// The file could not be opened again, for this reason.
    Lost(String),
}

/// A handle that yields to renames and removals.
pub struct TrackedFile(Box<Tracking>);

struct Tracking {
    files: Files,
    open_files: Arc<OpenFiles>,
    mode: OpenMode,
    state: Arc<RwLock<HandleState>>,
}

impl Files {
    pub(super) fn open_files(&self) -> Option<Arc<OpenFiles>> {
        static REAL: LazyLock<Arc<OpenFiles>> = LazyLock::new(Arc::default);
        match self {
            Self::Real | Self::Unsynced => cfg!(windows).then(|| REAL.clone()),
            Self::Sim(sim) => sim.open_files(),
        }
    }

    /// Runs `change`, which removes what is at `target`, and moves any `source` there.
    pub(super) fn change_entry(
        &self,
        source: Option<&Path>,
        target: &Path,
        change: &dyn Fn() -> io::Result<()>,
    ) -> io::Result<()> {
        let Some(open_files) = self.open_files() else { return change() };
        let source = source.map(|path| self.absolute(path)).transpose()?;
        let target = self.absolute(target)?;
        self.retry_while_in_use(|| open_files.change(self, source.as_deref(), &target, change))
    }

    fn retry_while_in_use<T>(&self, call: impl Fn() -> io::Result<T>) -> io::Result<T> {
        if matches!(self, Self::Sim(_)) { call() } else { os::retry_while_in_use(call) }
    }
}

impl OpenFiles {
    pub(super) fn open(
        self: Arc<Self>,
        files: &Files,
        path: &Path,
        mode: OpenMode,
    ) -> io::Result<TrackedFile> {
        let path = files.absolute(path)?;
        let mut entries = lock(&self.0);
        let state = Arc::new(RwLock::new(HandleState::Open(files.open_untracked(&path, mode)?)));
        let mode = if mode == OpenMode::Read { mode } else { OpenMode::ReadWrite };
        entries.insert(Arc::as_ptr(&state).addr(), Entry { path, mode, state: state.clone() });
        drop(entries);
        Ok(TrackedFile(Box::new(Tracking { files: files.clone(), open_files: self, mode, state })))
    }

    fn change(
        &self,
        files: &Files,
        source: Option<&Path>,
        target: &Path,
        change: &dyn Fn() -> io::Result<()>,
    ) -> io::Result<()> {
        let mut entries = lock(&self.0);
        let path_after_move = |path: &Path| {
            let rest = path.strip_prefix(source?).ok()?;
            Some(PathBuf::from_iter(target.components().chain(rest.components())))
        };
        // A file can be renamed while it is open.
        let is_in_the_way = |path: &Path| match source {
            Some(source) if path.starts_with(source) => path != source,
            _ => path.starts_with(target),
        };
        let obstacles = entries.iter().filter(|(_, entry)| is_in_the_way(&entry.path));
        let states = Vec::from_iter(obstacles.map(|(key, entry)| (*key, entry.state.clone())));
        // The holders wait at these locks, so none sees its file closed.
        let closed = Vec::from_iter(states.iter().map(|(key, state)| (key, close(state))));
        let result = change();
        if result.is_ok() {
            entries.retain(|_, entry| match path_after_move(&entry.path) {
                Some(path) => {
                    entry.path = path;
                    true
                }
                None => !entry.path.starts_with(target),
            });
        }
        for (key, mut state) in closed {
            let Some(Entry { path, mode, .. }) = entries.get(key) else { continue };
            match files.retry_while_in_use(|| files.open_untracked(path, *mode)) {
                Ok(file) => *state = HandleState::Open(file),
                // The removal of a tree may fail halfway.
                Err(error) if error.kind() == ErrorKind::NotFound => _ = entries.remove(key),
                Err(error) => *state = HandleState::Lost(error.to_string()),
            }
        }
        result
    }
}

/// Waits for the calls that are under way on the handle.
fn close(state: &RwLock<HandleState>) -> RwLockWriteGuard<'_, HandleState> {
    let mut state = state.write().unwrap_or_else(PoisonError::into_inner);
    *state = HandleState::Revoked;
    state
}

impl TrackedFile {
    #[cold]
    pub(super) fn with<T>(&self, call: impl FnOnce(&File) -> io::Result<T>) -> io::Result<T> {
        match &*self.0.state.read().unwrap_or_else(PoisonError::into_inner) {
            HandleState::Open(file) => call(file),
            HandleState::Revoked => Err(io::Error::new(ErrorKind::NotFound, "it was deleted")),
            HandleState::Lost(reason) => {
                Err(io::Error::other(format!("it could not be opened again: {reason}")))
            }
        }
    }

    /// A file that is gone has nothing left to make durable.
    pub(super) fn sync_data(&self) -> io::Result<()> {
        let Tracking { files, open_files, mode, state } = &*self.0;
        if files.skips_syncs() {
            return Ok(());
        }
        if *mode != OpenMode::Read {
            return super::if_found(self.with(File::sync_data)).map(drop);
        }
        // Windows syncs only through a handle that may write.
        let entries = lock(&open_files.0);
        let Some(entry) = entries.get(&Arc::as_ptr(state).addr()) else { return Ok(()) };
        files.open_untracked(&entry.path, OpenMode::ReadWrite)?.sync_data()
    }
}

impl Drop for Tracking {
    fn drop(&mut self) {
        let mut entries = lock(&self.open_files.0);
        entries.remove(&Arc::as_ptr(&self.state).addr());
        drop(close(&self.state));
    }
}

impl std::fmt::Debug for TrackedFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("TrackedFile").field(&self.0.state).finish()
    }
}

#[cfg(test)]
#[path = "open_files_tests.rs"]
mod tests;
