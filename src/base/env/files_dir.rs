//! Directories: their entries, and their files by name.
//!
//! A startup reads a few small files in each of very many directories, so its time goes into system
//! calls and into resolving paths. An open directory needs fewer of the one and none of the other.

use std::fs;
use std::io::{self, Read};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use rustix::fd::OwnedFd;

use super::files::{DirEntry, Files};
use super::{os, platform};
use crate::common::CompactSort;

/// A file up to this size is read without asking for its size first.
const SMALL_FILE_BYTES: usize = 512;

/// A directory whose files are reached by name.
pub struct Dir {
    files: Files,
    path: PathBuf,
    /// Without it, each call resolves the whole path.
    descriptor: Option<OwnedFd>,
}

impl Files {
    /// Refers to a directory without opening it.
    pub fn dir(&self, path: PathBuf) -> Dir {
        Dir { files: self.clone(), path, descriptor: None }
    }

    /// Opens a directory, and lists its entries sorted by name.
    pub fn open_dir(&self, path: &Path) -> io::Result<(Dir, Vec<DirEntry>)> {
        let mut entries = Vec::new();
        let descriptor = self.scan_dir(path, &mut |entry| {
            entries.push(entry);
            ControlFlow::Continue(())
        })?;
        entries.compact_sort_by(|a, b| a.name.cmp(&b.name));
        Ok((Dir { descriptor, ..self.dir(path.to_owned()) }, entries))
    }

    /// Lists the entries of `dir`, sorted by name.
    pub fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.open_dir(dir).map(|(_, entries)| entries)
    }

    /// Whether an entry of `dir` matches. This reads no further than to the first that does.
    pub fn has_entry(&self, dir: &Path, is_match: impl Fn(&DirEntry) -> bool) -> io::Result<bool> {
        let mut has_match = false;
        self.scan_dir(dir, &mut |entry| {
            has_match = is_match(&entry);
            if has_match { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(has_match)
    }

    /// Creates `dir` if it is missing, but never its parent.
    pub fn create_dir(&self, dir: &Path) -> io::Result<()> {
        if let Self::Sim(sim) = self {
            sim.stat(dir.parent().unwrap_or(dir))?;
            return sim.create_dir_all(dir);
        }
        match os::dir_builder().create(os::native(dir)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            result => result,
        }
    }

    /// Like [`Files::create_dir_all`], but what it creates survives a power loss. Each new directory costs an fsync.
    pub fn create_durable_dir(&self, dir: &Path) -> io::Result<()> {
        // This gives a relative path a parent.
        let dir = Path::new(".").join(dir);
        let is_missing = |path: &&Path| matches!(self.try_exists(path), Ok(false));
        let missing = Vec::from_iter(dir.ancestors().take_while(is_missing));
        self.create_dir_all(&dir)?;
        for parent in missing.into_iter().filter_map(Path::parent) {
            match self.sync_dir(parent) {
                // A user may be allowed to add to a directory, but not to open it.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
                result => result?,
            }
        }
        Ok(())
    }

    /// Fails unless `dir` is empty.
    pub fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        match self {
            Self::Real | Self::Unsynced => fs::remove_dir(os::native(dir)),
            Self::Sim(sim) if sim.list(dir)?.is_empty() => sim.remove(dir),
            Self::Sim(_) => Err(io::ErrorKind::DirectoryNotEmpty.into()),
        }
    }

    fn scan_dir(
        &self,
        path: &Path,
        visit: &mut dyn FnMut(DirEntry) -> ControlFlow<()>,
    ) -> io::Result<Option<OwnedFd>> {
        let Self::Sim(sim) = self else { return platform::scan_dir(path, visit) };
        let _ = sim.list(path)?.into_iter().try_for_each(visit);
        Ok(None)
    }
}

impl Dir {
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads a file completely.
    pub fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let Some(dir) = &self.descriptor else { return self.files.read(&self.path.join(name)) };
        let mut file = os::open_in(dir, name)?;
        let mut content = Vec::with_capacity(SMALL_FILE_BYTES);
        if (&file).take(SMALL_FILE_BYTES as u64).read_to_end(&mut content)? == SMALL_FILE_BYTES {
            file.read_to_end(&mut content)?;
        }
        Ok(content)
    }

    pub fn files(&self) -> &Files {
        &self.files
    }

    pub fn file_size(&self, name: &str) -> io::Result<u64> {
        match &self.descriptor {
            Some(dir) => os::file_size_in(dir, name),
            None => self.files.file_size(&self.path.join(name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::SimFiles;

    #[test]
    fn a_directory_shows_all_its_files_whole_whether_or_not_it_is_open() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path();
        let sizes = 0..SMALL_FILE_BYTES + 9;
        let name = |size: usize| format!("{size:099}");
        let content = |size: usize| Vec::from_iter((0..size).map(|it| (it % 251) as u8));
        for files in [Files::Real, Files::Sim(SimFiles::default())] {
            files.create_dir_all(&path.join("inner")).unwrap();
            let mut expected = Vec::new();
            for size in sizes.clone() {
                files.write(&path.join(name(size)), &content(size)).unwrap();
                expected.push(DirEntry { name: name(size), is_dir: false });
            }
            expected.push(DirEntry { name: "inner".to_owned(), is_dir: true });
            let (open, entries) = files.open_dir(path).unwrap();
            assert_eq!(entries, expected);
            assert!(files.has_entry(path, |entry| entry.name == name(7)).unwrap());
            assert!(!files.has_entry(&path.join("inner"), |_| true).unwrap());
            for dir in [open, files.dir(path.to_owned())] {
                for size in sizes.clone() {
                    assert_eq!(dir.read(&name(size)).unwrap(), content(size));
                    assert_eq!(dir.file_size(&name(size)).unwrap(), size as u64);
                }
                assert_eq!(dir.read("other").unwrap_err().kind(), io::ErrorKind::NotFound);
            }
        }
    }
}
