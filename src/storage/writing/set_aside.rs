//! The records that were cut from the end of a log, in files named `<first offset>.log.….cut`.
//!
//! No replica can be sure that what it cuts was not committed: its high watermark lags the leader's,
//! and after a crash its checkpoint lags too. So every cut is kept, and its cause decides for how
//! long. The file names say all there is to know, so a restart forgets nothing.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;

use super::cut::CutCause;
use super::log::Log;
use super::truncation::DeletedSegments;
use crate::error::{DiskError, IoContext, unless_corrupt};
use crate::formats::file_names::{
    CUT_SUFFIX, FileKind, LogLocation, parse_segment_file, segment_file_name,
};
use crate::optional_files::exists;
use crate::reading::view::{LogView, SegmentView};
use crate::segments::batch_reader::{PositionedHeader, find_batch};
use crate::segments::sealed_segment::SealedSegment;
use crate::segments::segment_files::SegmentFiles;
use crate::startup::foreign_records::copy_tail;
use ottla_base::common::{IntoBTree, Offset};

/// How many unconfirmed cuts a log keeps, and for how long.
const UNCONFIRMED_CUTS_MAX: usize = 16;
pub(crate) const UNCONFIRMED_AGE_MS_MAX: i64 = 7 * 24 * 3_600_000;

/// What the name of a file says between `.log.` and `.cut`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CutLabel {
    /// `<end offset>_<last epoch>`, where the epoch is -1 if there is none.
    Refetch { end_offset: Offset, last_epoch: i32 },
    /// `<time>.committed`. All files of one cut have the same time.
    Committed { time_ms: i64 },
    /// `<time>.unconfirmed`
    Unconfirmed { time_ms: i64 },
}

impl CutLabel {
    fn parse(label: &str) -> Option<Self> {
        Some(match label.split_once(['.', '_'])? {
            (time, "committed") => Self::Committed { time_ms: time.parse().ok()? },
            (time, "unconfirmed") => Self::Unconfirmed { time_ms: time.parse().ok()? },
            (end, epoch) => {
                Self::Refetch { end_offset: end.parse().ok()?, last_epoch: epoch.parse().ok()? }
            }
        })
    }

    fn suffix(self) -> String {
        match self {
            Self::Refetch { end_offset, last_epoch } => {
                format!(".{end_offset}_{last_epoch}{CUT_SUFFIX}")
            }
            Self::Committed { time_ms } => format!(".{time_ms}.committed{CUT_SUFFIX}"),
            Self::Unconfirmed { time_ms } => format!(".{time_ms}.unconfirmed{CUT_SUFFIX}"),
        }
    }

    pub(super) fn time_ms(self) -> Option<i64> {
        match self {
            Self::Refetch { .. } => None,
            Self::Committed { time_ms } | Self::Unconfirmed { time_ms } => Some(time_ms),
        }
    }
}

/// A segment that was cut, or the end of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SetAsideSegment {
    pub base_offset: Offset,
    pub label: CutLabel,
}

impl SetAsideSegment {
    pub(crate) fn is_committed(&self) -> bool {
        matches!(self.label, CutLabel::Committed { .. })
    }

    /// Returns `None` if the file does not belong to such a segment.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let name = name.strip_suffix(CUT_SUFFIX)?;
        let (file, label) = name.split_at(name.match_indices('.').nth(1)?.0);
        Some(Self {
            base_offset: parse_segment_file(file)?.0,
            label: CutLabel::parse(&label[1..])?,
        })
    }
}

/// Cuts whose files are complete, so that they can leave their log's directory without its lock.
pub struct CommittedCuts {
    pub(crate) location: Arc<LogLocation>,
    pub(crate) segments: BTreeSet<SetAsideSegment>,
}

