//! Hard links, by which snapshots and logs share their files.
//!
//! A write through one name would show under all, so a file that may have several is
//! [unshared](Files::unshare) first.

use std::fs;
use std::io;
use std::path::Path;

use super::files::{File, Files, OpenMode, if_found, with_suffix};
use super::os;

const COPY_CHUNK_BYTES: u64 = 1 << 20;

impl Files {
    /// Gives the file `from` the further name `to` in `target`. Where that fails, as between two
    /// file systems, `to` becomes a copy. Nothing is synced, and an error may leave a part of `to`.
    pub fn link_or_copy(&self, from: &Path, target: &Self, to: &Path) -> io::Result<()> {
        let is_linked = match (self, target) {
            (Self::Sim(source), Self::Sim(target)) => source.link(from, target, to).is_ok(),
            (Self::Sim(_), _) | (_, Self::Sim(_)) => false,
            _ => fs::hard_link(os::native(from), os::native(to)).is_ok(),
        };
        if is_linked { Ok(()) } else { self.copy_to(from, target, to) }
    }

    /// Like [`Self::link_or_copy`], for a file that others have made. A symbolic link or a
    /// read-only file is copied, because a log opens its files for writing.
    pub fn link_or_copy_foreign(&self, from: &Path, to: &Path) -> io::Result<()> {
        let is_plain = |it: fs::Metadata| it.is_file() && !it.permissions().readonly();
        match matches!(self, Self::Sim(_)) || is_plain(fs::symlink_metadata(os::native(from))?) {
            true => self.link_or_copy(from, self, to),
            false => self.copy_to(from, self, to),
        }
    }

    fn copy_to(&self, from: &Path, target: &Self, to: &Path) -> io::Result<()> {
        copy(&self.open(from, OpenMode::Read)?, &target.open(to, OpenMode::CreateNew)?)
    }

    /// Whether the file exists and has other names too.
    pub fn is_shared(&self, path: &Path) -> io::Result<bool> {
        let result = match self {
            Self::Sim(sim) => sim.is_shared(path),
            _ => os::link_count(path).map(|count| count > 1),
        };
        Ok(if_found(result)? == Some(true))
    }

    /// Durably replaces a [shared](Self::is_shared) file with a copy. Open handles keep the old one,
    /// except on Windows.
    pub fn unshare(&self, path: &Path) -> io::Result<()> {
        if !self.is_shared(path)? {
            return Ok(());
        }
        let temporary = with_suffix(path, ".tmp");
        let replace = || {
            let target = self.open(&temporary, OpenMode::Create)?;
            target.set_len(0)?;
            copy(&self.open(path, OpenMode::Read)?, &target)?;
            target.sync_data()?;
            self.rename(&temporary, path)?;
            self.sync_dir(path.parent().unwrap_or(Path::new(".")))
        };
        replace().inspect_err(|_| drop(self.remove_file(&temporary)))
    }
}

fn copy(source: &File, target: &File) -> io::Result<()> {
    let size_bytes = source.size_bytes()?;
    let mut chunk = Vec::new();
    for position in (0..size_bytes).step_by(COPY_CHUNK_BYTES as usize) {
        chunk.clear();
        let count = (size_bytes - position).min(COPY_CHUNK_BYTES) as usize;
        source.read_append(&mut chunk, position, count)?;
        target.write_all_at(&[&chunk], position)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::SimFiles;

    #[test]
    fn a_write_to_an_unshared_file_reaches_no_other_name() {
        let dir = tempfile::tempdir().unwrap();
        for files in [Files::default(), Files::Sim(SimFiles::default())] {
            let [first, second] = ["first", "second"].map(|name| dir.path().join(name));
            files.create_dir_all(dir.path()).unwrap();
            files.write(&first, b"old").unwrap();
            assert!(!files.is_shared(&first).unwrap());
            files.link_or_copy(&first, &files, &second).unwrap();
            assert!(files.is_shared(&first).unwrap() && files.is_shared(&second).unwrap());
            files.unshare(&second).unwrap();
            assert!(!files.is_shared(&first).unwrap());
            assert_eq!(files.read(&second).unwrap(), b"old");
            files.write(&second, b"new").unwrap();
            assert_eq!(files.read(&first).unwrap(), b"old");
        }
    }

    #[test]
    fn a_file_that_cannot_be_linked_is_copied() {
        let dir = tempfile::tempdir().unwrap();
        let [first, second] = ["first", "second"].map(|name| dir.path().join(name));
        let content = Vec::from_iter((0..2 * COPY_CHUNK_BYTES + 7).map(|it| (it % 251) as u8));
        let (real, sim) = (Files::default(), Files::Sim(SimFiles::default()));
        real.write(&first, &content).unwrap();
        let mut permissions = fs::metadata(&first).unwrap().permissions();
        permissions.set_readonly(true);
        fs::set_permissions(&first, permissions).unwrap();
        sim.create_dir_all(dir.path()).unwrap();
        real.link_or_copy_foreign(&first, &second).unwrap();
        real.link_or_copy(&first, &sim, &second).unwrap();
        for target in [&real, &sim] {
            assert!(
                !target.is_shared(&second).unwrap() && target.read(&second).unwrap() == content
            );
        }
    }
}
