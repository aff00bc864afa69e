//! The list of a topic's records. Each page is one step, and links to the next one and to newer
//! records, whose rows the script adds to those that it shows.

use askama::Template;

use super::batch::Order;
use super::step::{ROWS_MAX, Step};
use super::view::{View, order_of};
use crate::Params;
use crate::page::PageResult;
use crate::text::NumberText;
use crate::topics::{find_topic, may_change};
use crate::visit::Visit;
use ottla_metadata::TopicImage;
use ottla_security::{AclOperation, Resource};

const PAGE_ROWS: usize = 50;

#[derive(Template)]
#[template(path = "records/list.html")]
struct ListPage<'a> {
    params: &'a Params,
    topic: &'a str,
    may_send: bool,
    is_search: bool,
    is_forward: bool,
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
    /// Whether this step or an earlier one had a problem.
    has_gaps: bool,
    is_out_of_order: bool,
    /// Why following has begun again.
    restart: Option<&'static str>,
    next: Option<String>,
    newer: String,
    export: String,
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

    fn is_later_step(&self) -> bool {
        self.params.has(if self.is_forward { "after" } else { "before" })
    }

    /// What the records are that the next step reads.
    fn direction(&self) -> &'static str {
        if self.is_forward { "newer" } else { "older" }
    }
}

pub fn show(visit: &Visit) -> PageResult {
    let params = &visit.params;
    let name = params.get("topic");
    let topic = find_topic(visit, AclOperation::Describe)?;
    // The tabs and the form stay, so that the user can go on from an error.
    let listing =
        visit.require(AclOperation::Read, Resource::Topic(name)).and_then(|()| list(visit, &topic));
    let status = listing.as_ref().map_or_else(|error| error.status, |_| 200);
    let page = ListPage {
        params,
        topic: name,
        may_send: may_change(visit, AclOperation::Write, name),
        is_search: ["q", "filter"].iter().any(|name| !params.get(name).trim().is_empty()),
        is_forward: order_of(params) == Order::OldestFirst,
        listing,
    };
    Ok(visit.frame.render(status, name, false, &page))
}

fn list(visit: &Visit, topic: &TopicImage) -> PageResult<Listing> {
    let params = &visit.params;
    let mut view = View::parse(visit, topic)?;
    let is_following = params.has("after") && view.order == Order::NewestFirst;
    let limit = if is_following {
        ROWS_MAX
    } else {
        params.number("rows")?.unwrap_or(PAGE_ROWS).clamp(1, PAGE_ROWS)
    };
    let (step, restart) = if is_following {
        follow(visit, &mut view)?
    } else {
        view.check_topic()?;
        (view.take_step(visit, limit)?, None)
    };
    let unread_count = step.unread_count();
    let total_count = params.number("total")?.unwrap_or(0).max(step.total_count());
    let searched_bytes = step.bytes.saturating_add(params.number("bytes")?.unwrap_or(0));
    let missing_rows = limit - step.rows.len();
    let has_gaps = params.has("gaps") || !step.problems.is_empty();
    let next = (unread_count > 0 || step.lacks_positions).then(|| {
        let (name, cursor) = match view.order {
            Order::NewestFirst => ("before", view.before.moved(&step, |it| it.unread.end)),
            Order::OldestFirst => ("after", view.after.moved(&step, |it| it.unread.start)),
        };
        view.step_link(
            "records",
            &[
                (name, &cursor.text()),
                ("rows", &if missing_rows > 0 { missing_rows.to_string() } else { String::new() }),
                ("total", &total_count.to_string()),
                ("bytes", &searched_bytes.to_string()),
                ("gaps", if has_gaps { "on" } else { "" }),
            ],
        )
    });
    Ok(Listing {
        newer: view
            .step_link("records", &[("after", &view.after.moved(&step, |it| it.end).text())]),
        export: view.link("export", &[]),
        is_out_of_order: !is_following && step.is_out_of_order(view.order),
        step,
        unread_count,
        total_count,
        searched_bytes,
        is_short: missing_rows > 0,
        has_gaps,
        restart,
        next,
    })
}

/// Reads what is new. If the offsets have begun again, so does the cursor, and the text says why.
fn follow(visit: &Visit, view: &mut View<'_>) -> PageResult<(Step, Option<&'static str>)> {
    let mut restart = None;
    if view.check_topic().is_err() {
        view.after.clear();
        restart =
            Some("The topic was deleted and created again. The rows below are from the old one.");
    }
    let mut step = view.take_step(visit, ROWS_MAX)?;
    let has_shrunk = step
        .positions
        .iter()
        .any(|(partition, position)| Some(position.high_watermark) < view.after.get(*partition));
    if has_shrunk {
        view.after.clear();
        restart = Some("The topic's offsets went back. The rows below are from before that.");
        step = view.take_step(visit, ROWS_MAX)?;
    }
    if step.is_waiting && step.rows.is_empty() {
        // Nothing is skipped, because the next poll begins at the same offsets.
        step.positions.clear();
    }
    Ok((step, restart))
}
