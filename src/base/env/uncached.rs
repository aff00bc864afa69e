//! Reading a file past the page cache, which shows what is on the disk and evicts nothing.

use std::io;
use std::path::Path;

use super::os::{self, FileExt};
use super::{File, Files, OpenMode};

/// Direct reads need positions, sizes and buffers that are multiples of the disk's block size.
pub const BLOCK_BYTES: usize = 4096;

impl Files {
    /// Opens a file for [`File::read_uncached`]. Where the file system has no direct reads, they go
    /// through the page cache after all.
    pub fn open_uncached(&self, path: &Path) -> io::Result<File> {
        let (Self::Real | Self::Unsynced) = self else { return self.open(path, OpenMode::Read) };
        let direct = os::open_direct(path).map(File::Real);
        let is_refusal = |error: &io::Error| error.kind() == io::ErrorKind::InvalidInput;
        // Some file systems accept the flag, and refuse the reads.
        let is_refused = match &direct {
            Ok(file) => file.read_uncached(0, 1).is_err_and(|error| is_refusal(&error)),
            Err(error) => is_refusal(error),
        };
        if is_refused { self.open(path, OpenMode::Read) } else { direct }
    }
}

impl File {
    /// Reads `count` bytes at `position`, or fewer if the file ends before.
    pub fn read_uncached(&self, position: u64, count: usize) -> io::Result<Vec<u8>> {
        let lead_bytes = (position % BLOCK_BYTES as u64) as usize;
        let size_bytes = (lead_bytes + count).next_multiple_of(BLOCK_BYTES);
        let mut bytes = vec![0; size_bytes + BLOCK_BYTES];
        let start = bytes.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
        let (buffer, from) = (&mut bytes[start..start + size_bytes], position - lead_bytes as u64);
        let mut filled = 0;
        // Only the end of the file ends a read inside a block.
        while filled < size_bytes && filled % BLOCK_BYTES == 0 {
            let (rest, next) = (&mut buffer[filled..], from + filled as u64);
            let read = match self {
                Self::Real(file) | Self::Unsynced(file) => file.read_at(rest, next),
                Self::Sim(file) => file.read_in_units(rest, next, 1),
                Self::Tracked(file) => return file.with(|it| it.read_uncached(position, count)),
            };
            match read {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        bytes.truncate(start + filled.clamp(lead_bytes, lead_bytes + count));
        bytes.drain(..start + lead_bytes);
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_range_is_read_although_direct_reads_take_whole_blocks() {
        let dir = tempfile::tempdir().unwrap();
        let (path, content) = (dir.path().join("f"), Vec::from_iter((0..10_000).map(|n| n as u8)));
        Files::Real.write(&path, &content).unwrap();
        let file = Files::Real.open_uncached(&path).unwrap();
        for (from, count) in [(0, 0), (0, 4096), (1, 61), (4095, 2), (9_000, 5_000), (20_000, 1)] {
            let expected = &content[from.min(10_000)..(from + count).min(10_000)];
            assert_eq!(file.read_uncached(from as u64, count).unwrap(), expected, "at {from}");
        }
    }
}
