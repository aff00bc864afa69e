//! Checking a whole segment as it is on the disk, in steps and without the partition lock.
//!
//! After a bad batch the check goes on where that batch's length or the offset index leads to an
//! intact one. It never searches the bytes, because a record's value may itself be a batch.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::Arc;

use super::gaps::GapMeaning;
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::{FileKind, LogLocation};
use crate::formats::index::{ActiveIndex, OffsetEntry};
use crate::reading::view::LogView;
use crate::segments::batch_reader::FileWindow;
use crate::segments::segment_files::SegmentFiles;
use crate::writing::leader_epochs::LeaderEpochs;
use crate::writing::log::{Log, LogDirContext};
use ottla_base::common::Offset;
use ottla_base::env::{OpenMode, is_unreadable};
use ottla_protocol::batch::{BatchHeader, HEADER_BYTES};

/// After this many bad ranges, the rest of the segment counts as one more.
const RANGES_MAX: usize = 256;
const GROWTH_PAUSE_MS_MAX: i64 = 60_000;

/// Bytes that are no intact batches, and the offsets that belong there. Either can be empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct BadRange {
    pub bytes: Range<u32>,
    pub offsets: Range<Offset>,
    /// The bytes are one batch that begins at the first offset, and compaction took the others.
    pub is_one_batch: bool,
}

/// A place between two batches.
#[derive(Debug, Clone, Copy)]
struct Boundary {
    position: u32,
    offset: Offset,
}

/// The check of one segment, up to the size that it had at the beginning.
pub struct SegmentCheck {
    dir: Arc<LogDirContext>,
    location: Arc<LogLocation>,
    truncation_count: u32,
    pub(super) file: Arc<SegmentFiles>,
    start_offset: Offset,
    gap_meaning: GapMeaning,
    /// Empty unless the log was never compacted. Another may be Kafka's, whose epochs can be inexact.
    epochs: LeaderEpochs,
    checked: Boundary,
    end: Boundary,
    /// The place before the last batch, if that batch followed a gap. No CRC covers its offset.
    before_unconfirmed: Option<Boundary>,
    pub(super) bad_ranges: Vec<BadRange>,
    is_done: bool,
    /// If the segment was written at this time or later, it is likely to be appended to again.
    growing_since_ms: Option<i64>,
}

impl Log {
    /// Begins a check of the segment at `base_offset`, if there is one.
    pub fn check_segment(&self, base_offset: Offset) -> Option<SegmentCheck> {
        let view = LogView::new(self);
        let segment = view.segment(view.segment_index(base_offset));
        (segment.file.base_offset == base_offset).then(|| SegmentCheck {
            dir: self.dir().clone(),
            location: self.location().clone(),
            truncation_count: self.truncation_count(),
            file: segment.file.clone(),
            start_offset: self.start_offset(),
            gap_meaning: self.gap_meaning(),
            epochs: if self.is_never_compacted() {
                self.epochs().clone()
            } else {
                Default::default()
            },
            checked: Boundary { position: 0, offset: base_offset },
            end: Boundary { position: segment.size_bytes, offset: segment.next_base_offset },
            before_unconfirmed: None,
            bad_ranges: Vec::new(),
            is_done: false,
            growing_since_ms: None,
        })
    }

    /// Like [`Self::check_segment`], but a segment that is growing is read through the page cache.
    /// A direct read keeps its file locked while it waits for the disk, so appends would wait too.
    pub fn scan_segment(&self, base_offset: Offset, now_ms: i64) -> Option<SegmentCheck> {
        let is_active = base_offset == self.active_base_offset();
        let growing_since_ms = is_active.then_some(now_ms - GROWTH_PAUSE_MS_MAX);
        Some(SegmentCheck { growing_since_ms, ..self.check_segment(base_offset)? })
    }

    /// The base offsets of the segments in which a read or a check has met corruption.
    pub fn corrupt_segments(&self) -> Vec<Offset> {
        let files = self.sealed().iter().map(|segment| &segment.file).chain([&self.active().file]);
        files.filter(|file| file.is_corrupt()).map(|file| file.base_offset).collect()
    }

    /// The base offsets of the corrupt segments whose last records are missing.
    pub fn segments_with_missing_end(&self) -> Vec<Offset> {
        let corrupt = self.sealed().iter().filter(|segment| segment.file.is_corrupt());
        let short = corrupt.filter(|it| it.end_offset().is_ok_and(|end| end < it.next_base_offset));
        short.map(|segment| segment.base_offset()).collect()
    }
}

