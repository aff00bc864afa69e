//! The list of all groups, and that of the groups of one topic.

use std::cmp::Reverse;

use askama::Template;

use super::lag_findings::Transactions;
use super::{may_see_group, may_see_members, may_see_topic, visible_trouble};
use crate::page::PageResult;
use crate::params::Pager;
use crate::parts::{Chart, Finding};
use crate::survey::{GroupSurvey, Survey, TypedGroup};
use crate::text::{LagText, NumberText};
use crate::topics::{find_topic, may_change};
use crate::visit::Visit;
use crate::{Params, clients};
use ottla_base::common::CompactSort;
use ottla_broker::activity::shorten;
use ottla_coordinator::group::GroupOverview;
use ottla_lag::{Lag, TopicLag};
use ottla_security::AclOperation;

#[derive(Template)]
#[template(path = "groups/list.html")]
struct ListPage<'a> {
    params: &'a Params,
    /// Empty in the list of all groups.
    topic: &'a str,
    may_send: bool,
    survey: &'a Survey,
    rows: Vec<GroupRow<'a>>,
    pager: Pager,
}

struct GroupRow<'a> {
    group: &'a GroupOverview,
    member_count: Option<usize>,
    topics: Vec<&'a TopicLag>,
    lag: Option<Lag>,
    chart: Chart,
    trouble: Option<Finding>,
}

pub fn all_groups(visit: &Visit) -> PageResult {
    list(visit, "Groups", "")
}

pub fn groups_of_topic(visit: &Visit) -> PageResult {
    let topic = &*find_topic(visit, AclOperation::Describe)?.name;
    list(visit, &format!("Consumers of {topic}"), topic)
}

fn list(visit: &Visit, title: &str, topic: &str) -> PageResult {
    let (survey, params, passes) = (Survey::of(visit), &visit.params, visit.params.name_filter());
    let is_shown = |it: &&TopicLag| {
        if topic.is_empty() { may_see_topic(visit, &it.name) } else { it.name == topic }
    };
    let lag = |group: &GroupSurvey| {
        group.topics.iter().filter(is_shown).filter_map(|it| it.lag).reduce(Lag::plus)
    };
    let mut groups = Vec::from_iter(survey.groups.iter().filter(|it| {
        (topic.is_empty() || it.topic(topic).is_some())
            && passes(&it.overview.id)
            && may_see_group(visit, it)
    }));
    let (transactions, denials) =
        (Transactions::of(visit, groups.iter().copied()), clients::denials_by_group(visit));
    let trouble = |group: &GroupSurvey| {
        let holds = group.topics.iter().filter_map(|it| transactions.problem(it));
        let obstacles = holds.chain(denials.get(&shorten(&group.overview.id))).cloned();
        obstacles.chain(visible_trouble(visit, group, &transactions)).min_by_key(|it| it.severity)
    };
    let member_count = |group: &GroupSurvey| {
        may_see_members(visit, &group.overview).then_some(group.overview.members.len())
    };
    match params.get("sort") {
        "state" => groups.compact_sort_by_key(|&group| {
            let worst = trouble(group).map(|it| it.severity);
            (worst.is_none(), worst, &group.overview.state)
        }),
        "members" => groups.compact_sort_by_key(|it| Reverse(member_count(it))),
        "lag" => groups.compact_sort_by_key(|it| Reverse(lag(it).map(|lag| lag.records))),
        "time" => groups.compact_sort_by_key(|it| Reverse(lag(it).map(|lag| lag.time_ms))),
        _ => {}
    }
    let pager = params.paginate(&mut groups);
    let rows = Vec::from_iter(groups.into_iter().map(|group| GroupRow {
        group: &group.overview,
        member_count: member_count(group),
        topics: group.topics.iter().filter(is_shown).collect(),
        lag: lag(group),
        chart: Chart::of(group.topics.iter().filter(is_shown).map(|it| &it.history), "Lag"),
        trouble: trouble(group),
    }));
    let may_send = !topic.is_empty() && may_change(visit, AclOperation::Write, topic);
    visit.live_page(title, &ListPage { params, topic, may_send, survey: &survey, rows, pager })
}
