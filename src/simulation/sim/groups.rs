//! Client actions on groups: committing offsets to a private group, and joining a classic group
//! that all clients share.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    FindCoordinatorRequest, GroupId, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest,
    OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::client::{SimClient, topic_name};
use super::connection::SimConnection;
use super::model::{Knowledge, OffsetCommitModel, SurvivingData};
use super::{SimContext, TOPIC_NAMES};
use ottla_base::common::Offset;

const SHARED_GROUP: &str = "shared";
/// COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE and NOT_COORDINATOR.
const RETRIABLE_ERRORS: [i16; 3] = [14, 15, 16];
/// ILLEGAL_GENERATION, UNKNOWN_MEMBER_ID, REBALANCE_IN_PROGRESS and MEMBER_ID_REQUIRED.
const REJOIN_ERRORS: [i16; 4] = [22, 25, 27, 79];
/// The number of attempts while waiting for a coordinator to load.
const ATTEMPTS_MAX: usize = 40;

fn group_id(name: &str) -> GroupId {
    GroupId(StrBytes::from_string(name.to_owned()))
}

pub fn private_group_name(client: &SimClient) -> String {
    format!("group {}", client.id)
}

async fn find_coordinator(
    context: &SimContext,
    connection: &mut SimConnection,
    group: &str,
) -> Option<bool> {
    for _ in 0..ATTEMPTS_MAX {
        let request = FindCoordinatorRequest::default()
            .with_coordinator_keys(vec![StrBytes::from_string(group.to_owned())]);
        let response = connection.call(&request, 4).await?;
        match response.coordinators[0].error_code {
            0 => return Some(true),
            15 => context.env.clock.sleep(Duration::from_millis(100)).await,
            code => {
                context.assert_error_allowed("FindCoordinator", code);
                return Some(false);
            }
        }
    }
    context.assert_error_allowed("FindCoordinator retries exhausted", 15);
    Some(false)
}

/// Commits an offset for the first topic without joining the group, or sometimes reads it back.
pub async fn commit_or_verify_offset(
    client: &mut SimClient,
    context: &SimContext,
    connection: &mut SimConnection,
) -> Option<()> {
    let group = private_group_name(client);
    if context.model().topic(TOPIC_NAMES[0]).exists != Knowledge::Known(true)
        || !find_coordinator(context, connection, &group).await?
    {
        return Some(());
    }
    if client.one_in(3) {
        return verify_committed_offset(context, connection, &group, 0).await;
    }
    let offset = client.next_commit_offset;
    client.next_commit_offset += 1;
    commit_offset(context, connection, &group, offset).await
}

async fn commit_offset(
    context: &SimContext,
    connection: &mut SimConnection,
    group: &str,
    offset: Offset,
) -> Option<()> {
    let flushes = context.model().flushes_by_default;
    let key = (group.to_owned(), 0);
    context.model().commits.entry(key.clone()).or_default().requested.push(offset);
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(0)
        .with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(TOPIC_NAMES[0]))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    for _ in 0..ATTEMPTS_MAX {
        let response = connection.call(&request, 8).await?;
        match response.topics[0].partitions[0].error_code {
            0 => {
                let mut model = context.model();
                let commits: &mut OffsetCommitModel = model.commits.entry(key).or_default();
                commits.acknowledged = Some(offset);
                if flushes {
                    commits.durable = Some(offset);
                }
                return Some(());
            }
            14 | 15 => context.env.clock.sleep(Duration::from_millis(100)).await,
            code => {
                context.assert_error_allowed("OffsetCommit", code);
                return Some(());
            }
        }
    }
    context.assert_error_allowed("OffsetCommit retries exhausted", 14);
    Some(())
}

/// Fetches the committed offset and checks it against the model.
pub async fn verify_committed_offset(
    context: &SimContext,
    connection: &mut SimConnection,
    group: &str,
    partition: i32,
) -> Option<()> {
    let topic = OffsetFetchRequestTopics::default()
        .with_name(topic_name(TOPIC_NAMES[0]))
        .with_partition_indexes(vec![partition]);
    let request_group = OffsetFetchRequestGroup::default()
        .with_group_id(group_id(group))
        .with_topics(Some(vec![topic]));
    let request = OffsetFetchRequest::default().with_groups(vec![request_group]);
    for _ in 0..ATTEMPTS_MAX {
        let response = connection.call(&request, 8).await?;
        let response_group = &response.groups[0];
        match response_group.error_code {
            0 => {
                let offset = response_group.topics[0].partitions[0].committed_offset;
                let mut model = context.model();
                let surviving = model.unverified_restart.unwrap_or(SurvivingData::Written);
                let commits = model.commits.entry((group.to_owned(), partition)).or_default();
                commits.observe((offset >= 0).then_some(offset), surviving);
                return Some(());
            }
            code if RETRIABLE_ERRORS.contains(&code) => {
                context.env.clock.sleep(Duration::from_millis(100)).await;
            }
            code => {
                context.assert_error_allowed("OffsetFetch", code);
                return Some(());
            }
        }
    }
    context.assert_error_allowed("OffsetFetch retries exhausted", 14);
    Some(())
}

