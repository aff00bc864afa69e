//! What a client does with groups: commits of its own, and a classic group that all join.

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
use super::model::{Knowledge, OffsetCommitModel, SurvivingData};
use super::wire::SimConnection;
use super::{SimContext, TOPIC_NAMES};
use crate::common::Offset;

const SHARED_GROUP: &str = "shared";
/// Codes that say: later, or anew with a newer generation.
const RETRIABLE_ERRORS: [i16; 3] = [14, 15, 16];
const REJOIN_ERRORS: [i16; 4] = [22, 25, 27, 79];
/// Tries until a coordinator is loaded.
const ATTEMPTS_MAX: usize = 40;

fn group_id(name: &str) -> GroupId {
    GroupId(StrBytes::from_string(name.to_owned()))
}

pub fn private_group_name(client: &SimClient) -> String {
    format!("group {}", client.id)
}

async fn find_coordinator(lab: &SimContext, wire: &mut SimConnection, group: &str) -> Option<bool> {
    for _ in 0..ATTEMPTS_MAX {
        let request = FindCoordinatorRequest::default()
            .with_coordinator_keys(vec![StrBytes::from_string(group.to_owned())]);
        let response = wire.call(&request, 4).await?;
        match response.coordinators[0].error_code {
            0 => return Some(true),
            15 => lab.env().clock.sleep(Duration::from_millis(100)).await,
            code => {
                lab.assert_error_allowed("find a coordinator", code);
                return Some(false);
            }
        }
    }
    lab.assert_error_allowed("find a coordinator in time", 15);
    Some(false)
}

/// Commits for the first topic, from no group member, and now and then reads it back.
pub async fn commit_or_verify_offset(
    client: &mut SimClient,
    lab: &SimContext,
    wire: &mut SimConnection,
) -> Option<()> {
    let group = private_group_name(client);
    if lab.model().topic(TOPIC_NAMES[0]).exists != Knowledge::Known(true)
        || !find_coordinator(lab, wire, &group).await?
    {
        return Some(());
    }
    if client.one_in(3) {
        return verify_committed_offset(lab, wire, &group, 0).await;
    }
    let offset = client.next_commit_offset;
    client.next_commit_offset += 1;
    commit_offset(lab, wire, &group, offset).await
}

async fn commit_offset(
    lab: &SimContext,
    wire: &mut SimConnection,
    group: &str,
    offset: Offset,
) -> Option<()> {
    let flushes = lab.model().flushes_by_default;
    let key = (group.to_owned(), 0);
    lab.model().commits.entry(key.clone()).or_default().requested.push(offset);
    let part = OffsetCommitRequestPartition::default()
        .with_partition_index(0)
        .with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(TOPIC_NAMES[0]))
        .with_partitions(vec![part]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    for _ in 0..ATTEMPTS_MAX {
        let response = wire.call(&request, 8).await?;
        match response.topics[0].partitions[0].error_code {
            0 => {
                let mut model = lab.model();
                let commits: &mut OffsetCommitModel = model.commits.entry(key).or_default();
                commits.acknowledged = Some(offset);
                if flushes {
                    commits.durable = Some(offset);
                }
                return Some(());
            }
            14 | 15 => lab.env().clock.sleep(Duration::from_millis(100)).await,
            code => {
                lab.assert_error_allowed("commit", code);
                return Some(());
            }
        }
    }
    lab.assert_error_allowed("commit in time", 14);
    Some(())
}

/// What is committed must be what the model says.
pub async fn verify_committed_offset(
    lab: &SimContext,
    wire: &mut SimConnection,
    group: &str,
    part: i32,
) -> Option<()> {
    let topic = OffsetFetchRequestTopics::default()
        .with_name(topic_name(TOPIC_NAMES[0]))
        .with_partition_indexes(vec![part]);
    let asked = OffsetFetchRequestGroup::default()
        .with_group_id(group_id(group))
        .with_topics(Some(vec![topic]));
    let request = OffsetFetchRequest::default().with_groups(vec![asked]);
    for _ in 0..ATTEMPTS_MAX {
        let response = wire.call(&request, 8).await?;
        let found = &response.groups[0];
        match found.error_code {
            0 => {
                let offset = found.topics[0].partitions[0].committed_offset;
                let mut model = lab.model();
                let kept = model.unverified_restart.unwrap_or(SurvivingData::Written);
                let commits = model.commits.entry((group.to_owned(), part)).or_default();
                commits.observe((offset >= 0).then_some(offset), kept);
                return Some(());
            }
            code if RETRIABLE_ERRORS.contains(&code) => {
                lab.env().clock.sleep(Duration::from_millis(100)).await;
            }
            code => {
                lab.assert_error_allowed("read commits", code);
                return Some(());
            }
        }
    }
    lab.assert_error_allowed("read commits in time", 14);
    Some(())
}

