//! Reads partitions in growing windows, always the one whose unread records come next in time.

use std::collections::{BinaryHeap, VecDeque};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::batch::{Batch, Omission, Order, size_bytes};
use super::decoder::Decoder;
use super::lines::Lines;
use super::memory::Charge;
use super::preview::{Preview, ROW_CHARS_MAX, source_bytes};
use super::search::Search;
use super::source::{FetchedBatches, Source, Status};
use crate::page::PageResult;
use ottla_base::common::Offset;
use ottla_base::env::Shortage;
use ottla_protocol::batch::Record;
use ottla_registry::Side;

const STEP_BYTES_MAX: usize = 64 << 20;
const FETCH_BYTES_MIN: usize = 1024;
const WINDOW_BYTES: usize = 1 << 20;
/// A window is chosen by offsets. One that turns out to be larger than this is given up.
const WINDOW_BYTES_MAX: usize = 3 << 20;
/// The rows that a step makes in all partitions, of which it returns the first.
const ROWS_MAX: usize = 10_000;

#[derive(Serialize, Deserialize)]
pub struct Row {
    pub partition: i32,
    pub offset: Offset,
    pub timestamp: i64,
    pub status: Status,
    pub key: Preview,
    pub value: Preview,
}

/// One partition in a scan.
#[derive(Default)]
pub struct Lane {
    pub partition: i32,
    pub unread: Range<Offset>,
    pub failure: Option<String>,
    /// The first record that was left out.
    pub omission: Option<(Offset, Omission)>,
    /// The unread records are taken to come no earlier in the order of the scan.
    pub timestamp: i64,
    /// Found but not yet returned, in the order of the scan.
    rows: VecDeque<Row>,
    /// The offsets of the next window.
    width: i64,
    bytes_per_offset: usize,
    /// Where a window was given up. Compaction has left a gap above, whose start is sought by halving.
    dense_end: Option<Offset>,
}

impl Lane {
    pub fn new(partition: i32, unread: Range<Offset>, timestamp: i64) -> Self {
        Self { partition, unread, timestamp, width: 1, ..Self::default() }
    }

    pub fn failed(partition: i32, reason: String) -> Self {
        Self { partition, failure: Some(reason), ..Self::default() }
    }

    /// With equal times, a row that is at hand goes before more reading.
    fn rank(&self, order: Order) -> Option<(i64, bool)> {
        let can_read = !self.unread.is_empty() && self.failure.is_none();
        self.rows
            .front()
            .map(|row| (order.rank(row.timestamp), true))
            .or(can_read.then_some((order.rank(self.timestamp), false)))
    }

    fn window_start(&self) -> Offset {
        let Range { start, end } = self.unread;
        let middle = self.dense_end.filter(|it| *it < end).map_or(start, |it| it + (end - it) / 2);
        end.saturating_sub(self.width).max(middle).max(start)
    }
}

pub struct Scan<'a> {
    pub source: &'a dyn Source,
    pub decoder: Decoder<'a>,
    pub search: Option<Search>,
    pub times: Range<i64>,
    pub order: Order,
    pub shows_markers: bool,
    /// In an export, matches become lines instead of rows.
    pub lines: Option<&'a mut Lines>,
    pub is_overdue: &'a dyn Fn() -> bool,
    pub rows_charge: Charge,
    pub work: Work,
}

#[derive(Default)]
pub struct Work {
    pub bytes: usize,
    /// The user's quota, other pages or a download keep it from reading.
    pub is_waiting: bool,
    /// The highest rank of the partitions that had their turn when no more could be read.
    pub postponed_rank: Option<i64>,
    records: usize,
    rows: usize,
    /// It is set only after progress, so that steps come to an end however slow they are.
    is_spent: bool,
}

