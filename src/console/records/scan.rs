//! Reads partitions backwards in growing windows, always the one with the newest unread records.

use std::collections::{BinaryHeap, HashMap, VecDeque};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::decoder::{Decoded, Decoder, Encoding};
use super::json;
use super::search::Search;
use super::source::{Batch, Fetched, Source, Status, size_bytes};
use crate::page::PageResult;
use ottla_base::common::{Offset, ProducerId, truncate_chars};
use ottla_protocol::batch::Record;
use ottla_registry::Side;

const STEP_BYTES_MAX: usize = 64 << 20;
const WINDOW_BYTES: usize = 1 << 20;
/// A window is chosen by offsets. One that turns out to be larger than this is given up.
const WINDOW_BYTES_MAX: usize = 3 << 20;
/// The rows that a step makes in all partitions, of which it returns the newest.
const ROWS_MAX: usize = 10_000;
const PREVIEW_CHARS: usize = 200;

#[derive(Serialize, Deserialize)]
pub struct Row {
    pub partition: i32,
    pub offset: Offset,
    pub timestamp: i64,
    pub status: Status,
    pub key: Preview,
    pub value: Preview,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Preview {
    /// `None` for null.
    pub text: Option<String>,
    pub encoding: String,
    is_json: bool,
}

impl Preview {
    pub fn new(decoded: &Decoded<'_>, chars_max: usize) -> Self {
        let Decoded { encoding, text, .. } = decoded;
        let start = truncate_chars(text, chars_max);
        let text = [start, if start.len() < text.len() { "…" } else { "" }].concat();
        Self {
            text: (!matches!(encoding, Encoding::Null)).then_some(text),
            encoding: encoding.name().to_owned(),
            is_json: encoding.is_json(),
        }
    }

    fn remark(text: String) -> Self {
        Self { text: Some(text), ..Self::default() }
    }

    pub fn pieces(&self) -> Vec<(&'static str, &str)> {
        match self.text.as_deref() {
            None => vec![("absent", "null")],
            Some("") => vec![("absent", "empty")],
            Some(text) => json::colored(text, self.is_json),
        }
    }
}

/// One partition in a scan.
#[derive(Default)]
pub struct Lane {
    pub partition: i32,
    pub unread: Range<Offset>,
    pub failure: Option<String>,
    /// The unread records are taken to be no newer.
    timestamp: i64,
    /// Found but not yet returned, the newest first.
    rows: VecDeque<Row>,
    /// The offsets of the next window.
    width: i64,
    bytes_per_offset: usize,
    /// Where a window was given up. Compaction has left a gap above, whose start is sought by halving.
    dense_end: Option<Offset>,
    /// Each producer's next marker. The broker names no aborted transaction behind an open one.
    markers: HashMap<ProducerId, Status>,
}

impl Lane {
    pub fn new(partition: i32, unread: Range<Offset>, timestamp: i64) -> Self {
        Self { partition, unread, timestamp, width: 1, ..Self::default() }
    }

    /// With equal times, a row that is at hand goes before more reading.
    fn rank(&self) -> Option<(i64, bool)> {
        let can_read = !self.unread.is_empty() && self.failure.is_none();
        self.rows
            .front()
            .map(|row| (row.timestamp, true))
            .or(can_read.then_some((self.timestamp, false)))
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
    pub shows_markers: bool,
    pub is_overdue: &'a dyn Fn() -> bool,
    pub work: Work,
}

#[derive(Default)]
pub struct Work {
    pub bytes: usize,
    /// The user's quota or other searches keep it from reading.
    pub is_waiting: bool,
    records: usize,
    rows: usize,
    /// It is set only after progress, so that steps come to an end however slow they are.
    is_spent: bool,
}

impl Scan<'_> {
    /// Returns the newest rows, and leaves all others unread.
    pub fn run(&mut self, lanes: &mut [Lane], limit: usize) -> Vec<Row> {
        let mut queue: BinaryHeap<_> =
            lanes.iter().enumerate().filter_map(|(at, lane)| Some((lane.rank()?, at))).collect();
        let mut rows = Vec::new();
        while rows.len() < limit
            && let Some((_, at)) = queue.pop()
        {
            let lane = &mut lanes[at];
            if let Some(row) = lane.rows.pop_front() {
                rows.push(row);
            } else if self.work.is_spent || self.work.is_waiting {
                continue;
            } else {
                lane.failure =
                    self.read_window(lane, limit - rows.len()).err().map(|it| it.message);
                self.check_budget();
            }
            queue.extend(lane.rank().map(|rank| (rank, at)));
        }
        for lane in lanes {
            lane.unread.end = lane.rows.front().map_or(lane.unread.end, |row| row.offset + 1);
        }
        rows
    }