/// Joins the shared group, takes its assignment, stays for a while, and leaves or vanishes.
pub async fn join_shared_group(
    client: &mut SimClient,
    lab: &SimContext,
    wire: &mut SimConnection,
) -> Option<()> {
    if !find_coordinator(lab, wire, SHARED_GROUP).await? {
        return Some(());
    }
    let (mut member, mut joined) = (StrBytes::default(), None);
    for _ in 0..ATTEMPTS_MAX {
        let response = wire.call(&join_request(&member), 9).await?;
        member = response.member_id.clone();
        match response.error_code {
            0 => {
                joined = Some(response);
                break;
            }
            code if REJOIN_ERRORS.contains(&code) || RETRIABLE_ERRORS.contains(&code) => {
                lab.env().clock.sleep(Duration::from_millis(50)).await;
            }
            code => {
                lab.assert_error_allowed("join", code);
                return Some(());
            }
        }
    }
    let Some(joined) = joined else { return Some(()) };
    let assignments = joined.members.iter().map(|one| {
        SyncGroupRequestAssignment::default()
            .with_member_id(one.member_id.clone())
            .with_assignment(Bytes::from(one.member_id.to_string()))
    });
    let request = SyncGroupRequest::default()
        .with_group_id(group_id(SHARED_GROUP))
        .with_generation_id(joined.generation_id)
        .with_member_id(member.clone())
        .with_protocol_type(Some(StrBytes::from_static_str("consumer")))
        .with_protocol_name(joined.protocol_name.clone())
        .with_assignments(assignments.collect());
    let response = wire.call(&request, 5).await?;
    match response.error_code {
        0 => assert_eq!(response.assignment, member.as_bytes(), "another's assignment"),
        code if REJOIN_ERRORS.contains(&code) || RETRIABLE_ERRORS.contains(&code) => {
            return Some(());
        }
        code => lab.assert_error_allowed("sync", code),
    }
    heartbeat_and_leave(client, lab, wire, joined.generation_id, &member).await
}

fn join_request(member: &StrBytes) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(StrBytes::from_static_str("range"))
        .with_metadata(Bytes::from_static(&[0; 12]));
    JoinGroupRequest::default()
        .with_group_id(group_id(SHARED_GROUP))
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(5_000)
        .with_member_id(member.clone())
        .with_protocol_type(StrBytes::from_static_str("consumer"))
        .with_protocols(vec![protocol])
}

async fn heartbeat_and_leave(
    client: &SimClient,
    lab: &SimContext,
    wire: &mut SimConnection,
    generation: i32,
    member: &StrBytes,
) -> Option<()> {
    for _ in 0..client.random.below(3) {
        lab.env().clock.sleep(Duration::from_millis(client.random.below(2_000))).await;
        let request = HeartbeatRequest::default()
            .with_group_id(group_id(SHARED_GROUP))
            .with_generation_id(generation)
            .with_member_id(member.clone());
        match wire.call(&request, 4).await?.error_code {
            0 => {}
            code if REJOIN_ERRORS.contains(&code) || RETRIABLE_ERRORS.contains(&code) => {
                return Some(());
            }
            code => lab.assert_error_allowed("heartbeat", code),
        }
    }
    if client.one_in(3) {
        return Some(()); // its session ends by itself
    }
    let one = MemberIdentity::default().with_member_id(member.clone());
    let request =
        LeaveGroupRequest::default().with_group_id(group_id(SHARED_GROUP)).with_members(vec![one]);
    match wire.call(&request, 5).await?.error_code {
        0 => {}
        code if REJOIN_ERRORS.contains(&code) || RETRIABLE_ERRORS.contains(&code) => {}
        code => lab.assert_error_allowed("leave", code),
    }
    Some(())
}
