//! What a recovery may meet in a segment that no crash leaves there: the holes of a compaction that
//! was done elsewhere, and messages of the formats 0 and 1. Neither is a torn end, so neither is
//! ever deleted as one.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Buf;

use super::error::{DiskError, IoContext};
use super::log::LogDirContext;
use super::names::{FileKind, TMP_SUFFIX, parse_segment_file};
use super::walk::FileWindow;
use crate::common::Offset;
use crate::env::{File, Files, OpenMode};
use crate::protocol::batch::{BatchHeader, HEADER_BYTES, LOG_OVERHEAD_BYTES};

/// The segments in a log's directory with their base offsets, in order.
fn list_segments(files: &Files, dir: &Path) -> Result<Vec<(Offset, PathBuf)>, DiskError> {
    let mut segments = Vec::new();
    for entry in files.list(dir).context("list", dir)? {
        if let Some((base, FileKind::Log)) = parse_segment_file(&entry.name) {
            segments.push((base, dir.join(entry.name)));
        }
    }
    segments.sort();
    Ok(segments)
}

/// Whether offsets are left out within a sealed segment of the log in `dir`. A crash takes the end
/// of a file or spoils a batch; only compaction takes batches out from between others.
pub(super) fn was_compacted(files: &Files, dir: &Path) -> Result<bool, DiskError> {
    let mut sealed = list_segments(files, dir)?;
    sealed.pop();
    for (mut next, path) in sealed {
        let file = files.open(&path, OpenMode::Read).context("open", &path)?;
        let mut is_hole = false;
        let stop = skip_batches(&file, |header| {
            is_hole = header.base_offset > next;
            header.base_offset == std::mem::replace(&mut next, header.next_offset())
        });
        let stop = stop.context("read", &path)?;
        if is_hole && is_batch(&file, stop).context("read", &path)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A segment of the log in `dir` with a message of format 0 or 1. A topic that went back to an old
/// format shows it at the front of the next segment, so only the last one is read through.
pub(super) fn find_legacy_segment(files: &Files, dir: &Path) -> Result<Option<PathBuf>, DiskError> {
    let mut is_last = true;
    for (_, path) in list_segments(files, dir)?.into_iter().rev() {
        let file = files.open(&path, OpenMode::Read).context("open", &path)?;
        let at = if is_last { skip_batches(&file, |_| true).context("read", &path)? } else { 0 };
        if is_legacy_message(&file, at).context("read", &path)? {
            return Ok(Some(path));
        }
        // An empty segment shows nothing of the one before it.
        is_last &= at == 0;
    }
    Ok(None)
}

/// The position of the first thing in `file` that is no batch, or one that is not `skipped`.
fn skip_batches(file: &File, mut skipped: impl FnMut(&BatchHeader) -> bool) -> io::Result<u64> {
    let (mut window, end, mut at) = (FileWindow::new(file), file.size_bytes()?, 0);
    while at < end
        && let Ok(header) = BatchHeader::parse(window.get(at, HEADER_BYTES, end)?)
        && skipped(&header)
    {
        at += header.size_bytes() as u64;
    }
    Ok(at.min(end))
}

/// Whether a whole batch or message with the right checksum begins at byte `at`.
pub(super) fn is_intact(file: &File, at: u64) -> io::Result<bool> {
    Ok(is_batch(file, at)? || is_legacy_message(file, at)?)
}

fn is_batch(file: &File, at: u64) -> io::Result<bool> {
    let (mut window, size_bytes) = (FileWindow::new(file), file.size_bytes()?);
    let Ok(header) = BatchHeader::parse(window.get(at, HEADER_BYTES, size_bytes)?) else {
        return Ok(false);
    };
    let end = at + header.size_bytes() as u64;
    Ok(end <= size_bytes && window.batch_crc(at..end)? == header.crc)
}

/// All formats have their length and their magic byte at the same places. The checksum tells a
/// message of format 0 from a batch of which a crash left only the length, and zeros.
fn is_legacy_message(file: &File, at: u64) -> io::Result<bool> {
    const LENGTH_AT: usize = 8;
    const MAGIC_AT: usize = 16;
    const LENGTH_MIN: u64 = 14;
    let mut front = [0; MAGIC_AT + 1];
    file.read_at(&mut front, at)?;
    let mut fields = &front[LENGTH_AT..];
    let (length, claimed_crc) = (u64::from(fields.get_u32()), fields.get_u32());
    let end = at + LOG_OVERHEAD_BYTES as u64 + length;
    if front[MAGIC_AT] >= 2 || length < LENGTH_MIN || end > file.size_bytes()? {
        return Ok(false);
    }
    let (mut window, mut crc, mut at) =
        (FileWindow::new(file), flate2::Crc::new(), at + MAGIC_AT as u64);
    while at < end {
        let part = window.get(at, 1, end)?;
        crc.update(part);
        at += part.len() as u64;
    }
    Ok(crc.sum() == claimed_crc)
}

/// `<segment>.<32 hex digits>-stray`, which neither a start nor retention removes.
fn stray_path(shared: &LogDirContext, segment: &Path) -> PathBuf {
    segment.with_extension(format!("log.{}-stray", shared.random.uuid().simple()))
}

/// Takes a segment out of its log by a rename. Its indexes are left to the caller.
pub(super) fn mark_stray(shared: &LogDirContext, segment: &Path) -> Result<(), DiskError> {
    let to = stray_path(shared, segment);
    shared.files.rename(segment, &to).context("rename", segment)?;
    tracing::error!(to = %to.display(), "segment does not continue its log, it is set aside");
    Ok(())
}

/// Makes a durable copy of `segment` from byte `from` on, so that it may be cut there.
pub(super) fn copy_tail_to_stray(
    shared: &LogDirContext,
    segment: &Path,
    from: u64,
) -> Result<(), DiskError> {
    let (files, to) = (&shared.files, stray_path(shared, segment));
    let unfinished = segment.with_extension(format!("log{TMP_SUFFIX}"));
    let copy = || -> io::Result<()> {
        let source = files.open(segment, OpenMode::Read)?;
        let target = files.open(&unfinished, OpenMode::Create)?;
        let (mut window, end, mut at) = (FileWindow::new(&source), source.size_bytes()?, from);
        while at < end {
            let part = window.get(at, 1, end)?;
            target.write_all_at(&[part], at - from)?;
            at += part.len() as u64;
        }
        target.sync_data()?;
        files.rename(&unfinished, &to)?;
        to.parent().map_or(Ok(()), |dir| files.sync_dir(dir))
    };
    copy().context("write", &to)?;
    tracing::error!(
        file = %segment.display(), byte = from, to = %to.display(),
        "whole records that do not continue their log, by their offsets or by a format from before \
         Kafka 0.11, are set aside"
    );
    Ok(())
}
