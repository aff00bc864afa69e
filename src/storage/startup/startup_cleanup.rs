//! Completing or rolling back interrupted file operations in a partition directory at startup.
//!
//! The rules follow Kafka's suffixes. `.cleaned`, `.deleted` and `.tmp` files are removed. A
//! `.swap` segment replaces the segments it covers, but only if all its files have that suffix:
//! they are renamed one by one, so a remaining `.cleaned` file means the swap had not begun.

use std::collections::BTreeSet;
use std::path::Path;

use super::foreign_records::skip_batches;
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::{
    CLEANED_SUFFIX, DELETED_SUFFIX, DELETION_MARK_PREFIX, EPOCH_CHECKPOINT, FileKind, SWAP_SUFFIX,
    TMP_SUFFIX, parse_segment_file, segment_file_name,
};
use crate::formats::segment_list::ListedSegment;
use crate::optional_files::remove_if_exists;
use crate::writing::set_aside::SetAsideSegment;
use ottla_base::common::{CompactSort, IntoBTree, Offset};
use ottla_base::env::{Dir, DirEntry, Files, OpenMode};

/// The contents of a partition directory, ordered by offset.
#[derive(Debug, Default)]
pub(crate) struct PartitionDirListing {
    pub segments: Vec<FoundSegment>,
    /// The offsets of the producer snapshots.
    pub snapshots: BTreeSet<Offset>,
    pub has_epoch_checkpoint: bool,
    pub set_aside: BTreeSet<SetAsideSegment>,
    /// The segments that the log should have.
    pub segment_list: Vec<ListedSegment>,
}

/// A segment whose data file exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FoundSegment {
    pub base_offset: Offset,
    pub size_bytes: u32,
    /// Both the offset index and the time index exist.
    pub is_indexed: bool,
}

/// Cleans up `dir`, whose entries are `listed` by name, and describes the remaining files.
///
/// # Errors
/// [`DiskError`] if a file operation fails.
pub(crate) fn clean_up_and_list(
    files: &Files,
    partition_dir: &Dir,
    listed: Vec<DirEntry>,
    written_by_kafka: bool,
) -> Result<PartitionDirListing, DiskError> {
    let dir = partition_dir.path();
    let mut names = remove_obsolete_files(files, dir, listed, written_by_kafka)?;
    if names.iter().any(|name| name.ends_with(SWAP_SUFFIX)) {
        finish_swaps(files, dir, &mut names)?;
    }
    // Offsets have a fixed width, so the order of the names is theirs too.
    let segment_files = Vec::from_iter(names.iter().filter_map(|name| parse_segment_file(name)));
    let has_epoch_checkpoint = names.iter().any(|name| name == EPOCH_CHECKPOINT);
    let set_aside = names.iter().filter_map(|name| SetAsideSegment::parse(name)).into_btree_set();
    let mut segment_list = Vec::from_iter(names.iter().filter_map(|it| ListedSegment::parse(it)));
    segment_list.compact_sort_by(Ord::cmp);
    let mut listing =
        PartitionDirListing { has_epoch_checkpoint, set_aside, segment_list, ..Default::default() };
    let newest_snapshot = segment_files.iter().rfind(|(_, kind)| *kind == FileKind::Snapshot);
    let newest_snapshot = newest_snapshot.map(|(base_offset, _)| *base_offset);
    for segment in segment_files.chunk_by(|a, b| a.0 == b.0) {
        let (base_offset, _) = segment[0];
        let has = |kind| segment.contains(&(base_offset, kind));
        let has_data = has(FileKind::Log);
        if has(FileKind::Snapshot) && (has_data || newest_snapshot == Some(base_offset)) {
            listing.snapshots.insert(base_offset);
        }
        if has_data {
            let is_indexed = has(FileKind::OffsetIndex) && has(FileKind::TimeIndex);
            let size_bytes = read_segment_size(partition_dir, base_offset)?;
            listing.segments.push(FoundSegment { base_offset, size_bytes, is_indexed });
            continue;
        }
        // Without a data file these are orphans. Only the newest snapshot is still useful.
        for &(_, kind) in segment {
            if kind != FileKind::Snapshot || newest_snapshot != Some(base_offset) {
                remove_if_exists(files, &dir.join(segment_file_name(base_offset, kind)))?;
            }
        }
    }
    Ok(listing)
}

