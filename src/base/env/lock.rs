//! Lock files, which reserve a directory for one node in one process.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use super::files_sim::SimLock;
use super::{Files, os};
use crate::common::lock;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FileId {
    pub device: u64,
    pub inode: u64,
}

/// The files that this process has locked. A second node must not even open one of them, because
/// closing any descriptor of a file releases the process's POSIX lock on it.
fn locked_files() -> MutexGuard<'static, BTreeMap<FileId, fs::File>> {
    static LOCKED_FILES: Mutex<BTreeMap<FileId, fs::File>> = Mutex::new(BTreeMap::new());
    lock(&LOCKED_FILES)
}

/// An exclusive lock on a file, released on drop.
///
/// If locking created the file, dropping also removes it unless [`FileLock::keep_file`] was called.
/// A caller that only inspects a directory therefore leaves it unchanged.
pub struct FileLock {
    files: Files,
    path: PathBuf,
    remove_on_drop: bool,
    handle: LockHandle,
}

enum LockHandle {
    Real(FileId),
    Sim(SimLock),
}

impl FileLock {
    /// Leaves the file in place when the lock is dropped.
    #[must_use]
    pub fn keep_file(mut self) -> Self {
        self.remove_on_drop = false;
        self
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        let is_current = match &self.handle {
            LockHandle::Real(_) => true,
            LockHandle::Sim(lock) => lock.is_current(),
        };
        if self.remove_on_drop && is_current {
            // Remove the file while the lock is still held. A failure only leaves an empty file.
            let _ = self.files.remove_file(&self.path);
        }
        if let LockHandle::Real(id) = &self.handle {
            drop(locked_files().remove(id));
        }
    }
}

impl Files {
    /// Locks `path` exclusively, creating the file if it is missing.
    ///
    /// # Errors
    /// `WouldBlock` if another process (including a JVM) or another node in this process holds the
    /// lock.
    pub fn lock(&self, path: &Path) -> io::Result<FileLock> {
        let (handle, remove_on_drop) = match self {
            Self::Sim(sim) => {
                let is_new = !self.try_exists(path)?;
                (LockHandle::Sim(sim.lock(path)?), is_new)
            }
            Self::Real | Self::Unsynced => loop {
                let mut locked = locked_files();
                let id_at_path = || super::if_found(os::id_at(path));
                if id_at_path()?.is_some_and(|id| locked.contains_key(&id)) {
                    return Err(io::ErrorKind::WouldBlock.into());
                }
                let (file, is_new) = open_or_create(path)?;
                os::lock_exclusive(&file)?;
                let id = os::id_of(&file)?;
                // The previous holder may have removed the file between the open and the lock.
                if id_at_path()? == Some(id) {
                    locked.insert(id, file);
                    break (LockHandle::Real(id), is_new);
                }
            },
        };
        Ok(FileLock { files: self.clone(), path: path.to_owned(), remove_on_drop, handle })
    }
}

/// Returns the file and whether this call created it.
fn open_or_create(path: &Path) -> io::Result<(fs::File, bool)> {
    match os::file_options().create_new(true).write(true).open(os::native(path)) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            let existing =
                os::file_options().create(true).truncate(false).write(true).open(os::native(path));
            existing.map(|file| (file, false))
        }
        created => created.map(|file| (file, true)),
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::process::Command;

    use rustix::fs::{FlockOperation, fcntl_lock};

    use super::*;

    const PATH_VARIABLE: &str = "OTTLA_TEST_LOCK";

    /// Takes the lock as a JVM does.
    #[test]
    #[ignore = "run in another process by the test below"]
    fn child_takes_posix_lock() {
        let path = std::env::var_os(PATH_VARIABLE).expect("set by the parent test");
        let (file, _) = open_or_create(path.as_ref()).unwrap();
        fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).unwrap();
    }

    #[test]
    fn lock_excludes_a_jvm_even_after_a_failed_second_attempt() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(".lock");
        let is_free = || {
            let mut child = Command::new(std::env::current_exe().unwrap());
            child.args(["--ignored", "--exact", "env::lock::tests::child_takes_posix_lock"]);
            child.env(PATH_VARIABLE, &path).output().unwrap().status.success()
        };
        let lock = Files::Real.lock(&path).unwrap().keep_file();
        assert!(!is_free());
        let second_attempt = Files::Real.lock(&path).err().map(|error| error.kind());
        assert_eq!(second_attempt, Some(io::ErrorKind::WouldBlock));
        assert!(!is_free(), "the failed attempt released the lock");
        drop(lock);
        assert!(is_free());
    }

    #[test]
    fn dropping_a_lock_removes_only_a_file_that_it_created() {
        let dir = tempfile::tempdir().unwrap();
        for files in [Files::Real, Files::Sim(super::super::SimFiles::default())] {
            let path = dir.path().join(".lock");
            files.create_dir_all(dir.path()).unwrap();
            drop(files.lock(&path).unwrap());
            assert!(!files.try_exists(&path).unwrap());
            files.write(&path, b"").unwrap();
            drop(files.lock(&path).unwrap());
            assert!(files.try_exists(&path).unwrap(), "an existing file is not removed");
        }
    }
}
