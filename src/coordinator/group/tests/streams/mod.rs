//! Streams groups (KIP-1071). This file builds their requests.

mod members;
mod rebalances;
mod topologies;

use std::sync::Arc;

use super::coordinator_fixture::topic_records;
use super::fixture::*;
use super::*;
use crate::group::streams::*;
use ottla_base::machine::Position;
use ottla_protocol::messages::streams_group_heartbeat::{Subtopology, TaskIds, TopicInfo};
use ottla_protocol::records::streams_group::StreamsGroupTopologyValue;

/// A fixture without delays, with the source `t` and the changelog `log`.
fn fixture(partitions: i32, standbys: i32) -> GroupFixture {
    let mut fixture = GroupFixture::with_config(GroupKeys {
        streams_assignment_interval_ms: 0,
        streams_initial_rebalance_delay_ms: 0,
        streams_num_standby_replicas: standbys,
        ..default_config()
    });
    add_topic(&mut fixture, "t", partitions);
    add_topic(&mut fixture, "log", partitions);
    fixture
}

fn add_topic(fixture: &mut GroupFixture, name: &str, partitions: i32) {
    let image = Arc::make_mut(&mut fixture.image);
    for record in topic_records(name, image.end_offset as u128 + 2, &vec![1; partitions as usize]) {
        image.apply(&record, Position(image.end_offset));
    }
}

/// Reads subtopologies separated by `|`. Each has sources, `<repartition` sources with an optional
/// `:count`, `>repartition` sinks and `+changelogs`. A `=` copartitions the inputs before it.
fn topology(text: &str) -> StreamsGroupTopologyValue {
    let subtopologies = text.split('|').enumerate().map(|(index, words)| {
        let mut part = Subtopology::default().with_subtopology_id(index.to_string().into());
        for word in words.split_whitespace() {
            let (name, count) = word[1..].split_once(':').unwrap_or((&word[1..], "0"));
            let topic =
                TopicInfo::default().with_name(name.into()).with_partitions(count.parse().unwrap());
            match &word[..1] {
                "<" => part.repartition_source_topics.push(topic),
                ">" => part.repartition_sink_topics.push(topic.name),
                "+" => part.state_changelog_topics.push(topic),
                "=" => {
                    part.copartition_groups = vec![Default::default()];
                    let group = &mut part.copartition_groups[0];
                    group.source_topics.extend(0..part.source_topics.len() as i16);
                    let count = part.repartition_source_topics.len() as i16;
                    group.repartition_source_topics.extend(0..count);
                }
                _ => part.source_topics.push(word.into()),
            }
        }
        part
    });
    StreamsGroupTopologyValue { epoch: 0, subtopologies: subtopologies.collect() }
}

fn beat(id: &str, member_epoch: i32) -> StreamsHeartbeatParams {
    let (group_id, member_id) = ("g".into(), id.into());
    StreamsHeartbeatParams {
        group_id,
        member_id,
        member_epoch,
        pace: HeartbeatPace::Quick,
        accepts_requests: true,
        ..Default::default()
    }
}

fn owning(id: &str, epoch: i32, active: &[i32], standby: &[i32]) -> StreamsHeartbeatParams {
    let owned = [active, standby, &[]].map(|partitions| {
        let tasks = TaskIds { subtopology_id: "0".into(), partitions: partitions.to_vec() };
        Some(Vec::from_iter((!partitions.is_empty()).then_some(tasks)))
    });
    StreamsHeartbeatParams { owned, ..beat(id, epoch) }
}

/// The first letter of `id` is the member's process.
fn join_with(id: &str, text: &str) -> StreamsHeartbeatParams {
    StreamsHeartbeatParams {
        rebalance_timeout_ms: Some(10_000),
        topology: Some(topology(text)),
        process_id: Some(id[..1].into()),
        ..owning(id, 0, &[], &[])
    }
}

fn join(id: &str) -> StreamsHeartbeatParams {
    join_with(id, "t +log")
}

/// Formats the response as `epoch [active] [standby] !status`, or as an error label.
fn send(fixture: &mut GroupFixture, params: StreamsHeartbeatParams) -> String {
    let result = match fixture.call(params) {
        Ok(result) => result,
        Err(error) => return error.summary(),
    };
    let mut words = vec![result.member_epoch.to_string()];
    for list in result.tasks.iter().flatten().take(2) {
        words.push(format!("{:?}", Vec::from_iter(list.iter().flat_map(|it| &it.partitions))));
    }
    words.extend(result.statuses.iter().map(|status| format!("!{}", status.status_code)));
    words.join(" ")
}

fn describe(fixture: &mut GroupFixture) -> StreamsGroupDescription {
    fixture.call(DescribeStreamsGroup { group_id: "g".into() }).unwrap()
}