impl Log {
    /// Like [`Log::truncate_to`], but keeps what it cuts.
    ///
    /// # Errors
    /// [`DiskError`]. After a transient one, nothing is cut. Otherwise the log must be reloaded.
    pub(crate) fn set_aside_from(
        &mut self,
        offset: Offset,
        cause: CutCause,
        now_ms: i64,
    ) -> Result<(), DiskError> {
        let (dir, end_offset) = (self.location.dir(), self.end_offset);
        if offset >= end_offset {
            return Ok(());
        }
        if self.dir.files.free_bytes(&dir).is_ok_and(|it| it == 0) {
            return Err(ErrorKind::StorageFull.into()).context("write", &dir);
        }
        let time_ms = self.new_cut_time(now_ms);
        let label = match cause {
            // Each segment gets its own.
            CutCause::Refetch => None,
            CutCause::Committed | CutCause::GivenUp => Some(CutLabel::Committed { time_ms }),
            CutCause::Unconfirmed => Some(CutLabel::Unconfirmed { time_ms }),
            CutCause::Duplicate => unreachable!("its original keeps the records"),
        };
        self.store_cut(offset)?;
        self.unshare_segment_at(offset)?;
        self.set_partial_segment_aside(offset, label)?;
        let files = dir.join(format!("*{}", label.map_or(CUT_SUFFIX.to_owned(), CutLabel::suffix)));
        tracing::warn!(
            files = %files.display(), from = offset, to = end_offset,
            "keeping the records that are cut from a log"
        );
        self.set_segments_aside(offset, label, now_ms).map_err(DiskError::into_fatal)
    }

    fn set_segments_aside(
        &mut self,
        offset: Offset,
        label: Option<CutLabel>,
        now_ms: i64,
    ) -> Result<(), DiskError> {
        self.unlist_segments(offset..)?;
        self.release_preallocation();
        self.begin_cut();
        // The newest goes first, so that a crash leaves a log without a hole.
        while self.active.base_offset() >= offset {
            let (file, base_offset) = (self.active.file.clone(), self.active.base_offset());
            match self.active.size_bytes == 0 && base_offset == self.end_offset {
                true => file.delete_now()?,
                false => {
                    let label = label.unwrap_or(self.refetch_label(self.end_offset));
                    self.set_segment_aside(&file, label)?;
                }
            }
            if base_offset == offset || self.sealed.is_empty() {
                // The new segment takes the old one's name, which must be free after a crash too.
                self.sync_dir()?;
                self.active = self.create_segment(base_offset, now_ms)?;
                break;
            }
            self.reopen_last_sealed(offset, now_ms)?;
        }
        self.truncate_to(offset, now_ms)?;
        self.complete_cut();
        Ok(())
    }

    /// Gives up the files that are no longer needed. The caller removes them.
    pub fn take_obsolete_cuts(&mut self, now_ms: i64) -> DeletedSegments {
        let labels = self.set_aside.iter().map(|it| it.label).into_btree_set();
        let is_obsolete = |it: &SetAsideSegment| match it.label {
            // Only a log that has reached its source's purges can tell them from a loss.
            CutLabel::Refetch { end_offset, .. } => {
                end_offset <= self.start_offset
                    || (end_offset <= self.durable_until()
                        && self.purged_below() <= self.end_offset)
            }
            CutLabel::Committed { .. } => false,
            // Unconfirmed cuts sort last, and by their times.
            CutLabel::Unconfirmed { time_ms } => {
                labels.range(it.label..).nth(UNCONFIRMED_CUTS_MAX).is_some()
                    || now_ms.saturating_sub(time_ms) > UNCONFIRMED_AGE_MS_MAX
            }
        };
        let obsolete = self.set_aside.iter().copied().filter(is_obsolete).into_btree_set();
        self.set_aside.retain(|it| !obsolete.contains(it));
        let mut files = Vec::new();
        for segment in obsolete {
            let file = self.cut_files(segment);
            match segment.label {
                CutLabel::Refetch { end_offset, last_epoch } if end_offset > self.start_offset => {
                    match unless_corrupt(self.lacks_records_of(&file, end_offset, last_epoch)) {
                        Ok(Some(true)) => self.keep_for_good(segment, now_ms),
                        // The file may have been cut for being corrupt.
                        Ok(Some(false) | None) => files.push(file),
                        // The next round looks again.
                        Err(_) => _ = self.set_aside.insert(segment),
                    }
                }
                _ => files.push(file),
            }
        }
        DeletedSegments(files)
    }

