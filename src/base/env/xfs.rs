//! What XFS does otherwise than ext4 when it fills up.

use std::fs;
use std::io;
use std::path::Path;

use super::{Files, OpenMode, os, platform};

/// XFS creates no file, not even an empty one, unless some hundred kilobytes are free.
const BALLAST_BYTES: u64 = 2 << 20;

impl Files {
    pub fn is_xfs(&self, path: &Path) -> bool {
        !matches!(self, Self::Sim(_)) && platform::is_xfs(path)
    }

    /// What XFS has set aside behind the segments in the folders of `dir`. It shows that as used,
    /// and gives it back when a write needs it.
    pub fn speculative_bytes(&self, dir: &Path) -> u64 {
        let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
        let files = entries(dir).flat_map(|folder| entries(&folder.path()));
        let segments = files.filter(|it| it.file_name().as_encoded_bytes().ends_with(b".log"));
        let surplus = |it: fs::Metadata| {
            let (allocated_bytes, block_bytes) = os::allocated_and_block_bytes(&it);
            allocated_bytes.saturating_sub(it.len().next_multiple_of(block_bytes))
        };
        segments.filter_map(|it| it.metadata().ok()).map(surplus).sum()
    }

    /// Holds some blocks behind the end of the file at `path` while the disk has room, and frees
    /// them once it has none. Nobody may write to the file meanwhile.
    pub fn adjust_ballast(&self, path: &Path) -> io::Result<()> {
        let (free_bytes, metadata) = (self.free_bytes(path)?, fs::metadata(path)?);
        let has_ballast = os::allocated_and_block_bytes(&metadata).0 >= BALLAST_BYTES;
        let open = || self.open(path, OpenMode::ReadWrite);
        match has_ballast {
            true if free_bytes < BALLAST_BYTES / 2 => open()?.set_len(metadata.len()),
            false if free_bytes > 4 * BALLAST_BYTES => {
                open()?.allocate(metadata.len(), BALLAST_BYTES)
            }
            _ => Ok(()),
        }
    }
}
