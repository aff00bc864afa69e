//! Groups of all four kinds.
//!
//! - `list.rs`: all groups, and those of one topic. `detail.rs`: one group. `reset.rs`: moving its offsets.
//! - `queries.rs`: the requests that reset and delete.
//! - `lag_findings.rs`, `member_findings.rs`: why a consumer gets nothing, from offsets and from members.

mod detail;
mod lag_findings;
mod list;
mod member_findings;
mod queries;
mod reset;
#[cfg(test)]
mod tests;

use crate::PageError;
use crate::page::{PageResult, Route};
use crate::parts::{Finding, FindingKind, Severity};
use crate::query::QueryRoute;
use crate::survey::{GroupSurvey, GroupsQuery, Survey, TypedGroup};
use crate::text::{NumberText, link};
use crate::visit::Visit;
use lag_findings::{TransactionNames, Transactions};
use ottla_base::common::{BrokerId, CompactSort, quoted};
use ottla_coordinator::group::GroupOverview;
use ottla_metadata::GROUP_TOPIC;
use ottla_security::{AclOperation, Resource};

/// The front page names this many groups.
const PROBLEMS_MAX: usize = 4;
/// A list in a sentence or a cell names this many things.
const NAMES_MAX: usize = 8;

pub use list::groups_of_topic;

pub const ROUTES: &[Route] = &[
    Route::get("groups", list::all_groups),
    Route::get("group", detail::show),
    Route::get("reset-offsets", reset::preview),
    Route::change("reset-offsets", &["id"], reset::apply),
    Route::change("delete-group", &["id"], detail::delete),
];
pub const QUERIES: &[QueryRoute] = &[
    QueryRoute::of::<TransactionNames>(),
    QueryRoute::of::<queries::TimeLookup>(),
    QueryRoute::change::<queries::OffsetReset>(),
    QueryRoute::change::<queries::GroupDeletion>(),
];

/// What the front page says of groups: the worst finding of each.
pub fn problems(visit: &Visit) -> Vec<Finding> {
    let survey = Survey::of(visit);
    let mut troubled = Vec::from_iter(
        survey.groups.iter().filter(|it| it.trouble.is_some() && may_see_group(visit, it)),
    );
    troubled.compact_sort_by_key(|it| (it.overview.members.is_empty(), it.trouble));
    let transactions = Transactions::of(visit, troubled.iter().copied());
    let mut findings = troubled.into_iter().filter_map(|group| {
        let (finding, id) = (visible_trouble(visit, group, &transactions)?, &group.overview.id);
        Some(
            Finding { fact: format!("Group {}: {}", quoted(id), finding.fact), ..finding }
                .at(link("group", &[("id", id)])),
        )
    });
    let mut problems = Vec::from_iter(findings.by_ref().take(PROBLEMS_MAX));
    problems.extend(findings.next().map(|_| {
        Severity::Warning
            .finding(
                FindingKind::Remainder,
                "More groups need attention.",
                "The list of groups marks them.",
            )
            .at("groups?sort=state")
    }));
    problems
}

/// The faults and warnings of a group, the worst first. Those that `transactions` has are left out.
fn troubles(group: &GroupSurvey, transactions: &Transactions, now_ms: i64) -> Vec<Finding> {
    let mut findings = member_findings::troubles(group, now_ms);
    findings.extend(
        group
            .topics
            .iter()
            .flat_map(|it| lag_findings::troubles(&group.overview, it, transactions, now_ms)),
    );
    if let Some(finding) = lag_findings::restart_loop(group, now_ms) {
        findings.retain(|it| it.kind != FindingKind::Stall);
        findings.push(finding);
    }
    findings.compact_sort_by_key(|it| it.severity);
    findings
}

pub fn worst_trouble(group: &GroupSurvey, now_ms: i64) -> Option<Severity> {
    troubles(group, &Transactions::default(), now_ms).first().map(|it| it.severity)
}

fn visible_trouble(
    visit: &Visit,
    group: &GroupSurvey,
    transactions: &Transactions,
) -> Option<Finding> {
    let mut group = group.trouble.map(|_| group.clone())?;
    restrict(visit, &mut group);
    troubles(&group, transactions, visit.now_ms()).into_iter().next()
}

