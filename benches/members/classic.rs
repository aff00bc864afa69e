//! Members of classic groups: JoinGroup, SyncGroup, Heartbeat, LeaveGroup.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, GroupId, HeartbeatRequest,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest, TopicName,
    consumer_protocol_assignment::TopicPartition,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use ottla_base::env::Clock;
use ottla_protocol::error::ErrorCode;
use tokio::task::JoinSet;

use super::client::{BenchResult, Client, back_off, error_text, is_coordinator_unavailable};
use super::{MeasurementWindow, TOPIC, commits, run_concurrently, run_for};

/// The Java consumer's default.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// Long enough to set up all groups, since members start their heartbeats only after that.
const SESSION_TIMEOUT_MS: i32 = 300_000;
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
const CONSUMER: StrBytes = StrBytes::from_static_str("consumer");
const ASSIGNOR: StrBytes = StrBytes::from_static_str("range");
/// How many groups are set up at a time.
const CONCURRENT_GROUPS: usize = 64;

struct Group {
    id: GroupId,
    size: usize,
    /// The number of members in the latest generation that the leader has seen.
    joined_count: AtomicUsize,
}

struct Member {
    client: Client,
    group: Arc<Group>,
    id: StrBytes,
    generation: i32,
    is_leader: bool,
}

impl Group {
    fn new(id: String, size: usize) -> Arc<Self> {
        Arc::new(Self { id: GroupId(id.into()), size, joined_count: AtomicUsize::new(0) })
    }
}

impl Member {
    fn new(client: Client, group: Arc<Group>) -> Self {
        Self { client, group, id: StrBytes::default(), generation: -1, is_leader: false }
    }

    /// Rejoins until all members of the group are in the same generation.
    async fn join_until_stable(mut self) -> BenchResult<Self> {
        loop {
            if !self.rejoin().await? {
                continue;
            }
            while self.group.joined_count.load(Ordering::Relaxed) != self.group.size {
                back_off().await;
                if !self.heartbeat().await? {
                    break;
                }
            }
            if self.group.joined_count.load(Ordering::Relaxed) == self.group.size {
                return Ok(self);
            }
        }
    }

