//! Locks of directories: one process at a time, and one node in it.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, fcntl_lock, flock, fstatfs};
use rustix::io::Errno;

use super::Files;
use super::files_sim::SimLock;

/// File systems whose servers keep both kinds of locks as one, and so would refuse the second of
/// them: NFS, CIFS, SMB2.
const UNIFIED_LOCK_FILE_SYSTEMS: [u32; 3] = [0x6969, 0xff53_4d42, 0xfe53_4d42];

/// Holds a lock file's lock; dropping gives it back, and removes the file if the lock made it and
/// was not to be kept: whoever only looked leaves no trace.
pub struct FileLock {
    files: Files,
    path: PathBuf,
    remove_on_drop: bool,
    handle: LockHandle,
}

enum LockHandle {
    Real(#[expect(dead_code, reason = "held, not used")] fs::File),
    Sim(SimLock),
}

impl FileLock {
    /// The file stays from now on.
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
            // Before the lock goes. What stays is an empty file.
            let _ = self.files.remove_file(&self.path);
        }
    }
}

impl Files {
    /// Takes the exclusive lock of `path` (made if missing) until the result is dropped.
    ///
    /// # Errors
    /// `WouldBlock` when another process, a JVM included, or another node in this one holds it.
    pub fn lock(&self, path: &Path) -> io::Result<FileLock> {
        let (held, is_trace) = match self {
            Self::Sim(sim) => {
                let is_new = !sim.exists(path);
                (LockHandle::Sim(sim.lock(path)?), is_new)
            }
            Self::Real => loop {
                let (file, is_new) = open_or_create(path)?;
                let file = lock_exclusive(file)?;
                // Whoever held it may have removed it between our two steps.
                let of_path = fs::metadata(path).map(|found| found.ino()).ok();
                if of_path == Some(file.metadata()?.ino()) {
                    break (LockHandle::Real(file), is_new);
                }
            },
        };
        Ok(FileLock {
            files: self.clone(),
            path: path.to_owned(),
            remove_on_drop: is_trace,
            handle: held,
        })
    }
}

fn open_or_create(path: &Path) -> io::Result<(fs::File, bool)> {
    match fs::OpenOptions::new().create_new(true).write(true).open(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            let there = fs::OpenOptions::new().create(true).truncate(false).write(true).open(path);
            there.map(|file| (file, false))
        }
        made => made.map(|file| (file, true)),
    }
}

/// Two locks: a JVM takes the POSIX one of the whole file and does not see the other, which in turn
/// keeps out other nodes in this process.
fn lock_exclusive(file: fs::File) -> Result<fs::File, Errno> {
    if let Err(errno) = flock(&file, FlockOperation::NonBlockingLockExclusive) {
        if errno == Errno::WOULDBLOCK {
            // The holder may be in this process, which loses its POSIX lock of a file as soon as it
            // closes any descriptor of it.
            std::mem::forget(file);
        }
        return Err(errno);
    }
    if fstatfs(&file)
        .is_ok_and(|system| UNIFIED_LOCK_FILE_SYSTEMS.contains(&(system.f_type as u32)))
    {
        return Ok(file);
    }
    match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(Errno::ACCESS) => Err(Errno::WOULDBLOCK),
        Err(errno) => Err(errno),
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    const PATH_VARIABLE: &str = "OTTLA_TEST_LOCK";

    /// Takes the lock as a JVM does.
    #[test]
    #[ignore = "run in another process by the test below"]
    fn in_another_process() {
        let path = std::env::var_os(PATH_VARIABLE).expect("told by the test below");
        let (file, _) = open_or_create(path.as_ref()).unwrap();
        fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).unwrap();
    }

    #[test]
    fn lock_excludes_a_jvm_even_after_a_failed_second_attempt() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(".lock");
        let is_free = || {
            let mut other = Command::new(std::env::current_exe().unwrap());
            other.args(["--ignored", "--exact", "env::lock::tests::in_another_process"]);
            other.env(PATH_VARIABLE, &path).output().unwrap().status.success()
        };
        let lock = Files::Real.lock(&path).unwrap().keep_file();
        assert!(!is_free());
        let again = Files::Real.lock(&path).err().map(|error| error.kind());
        assert_eq!(again, Some(io::ErrorKind::WouldBlock));
        assert!(!is_free(), "a refused one took it away");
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
            assert!(!files.exists(&path));
            files.write(&path, b"").unwrap();
            drop(files.lock(&path).unwrap());
            assert!(files.exists(&path), "it was there before");
        }
    }
}
