//! The front page: whatever is wrong now, and all topics.

use std::cmp::Reverse;

use askama::Template;

use super::is_internal;
use crate::cluster::PartitionHealth;
use crate::page::PageResult;
use crate::params::Pager;
use crate::parts::Finding;
use crate::survey::{Survey, TopicSurvey};
use crate::text::{LagText, NumberText};
use crate::visit::Visit;
use crate::{Params, clients, cluster, groups, transactions};
use ottla_base::common::{BrokerId, CompactSort};
use ottla_lag::Lag;
use ottla_security::{AclOperation, Resource};

/// Further findings are folded away, so that the topics stay in sight.
const OPEN_FINDINGS_MAX: usize = 4;
const FINDINGS_MAX: usize = 30;

struct TopicRow<'a> {
    name: &'a str,
    is_internal: bool,
    may_read: bool,
    partition_count: i32,
    health: PartitionHealth,
    survey: Option<&'a TopicSurvey>,
    last_record_age_ms: Option<i64>,
    worst_lag: Option<(&'a str, Lag)>,
}

#[derive(Template)]
#[template(path = "topics/list.html")]
struct ListPage<'a> {
    params: &'a Params,
    findings: &'a [Finding],
    folded_findings: &'a [Finding],
    sees_cluster: bool,
    silent_nodes: &'a [BrokerId],
    may_create: bool,
    rows: Vec<TopicRow<'a>>,
    pager: Pager,
    example: Option<Example>,
}

/// What the command for a first record needs.
pub struct Example {
    pub address: String,
    pub is_secured: bool,
    needs_creation: bool,
}

impl Example {
    pub fn new(visit: &Visit) -> Option<Self> {
        let (config, image) = (visit.broker().config.load(), visit.image());
        let endpoints = image.broker(visit.broker().id)?.endpoints.iter();
        // The easiest listener has no login, and is meant for clients.
        let endpoint = endpoints
            .min_by_key(|it| (it.security_protocol, *it.name == *config.listeners.inter_broker))?;
        Some(Self {
            address: endpoint.address(),
            is_secured: endpoint.security_protocol
                != ottla_config::SecurityProtocol::Plaintext as i16,
            needs_creation: !config.topics.auto_create_topics_enable,
        })
    }
}

pub fn show(visit: &Visit) -> PageResult {
    let (params, survey, image) = (&visit.params, Survey::of(visit), visit.image());
    let screens = [cluster::problems, transactions::problems, groups::problems, clients::problems];
    let mut findings = Vec::from_iter(screens.iter().flat_map(|problems| problems(visit)));
    findings.compact_sort_by_key(|it| it.severity);
    findings.truncate(FINDINGS_MAX);
    let (findings, folded_findings) = findings.split_at(findings.len().min(OPEN_FINDINGS_MAX));

    let (is_wanted, wants_internal) = (params.name_filter(), params.has("internal"));
    let mut names = Vec::from_iter(image.topics().names().map(|name| &**name).filter(|name| {
        (wants_internal || !is_internal(name))
            && is_wanted(name)
            && visit.allows(AclOperation::Describe, Resource::Topic(name))
    }));
    let order = params.get("sort");
    names.compact_sort_by_key(|name| {
        Reverse(match order {
            "partitions" => image.topic(name).map(|it| it.partition_count().into()),
            "size" => survey.topic(name).map(|it| it.size_bytes as i64),
            "rate" => survey.topic(name).and_then(|it| Some((it.rate? * 1000.0) as i64)),
            "last" => survey.topic(name).and_then(|it| it.last_record_ms),
            "lag" => survey.worst_lag(visit, name).map(|(_, lag)| lag.records),
            _ => None,
        })
    });
    let pager = params.paginate(&mut names);
    let rows = names.iter().filter_map(|name| image.topic(name)).map(|topic| {
        let name = &*topic.name;
        let healths = topic.partitions.values().map(|it| PartitionHealth::of(visit, name, it));
        let last_record_ms = survey.topic(name).and_then(|it| it.last_record_ms);
        TopicRow {
            name,
            is_internal: is_internal(name),
            may_read: visit.allows(AclOperation::Read, Resource::Topic(name)),
            partition_count: topic.partition_count(),
            health: healths.min().unwrap_or(PartitionHealth::InSync),
            survey: survey.topic(name),
            last_record_age_ms: last_record_ms.map(|ms| visit.now_ms().saturating_sub(ms)),
            worst_lag: survey.worst_lag(visit, name),
        }
    });
    let page = ListPage {
        params,
        findings,
        folded_findings,
        sees_cluster: visit.allows(AclOperation::Describe, Resource::Cluster),
        silent_nodes: &survey.silent_nodes,
        // The right may depend on the name, which is not known yet.
        may_create: !visit.frame.is_read_only,
        rows: rows.collect(),
        pager,
        example: Example::new(visit),
    };
    visit.live_page("Topics", &page)
}