impl SegmentCheck {
    /// Whether the segment is still in its log as it was. If not, the check says nothing.
    pub fn is_current(&self) -> bool {
        self.file.is_in_log()
            && !self.location.is_deleted()
            && self.location.truncation_count() == self.truncation_count
    }

    pub fn is_done(&self) -> bool {
        self.is_done
    }

    pub fn is_damaged(&self) -> bool {
        !self.bad_ranges.is_empty()
    }

    /// The first run of offsets from `start_offset` on that another replica has to supply.
    pub fn first_missing(&self, start_offset: Offset) -> Option<Range<Offset>> {
        let ranges = self.bad_ranges.iter();
        let mut missing = ranges.map(|it| it.offsets.start.max(start_offset)..it.offsets.end);
        missing.find(|offsets| !offsets.is_empty())
    }

    /// Checks about `bytes_max` more, and returns how many bytes it was. The last step marks the
    /// segment as corrupt, or removes that mark.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails for another reason than lost or unreadable bytes.
    pub fn step(&mut self, bytes_max: u32) -> Result<u32, DiskError> {
        let (path, from) = (self.file.path(FileKind::Log), self.checked.position);
        let open = || match self.reads_page_cache() {
            true => self.dir.files.open(&path, OpenMode::Read),
            false => self.dir.files.open_uncached(&path),
        };
        match self.dir.fd_cache.open_with_eviction(open) {
            Err(error) if error.kind() == ErrorKind::NotFound => self.skip_to(self.end, None),
            opened => {
                let handle = opened.context("open", &path)?;
                let mut window = FileWindow::uncached(&handle);
                let until = self.end.position.min(from.saturating_add(bytes_max));
                while self.checked.position < until {
                    self.check_batch(&mut window).context("read", &path)?;
                }
            }
        }
        self.is_done = self.checked.position >= self.end.position || !self.is_current();
        if self.is_done && self.is_current() {
            self.conclude();
        }
        Ok(self.checked.position.saturating_sub(from))
    }

    /// The page cache may have intact what is corrupt on the disk, so it must not remove a mark.
    pub(super) fn reads_page_cache(&self) -> bool {
        self.growing_since_ms.filter(|_| !self.file.is_corrupt()).is_some_and(|since_ms| {
            let modified_ms = self.dir.files.modified_ms(&self.file.path(FileKind::Log));
            modified_ms.is_ok_and(|it| it >= Some(since_ms))
        })
    }

    fn check_batch(&mut self, window: &mut FileWindow<'_>) -> io::Result<()> {
        let at = self.checked;
        let header = self.read_header(window, at.position)?;
        let intact = self.filter_intact(window, at.position, header)?;
        if let Some(header) = intact
            && header.base_offset >= at.offset
            && self.accept_gap_until(header.base_offset)
        {
            self.before_unconfirmed = (header.base_offset > at.offset).then_some(at);
            let position = at.position + header.size_bytes() as u32;
            self.checked = Boundary { position, offset: header.next_offset() };
            return Ok(());
        }
        if intact.is_some() {
            // Of two batches that overlap, either may have the wrong offset.
            self.checked = self.before_unconfirmed.unwrap_or(at);
        }
        let next = self.find_next_batch(window, at.position, header)?;
        let is_framed = |header: &BatchHeader| {
            intact.is_none() && header.size_bytes() == (next.position - at.position) as usize
        };
        self.skip_to(next, header.filter(is_framed).map(|header| header.base_offset));
        Ok(())
    }

    /// Returns whether the offsets between the checked batches and `offset` may be missing.
    fn accept_gap_until(&self, offset: Offset) -> bool {
        let gap = self.checked.offset.max(self.start_offset)..offset;
        gap.is_empty()
            || (self.gap_meaning != GapMeaning::Damage
                && self.gap_meaning.judge(&self.file, gap).is_ok())
    }

