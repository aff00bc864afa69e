//! Open transactions, and the abort of those that no coordinator will end.
//!
//! - `queries.rs`: what leaders and coordinators say. `overview.rs`: which transactions hang.

mod overview;
mod queries;

use std::collections::BTreeMap;
use std::time::Duration;

use askama::Template;

use crate::page::{PageResult, Route};
use crate::params::Pager;
use crate::parts::{Finding, FindingKind, Severity};
use crate::query::QueryRoute;
use crate::text::NumberText;
use crate::topics::find_topic;
use crate::visit::Visit;
use crate::{PageError, Params, Reply};
use ottla_base::common::{BrokerId, IntoBTree, quoted};
use ottla_security::{AclOperation, Resource};
use overview::{Overview, list_holds};
use queries::{AbortQuery, Hold, HoldsQuery, ShardsQuery, Transaction};

/// Half of the default timeout of clients, so that a dead producer shows before its transaction ends.
const LONG_TRANSACTION_MS: i64 = 30_000;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// How many findings of each kind the front page gets.
const FINDINGS_MAX: usize = 3;
const ORPHAN_ROWS_MAX: usize = 50;

pub const ROUTES: &[Route] = &[
    Route::get("transactions", show),
    Route::change("abort-transaction", &["topic", "partition", "producer"], abort),
];
pub const QUERIES: &[QueryRoute] = &[
    QueryRoute::of::<HoldsQuery>(),
    QueryRoute::of::<ShardsQuery>(),
    QueryRoute::change::<AbortQuery>(),
];

#[derive(Template)]
#[template(path = "transactions/list.html")]
struct ListPage<'a> {
    params: &'a Params,
    overview: Overview,
    orphan_count: usize,
    pager: Pager,
    may_abort: bool,
}

fn show(visit: &Visit) -> PageResult {
    let (params, mut overview) = (&visit.params, Overview::new(visit, &list_holds(visit)));
    let is_wanted = params.name_filter();
    overview.orphans.retain(|it| is_wanted(&it.topic));
    overview.transactions.retain(|txn| {
        let has_topic = || txn.partitions.iter().any(|it| is_wanted(&it.topic));
        txn.id.as_ref().is_some_and(|id| is_wanted(id) || has_topic())
    });
    let (pager, orphan_count) =
        (params.paginate(&mut overview.transactions), overview.orphans.len());
    overview.orphans.truncate(ORPHAN_ROWS_MAX);
    let may_abort =
        overview.is_complete && visit.may_change(AclOperation::Alter, Resource::Cluster);
    visit.live_page("Transactions", &ListPage { params, overview, orphan_count, pager, may_abort })
}

/// What the front page says of this.
pub fn problems(visit: &Visit) -> Vec<Finding> {
    let holds = list_holds(visit);
    if holds.is_empty() {
        return Vec::new();
    }
    let overview = Overview::new(visit, &holds);
    let hanging = overview.orphans.iter().filter_map(|it| it.problem(overview.is_complete));
    // One silent coordinator leaves many partitions in doubt, and that is one problem.
    let hanging = hanging.take(if overview.is_complete { FINDINGS_MAX } else { 1 });
    let long = overview.transactions.iter().filter_map(Transaction::problem);
    hanging.chain(long.take(FINDINGS_MAX)).map(|it| it.at("transactions")).collect()
}

/// The same findings, by the topic, partition and offset at which consumers are held.
pub fn problems_by_place(visit: &Visit) -> BTreeMap<(String, i32, i64), Finding> {
    let holds = list_holds(visit);
    if holds.is_empty() {
        return BTreeMap::new();
    }
    let overview = Overview::new(visit, &holds);
    let hanging = overview.orphans.iter().filter_map(|it| {
        Some(((it.topic.clone(), it.partition, it.first_offset), it.problem(overview.is_complete)?))
    });
    let long = overview.transactions.iter().flat_map(|txn| {
        let problem = txn.problem();
        txn.partitions.iter().filter_map(move |it| {
            Some(((it.topic.clone(), it.index, it.first_offset?), problem.clone()?))
        })
    });
    hanging.chain(long).map(|(place, it)| (place, it.at("transactions"))).into_btree_map()
}

