//! What the source's response means for the copy of one partition. Nothing here does I/O.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use uuid::Uuid;

use super::progress::print_warning;
use ottla_base::common::{Offset, TopicPartition, lock};
use ottla_protocol::batch::{LegacyMessage, batches};
use ottla_protocol::messages::ottla_mirror::{MirrorAppend, MirrorResult};

/// A running tool is always a moment behind, so a topic that keeps its tombstones for no time at all
/// could otherwise never be copied.
const RUNNING_DELAY_MS_MIN: i64 = 10_000;
const EVICTION_PATIENCE: Duration = Duration::from_secs(30);

pub const ALL_OFFSETS: Range<Offset> = 0..Offset::MAX;

/// One closed partition. It outlives the fetchers, which come and go with the leaders.
pub struct PartitionCopy {
    pub name: TopicPartition,
    pub topic_id: Uuid,
    pub wanted: Range<Offset>,
    progress: Mutex<Progress>,
}

#[derive(Default)]
pub struct Progress {
    /// The offsets that the target has committed.
    pub copied: Option<Range<Offset>>,
    /// It is known only while the source confirms that its log continues the copy.
    pub source_end: Option<Offset>,
    pub source_epoch: i32,
    pub failure: Option<String>,
    /// `delete.retention.ms`, if the topic is compacted.
    pub tombstone_retention_ms: Option<i64>,
    pub is_tiered: bool,
    /// Since when the target has had no room for the next records.
    pub full_since: Option<Instant>,
    /// When the source last had no record that the copy now lacks.
    pub synced_ms: i64,
    has_synced_in_this_run: bool,
    /// An end of the source, and when it was seen.
    goal: Option<(Offset, i64)>,
    /// The end of a copy that the source does not continue. Without a new epoch or topic id, no fetch
    /// would show that once the source has grown again.
    diverged_end: Option<Offset>,
}

impl Progress {
    pub fn lag(&self) -> Option<i64> {
        Some((self.source_end? - self.copied.as_ref()?.end).max(0))
    }

    /// Whether a full disk may yet get room from evictions, so that it is no failure.
    pub fn awaits_eviction(&mut self) -> bool {
        self.is_tiered
            && self.full_since.get_or_insert_with(Instant::now).elapsed() < EVICTION_PATIENCE
    }

    fn note_synced(&mut self, time_ms: i64) {
        self.synced_ms = self.synced_ms.max(time_ms);
        self.has_synced_in_this_run = true;
    }

    fn may_have_missed_tombstones(&self, now_ms: i64) -> bool {
        let delay_ms_min = if self.has_synced_in_this_run { RUNNING_DELAY_MS_MIN } else { 0 };
        self.tombstone_retention_ms.is_some_and(|ms| now_ms - self.synced_ms > ms.max(delay_ms_min))
    }
}

impl PartitionCopy {
    pub fn new(name: TopicPartition, topic_id: Uuid, wanted: Range<Offset>) -> Self {
        Self { name, topic_id, wanted, progress: Mutex::default() }
    }

    pub fn progress(&self) -> MutexGuard<'_, Progress> {
        lock(&self.progress)
    }

    pub fn fail(&self, reason: String) {
        let mut progress = self.progress();
        if progress.failure.as_ref() != Some(&reason) {
            print_warning(format!("{} FAILED: {reason}", self.name));
        }
        progress.failure = Some(reason);
        progress.source_end = None;
    }
}

/// Whether records that the source lacks may be set aside.
#[derive(Clone, Copy, PartialEq)]
pub enum Divergence {
    Fail,
    Truncate,
}

/// A fetcher's place in one partition.
pub struct Cursor {
    pub copy: Arc<PartitionCopy>,
    pub source_epoch: i32,
    /// Where the target's log ends.
    pub position: MirrorResult,
    /// The source's log, as of a response without an error.
    pub source: Option<Range<Offset>>,
}

/// The next request to the target, or why the copy cannot be equal.
pub type Step = Result<MirrorAppend, String>;

impl Cursor {
    pub fn new(copy: Arc<PartitionCopy>, source_epoch: i32) -> Self {
        Self { copy, source_epoch, position: MirrorResult::default(), source: None }
    }

    pub fn is_empty(&self) -> bool {
        self.position.start_offset == self.position.end_offset
    }

    pub fn is_complete(&self) -> bool {
        self.source.is_some() && self.position.end_offset >= self.copy.wanted.end
    }

    /// An append without records, which is answered with the log's end.
    pub fn report(&self) -> MirrorAppend {
        let source = self.source.clone().unwrap_or(-1..-1);
        MirrorAppend {
            topic_id: self.copy.topic_id,
            index: self.copy.name.partition,
            end_offset: self.position.end_offset,
            last_epoch: self.position.last_epoch,
            source_start: source.start,
            source_end: source.end,
            failure: self.copy.progress().failure.as_deref().map(Into::into),
            ..MirrorAppend::default()
        }
    }

    pub fn forget_source(&mut self) {
        self.source = None;
        self.copy.progress().source_end = None;
    }