    /// Finds an intact batch after the bad one at `position`, or else the end of the segment.
    fn find_next_batch(
        &self,
        window: &mut FileWindow<'_>,
        position: u32,
        bad: Option<BatchHeader>,
    ) -> io::Result<Boundary> {
        if self.bad_ranges.len() >= RANGES_MAX {
            return Ok(self.end);
        }
        let first_bad = self.checked.offset;
        if let Some(bad) = bad {
            let position = position.saturating_add(bad.size_bytes() as u32);
            // Without compaction both fields give the number of offsets, and one may be the bad one.
            let counts = [i64::from(bad.last_offset_delta) + 1, bad.records_count.into()];
            let is_next = |offset: &Offset| match self.gap_meaning {
                GapMeaning::Damage => *offset > first_bad && counts.contains(&(offset - first_bad)),
                GapMeaning::Unknown | GapMeaning::Compaction => *offset > first_bad,
            };
            let next = self.read_intact(window, position)?.map(|next| next.base_offset);
            if let Some(offset) = next.filter(is_next) {
                return Ok(Boundary { position, offset });
            }
        }
        let index = self.dir.files.read(&self.file.path(FileKind::OffsetIndex)).unwrap_or_default();
        let index = ActiveIndex::<OffsetEntry>::decode(&index).unwrap_or_else(ActiveIndex::empty);
        for entry in index.entries().iter().filter(|entry| entry.position > position) {
            if let Some(next) = self.read_intact(window, entry.position)?
                && next.last_offset() == self.file.base_offset + i64::from(entry.relative_offset)
                && next.base_offset >= first_bad
            {
                return Ok(Boundary { position: entry.position, offset: next.base_offset });
            }
        }
        Ok(self.end)
    }

    /// Records what lies before `next` as bad. If that is one batch, `base_offset` is its header's.
    fn skip_to(&mut self, next: Boundary, base_offset: Option<Offset>) {
        let offsets = self.checked.offset..next.offset;
        let base_offset =
            base_offset.filter(|it| self.gap_meaning != GapMeaning::Damage && offsets.contains(it));
        self.bad_ranges.push(BadRange {
            bytes: self.checked.position..next.position,
            offsets: base_offset.unwrap_or(offsets.start)..offsets.end,
            is_one_batch: base_offset.is_some(),
        });
        (self.checked, self.before_unconfirmed) = (next, None);
    }

    fn conclude(&mut self) {
        if !self.accept_gap_until(self.end.offset) {
            self.skip_to(self.end, None);
        }
        let Some(BadRange { bytes, offsets, .. }) = self.bad_ranges.first() else {
            return self.file.clear_corruption();
        };
        let (position, first, last) = (bytes.start, offsets.start, offsets.end - 1);
        let reason =
            format!("at byte {position}, the offsets {first} to {last} are bad or missing");
        self.file.mark_corrupt(reason);
        self.file.verified.truncate(0, self.file.base_offset);
    }

    fn read_intact(
        &self,
        window: &mut FileWindow<'_>,
        position: u32,
    ) -> io::Result<Option<BatchHeader>> {
        let header = self.read_header(window, position)?;
        self.filter_intact(window, position, header)
    }

    fn read_header(
        &self,
        window: &mut FileWindow<'_>,
        position: u32,
    ) -> io::Result<Option<BatchHeader>> {
        if position >= self.end.position {
            return Ok(None);
        }
        let bytes = window.get(position.into(), HEADER_BYTES, self.end.position.into());
        Ok(unless_lost(bytes)?.and_then(|bytes| BatchHeader::parse(bytes).ok()))
    }

    /// Returns `header` if its batch lies within the segment, and has the right epoch and CRC.
    fn filter_intact(
        &self,
        window: &mut FileWindow<'_>,
        position: u32,
        header: Option<BatchHeader>,
    ) -> io::Result<Option<BatchHeader>> {
        let Some(header) = header else { return Ok(None) };
        let bytes = u64::from(position)..u64::from(position) + header.size_bytes() as u64;
        let offsets = self.file.base_offset..self.end.offset;
        let is_inside = bytes.end <= self.end.position.into()
            && header.last_offset_delta >= 0
            && offsets.contains(&header.base_offset)
            && offsets.contains(&header.last_offset());
        let epoch = self.epochs.epoch_for_offset(header.last_offset());
        let is_intact = is_inside
            && epoch.is_none_or(|epoch| epoch == header.leader_epoch)
            && unless_lost(window.batch_crc(bytes))? == Some(header.crc);
        Ok(is_intact.then_some(header))
    }
}

/// Turns a read of bytes that the file no longer has, or that the disk cannot read, into `None`.
fn unless_lost<T>(read: io::Result<T>) -> io::Result<Option<T>> {
    match read {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
        Err(error) if is_unreadable(&error) => Ok(None),
        read => read.map(Some),
    }
}
