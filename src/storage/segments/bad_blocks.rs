//! Blocks that cannot be read: bad sectors, and on Btrfs and ZFS any block with a wrong checksum.
//! They damage their file as wrong bytes would, and leave the directory online.
//!
//! A block counts as bad only if it fails again while its disk works. Before anything is given up for
//! it, it must go on failing for some seconds.

use std::io;
use std::ops::Range;
use std::path::Path;

use super::segment_files::SegmentFiles;
use crate::directory::log_dir::PROBE_FILE;
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::{FileKind, PARTITION_METADATA, TMP_SUFFIX};
use crate::startup::foreign_records::stray_path;
use crate::writing::log::LogDirContext;
use ottla_base::env::{File, Files, OpenMode, is_unreadable};
use ottla_base::reached;

pub(crate) const BLOCK_BYTES: u64 = ottla_base::env::BLOCK_BYTES as u64;
const COPY_CHUNK_BYTES: u64 = 128 << 10;
const RETRY_COUNT: usize = 4;
/// More than this in one file are the fault of its disk.
const BAD_BLOCKS_MAX: usize = 1024;
/// What an unreadable file is replaced with. No format takes this for valid.
const GARBAGE: [u8; 49] = [0xff; 49];

/// Whether the disk of `dir` writes, syncs and reads a whole block. A disk that fails all reads would
/// still pass a read from the cache, and one of a few bytes that are stored with the file's inode.
fn is_disk_working(files: &Files, dir: &Path) -> bool {
    // Readers probe at the same time, and must not remove each other's files.
    let mut number = 0_u64;
    let (path, file) = loop {
        let path = dir.join(format!(".{number}{PROBE_FILE}"));
        match files.open(&path, OpenMode::CreateNew) {
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => number += 1,
            result => break (path, result),
        }
    };
    let is_created = file.is_ok();
    let probe = file.and_then(|file| {
        file.write_all_at(&[&[b'\n'; BLOCK_BYTES as usize]], 0)?;
        file.sync_data()?;
        files.open_uncached(&path)?.read_uncached(0, BLOCK_BYTES as usize)
    });
    // The next startup removes it otherwise.
    if is_created {
        let _ = files.remove_file(&path);
    }
    probe.context("write", &path).err().is_none_or(|error| error.is_full())
}

/// Splits `range` at the multiples of `size_bytes`.
fn pieces(range: Range<u64>, size_bytes: u64) -> impl Iterator<Item = Range<u64>> {
    let starts = (range.start - range.start % size_bytes..range.end).step_by(size_bytes as usize);
    starts.map(move |start| start.max(range.start)..range.end.min(start + size_bytes))
}

impl SegmentFiles {
    /// Turns the failure of a read of `range` into corruption if a bad block explains it.
    #[cold]
    pub(crate) fn read_failure(
        &self,
        file: &File,
        range: Range<u64>,
        source: io::Error,
    ) -> DiskError {
        let Some(position) = self.find_bad_block(file, range, &source) else {
            return DiskError { operation: "read", path: self.path(FileKind::Log), source };
        };
        reached!("bad block");
        self.mark_corrupt(format!("the block at byte {position}: {source}"))
    }

    fn find_bad_block(&self, file: &File, range: Range<u64>, error: &io::Error) -> Option<u64> {
        if !is_unreadable(error) {
            return None;
        }
        // This tells a dead disk without a write, and also when the segment is known to be corrupt.
        let witness = self.path(FileKind::Log).with_file_name(PARTITION_METADATA);
        self.files.open_uncached(&witness).and_then(|it| it.read_uncached(0, 1)).ok()?;
        let block = pieces(range, BLOCK_BYTES).find(|block| {
            let buffer = &mut [0; BLOCK_BYTES as usize][..(block.end - block.start) as usize];
            file.read_at(buffer, block.start).is_err_and(|it| is_unreadable(&it))
        })?;
        // Readers ask again and again, and must not cause a sync each time.
        let is_known = self.is_corrupt();
        (is_known || is_disk_working(&self.files, witness.parent()?)).then_some(block.start)
    }

