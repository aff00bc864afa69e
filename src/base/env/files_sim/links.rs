//! Hard links in the simulated file system.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::{Inode, ROOT_INODE, SimDisk, SimFiles};

impl SimFiles {
    pub(in crate::env) fn link(&self, from: &Path, target: &Self, to: &Path) -> io::Result<()> {
        if !Arc::ptr_eq(&self.0, &target.0) {
            return Err(io::ErrorKind::CrossesDevices.into());
        }
        let mut state = self.state();
        let inode = state.find(from)?;
        if state.find(to).is_ok() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let (dir, name) = state.parent(to)?;
        state.has_links = true;
        state.change_dir(dir, vec![(name, Some(inode))])
    }

    pub(in crate::env) fn is_shared(&self, path: &Path) -> io::Result<bool> {
        let mut state = self.state();
        let inode = state.stat(path)?;
        Ok(state.has_links && state.count_names(inode, ROOT_INODE) > 1)
    }
}

impl SimDisk {
    fn count_names(&self, inode: usize, below: usize) -> usize {
        match &self.inodes[below] {
            Inode::Dir { names, .. } => names.values().map(|it| self.count_names(inode, *it)).sum(),
            Inode::File { .. } => usize::from(below == inode),
        }
    }
}
