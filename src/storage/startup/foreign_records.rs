//! Segment content that a crash cannot explain: offset gaps from compaction on another broker, and
//! messages in formats 0 and 1.
//!
//! Recovery must not mistake either for a torn write. Intact records that do not continue the log
//! are preserved in `-stray` files instead of being deleted.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Buf;

use crate::error::{DiskError, IoContext};
use crate::formats::file_names::{FileKind, TMP_SUFFIX, parse_segment_file};
use crate::segments::bad_blocks::copy_readable;
use crate::segments::batch_reader::FileWindow;
use crate::writing::log::LogDirContext;
use ottla_base::common::{CompactSort, Offset};
use ottla_base::env::{File, Files, OpenMode, if_found};
use ottla_protocol::batch::{BatchHeader, HEADER_BYTES, LOG_OVERHEAD_BYTES};

/// Lists the data files in a partition directory, ordered by base offset.
fn list_segments(files: &Files, dir: &Path) -> Result<Vec<(Offset, PathBuf)>, DiskError> {
    let mut segments = Vec::new();
    for entry in files.list(dir).context("list", dir)? {
        if let Some((base, FileKind::Log)) = parse_segment_file(&entry.name) {
            segments.push((base, dir.join(entry.name)));
        }
    }
    segments.compact_sort_by(Ord::cmp);
    Ok(segments)
}

/// Returns whether a sealed segment in `dir` has an offset gap. A crash loses the end of a file or
/// corrupts a batch; only compaction removes batches from between intact ones.
pub(crate) fn was_compacted(files: &Files, dir: &Path) -> Result<bool, DiskError> {
    let mut sealed = list_segments(files, dir)?;
    sealed.pop();
    for (mut next, path) in sealed {
        let file = files.open(&path, OpenMode::Read).context("open", &path)?;
        let mut has_gap = false;
        let stop = skip_batches(&file, |header| {
            has_gap = header.base_offset > next;
            header.base_offset == std::mem::replace(&mut next, header.next_offset())
        });
        match stop.and_then(|stop| Ok(has_gap && is_batch(&file, stop)?)) {
            Ok(false) => {}
            // The recovery tells a bad block from a bad disk.
            Err(error) if ottla_base::env::is_unreadable(&error) => {}
            result => return result.context("read", &path),
        }
    }
    Ok(false)
}

/// Finds a segment in `dir` with a message in format 0 or 1. A downgrade to an old format is
/// visible at the start of the following segment, so only the last segment is read to its end.
pub(crate) fn find_legacy_segment(files: &Files, dir: &Path) -> Result<Option<PathBuf>, DiskError> {
    let mut is_last = true;
    for (_, path) in list_segments(files, dir)?.into_iter().rev() {
        let file = files.open(&path, OpenMode::Read).context("open", &path)?;
        let position =
            if is_last { skip_batches(&file, |_| true).context("read", &path)? } else { 0 };
        if is_legacy_message(&file, position).context("read", &path)? {
            return Ok(Some(path));
        }
        // If the last segment is empty, the previous one must be read to its end too.
        is_last &= position == 0;
    }
    Ok(None)
}

/// Returns the position of the first unparsable header, or of the first one not to be skipped.
pub(super) fn skip_batches(
    file: &File,
    mut should_skip: impl FnMut(&BatchHeader) -> bool,
) -> io::Result<u64> {
    let mut window = FileWindow::new(file);
    let end = file.size_bytes()?;
    let mut position = 0;
    while position < end
        && let Ok(header) = BatchHeader::parse(window.get(position, HEADER_BYTES, end)?)
        && should_skip(&header)
    {
        position += header.size_bytes() as u64;
    }
    Ok(position.min(end))
}

/// Returns whether a complete batch or legacy message with a valid CRC starts at `position`.
pub(crate) fn is_intact(file: &File, position: u64) -> io::Result<bool> {
    Ok(is_batch(file, position)? || is_legacy_message(file, position)?)
}

fn is_batch(file: &File, position: u64) -> io::Result<bool> {
    let mut window = FileWindow::new(file);
    let size_bytes = file.size_bytes()?;
    let Ok(header) = BatchHeader::parse(window.get(position, HEADER_BYTES, size_bytes)?) else {
        return Ok(false);
    };
    let end = position + header.size_bytes() as u64;
    Ok(end <= size_bytes && window.batch_crc(position..end)? == header.crc)
}

