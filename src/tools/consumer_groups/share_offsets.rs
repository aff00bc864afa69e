//! Reads, sets and deletes the start offsets of a share group.

use std::collections::{BTreeMap, BTreeSet};

use super::partitions::Offsets;
use super::{WIDTH, print_error};
use crate::admin::{Admin, by_topic, single_result};
use crate::columns::Columns;
use crate::options::Options;
use crate::output::warn;
use crate::{Exception, Output, ToolResult};
use ottla_base::common::TopicPartition;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::alter_share_group_offsets::*;
use ottla_protocol::messages::delete_share_group_offsets::*;
use ottla_protocol::messages::describe_share_group_offsets::*;

/// `None` if the group has not yet fetched from the partition.
pub type SharePosition = Option<DescribeShareGroupOffsetsResponsePartition>;

pub fn fetch(
    admin: &mut Admin,
    id: &str,
) -> Result<BTreeMap<TopicPartition, SharePosition>, Exception> {
    let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: id.into(), topics: None }];
    let response =
        admin.ask_coordinator(id, &DescribeShareGroupOffsetsRequest { groups }, |it| {
            it.groups.first().map(|group| group.error_code)
        })?;
    let group = single_result(response.groups)?;
    Exception::check(group.error_code, group.error_message.as_deref())?;
    let mut positions = BTreeMap::new();
    for topic in group.topics {
        for row in topic.partitions {
            let partition = TopicPartition::new(&*topic.topic_name, row.partition_index);
            match Exception::check(row.error_code, row.error_message.as_deref()) {
                Ok(()) => _ = positions.insert(partition, (row.start_offset >= 0).then_some(row)),
                Err(cause) => warn(format!("Warning: skipping {partition}: {cause}")),
            }
        }
    }
    Ok(positions)
}

pub fn alter(admin: &mut Admin, id: &str, offsets: &Offsets) -> Result<(), Exception> {
    let topics = by_topic(offsets.keys(), |it| AlterShareGroupOffsetsRequestPartition {
        partition_index: it.partition,
        start_offset: offsets[it],
    });
    let topics = topics.map(|(name, partitions)| AlterShareGroupOffsetsRequestTopic {
        topic_name: name.as_str().into(),
        partitions,
    });
    let request = AlterShareGroupOffsetsRequest { group_id: id.into(), topics: topics.collect() };
    let response = admin.ask_coordinator(id, &request, |it| Some(it.error_code))?;
    Exception::check(response.error_code, response.error_message.as_deref())?;
    let mut rows = response.responses.iter().flat_map(|topic| &topic.partitions);
    rows.try_for_each(|row| Exception::check(row.error_code, row.error_message.as_deref()))
}

/// `kafka-share-groups --delete-offsets`, which takes only whole topics.
pub fn delete(admin: &mut Admin, options: &Options, out: &mut Output) -> ToolResult {
    let id = options.required("group")?;
    let names = BTreeSet::from_iter(options.values("topic"));
    let topics =
        names.iter().map(|&name| DeleteShareGroupOffsetsRequestTopic { topic_name: name.into() });
    let request = DeleteShareGroupOffsetsRequest { group_id: id.into(), topics: topics.collect() };
    let response = admin.ask_coordinator(id, &request, |it| Some(it.error_code));
    let result_of = |name: &str| {
        let response = response.as_ref().map_err(Exception::clone)?;
        Exception::check(response.error_code, response.error_message.as_deref())?;
        let row = single_result(response.responses.iter().filter(|it| *it.topic_name == *name))?;
        Exception::check(row.error_code, row.error_message.as_deref())
    };
    let rows = Vec::from_iter(names.iter().map(|name| (name, result_of(name))));
    if let Some(first) = rows.iter().find_map(|(_, result)| result.as_ref().err()) {
        match first.code.unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::InvalidGroupId
            | ErrorCode::GroupIdNotFound
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::NonEmptyGroup => print_error(&first.message, out)?,
            ErrorCode::TopicAuthorizationFailed | ErrorCode::UnknownTopicOrPartition => {}
            _ => print_error(format!("Encounter some unknown error: {first}"), out)?,
        }
    }
    let mut columns = Columns::new(&rows);
    columns.add_growing("TOPIC", WIDTH, |(name, _)| name);
    columns.add_fixed("STATUS", 0, |(_, result)| match result {
        Ok(()) => "Successful".to_owned(),
        Err(exception) => format!("Error: {}", exception.message),
    });
    writeln!(out)?;
    columns.print(out)
}
