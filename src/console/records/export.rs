//! Exports all records of a view, one leader after the other, and each partition from its oldest.
//!
//! The script asks for one step at a time and joins them, so an export may have any size and ends
//! with its tab. Without the script, it must be complete within one request.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::batch::Order;
use super::lines::{FileType, Lines};
use super::memory::{Blob, Memory, TOO_LARGE};
use super::step::{ROWS_MAX, Step, StepQuery};
use super::view::View;
use crate::page::PageResult;
use crate::query::Query;
use crate::topics::find_topic;
use crate::visit::Visit;
use crate::{PageError, Reply};
use ottla_base::common::BrokerId;
use ottla_base::env::Shortage;
use ottla_security::AclOperation;

/// The lines of a step, unless one alone is longer.
const STEP_BYTES: usize = 1 << 20;
/// With more, a leader's answer would exceed what nodes take from each other.
const BYTES_MAX: usize = 64 << 20;
const REQUEST_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize)]
pub struct ExportQuery {
    step: StepQuery,
    file_type: FileType,
    /// What the asking node has reserved memory for.
    bytes_max: usize,
    /// The size of a line for which either node had no room.
    refused_line_bytes: Option<usize>,
}

#[derive(Serialize, Deserialize)]
pub struct ExportPart {
    step: Step,
    lines: Blob,
    next_line_bytes: usize,
}

impl ExportQuery {
    /// The caller has reserved the memory for the lines.
    fn run(&self, visit: &Visit, memory: &Memory) -> ExportPart {
        let mut lines = Lines::new(self.file_type, &self.step.topic, self.bytes_max.min(BYTES_MAX));
        lines.refused_line_bytes = self.refused_line_bytes;
        let step = self.step.run(visit, memory, Some(&mut lines));
        ExportPart { step, lines: Blob(lines.text.into()), next_line_bytes: lines.next_line_bytes }
    }
}

impl Query for ExportQuery {
    const NAME: &'static str = "export";
    type Answer = ExportPart;

    fn answer(&self, visit: &Visit) -> PageResult<ExportPart> {
        Memory::lend(visit, |memory| {
            let charge = memory.charge(self.bytes_max.saturating_mul(Blob::MEMORY_FACTOR))?;
            let part = self.run(visit, memory);
            Ok(ExportPart { lines: Blob(memory.hand_over(part.lines.0, charge.bytes())), ..part })
        })
    }
}

struct Export<'a> {
    visit: &'a Visit,
    memory: &'a Memory,
    view: View<'a>,
    file_type: FileType,
    next_line_bytes: usize,
    progress: Progress,
}

/// The script gets this as a line of JSON before the lines of a step.
#[derive(Default, Serialize)]
struct Progress {
    /// The link to the next step, unless this was the last.
    next: Option<String>,
    problems: Vec<String>,
    is_waiting: bool,
}

