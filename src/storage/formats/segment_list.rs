//! The list of a log's segments. Each entry is an empty file, such as `.ottla_segment_100_180_4096.tmp`.
//!
//! A name cannot be torn, needs no block, and reaches the disk in order with the renames and removals of
//! the segments beside it. So the list takes no sync of its own, and can shrink on a full disk.
//!
//! The suffix has earlier releases remove the list when they start, so none outlasts their changes.

use std::path::Path;

use super::file_names::TMP_SUFFIX;
use crate::error::{DiskError, IoContext};
use crate::optional_files::remove_if_exists;
use ottla_base::common::Offset;
use ottla_base::env::{Files, OpenMode};

pub const PREFIX: &str = ".ottla_segment_";

/// Says that a segment exists, and how much of it was flushed. It may have more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ListedSegment {
    pub base_offset: Offset,
    /// The end of the offsets that `flushed_bytes` stand for.
    pub flushed_end: Offset,
    pub flushed_bytes: u32,
}

impl ListedSegment {
    pub fn unflushed(base_offset: Offset) -> Self {
        Self { base_offset, flushed_end: base_offset, flushed_bytes: 0 }
    }

    fn file_name(self) -> String {
        let Self { base_offset, flushed_end, flushed_bytes } = self;
        format!("{PREFIX}{base_offset}_{flushed_end}_{flushed_bytes}{TMP_SUFFIX}")
    }

    /// Returns `None` for the name of any other file.
    pub fn parse(name: &str) -> Option<Self> {
        let mut numbers = name.strip_prefix(PREFIX)?.strip_suffix(TMP_SUFFIX)?.split('_');
        let entry = Self {
            base_offset: numbers.next()?.parse().ok()?,
            flushed_end: numbers.next()?.parse().ok()?,
            flushed_bytes: numbers.next()?.parse().ok()?,
        };
        let is_valid = (0..=entry.flushed_end).contains(&entry.base_offset);
        (is_valid && entry.file_name() == name).then_some(entry)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListChange {
    Add(ListedSegment),
    Replace { old: ListedSegment, new: ListedSegment },
    Remove(ListedSegment),
}

impl ListChange {
    /// Makes the change in the partition directory `dir`.
    pub fn write(self, files: &Files, dir: &Path) -> Result<(), DiskError> {
        let path = |entry: ListedSegment| dir.join(entry.file_name());
        match self {
            Self::Add(new) => {
                let created = files.open(&path(new), OpenMode::Create);
                created.map(drop).with_context("create", || path(new))
            }
            Self::Replace { old, new } => {
                files.rename(&path(old), &path(new)).with_context("rename", || path(old))
            }
            Self::Remove(old) => remove_if_exists(files, &path(old)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_keeps_its_name_and_has_only_that_one() {
        let entry = ListedSegment { base_offset: 100, flushed_end: 180, flushed_bytes: 4096 };
        assert_eq!(entry.file_name(), ".ottla_segment_100_180_4096.tmp");
        assert_eq!(ListedSegment::parse(&entry.file_name()), Some(entry));
        for numbers in ["100_180", "100_180_4096_1", "0100_180_4096", "100_99_1", "-1_5_1"] {
            assert_eq!(ListedSegment::parse(&format!("{PREFIX}{numbers}.tmp")), None, "{numbers}");
        }
    }
}