    /// Sends JoinGroup and SyncGroup. Returns false if another rebalance started in between.
    async fn rejoin(&mut self) -> BenchResult<bool> {
        let protocol =
            JoinGroupRequestProtocol::default().with_name(ASSIGNOR).with_metadata(subscription()?);
        let join_response = loop {
            let request = JoinGroupRequest::default()
                .with_group_id(self.group.id.clone())
                .with_member_id(self.id.clone())
                .with_session_timeout_ms(SESSION_TIMEOUT_MS)
                .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
                .with_protocol_type(CONSUMER)
                .with_protocols(vec![protocol.clone()]);
            let join_response = self.client.call(9, &request).await?;
            match join_response.error_code {
                0 => break join_response,
                code if code == ErrorCode::MemberIdRequired as i16 => {
                    self.id = join_response.member_id
                }
                code if is_coordinator_unavailable(code) => back_off().await,
                code if code == ErrorCode::RebalanceInProgress as i16 => {}
                code => return Err(format!("JoinGroup: error {code}")),
            }
        };
        self.generation = join_response.generation_id;
        self.is_leader = join_response.leader == self.id;
        let request = SyncGroupRequest::default()
            .with_group_id(self.group.id.clone())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation)
            .with_protocol_type(join_response.protocol_type.clone())
            .with_protocol_name(join_response.protocol_name.clone())
            .with_assignments(self.assign(&join_response)?);
        let sync_response = self.client.call(5, &request).await?;
        is_generation_current("SyncGroup", sync_response.error_code)
    }

    /// Assigns one partition to each member if this member is the leader.
    fn assign(
        &self,
        join_response: &JoinGroupResponse,
    ) -> BenchResult<Vec<SyncGroupRequestAssignment>> {
        if !self.is_leader {
            return Ok(Vec::new());
        }
        self.group.joined_count.store(join_response.members.len(), Ordering::Relaxed);
        let assign = |(partition, member): (i32, _)| {
            let topic = TopicName(StrBytes::from_static_str(TOPIC));
            let topic =
                TopicPartition::default().with_topic(topic).with_partitions(vec![partition]);
            let assignment =
                ConsumerProtocolAssignment::default().with_assigned_partitions(vec![topic]);
            Ok(SyncGroupRequestAssignment::default()
                .with_member_id(member)
                .with_assignment(encode_versioned(1, &assignment)?))
        };
        let members = join_response.members.iter().map(|member| member.member_id.clone());
        (0..).zip(members).map(assign).collect()
    }

    /// Returns false if the group is rebalancing.
    async fn heartbeat(&mut self) -> BenchResult<bool> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group.id.clone())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation);
        is_generation_current("Heartbeat", self.client.call(4, &request).await?.error_code)
    }

    /// Sends heartbeats forever, starting after `delay`, and counts the responses.
    async fn run_heartbeats(
        mut self,
        delay: Duration,
        response_count: Arc<AtomicU64>,
    ) -> BenchResult<()> {
        let clock = Clock::real();
        let mut next = clock.deadline_in(delay);
        loop {
            clock.sleep_until(next).await;
            next = next + HEARTBEAT_INTERVAL;
            if !self.heartbeat().await? {
                return Err("a stable group started to rebalance".to_owned());
            }
            response_count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The leader rejoins immediately. Followers rejoin once a heartbeat reports the rebalance.
    async fn rebalance(mut self) -> BenchResult<Self> {
        while !self.is_leader && self.heartbeat().await? {
            Clock::real().sleep(Duration::from_millis(5)).await;
        }
        match self.rejoin().await? {
            true => Ok(self),
            false => Err("a second rebalance began".to_owned()),
        }
    }
}

/// Maps success to true and the error codes of a rebalance to false.
fn is_generation_current(api: &str, code: i16) -> BenchResult<bool> {
    match code {
        0 => Ok(true),
        code if code == ErrorCode::RebalanceInProgress as i16 => Ok(false),
        code if code == ErrorCode::IllegalGeneration as i16 => Ok(false),
        code => Err(format!("{api}: error {code}")),
    }
}

fn subscription() -> BenchResult<Bytes> {
    let topics = vec![StrBytes::from_static_str(TOPIC)];
    encode_versioned(1, &ConsumerProtocolSubscription::default().with_topics(topics))
}

fn encode_versioned(version: i16, message: &impl Encodable) -> BenchResult<Bytes> {
    let mut out = BytesMut::new();
    out.put_i16(version);
    message.encode(&mut out, version).map_err(error_text)?;
    Ok(out.freeze())
}

/// Returns the members of all groups once they have joined.
async fn create_stable_groups(port: u16, groups: usize, size: usize) -> BenchResult<Vec<Member>> {
    let ids = (0..groups).collect::<Vec<_>>();
    let mut members = Vec::with_capacity(groups * size);
    for chunk in ids.chunks(CONCURRENT_GROUPS) {
        let mut new_members = Vec::new();
        for group in chunk.iter().map(|index| Group::new(format!("classic-{size}-{index}"), size)) {
            for _ in 0..size {
                new_members.push(Member::new(Client::connect(port).await?, group.clone()));
            }
        }
        members.extend(run_concurrently(new_members, Member::join_until_stable).await?);
    }
    Ok(members)
}

pub async fn measure_heartbeats(
    port: u16,
    groups: usize,
    size: usize,
    duration: Duration,
) -> BenchResult<()> {
    let members = create_stable_groups(port, groups, size).await?;
    let requests = leave_requests(&members);
    let response_count = Arc::new(AtomicU64::new(0));
    let count = members.len() as u32;
    let mut tasks = JoinSet::new();
    for (index, member) in (0..).zip(members) {
        tasks.spawn(
            member.run_heartbeats(HEARTBEAT_INTERVAL * index / count, response_count.clone()),
        );
    }
    run_for(&mut tasks, HEARTBEAT_INTERVAL).await?;
    let window = MeasurementWindow::begin()?;
    let before = response_count.load(Ordering::Relaxed);
    run_for(&mut tasks, duration).await?;
    window.end(response_count.load(Ordering::Relaxed) - before)?;
    tasks.shutdown().await;
    leave(port, requests).await
}

/// Measures from the leader's JoinGroup to the last SyncGroup response. Members heartbeat rapidly,
/// so that the heartbeat interval does not dominate the result.
pub async fn measure_rebalances(port: u16, size: usize, times: usize) -> BenchResult<()> {
    let mut members = create_stable_groups(port, 1, size).await?;
    for _ in 0..times {
        let window = MeasurementWindow::begin()?;
        members = run_concurrently(members, Member::rebalance).await?;
        window.end(members.len() as u64)?;
    }
    leave(port, leave_requests(&members)).await
}

/// Creates groups whose only member commits one offset and leaves.
pub async fn create_abandoned_groups(port: u16, groups: usize) -> BenchResult<()> {
    let window = MeasurementWindow::begin()?;
    let mut client = Client::connect(port).await?;
    for index in 0..groups {
        let member =
            Member::new(client, Group::new(format!("left-{index}"), 1)).join_until_stable().await?;
        let requests = leave_requests(std::slice::from_ref(&member));
        let commit = commits::request(member.group.id.clone(), 1, 1)
            .with_member_id(member.id)
            .with_generation_id_or_member_epoch(member.generation);
        client = member.client;
        commits::commit(&mut client, &commit).await?;
        for request in requests {
            client.call(5, &request).await?;
        }
    }
    window.end(groups as u64)
}

/// Builds one request per group, which removes all its members.
fn leave_requests(members: &[Member]) -> Vec<LeaveGroupRequest> {
    let mut requests: Vec<LeaveGroupRequest> = Vec::new();
    let mut index_by_group = std::collections::BTreeMap::new();
    for member in members {
        let index = *index_by_group.entry(member.group.id.0.clone()).or_insert_with(|| {
            requests.push(LeaveGroupRequest::default().with_group_id(member.group.id.clone()));
            requests.len() - 1
        });
        requests[index].members.push(MemberIdentity::default().with_member_id(member.id.clone()));
    }
    requests
}

async fn leave(port: u16, requests: Vec<LeaveGroupRequest>) -> BenchResult<()> {
    let mut client = Client::connect(port).await?;
    for request in requests {
        client.call(5, &request).await?;
    }
    Ok(())
}
