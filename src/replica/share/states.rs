//! The states of a share partition's records, as ranges of offsets. It has no clock and does no I/O.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::acknowledge::{AcknowledgeType, Acknowledgement};
use super::error::AcknowledgementError;
use ottla_base::common::{Offset, millis};
use ottla_base::env::Instant;
use ottla_config::ShareSettings;
use ottla_protocol::records::share_state::{ShareState, StateBatch};

/// How far an acquisition is rounded up to the end of a stored batch, which may have millions of
/// records. Each could become a range of its own.
const ROUNDING_MAX: i64 = 20_000;

#[derive(Debug, Clone, PartialEq, Eq)]
enum RecordState {
    Available,
    Acquired { member_id: Arc<str>, deadline: Instant },
    Acknowledged,
    Archiving(DeadLetterCause),
    Archived,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DeadLetterCause {
    Rejection,
    DeliveryLimit,
}

#[derive(Debug, Clone)]
struct RecordRange {
    offsets: Range<Offset>,
    state: RecordState,
    delivery_count: i16,
    /// The offsets that were first delivered together with these. Redeliveries keep to them.
    delivery: Range<Offset>,
    /// The share coordinator has not been sent the last change.
    is_dirty: bool,
}

impl RecordRange {
    fn new(offsets: Range<Offset>) -> Self {
        let (state, delivery) = (RecordState::Available, offsets.clone());
        Self { offsets, state, delivery_count: 0, delivery, is_dirty: false }
    }

    fn count(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }

    fn is_available(&self) -> bool {
        matches!(self.state, RecordState::Available)
    }

    fn is_finished(&self) -> bool {
        matches!(self.state, RecordState::Acknowledged | RecordState::Archived)
    }

    fn is_held_by(&self, member: &str) -> bool {
        matches!(&self.state, RecordState::Acquired { member_id, .. } if **member_id == *member)
    }

    fn deadline(&self) -> Option<Instant> {
        let RecordState::Acquired { deadline, .. } = self.state else { return None };
        Some(deadline)
    }

    fn change_to(&mut self, state: RecordState) {
        (self.state, self.is_dirty) = (state, true);
    }

    fn release(&mut self, settings: &ShareSettings) {
        match i32::from(self.delivery_count) < settings.delivery_count_limit {
            true => self.change_to(RecordState::Available),
            false => self.give_up(DeadLetterCause::DeliveryLimit, settings),
        }
    }

    fn give_up(&mut self, cause: DeadLetterCause, settings: &ShareSettings) {
        self.change_to(match settings.dead_letter_topic {
            Some(_) => RecordState::Archiving(cause),
            None => RecordState::Archived,
        });
    }

    /// How many records may go out with these if they keep failing, so that one bad record does not
    /// use up the attempts of its neighbours (KAFKA-17541).
    fn suspect_count_max(&self, limit: i32) -> Option<i64> {
        let count = i32::from(self.delivery_count);
        let excess = u32::try_from(count - ((limit + 1) / 2).max(2)).ok()?;
        let part = (self.delivery.end - self.delivery.start) >> (excess + 1).min(63);
        Some(if count >= limit - 1 { 1 } else { part.max(1) })
    }

    /// A lock is not stored, so a locked record is stored as it was before.
    fn to_stored(&self) -> StateBatch {
        let delivery_state = match self.state {
            RecordState::Available | RecordState::Acquired { .. } => 0,
            RecordState::Acknowledged => 2,
            RecordState::Archiving(_) => 3,
            RecordState::Archived => 4,
        };
        StateBatch {
            first_offset: self.offsets.start,
            last_offset: self.offsets.end - 1,
            delivery_state,
            delivery_count: self.delivery_count - i16::from(self.deadline().is_some()),
        }
    }
}

/// Who acquires or acknowledges records, when, and under which settings.
#[derive(Clone, Copy)]
pub(super) struct LockParams<'a> {
    pub member_id: &'a Arc<str>,
    pub now: Instant,
    pub settings: &'a ShareSettings,
}

impl LockParams<'_> {
    fn to_state(self) -> RecordState {
        let deadline = self.now + millis(self.settings.record_lock_duration_ms);
        RecordState::Acquired { member_id: self.member_id.clone(), deadline }
    }
}

/// How many records a fetch asks for.
#[derive(Debug, Clone, Copy)]
pub struct AcquireLimit {
    pub max_records: i64,
    /// New ranges are split at the first stored batch after this many records.
    pub batch_size: i64,
    /// Stops at `max_records`, even inside a stored batch (KIP-1206).
    pub is_exact: bool,
}

/// Records that a member has locked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcquiredRange {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
}

