//! The list of a topic's records. Each page is one step, and links to the next older and newer ones,
//! whose rows the script adds to those that it shows.

use std::ops::Range;

use askama::Template;

use super::decoder::Format;
use super::leader_of;
use super::search::Search;
use super::step::{Position, Span, Step, StepQuery};
use crate::page::PageResult;
use crate::text::{NumberText, link, parse_time_ms};
use crate::topics::{find_topic, may_change};
use crate::visit::Visit;
use crate::{PageError, Params};
use ottla_base::common::{Offset, quoted};
use ottla_metadata::TopicImage;
use ottla_security::{AclOperation, Resource};

const PAGE_ROWS: usize = 50;
const FOLLOWED_ROWS: usize = 100;
/// The fields that every step of a view shares.
const VIEW_FIELDS: [&str; 7] = ["topic", "q", "partition", "from", "to", "format", "markers"];

#[derive(Template)]
#[template(path = "records/list.html")]
struct ListPage<'a> {
    params: &'a Params,
    topic: &'a str,
    may_send: bool,
    is_search: bool,
    listing: PageResult<Listing>,
}

struct Listing {
    step: Step,
    /// In offsets, so only an estimate of records.
    unread_count: i64,
    total_count: i64,
    searched_bytes: usize,
    /// Whether the script should go on without being asked.
    is_short: bool,
    older: Option<String>,
    newer: String,
}

impl Listing {
    fn percent(&self) -> i64 {
        (100.0 - 100.0 * self.unread_count as f64 / self.total_count.max(1) as f64).max(0.0) as i64
    }
}

impl ListPage<'_> {
    fn is_narrowed(&self) -> bool {
        ["partition", "from", "to"].iter().any(|name| self.params.has(name))
    }
}

pub fn show(visit: &Visit) -> PageResult {
    let (params, name) = (&visit.params, visit.params.get("topic"));
    let topic = find_topic(visit, AclOperation::Describe)?;
    // The tabs and the form stay, so that the user can go on from an error.
    let listing =
        visit.require(AclOperation::Read, Resource::Topic(name)).and_then(|()| list(visit, &topic));
    let status = listing.as_ref().map_or_else(|error| error.status, |_| 200);
    let page = ListPage {
        params,
        topic: name,
        may_send: may_change(visit, AclOperation::Write, name),
        is_search: !params.get("q").trim().is_empty(),
        listing,
    };
    Ok(visit.frame.render(status, name, false, &page))
}

fn list(visit: &Visit, topic: &TopicImage) -> PageResult<Listing> {
    let (params, count) = (&visit.params, topic.partition_count());
    Search::parse(params.get("q"))?;
    let Bounds { offsets, times } = Bounds::parse(params.get("from"), params.get("to"))?;
    let (before, after) =
        (Cursor::parse(params.get("before"), count)?, Cursor::parse(params.get("after"), count)?);
    let (mut spans, mut problems) = (Vec::new(), Vec::new());
    for partition in params.number("partition")?.map_or(0..=count - 1, |it| it..=it) {
        match leader_of(topic, partition) {
            Ok(leader) => {
                let start = after.0[partition as usize].unwrap_or(0).max(offsets.start);
                let end = before.0[partition as usize].unwrap_or(i64::MAX).min(offsets.end);
                spans.push(Span { partition, leader: leader.0, offsets: start..end });
            }
            Err(error) if error.status == 404 => return Err(error),
            Err(error) => problems.push(error.message),
        }
    }
    let limit = if params.has("after") {
        FOLLOWED_ROWS
    } else {
        params.number("rows")?.unwrap_or(PAGE_ROWS).clamp(1, PAGE_ROWS)
    };
    let query = StepQuery {
        topic: params.get("topic").to_owned(),
        spans,
        times,
        search: params.get("q").to_owned(),
        format: Format::named(params.get("format")),
        shows_markers: params.has("markers"),
        limit,
    };
    let mut step = query.ask_leaders(visit);
    step.problems.extend(problems);
    if params.has("after") && step.is_waiting && step.rows.is_empty() {
        // Nothing is skipped, because the next poll begins at the same offsets.
        step.positions.clear();
    }
    let unread_count = step.count_up_to(|it| it.unread.end);
    let total_count = params.number("total")?.unwrap_or_else(|| step.count_up_to(|it| it.end));
    let searched_bytes = step.bytes.saturating_add(params.number("bytes")?.unwrap_or(0));
    let (view, missing_rows) =
        (VIEW_FIELDS.map(|name| (name, params.get(name))), limit - step.rows.len());
    let link_with = |fields: &[(&str, &str)]| link("records", &[&view[..], fields].concat());
    let older = (unread_count > 0).then(|| {
        link_with(&[
            ("before", &before.moved(&step, |it| it.unread.end)),
            ("rows", &if missing_rows > 0 { missing_rows.to_string() } else { String::new() }),
            ("total", &total_count.to_string()),
            ("bytes", &searched_bytes.to_string()),
        ])
    });
    let newer = link_with(&[("after", &after.moved(&step, |it| it.end))]);
    Ok(Listing {
        step,
        unread_count,
        total_count,
        searched_bytes,
        is_short: missing_rows > 0,
        older,
        newer,
    })
}

/// An offset for each partition that has been read. In a link, a dot follows each.
struct Cursor(Vec<Option<Offset>>);

impl Cursor {
    fn parse(text: &str, partition_count: i32) -> PageResult<Self> {
        let words = text.split('.').chain(std::iter::repeat("")).take(partition_count as usize);
        let offsets: Result<_, _> =
            words.map(|it| (!it.is_empty()).then(|| it.parse::<Offset>()).transpose()).collect();
        offsets
            .map(Self)
            .map_err(|_| PageError::invalid("This link is damaged. Open Records again."))
    }

    fn moved(self, step: &Step, offset: fn(&Position) -> Offset) -> String {
        let offsets =
            (0..).zip(self.0).map(|(index, old)| step.positions.get(&index).map(offset).or(old));
        offsets.map(|it| it.map(|offset| offset.to_string()).unwrap_or_default() + ".").collect()
    }
}

/// What the fields "From" and "Up to" leave. Each is an offset or a time, and is included.
pub struct Bounds {
    pub offsets: Range<Offset>,
    pub times: Range<i64>,
}

impl Bounds {
    pub fn parse(from: &str, to: &str) -> PageResult<Self> {
        let (mut offsets, mut times) = (0..i64::MAX, i64::MIN..i64::MAX);
        match (from.trim(), from.trim().parse()) {
            ("", _) => {}
            (_, Ok(offset)) => offsets.start = offset,
            (time, _) => times.start = parse_time(time)?,
        }
        match (to.trim(), to.trim().parse::<Offset>()) {
            ("", _) => {}
            (_, Ok(offset)) => offsets.end = offset.saturating_add(1),
            (time, _) => {
                times.end = parse_time(time)?
                    + if time.len() == "2026-01-31".len() { 86_400_000 } else { 1 }
            }
        }
        Ok(Self { offsets, times })
    }
}

fn parse_time(text: &str) -> PageResult<i64> {
    parse_time_ms(text).ok_or_else(|| {
        PageError::invalid(format!(
            "{} is neither an offset nor a time. Write a time as 2026-01-31 12:00, in UTC.",
            quoted(text)
        ))
    })
}