    /// Like [`Log::truncate_fully`], for a leader whose log starts at `offset`. What was cut to be
    /// fetched again and lies below that will not come back, and may be the last copy.
    ///
    /// # Errors
    /// [`DiskError`]; the log may then be partly truncated and must be reloaded.
    pub(crate) fn restart_at(&mut self, offset: Offset, now_ms: i64) -> Result<(), DiskError> {
        let label = CutLabel::Unconfirmed { time_ms: self.new_cut_time(now_ms) };
        let is_skipped = |it: &SetAsideSegment| {
            it.label.time_ms().is_none() && (self.end_offset..offset).contains(&it.base_offset)
        };
        for segment in Vec::from_iter(self.set_aside.iter().copied().filter(is_skipped)) {
            let file = self.cut_files(segment);
            self.set_segment_aside(&file, label)?;
            self.set_aside.remove(&segment);
            let file = file.path(FileKind::Log);
            tracing::warn!(file = %file.display(), "keeping cut records that the leader no longer has");
        }
        // A new log's topic id awaits its first flush, which has nothing to do while there are no records.
        if self.end_offset == 0 {
            self.distrust_stored_state();
        }
        self.truncate_fully(offset, now_ms)
    }

    /// Call this before the log is removed, or replaced by a copy. Only committed cuts outlive its
    /// directory, and the records of a refetch that are not back may be on no other disk.
    pub fn keep_unreturned_cuts(&mut self, now_ms: i64) -> Result<(), DiskError> {
        // Their files go with the directory.
        drop(self.take_obsolete_cuts(now_ms));
        let refetched = self.set_aside.iter().copied().filter(|it| it.label.time_ms().is_none());
        for segment in Vec::from_iter(refetched) {
            // Two cuts may begin at the same offset, so each gets its own time.
            let label = CutLabel::Committed { time_ms: self.new_cut_time(now_ms) };
            self.set_segment_aside(&self.cut_files(segment), label)?;
            self.set_aside.remove(&segment);
        }
        Ok(())
    }

    /// Returns `None` if there are none.
    pub fn committed_cuts(&self) -> Option<CommittedCuts> {
        let committed = self.set_aside.iter().copied().filter(SetAsideSegment::is_committed);
        let segments = committed.into_btree_set();
        (!segments.is_empty()).then(|| CommittedCuts { location: self.location.clone(), segments })
    }

    /// Call this when the files of `cuts` have left the log's directory.
    pub fn forget_cuts(&mut self, cuts: &CommittedCuts) {
        if Arc::ptr_eq(&self.location, &cuts.location) {
            self.set_aside.retain(|it| !cuts.segments.contains(it));
        }
    }

    pub(super) fn cut_files(&self, segment: SetAsideSegment) -> Arc<SegmentFiles> {
        let (dir, suffix) = (&self.dir, segment.label.suffix());
        SegmentFiles::new(&dir.files, &self.location, segment.base_offset, &dir.fd_cache, &suffix)
    }

    /// Whether the log has passed the end of `file` without getting its records back.
    fn lacks_records_of(
        &self,
        file: &Arc<SegmentFiles>,
        end_offset: Offset,
        last_epoch: i32,
    ) -> Result<bool, DiskError> {
        let path = file.path(FileKind::Log);
        // The operator may have removed it.
        if !exists(&self.dir.files, &path)? {
            return Ok(false);
        }
        // Records of a later epoch are others, and the gaps of a lossy leader are not only compaction's.
        if self.epoch_before(end_offset) > last_epoch || self.has_lost_records() {
            return Ok(true);
        }
        // A cluster that was restored from a backup can use a leader epoch a second time.
        let size_bytes = self.dir.files.file_size(&path).context("stat", &path)? as u32;
        let from = SealedSegment::new(file.clone(), size_bytes, end_offset)
            .position_before(end_offset - 1);
        let old = find_batch(file, from.unwrap_or(0), size_bytes, end_offset - 1)?;
        let new = self.find_in_segment(end_offset - 1)?;
        let (Some(old), Some((_, new))) = (old.map(|it| it.header), new) else { return Ok(false) };
        let new = new.header;
        // Compaction drops a batch or keeps its offsets, and rewrites it only to change these two.
        let is_rewritten =
            (new.records_count, new.attributes) != (old.records_count, old.attributes);
        let has_same_offsets =
            (new.base_offset, new.last_offset()) == (old.base_offset, old.last_offset());
        let is_back = has_same_offsets && (new.crc == old.crc || is_rewritten);
        Ok(new.base_offset < end_offset && !is_back)
    }

