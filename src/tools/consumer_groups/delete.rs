//! The actions `--delete` and `--delete-offsets`.

use std::collections::BTreeMap;

use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::{DeleteGroupsRequest, OffsetDeleteRequest};

use super::partitions::{TopicSelection, fetch_leaders};
use super::streams_topics::{InternalTopics, delete_after_groups};
use super::{GroupKind, WIDTH, or_dash, print_error, unchecked};
use crate::admin::{Admin, RequestTarget, by_topic, single_result, str_bytes};
use crate::columns::Columns;
use crate::options::Options;
use crate::{Exception, Output, ToolResult, java};
use ottla_base::common::{CompactSort, TopicPartition};
use ottla_protocol::error::ErrorCode;

type DeletionResults = BTreeMap<TopicPartition, Result<(), Exception>>;

pub fn groups(
    kind: GroupKind,
    admin: &mut Admin,
    ids: &[String],
    options: &Options,
    out: &mut Output,
) -> ToolResult {
    let listing = match kind {
        GroupKind::Consumer => Vec::new(),
        _ => kind.list(admin, Default::default()).map_err(unchecked)?,
    };
    let (mut successes, mut failures, mut internal_topics) = (Vec::new(), Vec::new(), Vec::new());
    // A deleted group no longer names its topics, so a failure to learn them must come first.
    let mut candidates = Vec::new();
    for id in ids {
        match check_listing(kind, &listing, id) {
            Ok(()) => candidates.push((id, InternalTopics::select(admin, id, options, out)?)),
            Err(exception) => failures.push((id, exception)),
        }
    }
    for (id, topics) in candidates {
        match delete_group(admin, id) {
            Ok(()) => {
                successes.push(id);
                internal_topics.push(topics);
            }
            Err(exception) => failures.push((id, exception)),
        }
    }
    java::sort_in_hash_order(&mut successes, |id| java::string_hash(id));
    java::sort_in_hash_order(&mut failures, |(id, _)| java::string_hash(id));
    let names = java::join(successes.iter().map(|id| format!("'{id}'")), ", ");
    let adjective = kind.name();
    if failures.is_empty() {
        writeln!(out, "Deletion of requested {adjective} groups ({names}) was successful.")?;
    } else {
        print_error(format!("Deletion of some {adjective} groups failed:"), out)?;
        for (id, exception) in failures {
            writeln!(out, "* Group '{id}' could not be deleted due to: {exception}")?;
        }
        if !successes.is_empty() {
            let end = if kind == GroupKind::Streams { "." } else { "" };
            writeln!(out, "\nThese {adjective} groups were deleted successfully: {names}{end}")?;
        }
    }
    delete_after_groups(admin, internal_topics, out)
}

/// DeleteGroups takes a group of any type. Only Kafka's tool for consumer groups does not mind.
fn check_listing(kind: GroupKind, listing: &[ListedGroup], id: &str) -> Result<(), Exception> {
    let (title, absence) = match kind {
        GroupKind::Consumer => return Ok(()),
        GroupKind::Share => ("Share", "is not a share group"),
        GroupKind::Streams => ("Streams", "does not exist or is not a streams group"),
    };
    let Some(group) = listing.iter().find(|group| group.group_id.as_str() == id) else {
        let message = format!("Group '{id}' {absence}.");
        return Err(match kind {
            GroupKind::Share => Exception::from_code(ErrorCode::GroupIdNotFound, Some(&message)),
            _ => Exception::new("java.lang.IllegalArgumentException", message),
        });
    };
    if !group.group_state.eq_ignore_ascii_case("Empty") {
        let message = format!("{title} group '{id}' is not EMPTY.");
        return Err(Exception::from_code(ErrorCode::NonEmptyGroup, Some(&message)));
    }
    Ok(())
}

fn delete_group(admin: &mut Admin, id: &str) -> Result<(), Exception> {
    let request = DeleteGroupsRequest::default().with_groups_names(vec![str_bytes(id).into()]);
    let response =
        admin.call_with_retries(RequestTarget::GroupCoordinator(id), &request, |it| {
            it.results.first().map(|result| result.error_code)
        })?;
    let result = single_result(response.results)?;
    Exception::check(result.error_code, result.error_message.as_deref())
}

pub fn offsets(
    kind: GroupKind,
    admin: &mut Admin,
    options: &Options,
    out: &mut Output,
) -> ToolResult {
    let id = options.required("group")?;
    let TopicSelection { mut partitions, whole_topics } = TopicSelection::parse(kind, options)?;
    if options.has("all-input-topics") {
        partitions.extend(kind.fetch_partitions(admin, id)?);
    }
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
    rows.compact_sort_by_key(|(it, _)| format!("{}{}", it.topic, it.partition));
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
