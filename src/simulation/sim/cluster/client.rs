//! A client of a cluster. It finds the node that can answer a request through any broker, and
//! retries as Kafka's clients do.
//!
//! A request that it has given up on may still take effect, at any later time.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::{Request, StrBytes};
use uuid::Uuid;

use super::super::connection::{decode_response, read_frame, write_request};
use super::invariants::SharedObserver;
use super::topology::{BROKER_PORT, NodeId, Topology, host_name, ip};
use super::{ClusterModel, RECOVERY_TIME};
use ottla_base::common::TopicId;
use ottla_base::env::{Env, Instant, Stream};

/// After this long without a response, the client drops the connection.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the client retries a request while faults are injected.
const PATIENCE: Duration = Duration::from_millis(1_500);
pub const RETRY_BACKOFF: Duration = Duration::from_millis(200);
const THINK_TIME_MS_MAX: u64 = 800;

/// UNKNOWN_TOPIC_OR_PARTITION, LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER, REQUEST_TIMED_OUT, the
/// three coordinator availability errors, NOT_ENOUGH_REPLICAS (which also stands for them in a
/// Produce response), NOT_ENOUGH_REPLICAS_AFTER_APPEND, NOT_CONTROLLER, CONCURRENT_TRANSACTIONS,
/// OFFSET_NOT_AVAILABLE, UNSTABLE_OFFSET_COMMIT and UNKNOWN_TOPIC_ID.
const RETRIABLE_ERRORS: [i16; 14] = [3, 5, 6, 7, 14, 15, 16, 19, 20, 41, 51, 78, 88, 100];
const KAFKA_STORAGE_ERROR: i16 = 56;

