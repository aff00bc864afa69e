//! What the address of a list or an export asks for, and how far its steps have come.

use std::ops::Range;

use super::batch::Order;
use super::decoder::Format;
use super::leader_of;
use super::memory::Memory;
use super::search::Search;
use super::step::{Position, Span, Step, StepOptions, StepQuery};
use crate::page::PageResult;
use crate::text::{TIME_FORMS, link, parse_period_ms};
use crate::visit::Visit;
use crate::{PageError, Params};
use ottla_base::common::{Offset, quoted};
use ottla_metadata::TopicImage;

/// The fields that every step of a view shares.
const VIEW_FIELDS: [&str; 10] =
    ["topic", "q", "filter", "partition", "from", "to", "late", "order", "format", "markers"];
/// An offset that is no further beyond the end than this is surely meant as one.
const NEAR_OFFSETS: i64 = 10_000;

#[derive(Clone)]
pub struct View<'a> {
    params: &'a Params,
    topic: &'a TopicImage,
    bounds: Bounds,
    pub order: Order,
    /// Offsets below these have been read.
    pub after: Cursor,
    /// Offsets from these on have been read, or are not wanted.
    pub before: Cursor,
}

impl<'a> View<'a> {
    pub fn parse(visit: &'a Visit, topic: &'a TopicImage) -> PageResult<Self> {
        let params = &visit.params;
        Memory::lend(visit, |it| {
            Search::parse(params.get("q"), params.get("filter"), it).map(drop)
        })?;
        Ok(Self {
            params,
            topic,
            bounds: Bounds::parse(params.get("from"), params.get("to"))?,
            order: order_of(params),
            after: Cursor::parse(params.get("after"), topic.partition_count())?,
            before: Cursor::parse(params.get("before"), topic.partition_count())?,
        })
    }

    /// Fails if the cursors belong to an earlier topic of this name.
    pub fn check_topic(&self) -> PageResult<()> {
        if self.params.has("topic_id") && self.params.get("topic_id") != self.topic.id.to_string() {
            return Err(PageError::invalid(
                "The topic has been deleted and created again. Load the page again.",
            ));
        }
        Ok(())
    }

    /// The next step. The partitions without a leader go to `problems`.
    pub fn query(&self, limit: usize, problems: &mut Vec<String>) -> PageResult<StepQuery> {
        let Self { params, topic, bounds, .. } = self;
        let all = 0..=topic.partition_count() - 1;
        let mut spans = Vec::new();
        for partition in params.number("partition")?.map_or(all, |it| it..=it) {
            match leader_of(topic, partition) {
                Ok(leader) => {
                    let start = self.after.get(partition).unwrap_or(0).max(bounds.offsets.start);
                    let end =
                        self.before.get(partition).unwrap_or(i64::MAX).min(bounds.offsets.end);
                    let has_fixed_start = self.order == Order::OldestFirst
                        && (start > 0 || self.after.get(partition).is_some());
                    spans.push(Span {
                        partition,
                        leader: leader.0,
                        offsets: start..end,
                        has_fixed_start,
                    });
                }
                Err(error) if error.status == 404 => return Err(error),
                Err(error) => problems.push(error.message),
            }
        }
        Ok(StepQuery {
            topic: params.get("topic").to_owned(),
            spans,
            times: bounds.times.clone(),
            search: params.get("q").to_owned(),
            format: Format::named(params.get("format")),
            shows_markers: params.has("markers"),
            limit,
            options: StepOptions {
                filter: params.get("filter").to_owned(),
                order: self.order,
                seeks_all_late_records: params.has("late"),
            },
        })
    }

    pub fn take_step(&self, visit: &Visit, limit: usize) -> PageResult<Step> {
        let mut problems = Vec::new();
        let mut step = self.query(limit, &mut problems)?.ask_leaders(visit);
        step.problems.extend(problems);
        self.check_offsets(&step)?;
        Ok(step)
    }