impl Scan<'_> {
    /// Returns the first rows, and leaves all others unread.
    pub fn run(&mut self, lanes: &mut [Lane], limit: usize) -> Vec<Row> {
        let order = self.order;
        let mut queue: BinaryHeap<_> = lanes
            .iter()
            .enumerate()
            .filter_map(|(at, lane)| Some((lane.rank(order)?, at)))
            .collect();
        // The first partitions must not use up the step before the last have been looked at.
        let lane_rows_max = (ROWS_MAX / 2 / queue.len().max(1)).max(1);
        let mut rows = Vec::new();
        while rows.len() < limit
            && let Some(((rank, _), at)) = queue.pop()
        {
            let lane = &mut lanes[at];
            if let Some(row) = lane.rows.pop_front() {
                rows.push(row);
            } else if self.work.is_spent || self.work.is_waiting {
                // To hold the other rows back would make the next step read the same, and end here too.
                self.work.postponed_rank.get_or_insert(rank);
                continue;
            } else {
                self.read_window(lane, lane_rows_max.min(limit - rows.len()));
            }
            queue.extend(lane.rank(order).map(|rank| (rank, at)));
        }
        for lane in lanes {
            if let Some(row) = std::mem::take(&mut lane.rows).front() {
                order.rewind(&mut lane.unread, row.offset);
            }
        }
        rows
    }

    fn check_budget(&mut self) {
        self.work.is_spent |=
            self.work.bytes >= STEP_BYTES_MAX || self.work.rows >= ROWS_MAX || (self.is_overdue)();
    }

    fn read_window(&mut self, lane: &mut Lane, wanted: usize) {
        let result = match self.order {
            Order::NewestFirst => self.read_backwards(lane, wanted),
            Order::OldestFirst => self.read_forwards(lane, wanted),
        };
        match result {
            _ if self.decoder.memory.is_contended() => self.work.is_waiting = true,
            Err(error) if error.is_throttle() => self.work.is_waiting = true,
            Err(error) => lane.failure = Some(error.message),
            Ok(()) => {}
        }
        self.check_budget();
    }

    fn read_forwards(&mut self, lane: &mut Lane, wanted: usize) -> PageResult<()> {
        let Range { start, end } = lane.unread;
        let Some(window) = self.fetch(lane, start, lane.width.min(end - start))? else {
            return Ok(());
        };
        let next = window.batches.last().map_or(end, |it| it.header.next_offset().max(start + 1));
        lane.width = (next - start).saturating_mul(4);
        for batch in window.batches.iter().filter(|it| it.header.base_offset < end) {
            if !self.read_batch(lane, batch, wanted) {
                return Ok(());
            }
        }
        lane.unread.start = next.min(end);
        Ok(())
    }

    fn read_backwards(&mut self, lane: &mut Lane, wanted: usize) -> PageResult<()> {
        let start = lane.window_start();
        let Some(mut window) = self.fetch_window(lane, start)? else { return Ok(()) };
        let start = window.batches.first().map_or(start, |it| it.header.base_offset.min(start));
        let growth = (WINDOW_BYTES as f64 / stored_bytes(&window.batches).max(1) as f64).min(4.0);
        lane.width = (((lane.unread.end - start) as f64 * growth) as i64).max(1);
        while let Some(batch) = window.batches.pop() {
            if !self.read_batch(lane, &batch, wanted) {
                return Ok(());
            }
        }
        lane.unread.end = start;
        Ok(())
    }

    /// Returns all batches from `start` to the end of what is unread, or nothing.
    fn fetch_window(
        &mut self,
        lane: &mut Lane,
        start: Offset,
    ) -> PageResult<Option<FetchedBatches>> {
        let mut window =
            FetchedBatches { batches: Vec::new(), charge: self.decoder.memory.charge(0)? };
        let mut next = start;
        let end = lane.unread.end;
        while next < end {
            if window.charge.bytes() > WINDOW_BYTES_MAX {
                lane.dense_end = Some(next);
                return Ok(None);
            }
            let Some(fetched) = self.fetch(lane, next, end - next)? else { return Ok(None) };
            let Some(last) = fetched.batches.last() else { break };
            next = last.header.next_offset().max(next + 1);
            window.charge.absorb(fetched.charge);
            window
                .batches
                .extend(fetched.batches.into_iter().filter(|it| it.header.base_offset < end));
        }
        Ok(Some(window))
    }

    /// Fetches about `count` offsets.
    fn fetch(
        &mut self,
        lane: &mut Lane,
        offset: Offset,
        count: i64,
    ) -> PageResult<Option<FetchedBatches>> {
        let expected_bytes = lane.bytes_per_offset.saturating_mul(count as usize);
        let bytes_max = expected_bytes.clamp(FETCH_BYTES_MIN, WINDOW_BYTES);
        let Some(fetched) = self.source.fetch(lane.partition, offset, bytes_max)? else {
            // Retention has just moved the start, and the next step learns where to.
            self.work.is_waiting = true;
            return Ok(None);
        };
        if let Some((first, last)) = fetched.batches.first().zip(fetched.batches.last()) {
            let count = (last.header.next_offset() - first.header.base_offset).max(1);
            lane.bytes_per_offset = stored_bytes(&fetched.batches).div_ceil(count as usize);
        }
        Ok(Some(fetched))
    }

    /// Returns whether to go on with the next batch.
    fn read_batch(&mut self, lane: &mut Lane, batch: &Batch, wanted: usize) -> bool {
        if batch.status.is_marker() && (!self.shows_markers || self.search.is_some()) {
            return true;
        }
        let part = match batch.part(&lane.unread, self.order, &self.decoder.memory) {
            Ok(part) => part,
            Err(Omission::Memory(Shortage::Contention)) => return false,
            Err(omission) => {
                self.skip_batch(lane, batch, omission);
                return false;
            }
        };
        let mut records = part.records.iter();
        while let Some(record) = match self.order {
            Order::NewestFirst => records.next_back(),
            Order::OldestFirst => records.next(),
        } {
            match self.read_record(lane, batch, record) {
                Ok(true) => {}
                Ok(false) | Err(Omission::Memory(Shortage::Contention)) => {
                    self.work.is_spent = true;
                    return false;
                }
                Err(omission) => lane.omission = lane.omission.or(Some((record.offset, omission))),
            }
            self.order.pass(&mut lane.unread, record.offset);
            lane.timestamp = record.timestamp;
            let bytes = size_bytes(record);
            self.work.bytes += bytes;
            self.work.records += 1;
            // Reading the clock costs as much as searching a small record.
            if bytes > 4096 || self.work.records.is_multiple_of(16) {
                self.check_budget();
            }
            if self.work.is_spent || lane.rows.len() >= wanted {
                return false;
            }
        }
        part.is_whole
    }

    /// Returns false if the record must wait for the next step.
    fn read_record(
        &mut self,
        lane: &mut Lane,
        batch: &Batch,
        record: &Record,
    ) -> Result<bool, Omission> {
        let Record { offset, timestamp, .. } = *record;
        if !self.times.contains(&timestamp.min(i64::MAX - 1)) {
            return Ok(true);
        }
        if let Some(search) = &mut self.search
            && !search.matches(record, &mut self.decoder)?
        {
            return Ok(true);
        }
        let status = batch.status;
        if let Some(lines) = &mut self.lines {
            if batch.header.is_transactional() && !lines.takes_transactional(status)? {
                return Ok(true);
            }
            return lines.add(lane.partition, status, record, &mut self.decoder);
        }
        let [key, value] = if status.is_marker() {
            [
                Preview::default(),
                Preview::remark(format!("of producer {}", batch.header.producer_id)),
            ]
        } else {
            [self.preview(record, Side::Key)?, self.preview(record, Side::Value)?]
        };
        lane.rows.push_back(Row {
            partition: lane.partition,
            offset,
            timestamp,
            status,
            key,
            value,
        });
        self.work.rows += 1;
        Ok(true)
    }

    fn preview(&mut self, record: &Record, side: Side) -> Result<Preview, Shortage> {
        let decoded = self.decoder.decode(record, side, source_bytes(ROW_CHARS_MAX))?;
        let preview = Preview::new(&decoded, ROW_CHARS_MAX);
        self.rows_charge.add(size_of::<Row>() + preview.text.as_ref().map_or(0, String::len))?;
        Ok(preview)
    }

    /// Puts a remark in the place of its records.
    fn skip_batch(&mut self, lane: &mut Lane, batch: &Batch, omission: Omission) {
        let lowest = batch.header.base_offset.max(lane.unread.start);
        let highest = batch.header.last_offset().min(lane.unread.end - 1);
        let [first, last] = match self.order {
            Order::NewestFirst => [highest, lowest],
            Order::OldestFirst => [lowest, highest],
        };
        lane.omission.get_or_insert((first, omission));
        lane.rows.push_back(Row {
            partition: lane.partition,
            offset: first,
            timestamp: batch.header.max_timestamp,
            status: batch.status,
            key: Preview::default(),
            value: Preview::remark(format!("Offsets {lowest} to {highest} are {omission}")),
        });
        self.order.pass(&mut lane.unread, last);
    }
}

fn stored_bytes(batches: &[Batch]) -> usize {
    batches.iter().map(|it| it.header.size_bytes()).sum()
}