/// The node that a request is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Destination {
    AnyBroker,
    Broker(NodeId),
    Leader { topic_id: Uuid, index: i32 },
    GroupCoordinator(&'static str),
    TxnCoordinator(&'static str),
}

/// A connection with requests in flight.
pub struct Pipeline {
    address: SocketAddr,
    stream: Stream,
    version: i16,
    correlation_ids: std::ops::Range<i32>,
    deadline: Instant,
}

pub struct ClusterClient {
    pub env: Env,
    pub brokers: Vec<NodeId>,
    /// The replication factor of the topics that it creates.
    pub factor: i16,
    /// Tells a response that is allowed to be out of date from one that is wrong.
    pub observer: SharedObserver,
    /// The broker that gave the last response to [`Self::request`].
    pub last_broker: NodeId,
    /// How long a response may take.
    pub request_timeout: Duration,
    model: Arc<Mutex<ClusterModel>>,
    connections: BTreeMap<SocketAddr, Stream>,
    routes: BTreeMap<Destination, NodeId>,
    /// Like Kafka's clients, this one never returns to a deposed leader (KIP-320).
    leader_epochs: BTreeMap<Destination, i32>,
    correlation_id: i32,
    /// The time by which every request must have been served.
    deadline: Option<Instant>,
    /// The number of requests that were sent without a response.
    pub lost_responses: u64,
    /// Makes KAFKA_STORAGE_ERROR retriable, which is otherwise a failure of the test.
    pub expects_full_disks: bool,
}

impl ClusterClient {
    pub fn new(
        env: Env,
        topology: &Topology,
        model: Arc<Mutex<ClusterModel>>,
        observer: SharedObserver,
    ) -> Self {
        Self {
            env,
            last_broker: topology.brokers[0],
            brokers: topology.brokers.clone(),
            factor: topology.replication.factor,
            observer,
            request_timeout: REQUEST_TIMEOUT,
            model,
            connections: BTreeMap::new(),
            routes: BTreeMap::new(),
            leader_epochs: BTreeMap::new(),
            correlation_id: 0,
            deadline: None,
            lost_responses: 0,
            expects_full_disks: false,
        }
    }

    pub fn model(&self) -> MutexGuard<'_, ClusterModel> {
        self.model.lock().expect("no client has panicked")
    }

    pub fn below(&self, bound: usize) -> usize {
        self.env.random.below(bound as u64) as usize
    }

    /// Pauses between two actions, and returns whether the workload goes on.
    pub async fn think(&self) -> bool {
        let think_time = Duration::from_millis(self.env.random.below(THINK_TIME_MS_MAX));
        self.env.clock.sleep(think_time).await;
        !self.model().is_workload_over
    }

    /// Like [`Self::think`], but a call for a burst ends the pause. Returns whether one did.
    pub async fn think_until_burst(&self) -> Option<bool> {
        let burst = self.model().burst.clone();
        tokio::select! {
            biased;
            () = burst.notified() => Some(true),
            goes_on = self.think() => goes_on.then_some(false),
        }
    }

    /// From now on, [`Self::request`] retries until `deadline` and then panics.
    pub fn insist_until(&mut self, deadline: Instant) {
        self.deadline = Some(deadline);
    }

    /// Insists for as long as a cluster without faults may take.
    pub fn insist(&mut self) {
        self.insist_until(self.env.clock.deadline_in(RECOVERY_TIME));
    }

    /// Sends `request` until `error_code` finds no retriable error in the response. Returns `None`
    /// if the client gives up.
    pub async fn request<R: Request>(
        &mut self,
        destination: Destination,
        request: &R,
        version: i16,
        error_code: impl Fn(&R::Response) -> i16,
    ) -> Option<R::Response> {
        let clock = self.env.clock.clone();
        let give_up_at = self.deadline.unwrap_or(clock.deadline_in(PATIENCE));
        let mut last_code = None;
        while clock.now() <= give_up_at {
            if let Some(broker) = self.route(destination).await
                && let Some(response) = self.call_broker(broker, request, version).await
            {
                let code = error_code(&response);
                tracing::debug!(key = R::KEY, ?destination, broker, code, "response");
                if !self.is_retriable(code) {
                    self.last_broker = broker;
                    return Some(response);
                }
                last_code = Some(code);
            }
            self.routes.remove(&destination);
            clock.sleep(RETRY_BACKOFF).await;
        }
        let key = R::KEY;
        assert!(
            self.deadline.is_none(),
            "key {key} to {destination:?} is not served: {last_code:?}"
        );
        None
    }

    /// Takes the leaders of the model's topics from the newest image. In a large cluster, asking
    /// for all metadata once for each partition would be most of the work.
    pub fn learn_leaders(&mut self) {
        let image = self.observer.lock().newest_image();
        let topic_ids = Vec::from_iter(self.model().topics.existing.keys().copied());
        for topic in topic_ids.into_iter().filter_map(|id| image.topics().by_id(TopicId(id))) {
            for (index, partition) in &topic.partitions {
                let destination = Destination::Leader { topic_id: topic.id.0, index: *index };
                self.routes.extend(partition.leader.map(|leader| (destination, leader.0)));
                self.leader_epochs.insert(destination, partition.leader_epoch.0);
            }
        }
    }

    pub fn is_retriable(&self, code: i16) -> bool {
        RETRIABLE_ERRORS.contains(&code) || (self.expects_full_disks && code == KAFKA_STORAGE_ERROR)
    }

    pub fn known_route(&self, destination: Destination) -> Option<NodeId> {
        self.routes.get(&destination).copied()
    }

    pub fn forget_route(&mut self, destination: Destination) {
        self.routes.remove(&destination);
    }

    /// Asks any broker for those of the `leaders` that are not known.
    pub async fn refresh_leaders(&mut self, mut leaders: Vec<Destination>) {
        leaders.retain(|it| !self.routes.contains_key(it));
        if leaders.is_empty() {
            return;
        }
        let Some(metadata) = self.metadata(self.brokers[self.below(self.brokers.len())]).await
        else {
            return;
        };
        for topic in metadata.topics {
            for partition in topic.partitions {
                let destination = Destination::Leader {
                    topic_id: topic.topic_id,
                    index: partition.partition_index,
                };
                let is_current =
                    self.leader_epochs.get(&destination) <= Some(&partition.leader_epoch);
                if leaders.contains(&destination) && is_current {
                    self.leader_epochs.insert(destination, partition.leader_epoch);
                    if partition.leader_id.0 >= 0 {
                        self.routes.insert(destination, partition.leader_id.0);
                    }
                }
            }
        }
    }

    async fn route(&mut self, destination: Destination) -> Option<NodeId> {
        if let Some(broker) = self.routes.get(&destination) {
            return Some(*broker);
        }
        let any = self.brokers[self.below(self.brokers.len())];
        let broker = match destination {
            Destination::AnyBroker => return Some(any),
            Destination::Broker(broker) => return Some(broker),
            Destination::Leader { .. } => {
                self.refresh_leaders(vec![destination]).await;
                return self.known_route(destination);
            }
            Destination::GroupCoordinator(key) => self.find_coordinator(any, 0, key).await?,
            Destination::TxnCoordinator(key) => self.find_coordinator(any, 1, key).await?,
        };
        (broker >= 0).then(|| *self.routes.entry(destination).or_insert(broker))
    }

    async fn find_coordinator(
        &mut self,
        via: NodeId,
        key_type: i8,
        key: &'static str,
    ) -> Option<NodeId> {
        let request = FindCoordinatorRequest::default()
            .with_key_type(key_type)
            .with_coordinator_keys(vec![StrBytes::from_static_str(key)]);
        let coordinator = self.call_broker(via, &request, 4).await?.coordinators.remove(0);
        let code = coordinator.error_code;
        assert!(code == 0 || RETRIABLE_ERRORS.contains(&code), "FindCoordinator: error {code}");
        (code == 0).then_some(coordinator.node_id.0)
    }

    /// All topics, as `broker` knows them.
    pub async fn metadata(&mut self, broker: NodeId) -> Option<MetadataResponse> {
        let request = MetadataRequest::default().with_topics(None);
        let metadata = self.call_broker(broker, &request, 12).await?;
        for broker in &metadata.brokers {
            let node = broker.node_id.0;
            assert!([ip(node).to_string(), host_name(node)].contains(&broker.host.to_string()));
            assert_eq!(broker.port, i32::from(BROKER_PORT));
        }
        Some(metadata)
    }

    pub async fn call_broker<R: Request>(
        &mut self,
        broker: NodeId,
        request: &R,
        version: i16,
    ) -> Option<R::Response> {
        self.call((ip(broker), BROKER_PORT).into(), request, version).await
    }

    /// Sends `request` once. Returns `None` if no response arrives in time.
    pub async fn call<R: Request>(
        &mut self,
        address: SocketAddr,
        request: &R,
        version: i16,
    ) -> Option<R::Response> {
        let pipeline = self.send(address, std::slice::from_ref(request), version).await?;
        self.receive::<R>(pipeline).await.pop()
    }

    pub async fn send_to_broker<R: Request>(
        &mut self,
        broker: NodeId,
        requests: &[R],
        version: i16,
    ) -> Option<Pipeline> {
        self.send((ip(broker), BROKER_PORT).into(), requests, version).await
    }

    async fn send<R: Request>(
        &mut self,
        address: SocketAddr,
        requests: &[R],
        version: i16,
    ) -> Option<Pipeline> {
        let Env { clock, net, .. } = &self.env;
        let deadline = clock.deadline_in(self.request_timeout);
        let mut stream = match self.connections.remove(&address) {
            Some(stream) => stream,
            None => clock.timeout_at(deadline, net.connect(&address.to_string())).await?.ok()?,
        };
        let correlation_ids = self.correlation_id..self.correlation_id + requests.len() as i32;
        self.correlation_id = correlation_ids.end;
        for (request, id) in requests.iter().zip(correlation_ids.clone()) {
            // After a failed write, the response is found missing.
            clock.timeout_at(deadline, write_request(&mut stream, request, version, id)).await;
        }
        Some(Pipeline { address, stream, version, correlation_ids, deadline })
    }

    /// The responses that arrive in time. If any does not, the connection is closed.
    pub async fn receive<R: Request>(&mut self, mut pipeline: Pipeline) -> Vec<R::Response> {
        let mut responses = Vec::new();
        for id in pipeline.correlation_ids {
            let read =
                self.env.clock.timeout_at(pipeline.deadline, read_frame(&mut pipeline.stream));
            let Some(frame) = read.await.flatten() else {
                self.lost_responses += 1;
                return responses;
            };
            responses.push(decode_response::<R>(frame, pipeline.version, id));
        }
        self.connections.insert(pipeline.address, pipeline.stream);
        responses
    }
}
