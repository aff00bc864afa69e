//! The calls of OttlaMirror.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::OffsetForLeaderEpochRequest;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use super::link::Selection;
use super::progress::print_warning;
use crate::Exception;
use crate::admin::{Admin, AttemptError, RequestTarget, single_result, topic_name};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_base::common::{IntoBTree, Offset, TopicPartition};
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::ottla_mirror::*;

/// A broker answers only when it has created all the logs.
const PARTITIONS_PER_REQUEST: usize = 2_000;

/// The topics that are or were copies.
pub type Copies = BTreeMap<Arc<str>, MirroredTopic>;

pub fn is_closed(topic: &MirroredTopic) -> bool {
    topic.partitions.iter().any(|it| it.is_closed)
}

pub fn partitions_of(
    copies: &Copies,
) -> impl Iterator<Item = (TopicPartition, &MirroredPartition)> {
    copies.values().flat_map(|topic| {
        topic.partitions.iter().map(|it| (TopicPartition::new(topic.name.clone(), it.index), it))
    })
}

pub fn send(
    admin: &mut Admin,
    node: RequestTarget<'_>,
    request: &OttlaMirrorRequest,
) -> Result<OttlaMirrorResponse, AttemptError> {
    let response = admin.on_node(node, |connection| {
        if !connection.versions.api_keys.iter().any(|it| it.api_key == ApiKey::OttlaMirror as i16) {
            connection.versions = connection.fetch_api_versions(MIRROR_SOFTWARE_NAME)?;
        }
        connection.write(request, 0..=0)?;
        connection.read::<OttlaMirrorRequest>()
    })?;
    Exception::check(response.error_code, response.error_message.as_deref())
        .map_err(AttemptError::by_code)?;
    Ok(response)
}

pub fn call(
    admin: &mut Admin,
    node: RequestTarget<'_>,
    request: &OttlaMirrorRequest,
) -> Result<OttlaMirrorResponse, Exception> {
    admin.retry("OttlaMirror", |admin| send(admin, node, request)).map_err(|mut exception| {
        exception.message += match exception.code {
            Some(ErrorCode::UnsupportedVersion) => {
                " It is no Ottla with mirrors. Are --source and --bootstrap-server swapped?"
            }
            Some(ErrorCode::ClusterAuthorizationFailed) => {
                " On Ottla's cluster, reading mirrors needs DESCRIBE, and changing them needs ALTER."
            }
            _ => "",
        };
        exception
    })
}

pub fn overview(admin: &mut Admin) -> Result<OttlaMirrorResponse, Exception> {
    call(admin, RequestTarget::Any, &MirrorOperation::Describe.request())
}

/// Whether any move or standby still goes on, also one of other topics.
pub fn has_closed_mirrors(admin: &mut Admin) -> Result<bool, Exception> {
    Ok(overview(admin)?.topics.iter().any(|it| is_closed(it) && !it.is_sample))
}

/// What the metadata says.
pub fn list(admin: &mut Admin, selection: &Selection) -> Result<Copies, Exception> {
    let topics = overview(admin)?.topics.into_iter().filter(|it| selection.matches(&it.name));
    Ok(topics.map(|topic| (topic.name.clone(), topic)).into_btree_map())
}

/// Like [`list`], with what the leaders know. The numbers of a leader that does not answer stay unknown.
pub fn describe(admin: &mut Admin, selection: &Selection) -> Result<Copies, Exception> {
    let mut copies = list(admin, selection)?;
    for node in admin.cluster()?.nodes {
        let topics =
            match send(admin, RequestTarget::Node(node.id), &MirrorOperation::Describe.request()) {
                Ok(response) => response.topics,
                Err(AttemptError::Fatal(exception)) => return Err(exception),
                Err(AttemptError::Retriable(_) | AttemptError::Network(_)) => continue,
            };
        for topic in topics {
            let known = copies.get_mut(&topic.name).into_iter().flat_map(|it| &mut it.partitions);
            for (known, row) in known.zip(topic.partitions) {
                if row.leader == node.id && row.leader_epoch >= known.leader_epoch {
                    *known = row;
                }
            }
        }
    }
    Ok(copies)
}

/// Declares or opens `topics`. Returns a line for each one that is refused.
pub fn change(
    admin: &mut Admin,
    mut request: OttlaMirrorRequest,
    topics: Vec<SourceTopic>,
) -> Result<Vec<String>, Exception> {
    let mut topics = topics.into_iter().peekable();
    let mut refusals = Vec::new();
    while topics.peek().is_some() {
        let mut partition_count = 0;
        while let Some(topic) = topics.next_if(|_| partition_count < PARTITIONS_PER_REQUEST) {
            partition_count += topic.partitions.len().max(1);
            request.topics.push(topic);
        }
        refusals.extend(change_at_once(admin, request.clone())?);
        request.topics.clear();
    }
    Ok(refusals)
}

/// The memory ceiling refuses a request as a whole, so that is split until the rest fits.
fn change_at_once(
    admin: &mut Admin,
    mut request: OttlaMirrorRequest,
) -> Result<Vec<String>, Exception> {
    let check = |it: &MirrorResult| Exception::check(it.error_code, it.error_message.as_deref());
    let results = match call(admin, RequestTarget::Any, &request) {
        Ok(response) => response.results.iter().map(check).collect(),
        Err(cause) if !cause.is(ErrorCode::PolicyViolation) => return Err(cause),
        Err(cause) if request.topics.len() == 1 => vec![Err(cause)],
        Err(_) => {
            let rest = request.topics.split_off(request.topics.len() / 2);
            let mut refusals = change_at_once(admin, request.clone())?;
            refusals.extend(change_at_once(admin, request.with_topics(rest))?);
            return Ok(refusals);
        }
    };
    let refusals = request.topics.iter().zip(results).filter_map(|(topic, result)| {
        Some(format!("{}: The target refuses it. {}", topic.name, result.err()?.message))
    });
    Ok(refusals.collect())
}

/// Two running producers with one id would take each other's batches for repeats.
pub fn warn_of_shared_producer_ids(admin: &mut Admin, source_id: &str) -> Result<(), Exception> {
    let overview = overview(admin)?;
    if overview.has_earlier_producers
        || overview.topics.iter().any(|it| *it.source_cluster_id != *source_id)
    {
        print_warning(
            "The target has had producers of its own or of another source, whose ids this source may \
             use too. Restart the producers that move, instead of only turning their address.",
        );
    }
    Ok(())
}

/// Where `epoch` ends in the copy, unless that is -1.
pub fn epoch_end(
    admin: &mut Admin,
    leader: i32,
    partition: &TopicPartition,
    epoch: i32,
) -> Result<Option<Offset>, AttemptError> {
    let row = OffsetForLeaderPartition::default()
        .with_partition(partition.partition)
        .with_leader_epoch(epoch);
    let topic = OffsetForLeaderTopic::default()
        .with_topic(topic_name(&partition.topic))
        .with_partitions(vec![row]);
    let response = admin.send(
        RequestTarget::Node(leader),
        &OffsetForLeaderEpochRequest::default().with_topics(vec![topic]),
    )?;
    let row = single_result(single_result(response.topics)?.partitions)?;
    Exception::check(row.error_code, None).map_err(AttemptError::by_code)?;
    Ok((row.end_offset >= 0).then_some(row.end_offset))
}

/// The number of replicas, leaving out those that a reassignment has added to some partitions.
pub fn replica_count(topic: &MetadataResponseTopic) -> usize {
    topic.partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(0)
}