    /// Replaces the data file with a copy that has zeros for its bad blocks, so that a recovery can
    /// read it. The original stays as a stray file.
    pub(crate) fn blank_bad_blocks(&self, dir: &LogDirContext) -> Result<(), DiskError> {
        let (files, path) = (&self.files, self.path(FileKind::Log));
        let copy = path.with_extension(format!("log{TMP_SUFFIX}"));
        reached!("bad block in a recovery");
        let bad_count = copy_readable(files, &path, 0, &copy).context("copy", &path)?;
        self.clear_corruption();
        if bad_count == 0 {
            return files.remove_file(&copy).context("remove", &copy);
        }
        let stray = stray_path(dir, &path);
        files.link_or_copy(&path, files, &stray).context("link", &path)?;
        self.close();
        files.rename(&copy, &path).context("rename", &copy)?;
        tracing::error!(to = %stray.display(), "keeping a segment that has unreadable blocks");
        path.parent().map_or(Ok(()), |dir| files.sync_dir(dir).context("sync", dir))
    }
}

/// Writes the bytes of `source` from `from` on to the new file `target`, with zeros for bad blocks, and
/// syncs it. Returns how many of those there were.
pub(crate) fn copy_readable(
    files: &Files,
    source: &Path,
    from: u64,
    target: &Path,
) -> io::Result<usize> {
    let (input, output) =
        (files.open(source, OpenMode::Read)?, files.open(target, OpenMode::CreateNew)?);
    let end = input.size_bytes()?.max(from);
    // Returns the ranges that cannot be read.
    let copy = |ranges: &mut dyn Iterator<Item = Range<u64>>| {
        let (mut failed, mut bytes) = (Vec::new(), Vec::new());
        for range in ranges {
            bytes.clear();
            match input.read_append(&mut bytes, range.start, (range.end - range.start) as usize) {
                Ok(()) => output.write_all_at(&[&bytes], range.start - from)?,
                Err(error) if is_unreadable(&error) && failed.len() < BAD_BLOCKS_MAX => {
                    failed.push(range);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(failed)
    };
    let bad_chunks = copy(&mut pieces(from..end, COPY_CHUNK_BYTES))?;
    let mut bad = copy(&mut bad_chunks.into_iter().flat_map(|it| pieces(it, BLOCK_BYTES)))?;
    for _ in 0..RETRY_COUNT {
        if !bad.is_empty() {
            files.pause_before_retry();
            bad = copy(&mut bad.into_iter())?;
        }
    }
    if !bad.is_empty() {
        output.set_len(end - from)?;
    }
    output.sync_data().map(|()| bad.len())
}

/// Takes the failure of a read of a whole file that can be rebuilt or bypassed. If it has a bad block,
/// this replaces it with garbage and returns that. The original stays as a stray file.
#[cold]
pub(crate) fn reread(files: &Files, path: &Path, error: io::Error) -> io::Result<Vec<u8>> {
    let mut read = Err(error);
    for _ in 0..RETRY_COUNT {
        if read.as_ref().is_err_and(is_unreadable) {
            files.pause_before_retry();
            read = files.read(path);
        }
    }
    if !read.as_ref().is_err_and(is_unreadable)
        || !path.parent().is_some_and(|dir| is_disk_working(files, dir))
    {
        return read;
    }
    tracing::error!(file = %path.display(), "a file has an unreadable block, and counts as corrupt");
    let mut stray = path.as_os_str().to_owned();
    stray.push(".unreadable-stray");
    // Without hard links, nothing of it can be kept.
    let _ = files.link_or_copy(path, files, stray.as_ref());
    files.write_atomic(path, &GARBAGE)?;
    Ok(GARBAGE.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_that_probe_a_disk_at_the_same_time_all_find_it_working() {
        let dir = tempfile::tempdir().unwrap();
        let probe = || (0..200).all(|_| is_disk_working(&Files::Unsynced, dir.path()));
        std::thread::scope(|scope| {
            let readers = [(); 4].map(|()| scope.spawn(probe));
            assert!(readers.into_iter().all(|it| it.join().unwrap()));
        });
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