fn read_segment_size(dir: &Dir, base_offset: Offset) -> Result<u32, DiskError> {
    let name = segment_file_name(base_offset, FileKind::Log);
    let path = || dir.path().join(&name);
    let size_bytes = dir.file_size(&name).with_context("stat", path)?;
    u32::try_from(size_bytes).map_err(|_| DiskError::corrupt(&path(), "larger than a segment"))
}

/// Removes temporary and deleted files and incomplete swaps. Returns the names of the other files.
fn remove_obsolete_files(
    files: &Files,
    dir: &Path,
    mut listed: Vec<DirEntry>,
    written_by_kafka: bool,
) -> Result<Vec<String>, DiskError> {
    let base_offset = |name: &str, suffix: &str| {
        name.strip_suffix(suffix).and_then(parse_segment_file).map(|(offset, _)| offset)
    };
    let cleaned =
        listed.iter().filter_map(|entry| base_offset(&entry.name, CLEANED_SUFFIX)).into_btree_set();
    let is_incomplete_swap = |name: &str| {
        base_offset(name, SWAP_SUFFIX).is_some_and(|swap| match written_by_kafka {
            // Kafka swaps in several segments at once, and renames the first one last.
            true => cleaned.first().is_some_and(|first| swap >= *first),
            // The `.cleaned` file of another segment was left by an earlier pass that failed.
            false => cleaned.contains(&swap),
        })
    };
    let is_obsolete = |name: &str| {
        let is_temporary = name.ends_with(TMP_SUFFIX) && ListedSegment::parse(name).is_none();
        is_temporary
            || [CLEANED_SUFFIX, DELETED_SUFFIX].iter().any(|it| name.ends_with(it))
            || name.starts_with(DELETION_MARK_PREFIX)
    };
    let mut names = Vec::with_capacity(listed.len());
    // `.cleaned` files are removed last: they are the evidence that the swap had not begun.
    listed.compact_sort_by_key(|entry| entry.name.ends_with(CLEANED_SUFFIX));
    for entry in listed.into_iter().filter(|entry| !entry.is_dir) {
        if is_obsolete(&entry.name) || is_incomplete_swap(&entry.name) {
            match remove_if_exists(files, &dir.join(&entry.name)) {
                Err(error) if error.is_denied() && entry.name.ends_with(DELETED_SUFFIX) => {
                    tracing::warn!(%error, "a deleted segment's file stays until the next startup");
                }
                result => result?,
            }
        } else {
            names.push(entry.name);
        }
    }
    Ok(names)
}

/// Renames `.swap` files into place. The segments they cover are removed first, so that the
/// procedure can simply be repeated after another crash.
fn finish_swaps(files: &Files, dir: &Path, names: &mut Vec<String>) -> Result<(), DiskError> {
    let stems = names.iter().filter_map(|name| name.strip_suffix(SWAP_SUFFIX));
    let swapped =
        Vec::from_iter(stems.filter(|it| parse_segment_file(it).is_some()).map(str::to_owned));
    for name in &swapped {
        let Some((base_offset, FileKind::Log)) = parse_segment_file(name) else { continue };
        let next = read_next_offset(files, &dir.join(format!("{name}{SWAP_SUFFIX}")), base_offset)?;
        for old in names.iter().filter(|old| !old.ends_with(SWAP_SUFFIX)) {
            let is_covered = |(offset, kind)| {
                offset >= base_offset && offset < next && kind != FileKind::Snapshot
            };
            if parse_segment_file(old).is_some_and(is_covered) {
                remove_if_exists(files, &dir.join(old))?;
            }
        }
    }
    // Data files go first. Once they are in place, a repeat after a crash removes nothing more.
    let is_data = |name: &&String| matches!(parse_segment_file(name), Some((_, FileKind::Log)));
    let (data, others): (Vec<_>, Vec<_>) = swapped.iter().partition(is_data);
    for name in data.into_iter().chain(others) {
        let (from, to) = (dir.join(format!("{name}{SWAP_SUFFIX}")), dir.join(name));
        files.rename(&from, &to).context("rename", &from)?;
    }
    let list = files.list(dir).context("list", dir)?;
    *names = list.into_iter().filter(|entry| !entry.is_dir).map(|entry| entry.name).collect();
    Ok(())
}

/// Returns the offset after the last batch of a `.swap` segment.
fn read_next_offset(files: &Files, path: &Path, base_offset: Offset) -> Result<Offset, DiskError> {
    let file = files.open(path, OpenMode::Read).context("open", path)?;
    let mut next = base_offset + 1;
    let skipping = skip_batches(&file, |header| {
        next = header.next_offset();
        true
    });
    skipping.context("read", path)?;
    Ok(next)
}
