//! `kafka-consumer-groups --delete` and `--delete-offsets`.

use std::collections::BTreeMap;

use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::{DeleteGroupsRequest, OffsetDeleteRequest};

use super::partitions::{TopicSelection, fetch_leaders};
use super::{WIDTH, or_dash, print_error};
use crate::admin::{Admin, RequestTarget, by_topic, single_result, str_bytes};
use crate::columns::Columns;
use crate::options::Options;
use crate::{Exception, Output, ToolResult, java};
use ottla_base::common::TopicPartition;
use ottla_protocol::error::ErrorCode;

type DeletionResults = BTreeMap<TopicPartition, Result<(), Exception>>;

pub fn groups(admin: &mut Admin, ids: &[String], out: &mut Output) -> ToolResult {
    let mut successes = Vec::new();
    let mut failures = Vec::new();
    for id in ids {
        match delete_group(admin, id) {
            Ok(()) => successes.push(id),
            Err(exception) => failures.push((id, exception)),
        }
    }
    java::sort_in_hash_order(&mut successes, |id| java::string_hash(id));
    java::sort_in_hash_order(&mut failures, |(id, _)| java::string_hash(id));
    let names = java::join(successes.iter().map(|id| format!("'{id}'")), ", ");
    if failures.is_empty() {
        return writeln!(out, "Deletion of requested consumer groups ({names}) was successful.");
    }
    print_error("Deletion of some consumer groups failed:", out)?;
    for (id, exception) in failures {
        writeln!(out, "* Group '{id}' could not be deleted due to: {exception}")?;
    }
    if !successes.is_empty() {
        writeln!(out, "\nThese consumer groups were deleted successfully: {names}")?;
    }
    Ok(())
}

fn delete_group(admin: &mut Admin, id: &str) -> Result<(), Exception> {
    let request = DeleteGroupsRequest::default().with_groups_names(vec![str_bytes(id).into()]);
    let response =
        admin.call_with_retries(RequestTarget::GroupCoordinator(id), &request, |it| {
            it.results.first().map(|result| result.error_code)
        })?;
    Exception::check(single_result(response.results)?.error_code, None)
}

pub fn offsets(admin: &mut Admin, options: &Options, out: &mut Output) -> ToolResult {
    let id = options.required("group")?;
    let TopicSelection { mut partitions, whole_topics } = TopicSelection::parse(options)?;
    let mut rows = DeletionResults::new();
    for topic in whole_topics {
        match fetch_leaders(admin, [topic]) {
            Ok(leaders) => partitions.extend(leaders.into_keys()),
            Err(exception) => _ = rows.insert(TopicPartition::new(topic, -1), Err(exception)),
        }
    }
    partitions.sort();
    partitions.dedup();
    match delete_offsets(admin, id, &partitions) {
        Ok(results) => {
            match results.values().find_map(|result| result.as_ref().err()) {
                None => writeln!(out, "Request succeeded for deleting offsets from group {id}.")?,
                Some(exception) => print_error(summary(exception), out)?,
            }
            rows.extend(results);
        }
        Err(exception) => {
            print_error(summary(&exception), out)?;
            rows.extend(partitions.into_iter().map(|it| (it, Err(exception.clone()))));
        }
    }
    let mut rows = Vec::from_iter(rows);
    rows.sort_by_cached_key(|(it, _)| format!("{}{}", it.topic, it.partition));
    let mut columns = Columns::new(&rows);
    columns.add_growing("TOPIC", WIDTH, |(it, _)| &it.topic);
    columns.add_fixed("PARTITION", 10, |(it, _)| or_dash(u32::try_from(it.partition).ok()));
    columns.add_fixed("STATUS", WIDTH, |(_, result)| match result {
        Ok(()) => "Successful".to_owned(),
        Err(exception) => format!("Error: {exception}"),
    });
    writeln!(out)?;
    columns.print(out)
}

fn summary(exception: &Exception) -> String {
    match exception.code.unwrap_or(ErrorCode::UnknownServerError) {
        code @ (ErrorCode::InvalidGroupId
        | ErrorCode::GroupIdNotFound
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::NonEmptyGroup) => Exception::from_code(code, None).message,
        ErrorCode::GroupSubscribedToTopic
        | ErrorCode::TopicAuthorizationFailed
        | ErrorCode::UnknownTopicOrPartition => {
            "Encountered some partition-level error, see the follow-up details.".into()
        }
        code => format!("Encountered some unknown error: {}", code.name()),
    }
}

/// `partitions` must be sorted.
fn delete_offsets(
    admin: &mut Admin,
    id: &str,
    partitions: &[TopicPartition],
) -> Result<DeletionResults, Exception> {
    let row = |index| OffsetDeleteRequestPartition::default().with_partition_index(index);
    let topics = by_topic(partitions, |it| row(it.partition)).map(|(name, rows)| {
        OffsetDeleteRequestTopic::default().with_name(name).with_partitions(rows)
    });
    let request = OffsetDeleteRequest::default()
        .with_group_id(str_bytes(id).into())
        .with_topics(topics.collect());
    let target = RequestTarget::GroupCoordinator(id);
    let response = admin.call_with_retries(target, &request, |it| [it.error_code])?;
    Exception::check(response.error_code, None)?;
    let mut results = DeletionResults::new();
    for topic in &response.topics {
        for row in &topic.partitions {
            let partition = TopicPartition::new(topic.name.as_str(), row.partition_index);
            results.insert(partition, Exception::check(row.error_code, None));
        }
    }
    Ok(results)
}