impl Hold {
    fn problem(&self, is_hanging: bool) -> Option<Finding> {
        let place = format!(
            "partition {} of {} at offset {}",
            self.partition, self.topic, self.first_offset
        );
        if is_hanging {
            return Some(Severity::Fault.finding(
                FindingKind::Transaction,
                format!("A transaction hangs in {place}."),
                "No coordinator will end it, and read_committed consumers get nothing beyond it. Abort it.",
            ));
        }
        (self.idle_ms >= LONG_TRANSACTION_MS).then(|| {
            Severity::Warning.finding(
                FindingKind::Transaction,
                format!("A transaction is open in {place}, and not every coordinator answers."),
                "It holds back read_committed consumers. Bring back the nodes that are down.",
            )
        })
    }
}

impl Transaction {
    fn state(&self) -> &'static str {
        self.is_commit.map_or("open", |is_commit| if is_commit { "committing" } else { "aborting" })
    }

    fn is_long(&self) -> bool {
        self.age_ms >= LONG_TRANSACTION_MS
    }

    fn timeout_text(&self) -> String {
        match i64::from(self.timeout_ms).saturating_sub(self.age_ms) {
            left_ms @ 1.. => format!("in {}", left_ms.duration_text()),
            _ => "any moment now".to_owned(),
        }
    }

    fn problem(&self) -> Option<Finding> {
        let id = quoted(self.id.as_ref().filter(|_| self.is_long())?);
        let topic = &self.partitions.iter().find(|it| it.first_offset.is_some())?.topic;
        let fact = format!(
            "The transaction {id} has been open for {}, and holds back read_committed consumers of {topic}.",
            self.age_ms.duration_text()
        );
        let advice = match self.is_commit {
            None => format!(
                "It times out {}. To end it sooner, have its producer commit or abort, or start a \
                 producer with the same transactional.id.",
                self.timeout_text()
            ),
            Some(_) => format!(
                "It is {}, which needs a leader and enough replicas in each of its partitions.",
                self.state()
            ),
        };
        Some(Severity::Warning.finding(FindingKind::Transaction, fact, advice))
    }
}

fn abort(visit: &Visit) -> PageResult {
    visit.require(AclOperation::Alter, Resource::Cluster)?;
    let query = AbortQuery { hold: find_hanging(visit)? };
    let hold = &query.hold;
    visit.ask(BrokerId(hold.leader), &query)?;
    Reply::done(
        "transactions",
        format!("The transaction in partition {} of {} is aborted.", hold.partition, hold.topic),
    )
}

/// The hold that the form names, if it is sure to hang now. An abort of any other could undo a
/// part of a transaction that commits.
fn find_hanging(visit: &Visit) -> PageResult<Hold> {
    let (params, topic) = (&visit.params, find_topic(visit, AclOperation::Read)?);
    let (producer, partition, offset) =
        (params.number("producer")?, params.number("partition")?, params.number("offset")?);
    let mut holds = list_holds(visit);
    holds.retain(|it| {
        it.key() == (producer.unwrap_or(-1), &*topic.name, partition.unwrap_or(-1))
            && Some(it.first_offset) == offset
    });
    // Only current metadata says who the coordinators are.
    let is_current = visit.wait(|broker| async move {
        broker.controller.catch_up(broker.env.clock.deadline_in(CATCH_UP_TIMEOUT)).await.is_ok()
    })?;
    let mut overview = Overview::new(visit, &holds);
    if !is_current || !overview.is_complete {
        return Err(PageError::unavailable(
            "Nothing was aborted: not every node has answered, and a coordinator may still commit \
             this transaction. See Cluster for what is wrong.",
        ));
    }
    overview.orphans.pop().ok_or_else(|| {
        PageError::invalid(
            "Nothing was aborted: this transaction has ended, or its coordinator will end it.",
        )
    })
}