    fn check_budget(&mut self) {
        self.work.is_spent =
            self.work.bytes >= STEP_BYTES_MAX || self.work.rows >= ROWS_MAX || (self.is_overdue)();
    }

    fn read_window(&mut self, lane: &mut Lane, wanted: usize) -> PageResult<()> {
        let (start, end) = (lane.window_start(), lane.unread.end);
        let Some(mut batches) = self.fetch_window(lane, start)? else { return Ok(()) };
        let start = batches.first().map_or(start, |it| it.header.base_offset.min(start));
        let bytes: usize = batches.iter().map(|it| it.bytes.len()).sum();
        let growth = (WINDOW_BYTES as f64 / bytes.max(1) as f64).min(4.0);
        lane.width = (((end - start) as f64 * growth) as i64).max(1);
        while let Some(mut batch) = batches.pop() {
            let producer = batch.header.producer_id;
            if batch.status.is_marker() {
                lane.markers.insert(producer, batch.status);
            } else if batch.status == Status::HeldBack
                && lane.markers.get(&producer) == Some(&Status::AbortMarker)
            {
                batch.status = Status::Aborted;
            }
            if (self.shows_markers || !batch.status.is_marker())
                && !self.read_batch(lane, &batch, wanted)
            {
                return Ok(());
            }
        }
        lane.unread.end = start;
        Ok(())
    }

    /// Returns all batches from `start` to the end of what is unread, or nothing.
    fn fetch_window(&mut self, lane: &mut Lane, start: Offset) -> PageResult<Option<Vec<Batch>>> {
        let (mut window, mut next, mut window_bytes) = (Vec::new(), start, 0);
        let end = lane.unread.end;
        while next < end {
            if window_bytes > WINDOW_BYTES_MAX {
                lane.dense_end = Some(next);
                return Ok(None);
            }
            let expected_bytes = lane.bytes_per_offset.saturating_mul((end - next) as usize);
            let batches = match self.source.fetch(
                lane.partition,
                next,
                expected_bytes.clamp(1024, WINDOW_BYTES),
            )? {
                Fetched::Batches(batches) => batches,
                // If retention has just moved the start, the next step learns where to.
                Fetched::Throttled | Fetched::OutOfRange => {
                    self.work.is_waiting = true;
                    return Ok(None);
                }
            };
            let Some((first, last)) = batches.first().zip(batches.last()) else { break };
            let bytes: usize = batches.iter().map(|it| it.bytes.len()).sum();
            next = last.header.next_offset().max(next + 1);
            lane.bytes_per_offset =
                bytes.div_ceil((next - first.header.base_offset).max(1) as usize);
            window_bytes += bytes;
            window.extend(batches.into_iter().filter(|it| it.header.base_offset < end));
        }
        Ok(Some(window))
    }

    /// Returns whether to go on with the batch before it.
    fn read_batch(&mut self, lane: &mut Lane, batch: &Batch, wanted: usize) -> bool {
        let (partition, status, header) = (lane.partition, batch.status, &batch.header);
        let tail = match batch.tail(&lane.unread, self.source) {
            Ok(tail) => tail,
            Err(error) => {
                let (offset, timestamp) = (header.base_offset, header.max_timestamp);
                let value = Preview::remark(format!(
                    "The batch up to offset {} is damaged or too large to show: {error}",
                    header.last_offset()
                ));
                lane.rows.push_back(Row {
                    partition,
                    offset,
                    timestamp,
                    status,
                    key: Preview::default(),
                    value,
                });
                lane.unread.end = offset;
                return false;
            }
        };
        for record in tail.records.iter().rev() {
            let Record { offset, timestamp, .. } = *record;
            if self.times.contains(&timestamp.min(i64::MAX - 1))
                && self
                    .search
                    .as_ref()
                    .is_none_or(|it| !status.is_marker() && it.matches(record, &mut self.decoder))
            {
                let [key, value] = if status.is_marker() {
                    [
                        Preview::default(),
                        Preview::remark(format!("of producer {}", header.producer_id)),
                    ]
                } else {
                    Side::BOTH
                        .map(|side| Preview::new(&self.decoder.decode(record, side), PREVIEW_CHARS))
                };
                lane.rows.push_back(Row { partition, offset, timestamp, status, key, value });
                self.work.rows += 1;
            }
            (lane.unread.end, lane.timestamp) = (offset, timestamp);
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
        tail.is_whole
    }
}
