//! One group: what is wrong with it, and its lag, members and rebalances.

use askama::Template;

use super::lag_findings::{self, TransactionNames, Transactions, deletion_text};
use super::queries::GroupDeletion;
use super::{
    find_group, may_see_members, member_findings, names_text, ranges_text, require_group, restrict,
    troubles,
};
use crate::page::PageResult;
use crate::params::Pager;
use crate::parts::{Chart, Finding, FindingKind};
use crate::survey::{GroupPhase, GroupSurvey, Survey, TypedGroup, ask_leaders, confirm_losses};
use crate::text::{LagText, NumberText};
use crate::visit::Visit;
use crate::{PageError, Params, Reply, clients};
use ottla_base::common::{BrokerId, CompactSort, quoted};
use ottla_coordinator::group::{GroupOverview, MemberOverview, Rebalance};
use ottla_lag::{Lag, LogsQuery, PartitionLag};
use ottla_security::{AclOperation, Resource};

const FINDINGS_MAX: usize = 10;
const MEMBERS_MAX: usize = 500;

#[derive(Template)]
#[template(path = "groups/group.html")]
struct GroupPage<'a> {
    params: &'a Params,
    group: &'a GroupOverview,
    coordinator: BrokerId,
    findings: Vec<Finding>,
    silent_nodes: Vec<BrokerId>,
    lag: Option<Lag>,
    chart: Chart,
    chart_span_ms: i64,
    partitions: Vec<(&'a str, &'a PartitionLag)>,
    pager: Pager,
    members: &'a [MemberOverview],
    has_all_topics: bool,
    may_see_members: bool,
    may_reset: bool,
    may_delete: bool,
    may_see_rebalances: bool,
    now_ms: i64,
}

/// A consumer that is refused never creates its group, so this page has findings too.
#[derive(Template)]
#[template(path = "groups/missing.html")]
struct MissingPage<'a> {
    id: &'a str,
    findings: Vec<Finding>,
}

pub fn show(visit: &Visit) -> PageResult {
    let params = &visit.params;
    let id = params.get("id");
    let Some((coordinator, overview)) = find_group(visit)? else {
        let findings = clients::findings_of_group(visit, id, None);
        return Ok(visit.frame.render(404, id, true, &MissingPage { id, findings }));
    };
    let (logs, silent_nodes) = ask_leaders(visit, &LogsQuery::of([&overview]));
    let now_ms = visit.now_ms();
    let mut group = GroupSurvey::new(overview, &logs, now_ms);
    confirm_losses(visit, std::slice::from_mut(&mut group));
    let survey = Survey::recent(visit);
    group.follow(&survey);
    let may_see_members = may_see_members(visit, &group.overview);
    let has_all_topics = restrict(visit, &mut group) && may_see_members;
    let overview = &group.overview;
    let mut findings = findings(visit, &group);
    if has_all_topics {
        findings.extend(member_findings::notes(&group, now_ms));
    }
    findings.compact_sort_by_key(|it| it.severity);
    findings.truncate(FINDINGS_MAX);
    let chart = Chart::of(group.topics.iter().map(|it| &it.history), "Lag");
    let mut partitions = Vec::from_iter(
        group
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.as_str(), it))),
    );
    if params.get("sort") == "lag" {
        partitions.compact_sort_by_key(|it| it.1.lag.map_or(1, |lag| -lag.records));
    }
    let page = GroupPage {
        params,
        group: overview,
        coordinator,
        findings,
        silent_nodes,
        lag: group.topics.iter().filter_map(|it| it.lag).reduce(Lag::plus),
        chart_span_ms: survey.span_ms(&chart),
        chart,
        may_see_members,
        pager: params.paginate(&mut partitions),
        partitions,
        members: &overview.members[..overview.members.len().min(MEMBERS_MAX)],
        has_all_topics,
        may_reset: overview.foreign_protocol.is_none()
            && visit.may_change(AclOperation::Read, Resource::Group(id)),
        may_delete: visit.may_change(AclOperation::Delete, Resource::Group(id)),
        may_see_rebalances: visit.allows(AclOperation::Describe, Resource::Cluster),
        now_ms,
    };
    visit.live_page(id, &page)
}

pub fn delete(visit: &Visit) -> PageResult {
    let id = visit.params.get("id");
    visit.require(AclOperation::Delete, Resource::Group(id))?;
    let (coordinator, _) = require_group(visit)?;
    // An id may have characters that nobody can type into a field.
    let typable = |text: &str| text.trim().replace(char::is_control, "");
    if typable(visit.params.get("confirmation")) != typable(id) {
        return Err(PageError::invalid(format!(
            "Nothing was deleted. To confirm, type the group's id: {}",
            typable(id)
        )));
    }
    visit.ask(coordinator, &GroupDeletion { id: id.to_owned() })?;
    Reply::done("groups", format!("The group {} is deleted.", quoted(id)))
}

fn findings(visit: &Visit, group: &GroupSurvey) -> Vec<Finding> {
    let now_ms = visit.now_ms();
    let mut transactions = Transactions::of(visit, [group]);
    transactions.names = TransactionNames::of(visit, group);
    let mut findings = clients::findings_of_group(visit, &group.overview.id, Some(group));
    // A client's error says more than a guess at why it commits nothing.
    let has_errors = !findings.is_empty();
    findings.extend(group.topics.iter().filter_map(|it| transactions.problem(it)).cloned());
    findings.dedup();
    findings.extend(troubles(group, &transactions, now_ms));
    findings.retain(|finding| !has_errors || finding.kind != FindingKind::Stall);
    for topic in &group.topics {
        findings.extend(lag_findings::notes(&group.overview, topic, &transactions, now_ms));
    }
    findings
}

impl GroupPage<'_> {
    fn owner(&self, partition: &PartitionLag) -> Option<&MemberOverview> {
        self.group.members.get(partition.position.owner?)
    }

    fn last_commit(&self, partition: &PartitionLag) -> String {
        partition
            .position
            .commit_ms
            .map_or("–".to_owned(), |ms| self.now_ms.saturating_sub(ms).ago_text())
    }

    fn deletion(&self, partition: &PartitionLag) -> String {
        partition.deletion(self.now_ms).map_or("–".to_owned(), |it| deletion_text(it.0))
    }

    fn assignment(&self, member: &MemberOverview) -> String {
        let topics = member.assignment.iter();
        names_text(
            topics.map(|(topic, partitions)| format!("{topic} ({})", ranges_text(partitions))),
        )
    }

    fn client(&self, rebalance: &Rebalance) -> &str {
        member_findings::client_of(self.group, rebalance).unwrap_or_default()
    }
}