    /// Refuses a number that is no offset of the partitions in `step`, and could be a time.
    fn check_offsets(&self, step: &Step) -> PageResult<()> {
        let ends = step.positions.values().map(|it| it.high_watermark);
        let Some(end) = ends.max() else { return Ok(()) };
        ["from", "to"].iter().try_for_each(|name| check_offset(self.params.get(name).trim(), end))
    }

    pub fn link(&self, path: &str, fields: &[(&str, &str)]) -> String {
        let view = VIEW_FIELDS.map(|name| (name, self.params.get(name)));
        link(path, &[&view[..], fields].concat())
    }

    /// A link with a cursor, which holds only for this topic.
    pub fn step_link(&self, path: &str, fields: &[(&str, &str)]) -> String {
        self.link(path, &[fields, &[("topic_id", &self.topic.id.to_string())]].concat())
    }
}

pub fn order_of(params: &Params) -> Order {
    if params.get("order") == "oldest" { Order::OldestFirst } else { Order::NewestFirst }
}

pub fn check_offset(text: &str, end: Offset) -> PageResult<()> {
    // Compact dates look like this, and so do the seconds or milliseconds of any recent time.
    let is_like_time = text.len() >= "20260131".len() && text.starts_with(['1', '2']);
    if is_like_time && text.parse::<Offset>().is_ok_and(|it| it.saturating_sub(end) > NEAR_OFFSETS)
    {
        return Err(PageError::invalid(format!(
            "A number is an offset here, but {text} is far beyond the end, which is {end}. {TIME_FORMS}"
        )));
    }
    Ok(())
}

/// An offset for each partition that has been read. In a link, a dot follows each.
#[derive(Clone)]
pub struct Cursor(Vec<Option<Offset>>);

impl Cursor {
    fn parse(text: &str, partition_count: i32) -> PageResult<Self> {
        let words = text.split('.').chain(std::iter::repeat("")).take(partition_count as usize);
        let offsets: Result<_, _> =
            words.map(|it| (!it.is_empty()).then(|| it.parse::<Offset>()).transpose()).collect();
        offsets
            .map(Self)
            .map_err(|_| PageError::invalid("This link is damaged. Open Records again."))
    }

    pub fn get(&self, partition: i32) -> Option<Offset> {
        *self.0.get(partition as usize)?
    }

    pub fn set(&mut self, partition: i32, offset: Offset) {
        self.0[partition as usize] = Some(offset);
    }

    pub fn clear(&mut self) {
        self.0.fill(None);
    }

    pub fn moved(&self, step: &Step, offset: fn(&Position) -> Offset) -> Self {
        let moved =
            |(index, old): (i32, &Option<Offset>)| step.positions.get(&index).map(offset).or(*old);
        Self((0..).zip(&self.0).map(moved).collect())
    }

    pub fn text(&self) -> String {
        self.0
            .iter()
            .map(|it| it.map(|offset| offset.to_string()).unwrap_or_default() + ".")
            .collect()
    }
}

/// What the fields "From" and "Up to" leave. Each is an offset or a time, and is included.
#[derive(Clone)]
pub struct Bounds {
    pub offsets: Range<Offset>,
    pub times: Range<i64>,
}

impl Bounds {
    pub fn parse(from: &str, to: &str) -> PageResult<Self> {
        let mut offsets = 0..i64::MAX;
        let mut times = i64::MIN..i64::MAX;
        match (from.trim(), from.trim().parse()) {
            ("", _) => {}
            (_, Ok(offset)) => offsets.start = offset,
            (time, _) => times.start = parse_period(time)?.start,
        }
        match (to.trim(), to.trim().parse::<Offset>()) {
            ("", _) => {}
            (_, Ok(offset)) => offsets.end = offset.saturating_add(1),
            (time, _) => times.end = parse_period(time)?.end,
        }
        Ok(Self { offsets, times })
    }
}

fn parse_period(text: &str) -> PageResult<Range<i64>> {
    parse_period_ms(text).ok_or_else(|| {
        PageError::invalid(format!(
            "{} is neither an offset nor a time. {TIME_FORMS}",
            quoted(text)
        ))
    })
}