/// Joins the shared group, receives an assignment, heartbeats for a while, and then either leaves
/// or goes silent.
pub async fn join_shared_group(
    client: &mut SimClient,
    context: &SimContext,
    connection: &mut SimConnection,
) -> Option<()> {
    if !find_coordinator(context, connection, SHARED_GROUP).await? {
        return Some(());
    }
    let mut member_id = StrBytes::default();
    let mut joined = None;
    for _ in 0..ATTEMPTS_MAX {
        let response = connection.call(&join_request(&member_id), 9).await?;
        member_id = response.member_id.clone();
        match response.error_code {
            0 => {
                joined = Some(response);
                break;
            }
            code if REJOIN_ERRORS.contains(&code) || RETRIABLE_ERRORS.contains(&code) => {
                context.env.clock.sleep(Duration::from_millis(50)).await;
            }
            code => {
                context.assert_error_allowed("JoinGroup", code);
                return Some(());
            }
        }
    }
    let Some(joined) = joined else { return Some(()) };
    let assignments = joined.members.iter().map(|peer| {
        SyncGroupRequestAssignment::default()
            .with_member_id(peer.member_id.clone())
            .with_assignment(Bytes::from(peer.member_id.to_string()))
    });
    let request = SyncGroupRequest::default()
        .with_group_id(group_id(SHARED_GROUP))
        .with_generation_id(joined.generation_id)
        .with_member_id(member_id.clone())
        .with_protocol_type(Some(StrBytes::from_static_str("consumer")))
        .with_protocol_name(joined.protocol_name.clone())
        .with_assignments(assignments.collect());
    let response = connection.call(&request, 5).await?;
    match response.error_code {
        0 => assert_eq!(response.assignment, member_id.as_bytes(), "wrong assignment"),
        code if REJOIN_ERRORS.contains(&code) || RETRIABLE_ERRORS.contains(&code) => {
            return Some(());
        }
        code => context.assert_error_allowed("SyncGroup", code),
    }
    heartbeat_and_leave(client, context, connection, joined.generation_id, &member_id).await
}

fn join_request(member_id: &StrBytes) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(StrBytes::from_static_str("range"))
        .with_metadata(Bytes::from_static(&[0; 12]));
    JoinGroupRequest::default()
        .with_group_id(group_id(SHARED_GROUP))
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(5_000)
        .with_member_id(member_id.clone())
        .with_protocol_type(StrBytes::from_static_str("consumer"))
        .with_protocols(vec![protocol])
}

async fn heartbeat_and_leave(
    client: &SimClient,
    context: &SimContext,
    connection: &mut SimConnection,
    generation: i32,
    member_id: &StrBytes,
) -> Option<()> {
    for _ in 0..client.random.below(3) {
        context.env.clock.sleep(Duration::from_millis(client.random.below(2_000))).await;
        let request = HeartbeatRequest::default()
            .with_group_id(group_id(SHARED_GROUP))
            .with_generation_id(generation)
            .with_member_id(member_id.clone());
        match connection.call(&request, 4).await?.error_code {
            0 => {}
            code if REJOIN_ERRORS.contains(&code) || RETRIABLE_ERRORS.contains(&code) => {
                return Some(());
            }
            code => context.assert_error_allowed("Heartbeat", code),
        }
    }
    if client.one_in(3) {
        return Some(()); // let the session time out
    }
    let identity = MemberIdentity::default().with_member_id(member_id.clone());
    let request = LeaveGroupRequest::default()
        .with_group_id(group_id(SHARED_GROUP))
        .with_members(vec![identity]);
    match connection.call(&request, 5).await?.error_code {
        0 => {}
        code if REJOIN_ERRORS.contains(&code) || RETRIABLE_ERRORS.contains(&code) => {}
        code => context.assert_error_allowed("LeaveGroup", code),
    }
    Some(())
}