    /// `fetch_ms` is when the last fetch began.
    pub fn move_to(&mut self, position: MirrorResult, fetch_ms: i64) {
        if position.end_offset != self.position.end_offset {
            self.copy.progress().full_since = None;
        }
        self.position = position;
        let MirrorResult { start_offset, high_watermark, .. } = self.position;
        let mut progress = self.copy.progress();
        progress.diverged_end.take_if(|end| *end != self.position.end_offset);
        progress.copied = (high_watermark >= 0).then_some(start_offset..high_watermark);
        let Some(source) = &self.source else { return };
        progress.source_end =
            Some(if self.copy.wanted == ALL_OFFSETS { source.end } else { self.copy.wanted.end });
        progress.failure = None;
        if let Some((_, time_ms)) = progress.goal.take_if(|goal| goal.0 <= high_watermark) {
            progress.note_synced(time_ms);
        }
        if source.end <= high_watermark {
            progress.note_synced(fetch_ms);
        }
        progress.goal.get_or_insert((source.end, fetch_ms));
    }

    /// The source's log continues the copy with `bytes`, of which the last batch may be cut off.
    pub fn take_records(&mut self, source: Range<Offset>, bytes: &Bytes, now_ms: i64) -> Step {
        let mut next_offset = self.position.end_offset;
        if self.copy.progress().diverged_end == Some(next_offset) {
            return self.diverge(-1, next_offset, Divergence::Fail);
        }
        if LegacyMessage::is_next(bytes) {
            return Err(format!(
                "The records at offset {next_offset} have message format 0 or 1, which Ottla cannot store."
            ));
        }
        if let Some(Err(error)) = batches(bytes).next() {
            return Err(format!("The source's batch at offset {next_offset} is corrupt: {error}."));
        }
        let (mut size_bytes, mut has_gap) = (0, false);
        for (header, _) in batches(bytes).flatten() {
            if next_offset >= self.copy.wanted.end {
                break;
            }
            has_gap |= header.base_offset > next_offset
                || header.records_count <= header.last_offset_delta;
            next_offset = header.next_offset();
            size_bytes += header.size_bytes();
        }
        if self.is_empty() {
            self.copy.progress().note_synced(now_ms);
        }
        if has_gap && self.copy.progress().may_have_missed_tombstones(now_ms) {
            return Err(
                "The copy has been behind for longer than delete.retention.ms, so it may have \
                missed tombstones or markers. Delete the topic on the target to copy it again."
                    .to_owned(),
            );
        }
        self.source = Some(source);
        Ok(self.report().with_batches(bytes.slice(..size_bytes)))
    }

    /// The source's `epoch` ends at `offset`, before the copy does. An epoch of -1 stands for its log.
    pub fn diverge(&self, epoch: i32, offset: Offset, policy: Divergence) -> Step {
        let end = self.position.end_offset;
        if policy == Divergence::Fail {
            self.copy.progress().diverged_end = Some(end);
            return Err(format!(
                "The source was truncated, and lacks records that the copy has before offset {end}. \
                 --follow --truncate sets them aside and goes on."
            ));
        }
        Ok(self.report().with_cut_epoch(epoch).with_cut_offset(offset))
    }

    /// The source has only the offsets of `source`, and has refused the copy's end.
    pub fn leave_range(&self, source: Range<Offset>, policy: Divergence) -> Step {
        let MirrorResult { start_offset, end_offset, last_epoch, .. } = self.position;
        if end_offset > source.end {
            return self.diverge(-1, source.end, policy);
        }
        if end_offset >= source.start {
            // A source cannot compare an epoch that it has not reached, such as that of records
            // which were written here.
            return match last_epoch > self.source_epoch {
                true => self.diverge(self.source_epoch, end_offset, policy),
                false => Ok(self.report()),
            };
        }
        if end_offset > 0 || self.copy.progress().has_synced_in_this_run {
            print_warning(format!(
                "{}: The source has deleted the offsets {end_offset} to {} before they were copied. The copy goes on at {}.",
                self.copy.name,
                source.start - 1,
                source.start
            ));
        }
        // The source can no longer tell whether it ever had these records.
        if policy == Divergence::Truncate && !self.is_empty() {
            return self.diverge(-1, start_offset, policy);
        }
        Ok(self.report().with_restart_offset(source.start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recreated_topic_without_an_id_does_not_continue_the_copy_once_it_has_grown() {
        let copy =
            Arc::new(PartitionCopy::new(TopicPartition::new("t", 0), Uuid::nil(), ALL_OFFSETS));
        let cursor_at = |end_offset| {
            let mut cursor = Cursor::new(copy.clone(), 0);
            cursor.move_to(MirrorResult::default().with_end_offset(end_offset), 0);
            cursor
        };
        let reason = cursor_at(5).leave_range(0..2, Divergence::Fail).unwrap_err();
        assert_eq!(cursor_at(5).take_records(0..9, &Bytes::new(), 0), Err(reason));
        assert!(cursor_at(0).take_records(0..9, &Bytes::new(), 0).is_ok(), "a cut copy goes on");
    }
}