/// A record whose dead letter is due.
#[derive(Debug, Clone, Copy)]
pub(super) struct DeadLetter {
    pub offset: Offset,
    pub delivery_count: i16,
    pub cause: DeadLetterCause,
}

/// Everything below the start is finished, and everything from the end on is new.
#[derive(Debug)]
pub(super) struct RecordStates {
    start: Offset,
    /// They cover the offsets from the start to the end without a gap.
    ranges: Vec<RecordRange>,
    is_dirty: bool,
}

impl RecordStates {
    pub fn load(start: Offset, batches: &[StateBatch], settings: &ShareSettings) -> Self {
        let mut states = Self { start, ranges: Vec::new(), is_dirty: false };
        for batch in batches {
            let offsets = batch.first_offset.max(states.end())..batch.last_offset.saturating_add(1);
            if offsets.is_empty() {
                continue;
            }
            let delivery_count = batch.delivery_count.max(0);
            let is_exhausted = i32::from(delivery_count) >= settings.delivery_count_limit;
            let state = match batch.delivery_state {
                2 => RecordState::Acknowledged,
                3 if is_exhausted => RecordState::Archiving(DeadLetterCause::DeliveryLimit),
                3 => RecordState::Archiving(DeadLetterCause::Rejection),
                4 => RecordState::Archived,
                _ => RecordState::Available,
            };
            states.extend_to(offsets.start);
            states.ranges.push(RecordRange { state, delivery_count, ..RecordRange::new(offsets) });
        }
        states.settle();
        states
    }

    pub fn start(&self) -> Offset {
        self.start
    }

    pub fn end(&self) -> Offset {
        self.ranges.last().map_or(self.start, |range| range.offsets.end)
    }

    pub fn range_count(&self) -> usize {
        self.ranges.len()
    }

    /// The finished records above the start.
    pub fn finished_count(&self) -> i64 {
        self.ranges.iter().filter(|range| range.is_finished()).map(RecordRange::count).sum()
    }

    /// How many new records may still go in flight.
    fn room(&self, settings: &ShareSettings) -> i64 {
        i64::from(settings.partition_max_record_locks) - (self.end() - self.start)
    }

    /// The lowest offset that can be acquired, or `None` if too many are in flight.
    pub fn next_offset(&self, settings: &ShareSettings) -> Option<Offset> {
        let available = self.ranges.iter().find(|range| range.is_available());
        available.map(|it| it.offsets.start).or((self.room(settings) > 0).then(|| self.end()))
    }

    /// The offsets whose batches [`Self::acquire`] needs.
    pub fn wanted(&self, limit: AcquireLimit, settings: &ShareSettings) -> Option<Range<Offset>> {
        let first = self.next_offset(settings)?;
        let mut remaining = limit.max_records;
        for range in self.ranges.iter().filter(|range| range.is_available()) {
            if range.count() >= remaining {
                let is_whole = !limit.is_exact && range.delivery_count > 0;
                let end = range.offsets.start + remaining;
                return Some(first..if is_whole { range.delivery.end } else { end });
            }
            remaining -= range.count();
        }
        Some(first..self.end().saturating_add(remaining.min(self.room(settings)).max(0)))
    }

    /// Locks the lowest available records of `batches`, which are consecutive in the log.
    pub fn acquire(
        &mut self,
        batches: &[Range<Offset>],
        limit: AcquireLimit,
        lock: LockParams<'_>,
    ) -> Vec<AcquiredRange> {
        let mut acquired: Vec<AcquiredRange> = Vec::new();
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else { return acquired };
        let (mut count, mut delivery, mut suspect_max) = (0, 0..0, None);
        let mut offset = first.start.max(self.start);
        while offset < last.end {
            let remaining = limit.max_records - count;
            if offset == self.end() && suspect_max.is_none() {
                self.admit(batches, remaining.min(self.room(lock.settings)), limit);
            }
            let Some(range) = self.ranges.get(self.index_of(offset)) else { break };
            let mut end = range.offsets.end.min(last.end);
            if !range.is_available() {
                offset = end;
                continue;
            }
            let own_max = range.suspect_count_max(lock.settings.delivery_count_limit);
            suspect_max = own_max.into_iter().chain(suspect_max).min();
            let is_same_delivery = range.delivery == delivery;
            if !is_same_delivery && count > 0 && (remaining <= 0 || suspect_max.is_some()) {
                break;
            }
            if limit.is_exact {
                end = end.min(offset + remaining);
            } else if range.delivery_count == 0 {
                end = end.min(round_up(batches, offset + remaining));
            }
            end = suspect_max.map_or(end, |max| end.min(offset + max - count));
            if end <= offset {
                break;
            }
            delivery = range.delivery.clone();
            let delivery_count = range.delivery_count.saturating_add(1);
            for range in self.isolate(offset..end) {
                (range.state, range.delivery_count) = (lock.to_state(), delivery_count);
            }
            let is_continued = |it: &&mut AcquiredRange| {
                is_same_delivery && it.offsets.end == offset && it.delivery_count == delivery_count
            };
            match acquired.last_mut().filter(is_continued) {
                Some(previous) => previous.offsets.end = end,
                None => acquired.push(AcquiredRange { offsets: offset..end, delivery_count }),
            }
            count += end - offset;
            offset = end;
        }
        acquired
    }