/// Returns whether a valid message in format 0 or 1 starts at `position`.
///
/// The length and the magic byte are at the same positions in all formats. The CRC distinguishes a
/// format 0 message from a torn batch that consists of its length followed by zeros.
fn is_legacy_message(file: &File, position: u64) -> io::Result<bool> {
    const LENGTH_AT: usize = 8;
    const MAGIC_AT: usize = 16;
    const LENGTH_MIN: u64 = 14;
    let mut prefix = [0; MAGIC_AT + 1];
    file.read_at(&mut prefix, position)?;
    let mut fields = &prefix[LENGTH_AT..];
    let length = u64::from(fields.get_u32());
    let claimed_crc = fields.get_u32();
    let end = position + LOG_OVERHEAD_BYTES as u64 + length;
    if prefix[MAGIC_AT] >= 2 || length < LENGTH_MIN || end > file.size_bytes()? {
        return Ok(false);
    }
    let mut window = FileWindow::new(file);
    let mut crc = flate2::Crc::new();
    let mut position = position + MAGIC_AT as u64;
    while position < end {
        let chunk = window.get(position, 1, end)?;
        crc.update(chunk);
        position += chunk.len() as u64;
    }
    Ok(crc.sum() == claimed_crc)
}

/// Returns `<segment>.<32 hex digits>-stray`, a name that neither startup nor retention removes.
pub(crate) fn stray_path(context: &LogDirContext, segment: &Path) -> PathBuf {
    segment.with_extension(format!("log.{}-stray", context.random.uuid().simple()))
}

/// Takes a data file out of its log by renaming it. The caller removes its indexes.
pub(crate) fn mark_stray(context: &LogDirContext, segment: &Path) -> Result<(), DiskError> {
    let to = stray_path(context, segment);
    context.files.rename(segment, &to).context("rename", segment)?;
    tracing::error!(to = %to.display(), "segment does not continue its log, marked it stray");
    Ok(())
}

/// Durably copies `segment` from byte `from` to its end, so that it can be truncated there.
pub(crate) fn copy_tail_to_stray(
    context: &LogDirContext,
    segment: &Path,
    from: u64,
) -> Result<(), DiskError> {
    let to = stray_path(context, segment);
    copy_tail(&context.files, segment, from, &to).context("write", &to)?;
    tracing::error!(
        file = %segment.display(), byte = from, to = %to.display(),
        "records after an offset gap, beyond their segment or in a format older than Kafka 0.11 moved to a stray file"
    );
    Ok(())
}

/// Writes the bytes of `segment` from `from` on to the new file `to`, durably and all or nothing.
pub(crate) fn copy_tail(files: &Files, segment: &Path, from: u64, to: &Path) -> io::Result<()> {
    let temporary = segment.with_extension(format!("log{TMP_SUFFIX}"));
    let copy = || {
        // An earlier attempt may have failed to remove its file.
        if_found(files.remove_file(&temporary))?;
        copy_readable(files, segment, from, &temporary)?;
        files.rename(&temporary, to)?;
        to.parent().map_or(Ok(()), |dir| files.sync_dir(dir))
    };
    // The next startup removes the file if that fails too.
    copy().inspect_err(|_| drop(files.remove_file(&temporary)))
}

/// Whether `file` has only zeros from `position` on, as after preallocation or a power loss.
pub(crate) fn is_blank(file: &File, mut position: u64) -> io::Result<bool> {
    let (mut window, end) = (FileWindow::new(file), file.size_bytes()?);
    while position < end {
        let chunk = window.get(position, 1, end)?;
        if chunk.iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
        position += chunk.len() as u64;
    }
    Ok(true)
}

/// Builds a message in format 0 or 1 at offset 3, with `length` bytes after its length field.
#[cfg(any(test, feature = "testing"))]
pub fn legacy_message(magic: u8, length: u32) -> Vec<u8> {
    let mut body = vec![0; length as usize - 4];
    body[0] = magic;
    let mut crc = flate2::Crc::new();
    crc.update(&body);
    [&3_i64.to_be_bytes()[..], &length.to_be_bytes(), &crc.sum().to_be_bytes(), &body].concat()
}
