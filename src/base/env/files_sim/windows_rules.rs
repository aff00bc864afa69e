//! What Windows refuses because a file is open, by the rules of its strictest file systems.
//!
//! It also refuses to cut a mapped file. That needs no rule, because a tracked file has no descriptor
//! to map, here as on Windows.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::{DirChange, Inode, SimDisk, SimFiles};
use crate::env::OpenMode;
use crate::env::open_files::OpenFiles;

#[derive(Default)]
pub(super) struct WindowsRules {
    /// By the numbers of the handles.
    names: BTreeMap<u64, OpenName>,
    last_number: u64,
    /// What the process knows of its handles. It ends with the process, as they do.
    open_files: Arc<OpenFiles>,
}

/// The name by which a file is open. Its other hard links are not held up.
struct OpenName {
    /// The inode of the directory, and the name in it.
    link: (usize, String),
    /// The file was removed, but its name stays taken.
    is_lingering: bool,
}

impl SimFiles {
    pub(in crate::env) fn open_files(&self) -> Option<Arc<OpenFiles>> {
        self.state().windows_rules.as_ref().map(|rules| rules.open_files.clone())
    }
}

impl SimDisk {
    /// Returns the number of the new handle.
    pub(super) fn note_open(&mut self, path: &Path) -> Option<u64> {
        self.windows_rules.as_ref()?;
        let name = OpenName { link: self.parent(path).ok()?, is_lingering: false };
        let rules = self.windows_rules.as_mut()?;
        rules.last_number += 1;
        rules.names.insert(rules.last_number, name);
        Some(rules.last_number)
    }

    pub(super) fn note_close(&mut self, number: u64) {
        self.windows_rules.iter_mut().for_each(|rules| _ = rules.names.remove(&number));
    }

    /// Follows a rename, or a removal if there is no `target`.
    pub(super) fn note_move(&mut self, source: &(usize, String), target: Option<&(usize, String)>) {
        let names = self.windows_rules.iter_mut().flat_map(|rules| rules.names.values_mut());
        for name in names.filter(|name| name.link == *source) {
            match target {
                Some(target) => name.link.clone_from(target),
                None => name.is_lingering = true,
            }
        }
    }

    pub(super) fn check_names(&self, dir: usize, change: &DirChange) -> io::Result<()> {
        self.refuse_if("a removed file of that name is still open", |open| {
            open.is_lingering && open.link.0 == dir && change.iter().any(|it| it.0 == open.link.1)
        })
    }

    pub(super) fn check_rename(&self, moved: usize, target: &(usize, String)) -> io::Result<()> {
        self.check_tree(moved)?;
        self.refuse_if("the file to be replaced is open", |open| open.link == *target)
    }

    pub(super) fn check_tree(&self, inode: usize) -> io::Result<()> {
        self.refuse_if("a file in the directory is open", |open| self.contains(inode, open.link.0))
    }

    pub(super) fn check_sync(&self, mode: OpenMode) -> io::Result<()> {
        self.refuse_if("the handle may only read", |_| mode == OpenMode::Read)
    }

    fn contains(&self, tree: usize, dir: usize) -> bool {
        let Inode::Dir { names, .. } = &self.inodes[tree] else { return false };
        tree == dir || names.values().any(|child| self.contains(*child, dir))
    }

    fn refuse_if(&self, reason: &str, is_in_the_way: impl Fn(&OpenName) -> bool) -> io::Result<()> {
        match self.windows_rules.iter().flat_map(|rules| rules.names.values()).any(is_in_the_way) {
            true => Err(io::Error::new(io::ErrorKind::PermissionDenied, reason)),
            false => Ok(()),
        }
    }
}