    fn keep_for_good(&mut self, segment: SetAsideSegment, now_ms: i64) {
        let file = self.cut_files(segment);
        let label = CutLabel::Committed { time_ms: self.new_cut_time(now_ms) };
        if let Err(error) = self.set_segment_aside(&file, label) {
            // The next round tries again.
            self.set_aside.insert(segment);
            return tracing::warn!(%error, "a file of cut records keeps its name");
        }
        let file = file.path(FileKind::Log);
        tracing::warn!(file = %file.display(), "keeping cut records that the leader may lack");
    }

    /// The time for a label, which is later than that of any earlier cut.
    pub(super) fn new_cut_time(&self, now_ms: i64) -> i64 {
        let times = self.set_aside.iter().filter_map(|it| it.label.time_ms());
        times.map(|time_ms| time_ms.saturating_add(1)).fold(now_ms, i64::max)
    }

    /// Takes a whole segment out of the log by renaming it.
    pub(super) fn set_segment_aside(
        &mut self,
        file: &SegmentFiles,
        label: CutLabel,
    ) -> Result<(), DiskError> {
        file.change_suffix(&label.suffix())?;
        self.set_aside.insert(SetAsideSegment { base_offset: file.base_offset, label });
        Ok(())
    }

    /// Durably copies `file` from byte `position` on, and returns the name of the copy.
    pub(super) fn set_tail_aside(
        &mut self,
        file: &SegmentFiles,
        position: u64,
        tail: SetAsideSegment,
    ) -> Result<String, DiskError> {
        let name = segment_file_name(tail.base_offset, FileKind::Log) + &tail.label.suffix();
        let (files, from) = (&self.dir.files, file.path(FileKind::Log));
        let to = self.location.file_path(&name);
        let size_bytes = files.file_size(&from).context("stat", &from)?.saturating_sub(position);
        if files.free_bytes(&self.location.dir()).is_ok_and(|free_bytes| free_bytes < size_bytes) {
            return Err(ErrorKind::StorageFull.into()).context("write", &to);
        }
        self.dir
            .fd_cache
            .open_with_eviction(|| copy_tail(files, &from, position, &to))
            .context("write", &to)?;
        self.set_aside.insert(tail);
        Ok(name)
    }

    /// Copies what a cut at `offset` takes of the segment that it does not take whole.
    fn set_partial_segment_aside(
        &mut self,
        offset: Offset,
        label: Option<CutLabel>,
    ) -> Result<(), DiskError> {
        // A whole segment is cut without reading it, since it may be cut for being corrupt.
        if self.segment_base_for(offset) >= offset {
            return Ok(());
        }
        let Some((segment, first)) = self.find_in_segment(offset)? else { return Ok(()) };
        let label = label.unwrap_or(self.refetch_label(segment.next_base_offset));
        let tail = SetAsideSegment { base_offset: first.header.base_offset, label };
        self.set_tail_aside(&segment.file, first.position.into(), tail).map(drop)
    }

    /// The segment that holds `offset`, and its first batch that does not end before that.
    pub(super) fn find_in_segment(
        &self,
        offset: Offset,
    ) -> Result<Option<(SealedSegment, PositionedHeader)>, DiskError> {
        let view = LogView::new(self);
        let SegmentView { file, size_bytes, next_base_offset, sealed } =
            view.segment(view.segment_index(offset));
        let from = match sealed {
            Some(sealed) => sealed.position_before(offset)?,
            None => self.active.position_before(offset),
        };
        let batch = find_batch(file, from, size_bytes, offset)?;
        Ok(batch
            .map(|batch| (SealedSegment::new(file.clone(), size_bytes, next_base_offset), batch)))
    }

    fn refetch_label(&self, end_offset: Offset) -> CutLabel {
        CutLabel::Refetch { end_offset, last_epoch: self.epoch_before(end_offset) }
    }

    fn epoch_before(&self, offset: Offset) -> i32 {
        self.epoch_for_offset(offset - 1).map_or(-1, |epoch| epoch.0)
    }
}
