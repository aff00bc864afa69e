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
use ottla::internals::env::Clock;
use ottla::internals::protocol::error::ErrorCode;
use tokio::task::JoinSet;

use super::client::{BenchResult, Client, back_off, error_text, is_coordinator_unavailable};
use super::{MeasurementWindow, TOPIC, commits, run_concurrently, run_for};

/// The Java consumer's default.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// Longer than it takes until all groups are there, since nobody sends heartbeats before.
const SESSION_TIMEOUT_MS: i32 = 300_000;
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
const CONSUMER: StrBytes = StrBytes::from_static_str("consumer");
const ASSIGNOR: StrBytes = StrBytes::from_static_str("range");
/// Groups that are made at the same time.
const CONCURRENT_GROUPS: usize = 64;

struct Group {
    id: GroupId,
    size: usize,
    /// Members of the generation that its leader has last seen.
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

    /// Joins again and again until all of the group are in one generation.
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

    /// JoinGroup and SyncGroup; false if the next rebalance began meanwhile.
    async fn rejoin(&mut self) -> BenchResult<bool> {
        let protocol =
            JoinGroupRequestProtocol::default().with_name(ASSIGNOR).with_metadata(subscription()?);
        let joined = loop {
            let request = JoinGroupRequest::default()
                .with_group_id(self.group.id.clone())
                .with_member_id(self.id.clone())
                .with_session_timeout_ms(SESSION_TIMEOUT_MS)
                .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
                .with_protocol_type(CONSUMER)
                .with_protocols(vec![protocol.clone()]);
            let joined = self.client.call(9, &request).await?;
            match joined.error_code {
                0 => break joined,
                code if code == ErrorCode::MemberIdRequired as i16 => self.id = joined.member_id,
                code if is_coordinator_unavailable(code) => back_off().await,
                code if code == ErrorCode::RebalanceInProgress as i16 => {}
                code => return Err(format!("JoinGroup: error {code}")),
            }
        };
        self.generation = joined.generation_id;
        self.is_leader = joined.leader == self.id;
        let request = SyncGroupRequest::default()
            .with_group_id(self.group.id.clone())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation)
            .with_protocol_type(joined.protocol_type.clone())
            .with_protocol_name(joined.protocol_name.clone())
            .with_assignments(self.assign(&joined)?);
        let synced = self.client.call(5, &request).await?;
        is_generation_current("SyncGroup", synced.error_code)
    }

    /// What the leader sends: a partition for each.
    fn assign(&self, joined: &JoinGroupResponse) -> BenchResult<Vec<SyncGroupRequestAssignment>> {
        if !self.is_leader {
            return Ok(Vec::new());
        }
        self.group.joined_count.store(joined.members.len(), Ordering::Relaxed);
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
        let members = joined.members.iter().map(|member| member.member_id.clone());
        (0..).zip(members).map(assign).collect()
    }

    /// Whether the generation stands.
    async fn heartbeat(&mut self) -> BenchResult<bool> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group.id.clone())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation);
        is_generation_current("Heartbeat", self.client.call(4, &request).await?.error_code)
    }

    /// Sends heartbeats from `after` on; counts those that were answered.
    async fn run_heartbeats(
        mut self,
        after: Duration,
        answered: Arc<AtomicU64>,
    ) -> BenchResult<()> {
        let clock = Clock::real();
        let mut next = clock.deadline_in(after);
        loop {
            clock.sleep_until(next).await;
            next = next + HEARTBEAT_INTERVAL;
            if !self.heartbeat().await? {
                return Err("a group that had settled began to rebalance".to_owned());
            }
            answered.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The leader joins again; the others do once a heartbeat tells them to.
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

/// Whether the generation stands; it does not once a rebalance has begun.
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

/// Groups whose members have all joined.
async fn create_stable_groups(port: u16, groups: usize, size: usize) -> BenchResult<Vec<Member>> {
    let (ids, mut members) = ((0..groups).collect::<Vec<_>>(), Vec::with_capacity(groups * size));
    for some in ids.chunks(CONCURRENT_GROUPS) {
        let mut fresh = Vec::new();
        for group in some.iter().map(|at| Group::new(format!("classic-{size}-{at}"), size)) {
            for _ in 0..size {
                fresh.push(Member::new(Client::connect(port).await?, group.clone()));
            }
        }
        members.extend(run_concurrently(fresh, Member::join_until_stable).await?);
    }
    Ok(members)
}

pub async fn measure_heartbeats(
    port: u16,
    groups: usize,
    size: usize,
    time: Duration,
) -> BenchResult<()> {
    let members = create_stable_groups(port, groups, size).await?;
    let leaving = leave_requests(&members);
    let (answered, count) = (Arc::new(AtomicU64::new(0)), members.len() as u32);
    let mut tasks = JoinSet::new();
    for (at, member) in (0..).zip(members) {
        tasks.spawn(member.run_heartbeats(HEARTBEAT_INTERVAL * at / count, answered.clone()));
    }
    run_for(&mut tasks, HEARTBEAT_INTERVAL).await?;
    let (window, before) = (MeasurementWindow::begin()?, answered.load(Ordering::Relaxed));
    run_for(&mut tasks, time).await?;
    window.end(answered.load(Ordering::Relaxed) - before)?;
    tasks.shutdown().await;
    leave(port, leaving).await
}

/// From the leader's JoinGroup to the last answered SyncGroup. Nobody waits for its next heartbeat:
/// members send one at once, so that the time is the broker's and the members', not the interval's.
pub async fn measure_rebalances(port: u16, size: usize, times: usize) -> BenchResult<()> {
    let mut members = create_stable_groups(port, 1, size).await?;
    for _ in 0..times {
        let window = MeasurementWindow::begin()?;
        members = run_concurrently(members, Member::rebalance).await?;
        window.end(members.len() as u64)?;
    }
    leave(port, leave_requests(&members)).await
}

/// Groups of one member that commits one offset and leaves.
pub async fn create_abandoned_groups(port: u16, groups: usize) -> BenchResult<()> {
    let window = MeasurementWindow::begin()?;
    let mut client = Client::connect(port).await?;
    for at in 0..groups {
        let member =
            Member::new(client, Group::new(format!("left-{at}"), 1)).join_until_stable().await?;
        let leaving = leave_requests(std::slice::from_ref(&member));
        let commit = commits::request(member.group.id.clone(), 1, 1)
            .with_member_id(member.id)
            .with_generation_id_or_member_epoch(member.generation);
        client = member.client;
        commits::commit(&mut client, &commit).await?;
        for request in leaving {
            client.call(5, &request).await?;
        }
    }
    window.end(groups as u64)
}

/// A request for each group, in which all its members leave.
fn leave_requests(members: &[Member]) -> Vec<LeaveGroupRequest> {
    let mut requests: Vec<LeaveGroupRequest> = Vec::new();
    let mut places = std::collections::BTreeMap::new();
    for member in members {
        let at = *places.entry(member.group.id.0.clone()).or_insert_with(|| {
            requests.push(LeaveGroupRequest::default().with_group_id(member.group.id.clone()));
            requests.len() - 1
        });
        requests[at].members.push(MemberIdentity::default().with_member_id(member.id.clone()));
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
