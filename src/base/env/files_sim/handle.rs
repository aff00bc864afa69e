//! The calls on an open simulated file.

use std::io;
use std::sync::MutexGuard;

use super::{ENOSPC, FileChange, SimDisk, SimFiles, stale_handle_error};
use crate::env::OpenMode;
use crate::env::faults::FileOp;
use crate::env::os::simulated_error;
use crate::env::shortage::fatal_sync_error;

const EIO: i32 = 5;

/// An open simulated file.
pub struct SimFile {
    pub(super) files: SimFiles,
    pub(super) inode: usize,
    pub(super) generation: u64,
    pub(super) mode: OpenMode,
    /// Only Windows' rules keep track of handles.
    pub(super) number: Option<u64>,
}

impl std::fmt::Debug for SimFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SimFile").field("inode", &self.inode).finish_non_exhaustive()
    }
}

impl SimFile {
    fn state(&self) -> io::Result<MutexGuard<'_, SimDisk>> {
        let state = self.files.state();
        if state.generation == self.generation { Ok(state) } else { Err(stale_handle_error()) }
    }

    /// Returns the number of bytes read, which is less than requested at the end of the file.
    pub(in crate::env) fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let folio_bytes = self.state()?.folio_bytes;
        self.read_in_units(buffer, position, folio_bytes)
    }

    /// Like [`Self::read_at`], on a disk that fails the whole unit of a bad byte.
    pub(in crate::env) fn read_in_units(
        &self,
        buffer: &mut [u8],
        position: u64,
        unit_bytes: u64,
    ) -> io::Result<usize> {
        let mut state = self.state()?;
        state.begin_query(FileOp::Read)?;
        let content = state.content(self.inode)?;
        let rest = content.get(position as usize..).unwrap_or(&[]);
        let count = rest.len().min(buffer.len());
        let end = (position + count as u64).next_multiple_of(unit_bytes);
        let range = position - position % unit_bytes..end;
        let is_bad =
            state.bad_byte.is_some_and(|(inode, at)| inode == self.inode && range.contains(&at));
        if is_bad || count > state.read_bytes_max {
            return Err(simulated_error(EIO));
        }
        buffer[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    pub(in crate::env) fn write_all_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        let change = FileChange::Write { position: position as usize, bytes: parts.concat() };
        self.state()?.change_file(self.inode, change)
    }

    pub(in crate::env) fn set_len(&self, size_bytes: u64) -> io::Result<()> {
        let mut state = self.state()?;
        if let Some(ends) = &mut state.allocated_ends {
            ends.remove(&self.inode);
        }
        state.change_file(self.inode, FileChange::SetLen(size_bytes as usize))
    }

    pub(in crate::env) fn allocate(&self, end_position: u64) -> io::Result<()> {
        let mut state = self.state()?;
        let is_full = state.is_full;
        let ends = state.allocated_ends.as_mut().ok_or(io::ErrorKind::Unsupported)?;
        if is_full {
            return Err(simulated_error(ENOSPC));
        }
        ends.insert(self.inode, end_position as usize);
        Ok(())
    }

    pub(in crate::env) fn size_bytes(&self) -> io::Result<u64> {
        let mut state = self.state()?;
        state.begin_query(FileOp::Stat)?;
        state.content(self.inode).map(|content| content.len() as u64)
    }

    pub(in crate::env) fn sync_data(&self) -> io::Result<()> {
        let mut state = self.state()?;
        state.check_sync(self.mode)?;
        state.sync(self.inode).map_err(fatal_sync_error)
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        if let Some(number) = self.number
            && let Ok(mut state) = self.state()
        {
            state.note_close(number);
        }
    }
}
