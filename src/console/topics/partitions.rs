//! A topic's partitions with their leaders, replicas and offsets.

use std::cmp::Reverse;

use askama::Template;

use super::{find_topic, may_change};
use crate::Params;
use crate::cluster::{PartitionHealth, partition_problems};
use crate::page::PageResult;
use crate::params::Pager;
use crate::parts::Finding;
use crate::survey::{Survey, TopicSurvey};
use crate::text::NumberText;
use crate::visit::Visit;
use ottla_base::common::{BrokerId, CompactSort};
use ottla_lag::PartitionSurvey;
use ottla_metadata::{PartitionRegistration, TopicImage};
use ottla_security::AclOperation;

struct PartitionRow<'a> {
    index: i32,
    partition: &'a PartitionRegistration,
    health: PartitionHealth,
    survey: Option<&'a PartitionSurvey>,
    last_record_age_ms: Option<i64>,
}

#[derive(Template)]
#[template(path = "topics/partitions.html")]
struct PartitionsPage<'a> {
    params: &'a Params,
    topic: &'a TopicImage,
    totals: Option<&'a TopicSurvey>,
    findings: Vec<Finding>,
    silent_nodes: &'a [BrokerId],
    rows: Vec<PartitionRow<'a>>,
    pager: Pager,
    may_send: bool,
    may_grow: bool,
}

pub fn show(visit: &Visit) -> PageResult {
    let topic = &find_topic(visit, AclOperation::Describe)?;
    let (params, survey, now_ms) = (&visit.params, Survey::of(visit), visit.now_ms());
    let totals = survey.topic(&topic.name);
    let mut rows = Vec::from_iter(topic.partitions.iter().map(|(index, partition)| {
        let survey = totals.and_then(|it| it.partition(*index));
        PartitionRow {
            index: *index,
            partition,
            health: PartitionHealth::of(visit, &topic.name, partition),
            survey,
            last_record_age_ms: survey
                .and_then(|it| Some(now_ms.saturating_sub(it.last_record_ms?))),
        }
    }));
    match params.get("sort") {
        "state" => rows.compact_sort_by_key(|row| row.health),
        "size" => rows.compact_sort_by_key(|row| Reverse(row.survey.map(|it| it.size_bytes))),
        _ => {}
    }
    let page = PartitionsPage {
        params,
        topic,
        totals,
        findings: partition_problems(visit, [topic]).into_iter().map(|it| it.at("")).collect(),
        silent_nodes: &survey.silent_nodes,
        pager: params.paginate(&mut rows),
        rows,
        may_send: may_change(visit, AclOperation::Write, &topic.name),
        may_grow: !topic.is_closed() && may_change(visit, AclOperation::Alter, &topic.name),
    };
    visit.live_page(&format!("Partitions of {}", topic.name), &page)
}
