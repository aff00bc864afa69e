//! One step through a topic: what each leader is asked, what it answers, and the sum of the answers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::decoder::{Decoder, Format};
use super::scan::{Lane, Row, Scan, Work};
use super::search::Search;
use super::source::{EARLIEST, LATEST, LocalTopic, Source};
use crate::PageError;
use crate::node::Query;
use crate::page::PageResult;
use crate::visit::Visit;
use ottla_base::common::{BrokerId, Offset};

/// Well below the time for which a page waits for other nodes.
const STEP_TIME: Duration = Duration::from_millis(700);
/// What a step usually holds.
const STEP_MEMORY_BYTES: usize = 4 << 20;

#[derive(Serialize, Deserialize)]
pub struct StepQuery {
    pub topic: String,
    pub spans: Vec<Span>,
    pub times: Range<i64>,
    pub search: String,
    pub format: Format,
    pub shows_markers: bool,
    pub limit: usize,
}

#[derive(Serialize, Deserialize)]
pub struct Span {
    pub partition: i32,
    pub leader: i32,
    pub offsets: Range<Offset>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Step {
    pub rows: VecDeque<Row>,
    /// Those of the partitions that could be read.
    pub positions: BTreeMap<i32, Position>,
    pub problems: BTreeSet<String>,
    pub bytes: usize,
    pub is_waiting: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Position {
    pub unread: Range<Offset>,
    /// Where the step began to read backwards.
    pub end: Offset,
}

impl Query for StepQuery {
    const NAME: &'static str = "records";
    type Answer = Step;

    fn answer(&self, visit: &Visit) -> PageResult<Step> {
        let mut step = Step::default();
        if let Err(error) = self.read(visit, &mut step) {
            step.problems.insert(error.message);
        }
        Ok(step)
    }
}

impl StepQuery {
    pub fn ask_leaders(&self, visit: &Visit) -> Step {
        let mut leaders = BTreeSet::from_iter(self.spans.iter().map(|it| BrokerId(it.leader)));
        let answers = match leaders.first() {
            None => Vec::new(),
            Some(&id) if leaders.len() == 1 => {
                Vec::from_iter(visit.ask(id, self).map(|step| (id, step)))
            }
            Some(_) => visit.ask_all(self).by_node,
        };
        leaders.retain(|id| answers.iter().all(|it| it.0 != *id));
        let mut step = Step::merge(answers.into_iter().map(|it| it.1).collect(), self.limit);
        step.problems.extend(leaders.iter().map(|id| format!("Node {id} did not answer, so the records of its partitions are missing. Check that it runs, and has its console on.")));
        step
    }

    fn read(&self, visit: &Visit, step: &mut Step) -> PageResult<()> {
        let (id, clock) = (visit.broker().id, &visit.broker().env.clock);
        let (source, deadline) =
            (LocalTopic { visit, name: &self.topic }, clock.deadline_in(STEP_TIME));
        let spans = Vec::from_iter(self.spans.iter().filter(|it| it.leader == id.0));
        if spans.is_empty() {
            return Ok(());
        }
        let _read_turn = super::take_read_turn(visit);
        if !source.has_room(STEP_MEMORY_BYTES) {
            return Err(PageError::unavailable(format!(
                "Node {id} is too short of memory to show records. Raise its memory ceiling."
            )));
        }
        let mut lanes = self.lanes(&source, &spans)?;
        let ends = Vec::from_iter(lanes.iter().map(|it| it.unread.end));
        let mut scan = Scan {
            source: &source,
            decoder: Decoder::new(visit, &self.topic, self.format),
            search: Search::parse(&self.search)?,
            times: self.times.clone(),
            shows_markers: self.shows_markers,
            is_overdue: &|| clock.now() >= deadline,
            work: Work::default(),
        };
        let turn = scan.search.as_ref().map(|_| visit.node.records.search_turns.try_acquire());
        scan.work.is_waiting = matches!(turn, Some(Err(_)));
        step.rows = scan.run(&mut lanes, self.limit).into();
        if scan.search.as_ref().is_some_and(|it| it.has_skipped.get()) {
            let problem = "Some records are too large for this regular expression, and were not searched. Shorten it, or search for text.";
            step.problems.insert(problem.to_owned());
        }
        (step.bytes, step.is_waiting) = (scan.work.bytes, scan.work.is_waiting);
        step.problems.extend(
            scan.decoder
                .registry_failure
                .map(|it| format!("Records are not decoded by their schemas. {}", it.message)),
        );
        for (Lane { partition, mut unread, failure, .. }, end) in lanes.into_iter().zip(ends) {
            if let Some(reason) = &failure {
                step.problems
                    .insert(format!("Records of partition {partition} are missing. {reason}"));
                // It must not keep a search from ending.
                unread.start = unread.end;
            }
            if failure.is_none() || unread.end < end {
                step.positions.insert(partition, Position { unread, end });
            }
        }
        Ok(())
    }

    fn lanes(&self, source: &LocalTopic<'_>, spans: &[&Span]) -> PageResult<Vec<Lane>> {
        let indexes = Vec::from_iter(spans.iter().map(|it| it.partition));
        let starts = source
            .offsets_at(&indexes, if self.times.start > 0 { self.times.start } else { EARLIEST })?;
        let ends = source.offsets_at(&indexes, LATEST)?;
        let cuts = if self.times.end < i64::MAX {
            source.offsets_at(&indexes, self.times.end.max(0))?
        } else {
            ends.clone()
        };
        let lanes = spans.iter().enumerate().map(|(at, span)| {
            let unread = ends[at].clone().and_then(|end| {
                let [start, cut] = [starts[at].clone()?, cuts[at].clone()?]
                    .map(|it| if it < 0 { end } else { it });
                Ok(start.max(span.offsets.start)..cut.min(span.offsets.end))
            });
            let timestamp = source.newest_timestamp(span.partition).unwrap_or(i64::MAX);
            let mut lane = Lane::new(span.partition, unread.clone().unwrap_or_default(), timestamp);
            lane.failure = unread.err().map(|it| it.message);
            lane
        });
        Ok(lanes.collect())
    }
}

impl Step {
    /// Takes the newest rows of all leaders. The others become unread again.
    fn merge(mut parts: Vec<Self>, limit: usize) -> Self {
        let mut sum = Self::default();
        for _ in 0..limit {
            let newest = parts.iter_mut().max_by_key(|it| it.rows.front().map(|row| row.timestamp));
            sum.rows.extend(newest.and_then(|it| it.rows.pop_front()));
        }
        for part in parts {
            sum.positions.extend(part.positions);
            sum.problems.extend(part.problems);
            sum.bytes += part.bytes;
            sum.is_waiting |= part.is_waiting;
            for row in part.rows.iter().rev() {
                sum.positions.entry(row.partition).and_modify(|it| it.unread.end = row.offset + 1);
            }
        }
        sum
    }

    /// The offsets from the oldest that is wanted up to `end`, in all partitions.
    pub fn count_up_to(&self, end: fn(&Position) -> Offset) -> i64 {
        self.positions
            .values()
            .map(|it| end(it).saturating_sub(it.unread.start).max(0))
            .fold(0, i64::saturating_add)
    }
}