fn may_see_group(visit: &Visit, group: &GroupSurvey) -> bool {
    visit.allows(AclOperation::Describe, Resource::Group(&group.overview.id))
}

fn may_see_topic(visit: &Visit, name: &str) -> bool {
    visit.allows(AclOperation::Describe, Resource::Topic(name))
}

/// Only a classic group is described to a user who may not describe all that its members read.
fn may_see_members(visit: &Visit, group: &GroupOverview) -> bool {
    let mut topics = group.members.iter().flat_map(|member| {
        member.topics.iter().chain(member.assignment.iter().map(|(name, _)| name))
    });
    group.is_classic() || topics.all(|name| may_see_topic(visit, name))
}

/// Removes what the user may not describe. Returns whether all topics remain.
fn restrict(visit: &Visit, group: &mut GroupSurvey) -> bool {
    let count = group.topics.len();
    group.topics.retain(|it| may_see_topic(visit, &it.name));
    for topic in &mut group.topics {
        // The time of a deletion would tell the topic's retention.
        if !visit.allows(AclOperation::DescribeConfigs, Resource::Topic(&topic.name)) {
            for partition in &mut topic.partitions {
                partition.backlog.expiry_ms = None;
                partition.backlog.room_bytes = None;
            }
        }
    }
    if !may_see_members(visit, &group.overview) {
        group.overview.members.clear();
        group.overview.rebalances.clear();
    }
    for member in &mut group.overview.members {
        if !member.topics.is_empty() {
            member.regex.clear();
        }
        member.topics.retain(|name| may_see_topic(visit, name));
        member.assignment.retain(|it| may_see_topic(visit, &it.0));
    }
    if !visit.allows(AclOperation::Describe, Resource::Cluster) {
        group.overview.rebalances.clear();
    }
    // Java's reasons list topics, also those that the group no longer reads.
    let image = visit.image();
    for words in group.overview.rebalances.iter_mut().map(|it| &mut it.client_reason) {
        let mut names = words.split(|it: char| !it.is_ascii_alphanumeric() && !"._-".contains(it));
        if names.any(|name| image.topic(name).is_some() && !may_see_topic(visit, name)) {
            words.clear();
        }
    }
    group.topics.len() == count
}

/// Asks the coordinator for the group that the page is about, and returns both.
fn find_group(visit: &Visit) -> PageResult<Option<(BrokerId, GroupOverview)>> {
    let (id, image) = (visit.params.get("id"), visit.image());
    visit.require(AclOperation::Describe, Resource::Group(id))?;
    let Some(topic) = image.topic(GROUP_TOPIC) else { return Ok(None) };
    let unavailable = || {
        PageError::unavailable(
            "This group's coordinator is down or still loading, so its members can neither join nor commit. See Cluster for what is wrong.",
        )
    };
    let partition = topic.partition(visit.broker().groups.coordinator_partition(id));
    let coordinator = partition.and_then(|it| it.leader).ok_or_else(unavailable)?;
    let mut answer = visit.ask(coordinator, &GroupsQuery { only: Some(id.to_owned()) })?;
    match answer.groups.pop() {
        None if !answer.is_complete => Err(unavailable()),
        group => Ok(group.map(|it| (coordinator, it))),
    }
}

fn require_group(visit: &Visit) -> PageResult<(BrokerId, GroupOverview)> {
    find_group(visit)?.ok_or_else(|| {
        PageError::not_found(format!(
            "There is no group {}. Choose one under Groups.",
            quoted(visit.params.get("id"))
        ))
    })
}

/// `a, b and 3 more`
fn names_text(mut names: impl Iterator<Item = String>) -> String {
    let text = Vec::from_iter(names.by_ref().take(NAMES_MAX)).join(", ");
    match names.count() {
        0 => text,
        rest => format!("{text} and {} more", rest.count_text()),
    }
}

/// `0–3, 7`
fn ranges_text(indexes: &[i32]) -> String {
    let mut indexes = indexes.to_vec();
    indexes.sort_unstable();
    names_text(indexes.chunk_by(|a, b| a.abs_diff(*b) == 1).map(|run| match run {
        [first, .., last] => format!("{first}–{last}"),
        _ => run[0].to_string(),
    }))
}
