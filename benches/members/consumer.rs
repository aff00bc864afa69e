//! Members of one consumer group (KIP-848): ConsumerGroupHeartbeat, as the Java consumer sends it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::consumer_group_heartbeat_response::Assignment;
use kafka_protocol::messages::{
    ApiVersionsRequest, ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, GroupId, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use ottla_base::env::Clock;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::client::{BenchResult, Client, back_off, error_text, is_coordinator_unavailable};
use super::{MeasurementWindow, TOPIC, run_for};

const VERSION: i16 = 1;
const GROUP: StrBytes = StrBytes::from_static_str("consumers");
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
const STABILIZATION_TIMEOUT: Duration = Duration::from_secs(120);
/// By then Ottla asks for the default interval again.
const CALMING_TIME: Duration = Duration::from_secs(25);
const LEAVE_GROUP_EPOCH: i32 = -1;

/// The group's state as its members see it.
struct Group {
    partitions: usize,
    /// Each member's epoch and assigned partitions.
    members: Mutex<Vec<(i32, BTreeSet<i32>)>>,
    stable: Notify,
    response_count: AtomicU64,
}

impl Group {
    /// Records a member's state and notifies `stable` once all members share an epoch and each
    /// partition has one owner. The assignment must also be balanced, because the first target
    /// gives every partition to the first member.
    fn update_member(&self, member: usize, epoch: i32, partitions: Option<BTreeSet<i32>>) {
        let mut members = self.members.lock().unwrap_or_else(PoisonError::into_inner);
        members[member].0 = epoch;
        if let Some(partitions) = partitions {
            members[member].1 = partitions;
        }
        let share = self.partitions.div_ceil(members.len());
        if members.iter().any(|(other, owned)| *other != epoch || owned.len() > share) {
            return;
        }
        let assigned: usize = members.iter().map(|(_, owned)| owned.len()).sum();
        let distinct: BTreeSet<&i32> = members.iter().flat_map(|(_, owned)| owned).collect();
        if assigned == self.partitions && distinct.len() == self.partitions {
            self.stable.notify_one();
        }
    }
}

struct Member {
    client: Client,
    group: Arc<Group>,
    index: usize,
    id: StrBytes,
    epoch: i32,
}

impl Member {
    async fn run(mut self) -> BenchResult<()> {
        // Ottla's heartbeat intervals depend on the client.
        let greeting = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("apache-kafka-java"))
            .with_client_software_version(StrBytes::from_static_str("bench"));
        self.client.call(3, &greeting).await?;
        let join_request = self
            .request()
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_subscribed_topic_names(Some(vec![TopicName(StrBytes::from_static_str(TOPIC))]))
            .with_topic_partitions(Some(Vec::new()));
        let mut response = self.send_heartbeat(join_request).await?;
        let clock = Clock::real();
        loop {
            let owned = response.assignment.take();
            if owned.is_none() {
                let interval = u64::try_from(response.heartbeat_interval_ms).map_err(error_text)?;
                clock.sleep(Duration::from_millis(interval)).await;
            }
            // A new assignment is acknowledged immediately.
            let request = self.request().with_topic_partitions(owned.map(to_owned_partitions));
            response = self.send_heartbeat(request).await?;
        }
    }

    fn request(&self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(GROUP))
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_rebalance_timeout_ms(-1)
            .with_subscribed_topic_names(None)
            .with_topic_partitions(None)
    }

    async fn send_heartbeat(
        &mut self,
        request: ConsumerGroupHeartbeatRequest,
    ) -> BenchResult<ConsumerGroupHeartbeatResponse> {
        let response = loop {
            let response = self.client.call(VERSION, &request).await?;
            match response.error_code {
                0 => break response,
                code if is_coordinator_unavailable(code) => back_off().await,
                code => {
                    let reason = response.error_message.unwrap_or_default();
                    return Err(format!("ConsumerGroupHeartbeat: error {code}: {reason}"));
                }
            }
        };
        self.epoch = response.member_epoch;
        let assigned = response.assignment.as_ref().map(|assignment| {
            let topics = assignment.topic_partitions.iter();
            topics.flat_map(|topic| topic.partitions.iter().copied()).collect()
        });
        self.group.update_member(self.index, self.epoch, assigned);
        self.group.response_count.fetch_add(1, Ordering::Relaxed);
        Ok(response)
    }
}

fn to_owned_partitions(assignment: Assignment) -> Vec<TopicPartitions> {
    let topics = assignment.topic_partitions.into_iter().map(|topic| {
        TopicPartitions::default().with_topic_id(topic.topic_id).with_partitions(topic.partitions)
    });
    topics.collect()
}

/// Measures two windows: from the first join until the group is stable, then steady heartbeats.
pub async fn run(
    port: u16,
    members: usize,
    partitions: usize,
    duration: Duration,
) -> BenchResult<()> {
    let group = Arc::new(Group {
        partitions,
        members: Mutex::new(vec![(-1, BTreeSet::new()); members]),
        stable: Notify::new(),
        response_count: AtomicU64::new(0),
    });
    let mut clients = Vec::with_capacity(members);
    for _ in 0..members {
        clients.push(Client::connect(port).await?);
    }
    let mut tasks = JoinSet::new();
    let window = MeasurementWindow::begin()?;
    for (index, client) in clients.into_iter().enumerate() {
        let group = group.clone();
        let id = format!("member-{index}").into();
        tasks.spawn(Member { client, group, index, id, epoch: 0 }.run());
    }
    tokio::select! {
        failed = run_for(&mut tasks, STABILIZATION_TIMEOUT) => {
            failed?;
            return Err("the group did not become stable in time".to_owned());
        }
        () = group.stable.notified() => {}
    }
    window.end(group.response_count.load(Ordering::Relaxed))?;
    check_epoch(port, &group).await?;
    run_for(&mut tasks, CALMING_TIME).await?;
    let window = MeasurementWindow::begin()?;
    let before = group.response_count.load(Ordering::Relaxed);
    run_for(&mut tasks, duration).await?;
    window.end(group.response_count.load(Ordering::Relaxed) - before)?;
    tasks.shutdown().await;
    leave(port, members).await
}

/// Checks that the members' epoch equals the group epoch that the broker reports.
async fn check_epoch(port: u16, group: &Group) -> BenchResult<()> {
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(GROUP)]);
    let response = Client::connect(port).await?.call(VERSION, &request).await?;
    let group_epoch = response.groups.first().map(|group| group.group_epoch);
    let member_epoch = group.members.lock().unwrap_or_else(PoisonError::into_inner)[0].0;
    if group_epoch == Some(member_epoch) {
        Ok(())
    } else {
        Err(format!("epoch {group_epoch:?}, members have {member_epoch}"))
    }
}

async fn leave(port: u16, members: usize) -> BenchResult<()> {
    let mut client = Client::connect(port).await?;
    for index in 0..members {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(GROUP))
            .with_member_id(format!("member-{index}").into())
            .with_member_epoch(LEAVE_GROUP_EPOCH);
        client.call(VERSION, &request).await?;
    }
    Ok(())
}
