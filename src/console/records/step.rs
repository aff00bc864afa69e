//! One step through a topic: what each leader is asked, what it answers, and the sum of the answers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::batch::Order;
use super::decoder::{Decoder, Format};
use super::lines::Lines;
use super::memory::Memory;
use super::scan::{Lane, Row, Scan, Work};
use super::search::Search;
use super::source::{EARLIEST, LATEST, LocalTopic};
use crate::page::PageResult;
use crate::query::Query;
use crate::visit::Visit;
use ottla_base::common::{BrokerId, IntoBTree, Offset};

/// Well below the time for which a page waits for other nodes.
const STEP_TIME: Duration = Duration::from_millis(700);
pub const ROWS_MAX: usize = 100;
/// No index tells where the last record before some time is. So many offsets of each partition are
/// read beyond the first record after that time, unless the user asks for all.
const LATE_OFFSETS: i64 = 100_000;

#[derive(Clone, Serialize, Deserialize)]
pub struct StepQuery {
    pub topic: String,
    pub spans: Vec<Span>,
    pub times: Range<i64>,
    pub search: String,
    pub format: Format,
    pub shows_markers: bool,
    pub limit: usize,
    pub options: StepOptions,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct StepOptions {
    pub filter: String,
    pub order: Order,
    pub seeks_all_late_records: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Span {
    pub partition: i32,
    pub leader: i32,
    pub offsets: Range<Offset>,
    /// Whether reading forward must begin at the first of `offsets`, and not just where the log does.
    pub has_fixed_start: bool,
}

impl Span {
    /// Names the wanted offsets that lie before the start of the log.
    pub fn loss(&self, log_start: Offset) -> Option<String> {
        let lost = self.offsets.start..self.offsets.end.min(log_start);
        (self.has_fixed_start && !lost.is_empty()).then(|| {
            format!(
                "Offsets {} to {} of partition {} were deleted before they could be read, by retention or on request.",
                lost.start, lost.end - 1, self.partition
            )
        })
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Step {
    pub rows: VecDeque<Row>,
    /// Those of the partitions that could be read.
    pub positions: BTreeMap<i32, Position>,
    pub problems: BTreeSet<String>,
    pub bytes: usize,
    pub is_waiting: bool,
    /// Whether a leader had to wait before it knew its positions.
    pub lacks_positions: bool,
    /// See [`Work::postponed_rank`].
    pub postponed_rank: Option<i64>,
}

#[derive(Serialize, Deserialize)]
pub struct Position {
    pub unread: Range<Offset>,
    /// The start of what was unread before the step.
    pub start: Offset,
    /// The end of the same.
    pub end: Offset,
    pub high_watermark: Offset,
}

impl Query for StepQuery {
    const NAME: &'static str = "records";
    type Answer = Step;

    fn answer(&self, visit: &Visit) -> PageResult<Step> {
        Ok(self.run(visit, &Memory::of(visit), None))
    }
}

impl StepQuery {
    pub fn ask_leaders(&self, visit: &Visit) -> Step {
        let mut leaders = self.spans.iter().map(|it| BrokerId(it.leader)).into_btree_set();
        let answers = match leaders.first() {
            None => Vec::new(),
            Some(&id) if leaders.len() == 1 => {
                Vec::from_iter(visit.ask(id, self).map(|step| (id, step)))
            }
            Some(_) => visit.ask_all(self).by_node,
        };
        leaders.retain(|id| answers.iter().all(|it| it.0 != *id));
        let parts = answers.into_iter().map(|it| it.1).collect();
        let mut step = Step::merge(parts, self.limit, self.options.order);
        step.problems.extend(leaders.iter().map(|id| format!("Node {id} did not answer, so the records of its partitions are missing. Check that it runs, and has its console on.")));
        step
    }

    /// Reads the partitions that this node leads.
    pub fn run(&self, visit: &Visit, memory: &Memory, lines: Option<&mut Lines>) -> Step {
        match self.read(visit, memory, lines) {
            Ok(step) => step,
            Err(error) if error.is_throttle() || memory.is_contended() => {
                Step { is_waiting: true, lacks_positions: true, ..Step::default() }
            }
            Err(error) => Step { problems: [error.message].into(), ..Step::default() },
        }
    }

    fn read(&self, visit: &Visit, memory: &Memory, lines: Option<&mut Lines>) -> PageResult<Step> {
        let mut step = Step::default();
        let clock = &visit.broker().env.clock;
        let deadline = clock.deadline_in(STEP_TIME);
        let spans = Vec::from_iter(self.spans.iter().filter(|it| it.leader == visit.broker().id.0));
        if spans.is_empty() {
            return Ok(step);
        }
        let mut source = LocalTopic::open(visit, &self.topic, memory)?;
        // A page that asks several leaders waits only briefly for each.
        if spans.len() < self.spans.len() {
            source.bucket_deadline = deadline;
        }
        let _lanes = memory.charge(2 * spans.len() * size_of::<Lane>())?;
        let mut lanes = self.lanes(&source, &spans, &mut step)?;
        if self.options.order == Order::OldestFirst && lines.is_none() {
            for lane in lanes.iter_mut().filter(|it| !it.unread.is_empty()) {
                let first = source.first_timestamp(lane.partition, lane.unread.start);
                lane.timestamp = first.unwrap_or(i64::MIN);
            }
        }
        let mut scan = Scan {
            source: &source,
            decoder: Decoder::new(visit, &self.topic, self.format, memory),
            search: Search::parse(&self.search, &self.options.filter, memory)?,
            times: self.times.clone(),
            order: self.options.order,
            shows_markers: self.shows_markers && lines.is_none(),
            lines,
            is_overdue: &|| clock.now() >= deadline,
            rows_charge: memory.charge(0)?,
            work: Work::default(),
        };
        let may_be_long =
            scan.search.is_some() || scan.lines.is_some() || self.times.end < i64::MAX;
        let turn = may_be_long.then(|| visit.node.records.search_turns.try_acquire());
        scan.work.is_waiting = matches!(turn, Some(Err(_)));
        step.rows = scan.run(&mut lanes, self.limit.min(ROWS_MAX)).into();
        step.bytes = scan.work.bytes;
        step.is_waiting = scan.work.is_waiting;
        step.postponed_rank = scan.work.postponed_rank;
        let lapse = scan.decoder.lapse.take();
        step.problems
            .extend(lapse.map(|it| format!("Records are not decoded by their schemas. {it}")));
        for lane in lanes {
            step.note_end(lane, self.options.order);
        }
        Ok(step)
    }

    /// Also gives `step` the positions at its start.
    fn lanes(
        &self,
        source: &LocalTopic<'_>,
        spans: &[&Span],
        step: &mut Step,
    ) -> PageResult<Vec<Lane>> {
        let indexes = Vec::from_iter(spans.iter().map(|it| it.partition));
        // The ends come first, or a record that arrives in between would lie before both.
        let ends = source.offsets_at(&indexes, LATEST)?;
        let starts = source
            .offsets_at(&indexes, if self.times.start > 0 { self.times.start } else { EARLIEST })?;
        let cuts = if self.times.end < i64::MAX && !self.options.seeks_all_late_records {
            source.offsets_at(&indexes, self.times.end.max(0))?
        } else {
            ends.clone()
        };
        let mut lane = |at: usize, span: &Span| {
            let high_watermark = ends[at].clone()?;
            let [start, cut] = [starts[at].clone()?, cuts[at].clone()?]
                .map(|it| if it < 0 { high_watermark } else { it });
            if start > span.offsets.start {
                let log_start = source.start_offset(span.partition).unwrap_or(start);
                step.problems.extend(span.loss(log_start.min(start)));
            }
            let start = start.max(span.offsets.start);
            let wanted_end = high_watermark.min(span.offsets.end);
            let end = wanted_end.min(cut.saturating_add(LATE_OFFSETS));
            if end.max(start) < wanted_end {
                step.problems.insert(format!(
                    "Partition {} was skipped from offset {end} on, which is far behind its first record after that time. Late records may still be there. To read it all, choose “All late records”.",
                    span.partition
                ));
            }
            let position = Position { unread: start..end, start, end, high_watermark };
            step.positions.insert(span.partition, position);
            let timestamp = match self.options.order {
                Order::NewestFirst => source.newest_timestamp(span.partition).unwrap_or(i64::MAX),
                Order::OldestFirst => i64::MIN,
            };
            PageResult::Ok(Lane::new(span.partition, start..end, timestamp))
        };
        let lanes = spans.iter().enumerate().map(|(at, span)| {
            lane(at, span).unwrap_or_else(|error| Lane::failed(span.partition, error.message))
        });
        Ok(lanes.collect())
    }
}

impl Step {
    fn note_end(&mut self, lane: Lane, order: Order) {
        let Lane { partition, mut unread, failure, omission, .. } = lane;
        self.problems.extend(omission.map(|(offset, omission)| {
            format!("Records of partition {partition} were skipped, such as offset {offset}. They are {omission}")
        }));
        let mut position = self.positions.remove(&partition);
        if let Some(reason) = failure {
            self.problems.insert(format!("Records of partition {partition} are missing. {reason}"));
            position = position.filter(|it| it.unread != unread);
            // It must not keep a search from ending.
            match order {
                Order::NewestFirst => unread.start = unread.end,
                Order::OldestFirst => unread.end = unread.start,
            }
        }
        self.positions.extend(position.map(|it| (partition, Position { unread, ..it })));
    }

    /// Takes the first rows of all leaders. The others become unread again.
    pub fn merge(mut parts: Vec<Self>, limit: usize, order: Order) -> Self {
        let mut sum = Self::default();
        for _ in 0..limit {
            let first = parts
                .iter_mut()
                .max_by_key(|it| it.rows.front().map(|row| order.rank(row.timestamp)));
            sum.rows.extend(first.and_then(|it| it.rows.pop_front()));
        }
        for part in parts {
            sum.positions.extend(part.positions);
            sum.problems.extend(part.problems);
            sum.bytes += part.bytes;
            sum.is_waiting |= part.is_waiting;
            sum.lacks_positions |= part.lacks_positions;
            sum.postponed_rank = sum.postponed_rank.max(part.postponed_rank);
            for row in part.rows.iter().rev() {
                sum.positions
                    .entry(row.partition)
                    .and_modify(|it| order.rewind(&mut it.unread, row.offset));
            }
        }
        sum
    }

    /// Whether a later step may find records that belong before some of these rows.
    pub fn is_out_of_order(&self, order: Order) -> bool {
        let is_early = |row: &Row| Some(order.rank(row.timestamp)) < self.postponed_rank;
        self.rows.iter().any(|row| self.lacks_positions || is_early(row))
    }

    /// The offsets that are left, in all partitions.
    pub fn unread_count(&self) -> i64 {
        self.count(|it| it.unread.clone())
    }

    /// The offsets that were left before the step.
    pub fn total_count(&self) -> i64 {
        self.count(|it| it.start..it.end)
    }

    fn count(&self, offsets: fn(&Position) -> Range<Offset>) -> i64 {
        let ranges = self.positions.values().map(offsets);
        ranges.map(|it| it.end.saturating_sub(it.start).max(0)).fold(0, i64::saturating_add)
    }
}
