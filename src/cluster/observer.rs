//! Feeds a broker that has no controller of its own: it fetches the committed metadata from the
//! quorum's leader, as a KRaft observer does. Nothing is kept on disk.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use uuid::Uuid;

use super::local_feed::run_subscribers;
use super::{RETRY_DELAY_MAX, describe_code};
use ottla_base::common::{BrokerId, Offset, RetryBackoff};
use ottla_base::env::{Env, Instant};
use ottla_base::machine::CommitSink;
use ottla_metadata::{Endpoint, METADATA_TOPIC, METADATA_TOPIC_ID, Publisher};
use ottla_net::{PeerConnector, PeerError, PeerPool, PeerPurpose};
use ottla_protocol::batch;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::fetch::{FetchPartition, FetchTopic, PartitionData, ReplicaState};
use ottla_protocol::messages::fetch_snapshot::{PartitionSnapshot, SnapshotId, TopicSnapshot};
use ottla_protocol::messages::{
    DescribeClusterRequest, FetchRequest, FetchResponse, FetchSnapshotRequest, endpoint_type,
};
use ottla_protocol::text::wire_str;
use ottla_protocol::wire::ResponseRecords;
use ottla_quorum::{QuorumLeader, decode_batches, decode_checkpoint};

const FETCH_VERSION: i16 = 17;
const FETCH_BYTES_MAX: i32 = 1 << 20;
/// How long the leader holds a Fetch while nothing is committed.
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// A controller that takes this much longer is given up for another.
const TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// The timeout doubles up to this while no Fetch succeeds, in case the link is merely slow.
const TIMEOUT_MAX: Duration = Duration::from_secs(8);
/// How often a node that reaches no controller says so. An election is shorter.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
enum ObserverError {
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// The address of the leader is given if the controller knows it.
    #[error("it does not lead the quorum")]
    NotLeader(Option<String>),
    #[error("it responded with {}", describe_code(*.0))]
    Code(ErrorCode),
    #[error("its metadata is corrupt: {0}")]
    Corrupt(String),
    #[error("its metadata log is not the one that this broker has applied")]
    LogReplaced,
    #[error("the node is stopping")]
    Stopped,
}

fn check_code(code: i16) -> Result<(), ObserverError> {
    ErrorCode::check(code).map_err(|code| match code {
        ErrorCode::OffsetOutOfRange => ObserverError::LogReplaced,
        _ => ObserverError::Code(code),
    })
}

/// Asks the controllers at `contacts` in turn for the cluster's id, until one knows it.
pub async fn discover_cluster_id(connector: &PeerConnector, contacts: &[String]) -> String {
    let env = connector.env();
    let pool = PeerPool::new(connector, PeerPurpose::Observer, 1);
    let request = DescribeClusterRequest::default().with_endpoint_type(endpoint_type::CONTROLLERS);
    let mut backoff = RetryBackoff::default();
    let mut warn_at = env.clock.deadline_in(WARNING_INTERVAL);
    let mut timeout = TIMEOUT_MIN;
    loop {
        let mut failures = Vec::new();
        let mut timeout_count = 0;
        for address in contacts {
            let response = pool.call(address, &request, 1, env.clock.deadline_in(timeout)).await;
            timeout_count += usize::from(matches!(response, Err(PeerError::TimedOut)));
            let cluster_id = response.map_err(ObserverError::from).and_then(|response| {
                // Below metadata version 3.7, the id comes with an error.
                if response.cluster_id.is_empty() {
                    pool.note_verdict(address, response.error_code);
                    check_code(response.error_code)?;
                }
                Ok(response.cluster_id.to_string())
            });
            match cluster_id {
                Ok(cluster_id) => return cluster_id,
                Err(error) => failures.push(format!("{address}: {error}")),
            }
        }
        if timeout_count == contacts.len() {
            timeout = TIMEOUT_MAX.min(timeout * 2);
        }
        if env.clock.now() >= warn_at {
            warn_at = env.clock.deadline_in(WARNING_INTERVAL);
            tracing::warn!(failures = failures.join("; "), "waiting for a controller");
        }
        env.clock.sleep(backoff.next_delay(RETRY_DELAY_MAX)).await;
    }
}

/// Follows the metadata log, and thereby learns where its leader is.
pub struct MetadataObserver {
    env: Env,
    id: BrokerId,
    cluster_id: Arc<str>,
    /// The configured addresses of controllers.
    contacts: Vec<String>,
    publisher: Arc<Publisher>,
    pool: PeerPool,
    leader: watch::Sender<QuorumLeader>,
    /// Set when every contact has turned out to belong to another cluster.
    is_foreign: watch::Sender<bool>,
    timeout: Duration,
    founding_id: Arc<OnceLock<Uuid>>,
    /// The checksum of the last batch in the image, unless that came with a snapshot.
    last_batch_crc: Option<u32>,
}