impl Export<'_> {
    /// Returns the lines of the next step.
    fn advance(&mut self) -> PageResult<Bytes> {
        self.progress = Progress::default();
        let mut step = self.view.query(ROWS_MAX, &mut self.progress.problems)?;
        step.spans.retain(|it| !it.offsets.is_empty());
        let Some(leader) = step.spans.first().map(|it| BrokerId(it.leader)) else {
            return Ok(Bytes::new());
        };
        step.spans.retain(|it| it.leader == leader.0);
        let bytes_max = self.next_line_bytes.max(STEP_BYTES);
        let mut query =
            ExportQuery { step, file_type: self.file_type, bytes_max, refused_line_bytes: None };
        let part = match self.ask(leader, &query) {
            Err(error) if error.status == TOO_LARGE && bytes_max > STEP_BYTES => {
                query.bytes_max = STEP_BYTES;
                query.refused_line_bytes = Some(bytes_max);
                self.memory.release_unused();
                self.ask(leader, &query)?
            }
            part => part?,
        };
        for span in query.step.spans.iter().filter(|_| !part.step.lacks_positions) {
            // A partition that has failed is among the problems, and is not tried again.
            let unread =
                part.step.positions.get(&span.partition).map_or(0..0, |it| it.unread.clone());
            self.view.after.set(span.partition, unread.start);
            // Records that arrive from now on would keep the export from ending.
            self.view.before.set(span.partition, unread.end);
        }
        if !part.step.is_waiting {
            self.next_line_bytes = part.next_line_bytes;
        }
        self.progress.is_waiting = part.step.is_waiting;
        self.progress.problems.extend(part.step.problems);
        self.progress.next = Some(self.view.step_link(
            "export",
            &[
                ("as", self.file_type.extension()),
                ("step", "next"),
                ("after", &self.view.after.text()),
                ("before", &self.view.before.text()),
                ("line", &self.next_line_bytes.to_string()),
            ],
        ));
        Ok(part.lines.0)
    }

    fn ask(&self, leader: BrokerId, query: &ExportQuery) -> PageResult<ExportPart> {
        if query.bytes_max > BYTES_MAX {
            return Err(Shortage::Ceiling.into());
        }
        if leader != self.visit.broker().id {
            let _answer = self.memory.charge(query.bytes_max * Blob::MEMORY_FACTOR)?;
            return self.visit.ask(leader, query);
        }
        // There must be room to copy the lines afterwards. Until then, reading can use it.
        let mut lines = self.memory.charge(2 * query.bytes_max)?;
        lines.resize(query.bytes_max)?;
        Ok(query.run(self.visit, self.memory))
    }

    fn one_step(&mut self, head: &str) -> PageResult<Vec<u8>> {
        let lines = self.advance()?;
        let _copy = self.memory.charge(2 * lines.len())?;
        let progress = serde_json::to_vec(&self.progress).map_err(PageError::unavailable)?;
        Ok([&progress, &b"\n"[..], head.as_bytes(), &lines].concat())
    }

    /// A file cannot say what it lacks, so it is complete or refused.
    fn whole_file(&mut self) -> PageResult<Vec<u8>> {
        let clock = &self.visit.broker().env.clock;
        let deadline = clock.deadline_in(REQUEST_TIME_MAX);
        let mut file = Vec::from(self.file_type.head());
        let mut charge = self.memory.charge(0)?;
        loop {
            let lines = self.advance()?;
            charge.resize(file.len() + 2 * lines.len())?;
            file.extend_from_slice(&lines);
            if let Some(problem) = self.progress.problems.first() {
                return Err(PageError::invalid(format!(
                    "The export would be incomplete. {problem}"
                )));
            }
            if self.progress.next.is_none() {
                return Ok(file);
            }
            if self.progress.is_waiting || file.len() > BYTES_MAX || clock.now() >= deadline {
                return Err(PageError::invalid(
                    "This export is too long for one request, or must wait for your quota, other pages or the bucket. Narrow it, or click on its link in the list of records.",
                ));
            }
        }
    }
}

pub fn export(visit: &Visit) -> PageResult {
    let params = &visit.params;
    let topic = find_topic(visit, AclOperation::Read)?;
    let file_type = [FileType::Csv, FileType::JsonLines]
        .into_iter()
        .find(|it| it.extension() == params.get("as"))
        .ok_or_else(|| PageError::invalid("An export needs as=csv or as=jsonl."))?;
    let mut view = View::parse(visit, &topic)?;
    view.order = Order::OldestFirst;
    view.check_topic()?;
    if !params.has("step") {
        // No list has looked at these bounds yet.
        view.take_step(visit, 0)?;
    }
    let next_line_bytes = params.number("line")?.unwrap_or(0);
    Memory::lend(visit, |memory| {
        let progress = Progress::default();
        let mut export =
            Export { visit, memory, view: view.clone(), file_type, next_line_bytes, progress };
        let file = match params.get("step") {
            "" => export.whole_file()?,
            "first" => export.one_step(file_type.head())?,
            _ => export.one_step("")?,
        };
        let size_bytes = file.len();
        Ok(Reply::Download {
            file_name: format!("{}.{}", topic.name, file_type.extension()),
            bytes: memory.hand_over(file.into(), size_bytes),
        })
    })
}