    /// Puts `count` new records in flight, and the rest of the last one's batch.
    fn admit(&mut self, batches: &[Range<Offset>], count: i64, limit: AcquireLimit) {
        let Some(last) = batches.last().filter(|_| count > 0) else { return };
        let end = round_up(batches, self.end() + count).min(last.end);
        for batch in batches.iter().filter(|batch| !limit.is_exact && batch.start < end) {
            if batch.start - self.end() >= limit.batch_size {
                self.extend_to(batch.start);
            }
        }
        self.extend_to(end);
    }

    /// Applies all of `acknowledgements`, which must be well-formed, or none.
    pub fn acknowledge(
        &mut self,
        acknowledgements: &[Acknowledgement<'_>],
        lock: LockParams<'_>,
    ) -> Result<(), AcknowledgementError> {
        let (mut previous, floor) = (-1, self.start);
        for it in acknowledgements.iter().filter(|it| it.last_offset >= floor) {
            if self.ranges.is_empty() || it.first_offset == previous {
                return Err(AcknowledgementError::NotAcquired);
            }
            if it.last_offset >= self.end() {
                return Err(AcknowledgementError::PastEnd);
            }
            let first = self.index_of(it.first_offset.max(floor));
            let ranges = &self.ranges[first..=self.index_of(it.last_offset)];
            if !ranges.iter().all(|range| range.is_held_by(lock.member_id)) {
                return Err(AcknowledgementError::NotAcquired);
            }
            if !lock.settings.allows_renewal && it.types.contains(&(AcknowledgeType::Renew as i8)) {
                return Err(AcknowledgementError::RenewalDisabled);
            }
            previous = it.last_offset;
        }
        for (offsets, kind) in acknowledgements.iter().flat_map(Acknowledgement::runs) {
            for range in self.isolate(offsets.start.max(floor)..offsets.end.max(floor)) {
                match kind {
                    AcknowledgeType::Gap => range.change_to(RecordState::Archived),
                    AcknowledgeType::Accept => range.change_to(RecordState::Acknowledged),
                    AcknowledgeType::Release => range.release(lock.settings),
                    AcknowledgeType::Reject => {
                        range.give_up(DeadLetterCause::Rejection, lock.settings);
                    }
                    AcknowledgeType::Renew => range.state = lock.to_state(),
                }
            }
        }
        self.settle();
        Ok(())
    }

    pub fn release_member(&mut self, member_id: &str, settings: &ShareSettings) {
        self.release_where(|range| range.is_held_by(member_id), settings);
    }

    /// Returns how many locks have expired.
    pub fn expire_locks(&mut self, now: Instant, settings: &ShareSettings) -> i64 {
        self.release_where(|range| range.deadline().is_some_and(|it| it <= now), settings)
    }

    fn release_where(
        &mut self,
        is_due: impl Fn(&RecordRange) -> bool,
        settings: &ShareSettings,
    ) -> i64 {
        let mut count = 0;
        for range in self.ranges.iter_mut().filter(|range| is_due(range)) {
            range.release(settings);
            count += range.count();
        }
        self.settle();
        count
    }

    /// Has a member's locks last for at least `pause` and one more lock duration.
    pub fn extend_locks(&mut self, lock: LockParams<'_>, pause: Duration) {
        for range in self.ranges.iter_mut().filter(|range| range.is_held_by(lock.member_id)) {
            range.state = LockParams { now: lock.now + pause, ..lock }.to_state();
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.ranges.iter().filter_map(RecordRange::deadline).min()
    }

    /// Finishes the available records among `offsets`, which were aborted or compacted away.
    pub fn skip(&mut self, offsets: Range<Offset>) {
        self.archive(offsets, RecordRange::is_available);
    }

    /// Finishes a range that has just been acquired, instead of delivering it.
    pub fn withhold(&mut self, acquired: AcquiredRange) {
        self.archive(acquired.offsets, |_| true);
    }

    /// Finishes the records that the log no longer has, except those that may yet get a dead letter.
    pub fn follow_log_start(&mut self, log_start: Offset, settings: &ShareSettings) {
        if log_start > self.start {
            let ends_locks = settings.dead_letter_topic.is_none();
            self.archive(0..log_start, |it| {
                it.is_available() || ends_locks && it.deadline().is_some()
            });
        }
    }

    pub fn dead_letters(&self) -> impl Iterator<Item = DeadLetter> {
        let to_letters = |range: &RecordRange| {
            let RecordState::Archiving(cause) = range.state else { return None };
            let delivery_count = range.delivery_count;
            let to_letter = move |offset| DeadLetter { offset, delivery_count, cause };
            Some(range.offsets.clone().map(to_letter))
        };
        self.ranges.iter().filter_map(to_letters).flatten()
    }

    pub fn dead_letter_count(&self) -> i64 {
        let due = self.ranges.iter().filter(|it| matches!(it.state, RecordState::Archiving(_)));
        due.map(RecordRange::count).sum()
    }

    pub fn finish_dead_letters(&mut self, letters: &[DeadLetter]) {
        for letter in letters {
            if let [range] = self.isolate(letter.offset..letter.offset + 1)
                && matches!(range.state, RecordState::Archiving(_))
            {
                range.change_to(RecordState::Archived);
            }
        }
        self.settle();
    }

    fn archive(&mut self, offsets: Range<Offset>, is_due: impl Fn(&RecordRange) -> bool) {
        self.extend_to(offsets.end);
        for range in self.isolate(offsets).iter_mut().filter(|range| is_due(range)) {
            range.change_to(RecordState::Archived);
        }
        self.settle();
    }

    pub fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    /// Has the next call of [`Self::take_change`] return a change, even an empty one.
    pub fn mark_dirty(&mut self) {
        self.is_dirty = true;
    }

    /// Has the next change contain everything, because an earlier one may have been lost.
    pub fn mark_all_dirty(&mut self) {
        self.is_dirty = true;
        self.ranges.iter_mut().for_each(|range| range.is_dirty = true);
    }

    /// What has changed since the last call.
    pub fn take_change(&mut self, state_epoch: i32) -> Option<ShareState> {
        if !std::mem::take(&mut self.is_dirty) {
            return None;
        }
        let take = |it: &mut RecordRange| std::mem::take(&mut it.is_dirty).then(|| it.to_stored());
        let changed = self.ranges.iter_mut().filter_map(take);
        let batches = changed.filter(|it| it.delivery_state > 0 || it.delivery_count > 0).collect();
        let delivery_complete_count = self.finished_count().try_into().unwrap_or(i32::MAX);
        Some(ShareState { state_epoch, start_offset: self.start, delivery_complete_count, batches })
    }

    fn extend_to(&mut self, end: Offset) {
        if end > self.end() {
            self.ranges.push(RecordRange::new(self.end()..end));
        }
    }

    /// The index of the first range that ends after `offset`.
    fn index_of(&self, offset: Offset) -> usize {
        self.ranges.partition_point(|range| range.offsets.end <= offset)
    }

    /// Splits the ranges at both ends of `offsets`, and returns those in between.
    fn isolate(&mut self, offsets: Range<Offset>) -> &mut [RecordRange] {
        let [first, end] = [offsets.start, offsets.end].map(|offset| {
            let index = self.index_of(offset);
            let around = self.ranges.get_mut(index).filter(|range| range.offsets.start < offset);
            let Some(range) = around else { return index };
            let upper = RecordRange { offsets: offset..range.offsets.end, ..range.clone() };
            range.offsets.end = offset;
            self.ranges.insert(index + 1, upper);
            index + 1
        });
        &mut self.ranges[first..end]
    }

    /// Moves the start over the finished records, and joins equal neighbours.
    fn settle(&mut self) {
        self.is_dirty |= self.ranges.iter().any(|range| range.is_dirty);
        let finished = self.ranges.iter().take_while(|range| range.is_finished()).count();
        if let Some(last) = self.ranges.drain(..finished).next_back() {
            self.start = last.offsets.end;
        }
        self.ranges.dedup_by(|next, range| {
            let is_equal = (range.is_finished() || range.delivery == next.delivery)
                && range.delivery_count == next.delivery_count
                && range.state == next.state;
            if is_equal {
                range.offsets.end = next.offsets.end;
                range.is_dirty |= next.is_dirty;
            }
            is_equal
        });
        if self.ranges.is_empty() {
            self.ranges.shrink_to(4);
        }
    }
}

/// Moves `end` to the end of the batch that it would cut.
fn round_up(batches: &[Range<Offset>], end: Offset) -> Offset {
    let batch = batches.get(batches.partition_point(|batch| batch.end < end));
    batch.filter(|batch| batch.start < end).map_or(end, |it| it.end.min(end + ROUNDING_MAX))
}