impl MetadataObserver {
    pub fn new(
        connector: &PeerConnector,
        id: BrokerId,
        cluster_id: Arc<str>,
        contacts: Vec<String>,
        publisher: Arc<Publisher>,
    ) -> Self {
        Self {
            env: connector.env().clone(),
            id,
            cluster_id,
            contacts,
            publisher,
            pool: PeerPool::new(connector, PeerPurpose::Observer, 1),
            leader: watch::Sender::default(),
            is_foreign: watch::Sender::new(false),
            timeout: TIMEOUT_MIN,
            founding_id: Arc::default(),
            last_batch_crc: None,
        }
    }

    /// The controller that served the latest Fetch.
    pub fn leader(&self) -> watch::Receiver<QuorumLeader> {
        self.leader.subscribe()
    }

    /// The founding of the log that the image comes from. It is set before any leader is named.
    pub fn founding_id(&self) -> Arc<OnceLock<Uuid>> {
        self.founding_id.clone()
    }

    /// Becomes `true` if all configured controllers have another cluster id than this node.
    pub fn is_foreign(&self) -> watch::Receiver<bool> {
        self.is_foreign.subscribe()
    }

    /// Fetches until the future is dropped.
    pub async fn run(mut self) {
        let mut candidates: Vec<String> = Vec::new();
        let mut foreign = BTreeSet::new();
        let mut backoff = RetryBackoff::default();
        let mut warn_at = self.env.clock.deadline_in(WARNING_INTERVAL);
        loop {
            if candidates.is_empty() {
                candidates = self.known_controllers();
            }
            let Some(address) = candidates.pop() else { return };
            let error = loop {
                match self.fetch(&address).await {
                    Ok(()) => self.timeout = TIMEOUT_MIN,
                    Err(error) => break error,
                }
                backoff = RetryBackoff::default();
                warn_at = self.env.clock.deadline_in(WARNING_INTERVAL);
            };
            // The name may lead to another node by now. After a time-out, only a new connection is left.
            if !matches!(error, ObserverError::Peer(PeerError::TimedOut)) {
                self.pool.disconnect(&address);
            }
            let epoch = self.leader.borrow().epoch;
            if self.set_leader(QuorumLeader { epoch, ..QuorumLeader::default() }) {
                // It led until now, so the others are asked first.
                candidates = self.known_controllers();
                candidates.retain(|other| *other != address);
            }
            match &error {
                ObserverError::Stopped => return,
                ObserverError::LogReplaced => {
                    tracing::error!(controller = address, %error, "the cluster was replaced, restored or recovered, stopping; start this broker again");
                    return self.env.tasks.abort_process();
                }
                ObserverError::NotLeader(Some(leader)) if *leader != address => {
                    candidates.push(leader.clone());
                }
                ObserverError::Peer(PeerError::TimedOut) => {
                    self.timeout = TIMEOUT_MAX.min(self.timeout * 2);
                }
                ObserverError::Code(ErrorCode::InconsistentClusterId) => {
                    foreign.insert(address.clone());
                    self.is_foreign
                        .send_replace(self.contacts.iter().all(|it| foreign.contains(it)));
                }
                _ => {}
            }
            if self.env.clock.now() >= warn_at {
                warn_at = self.env.clock.deadline_in(WARNING_INTERVAL);
                tracing::warn!(controller = address, %error, "cannot fetch the cluster's metadata");
            }
            self.env.clock.sleep(backoff.next_delay(RETRY_DELAY_MAX)).await;
        }
    }

    /// The configured controllers and those that have registered since, the first one last.
    fn known_controllers(&self) -> Vec<String> {
        let image = self.publisher.image();
        let registered = image.controllers().filter_map(|controller| controller.endpoints.first());
        let others = registered.map(Endpoint::address).filter(|it| !self.contacts.contains(it));
        others.chain(self.contacts.iter().rev().cloned()).collect()
    }

    /// Returns whether that is a change.
    fn set_leader(&self, leader: QuorumLeader) -> bool {
        self.leader.send_if_modified(|known| {
            let is_change = *known != leader;
            *known = leader;
            is_change
        })
    }

    fn deadline(&self, wait: Duration) -> Instant {
        self.env.clock.deadline_in(wait + self.timeout)
    }

    /// Fetches once and publishes what has arrived.
    async fn fetch(&mut self, address: &str) -> Result<(), ObserverError> {
        // The first Fetch to a controller only finds out whether it leads.
        let is_known_leader = self.leader.borrow().address.is_some();
        let wait = if is_known_leader { FETCH_WAIT } else { Duration::ZERO };
        let offset = self.publisher.borrow_image().end_offset;
        let request = self.fetch_request(offset, wait);
        let response =
            self.pool.call(address, &request, FETCH_VERSION, self.deadline(wait)).await?;
        self.pool.note_verdict(address, response.error_code);
        let origin = response.node_endpoints.first().map(|leader| leader.metadata_origin);
        let partition = metadata_partition(response)?;
        // To this broker, the snapshot of another log would say that all its topics are deleted.
        let origin = origin.filter(|origin| !origin.is_nil());
        let origin = origin.ok_or(ObserverError::NotLeader(None))?;
        if *self.founding_id.get_or_init(|| origin) != origin {
            return Err(ObserverError::LogReplaced);
        }
        self.set_leader(QuorumLeader {
            epoch: partition.current_leader.leader_epoch,
            node_id: Some(partition.current_leader.leader_id).filter(|id| *id >= 0),
            address: Some(address.to_owned()),
            ..QuorumLeader::default()
        });

        if partition.snapshot_id.end_offset > offset {
            let end_offset = partition.snapshot_id.end_offset;
            let id = SnapshotId { end_offset, epoch: partition.snapshot_id.epoch };
            let records = decode_checkpoint(&self.download_snapshot(address, id).await?);
            let records = records.map_err(|error| ObserverError::Corrupt(error.to_string()))?;
            self.last_batch_crc = None;
            return self.publish(move |sink| sink.install_snapshot(&records, end_offset)).await;
        }
        let Some(ResponseRecords::InMemory(batches)) = partition.records else { return Ok(()) };
        let mut entries =
            decode_batches(&batches).map_err(|error| ObserverError::Corrupt(error.to_string()))?;
        entries.retain(|entry| entry.position.0 >= offset);
        if entries.iter().zip(offset..).any(|(entry, expected)| entry.position.0 != expected) {
            return Err(ObserverError::Corrupt("the offsets have a gap".to_owned()));
        }
        if entries.is_empty() {
            return Ok(());
        }
        let last_batch = batch::batches(&batches).flatten().last();
        self.last_batch_crc = last_batch.map(|(header, _)| header.crc);
        self.publish(move |sink| sink.on_commit(&entries)).await
    }

    fn fetch_request(&self, fetch_offset: Offset, wait: Duration) -> FetchRequest {
        let partition = FetchPartition {
            fetch_offset,
            partition_max_bytes: FETCH_BYTES_MAX,
            last_batch_crc: self.last_batch_crc.map_or(-1, i64::from),
            ..FetchPartition::default()
        };
        let partitions = vec![partition];
        FetchRequest {
            cluster_id: Some(wire_str(&self.cluster_id)),
            replica_state: ReplicaState { replica_id: self.id.0, replica_epoch: -1 },
            max_wait_ms: wait.as_millis() as i32,
            min_bytes: 1,
            max_bytes: FETCH_BYTES_MAX,
            topics: vec![FetchTopic {
                topic_id: METADATA_TOPIC_ID,
                partitions,
                ..Default::default()
            }],
            ..FetchRequest::default()
        }
    }

    /// Downloads from one controller only, because the checkpoints of two may differ in bytes.
    async fn download_snapshot(
        &self,
        address: &str,
        id: SnapshotId,
    ) -> Result<Bytes, ObserverError> {
        let mut content = Vec::new();
        loop {
            let position = content.len() as i64;
            let partition =
                PartitionSnapshot { snapshot_id: id.clone(), position, ..Default::default() };
            let request = FetchSnapshotRequest {
                cluster_id: Some(wire_str(&self.cluster_id)),
                replica_id: self.id.0,
                max_bytes: FETCH_BYTES_MAX,
                topics: vec![TopicSnapshot {
                    name: wire_str(METADATA_TOPIC),
                    partitions: vec![partition],
                }],
            };
            let response = self.pool.call(address, &request, 1, self.deadline(FETCH_WAIT)).await?;
            check_code(response.error_code)?;
            let chunk = response.topics.first().and_then(|topic| topic.partitions.first());
            let chunk = chunk.ok_or(PeerError::ForeignProtocol)?;
            check_code(chunk.error_code)?;
            if chunk.position != position || chunk.unaligned_records.is_empty() {
                return Err(ObserverError::Corrupt("the snapshot has a gap".to_owned()));
            }
            content.extend_from_slice(&chunk.unaligned_records);
            if content.len() as i64 >= chunk.size {
                return Ok(content.into());
            }
        }
    }

    async fn publish(
        &self,
        update: impl FnOnce(&Publisher) + Send + 'static,
    ) -> Result<(), ObserverError> {
        let publisher = self.publisher.clone();
        let is_running = run_subscribers(&self.env.tasks, move || update(&publisher)).await;
        // The node watches the publisher for a record that it cannot read.
        let has_failed = self.publisher.failure().borrow().is_some();
        if is_running && !has_failed { Ok(()) } else { Err(ObserverError::Stopped) }
    }
}

/// Takes the only partition out of `response`, unless it has an error.
fn metadata_partition(response: FetchResponse) -> Result<PartitionData, ObserverError> {
    check_code(response.error_code)?;
    let partition = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
    let partition = partition.ok_or(PeerError::ForeignProtocol)?;
    if partition.error_code == ErrorCode::NotLeaderOrFollower as i16 {
        let leader_id = partition.current_leader.leader_id;
        let leader = response.node_endpoints.iter().find(|node| node.node_id == leader_id);
        let address = leader.map(|node| ottla_base::common::format_address(&node.host, node.port));
        return Err(ObserverError::NotLeader(address));
    }
    check_code(partition.error_code).map(|()| partition)
}
