//! Takes operations to their share coordinators (Kafka: `DefaultStatePersister`). One request for
//! each other broker, group and API is in flight, and what arrives meanwhile shares the next.

use std::collections::{BTreeMap, VecDeque};
use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::sync::oneshot;

use super::wire::{StateRequest, parse_state_error};
use ottla_base::common::{BrokerId, LeaderEpoch, RetryBackoff, lock};
use ottla_base::env::Env;
use ottla_base::telemetry::RateLimit;
use ottla_cluster::BrokerPeers;
use ottla_coordinator::group::GroupId;
use ottla_coordinator::share::{
    ShareCoordinator, ShareStateError, ShareStateParams, ShareStateResult, StateOperation,
};
use ottla_metadata::{Publisher, SHARE_TOPIC};
use ottla_protocol::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
};
use ottla_protocol::records::share_state::{SharePartitionKey, ShareState};
use ottla_replica::share::{PersisterError, PersisterFuture, SharePersister};

const REQUEST_PARTITIONS_MAX: usize = 500;
const RETRY_DELAY_MAX: Duration = Duration::from_millis(100);

/// The [`SharePersister`] of a broker. Clones share the same queues.
#[derive(Clone)]
pub struct StatePersister(Arc<PersisterState>);

struct PersisterState {
    env: Env,
    id: BrokerId,
    coordinator: Arc<ShareCoordinator>,
    metadata: Arc<Publisher>,
    peers: BrokerPeers,
    timeout: Duration,
    /// A queue exists exactly while a task sends from it.
    queues: Mutex<BTreeMap<QueueKey, VecDeque<QueuedOperation>>>,
    warnings: RateLimit,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct QueueKey {
    broker: BrokerId,
    group_id: GroupId,
    api_key: i16,
}

type QueuedOperation = (ShareStateParams, oneshot::Sender<ShareStateResult>);

impl SharePersister for StatePersister {
    fn read(&self, key: &SharePartitionKey, epoch: LeaderEpoch) -> PersisterFuture<ShareState> {
        let operation = StateOperation::Read { leader_epoch: epoch.0 };
        let call = self.call(ShareStateParams { key: key.clone(), operation });
        Box::pin(call.map(|result| result.map(|stored| stored.state).map_err(to_persister_error)))
    }

    fn write(
        &self,
        key: &SharePartitionKey,
        epoch: LeaderEpoch,
        change: ShareState,
    ) -> PersisterFuture<()> {
        let operation = StateOperation::Write { leader_epoch: epoch.0, change };
        let call = self.call(ShareStateParams { key: key.clone(), operation });
        Box::pin(call.map(|result| result.map(drop).map_err(to_persister_error)))
    }
}

fn to_persister_error(error: ShareStateError) -> PersisterError {
    match error {
        ShareStateError::InvalidRequest(_) => PersisterError::Uninitialized,
        ShareStateError::FencedLeaderEpoch => PersisterError::FencedLeaderEpoch,
        ShareStateError::FencedStateEpoch => PersisterError::FencedStateEpoch,
        ShareStateError::UnknownPartition => PersisterError::UnknownPartition,
        ShareStateError::TooLarge
        | ShareStateError::Loading
        | ShareStateError::NotCoordinator
        | ShareStateError::NotAvailable => PersisterError::Unavailable,
    }
}

impl StatePersister {
    pub fn new(
        env: Env,
        id: BrokerId,
        coordinator: Arc<ShareCoordinator>,
        metadata: Arc<Publisher>,
        peers: BrokerPeers,
        timeout: Duration,
    ) -> Self {
        let (queues, warnings) = (Mutex::default(), RateLimit::once_per(Duration::from_secs(60)));
        let state =
            PersisterState { env, id, coordinator, metadata, peers, timeout, queues, warnings };
        Self(Arc::new(state))
    }

    /// The share coordinator of this broker.
    pub fn coordinator(&self) -> &Arc<ShareCoordinator> {
        &self.0.coordinator
    }

    pub(super) fn peers(&self) -> &BrokerPeers {
        &self.0.peers
    }

    /// Returns the results in the order of `operations`. After a request's worth of them has found
    /// no coordinator in time, the rest is not tried.
    pub async fn call_all(self, operations: Vec<ShareStateParams>) -> Vec<ShareStateResult> {
        let mut results = Vec::with_capacity(operations.len());
        let timed_out = Err(ShareStateError::NotAvailable);
        for chunk in operations.chunks(REQUEST_PARTITIONS_MAX) {
            let calls = Vec::from_iter(chunk.iter().map(|params| self.call(params.clone())));
            results.extend(join_all(calls).await);
            if results[results.len() - chunk.len()..].contains(&timed_out) {
                break;
            }
        }
        results.resize(operations.len(), timed_out);
        results
    }

    /// Makes the first attempt before it returns. A local one that needs no follower sets no timer.
    fn call(&self, params: ShareStateParams) -> impl Future<Output = ShareStateResult> + use<> {
        let mut attempt = Box::pin(self.attempt(&params));
        let attempt = match attempt.as_mut().now_or_never() {
            Some(Ok(stored)) => return ready(Ok(stored)).left_future(),
            Some(Err(error)) => ready(Err(error)).left_future(),
            None => attempt.right_future(),
        };
        Box::pin(self.clone().retry(params, attempt)).right_future()
    }

    async fn retry(
        self,
        params: ShareStateParams,
        first_attempt: impl Future<Output = ShareStateResult>,
    ) -> ShareStateResult {
        let clock = &self.0.env.clock;
        let attempts = async {
            let (mut result, mut backoff) = (first_attempt.await, RetryBackoff::default());
            while result.as_ref().is_err_and(|error| self.may_pass(*error, &params.key)) {
                clock.sleep(backoff.next_delay(RETRY_DELAY_MAX)).await;
                result = self.attempt(&params).await;
            }
            result
        };
        let result = clock.timeout_at(clock.deadline_in(self.0.timeout), attempts).await;
        let result = result.unwrap_or(Err(ShareStateError::NotAvailable));
        if let Err(error @ (ShareStateError::NotAvailable | ShareStateError::TooLarge)) = &result
            && self.0.warnings.try_acquire(clock.now().0).is_some()
        {
            let (group, topic_id) = (&*params.key.group_id, params.key.topic_id);
            tracing::warn!(group, %topic_id, %error, "cannot reach a share partition's state");
        }
        result
    }

    fn may_pass(&self, error: ShareStateError, key: &SharePartitionKey) -> bool {
        use ShareStateError::{Loading, NotAvailable, NotCoordinator, UnknownPartition};
        let image = self.0.metadata.borrow_image();
        let topic = image.topics().by_id(key.topic_id);
        // The coordinator's image may lag.
        matches!(error, Loading | NotAvailable | NotCoordinator)
            || error == UnknownPartition
                && topic.is_some_and(|it| it.partition(key.partition).is_some())
    }

    fn attempt(&self, params: &ShareStateParams) -> impl Future<Output = ShareStateResult> + use<> {
        let leader = match self.0.coordinator.locate(&params.key) {
            Some((shard, leader)) if leader == self.0.id => {
                return self.0.coordinator.submit(shard, params).left_future();
            }
            Some((_, leader)) => leader,
            None => return ready(self.result_without_leader(params)).left_future().right_future(),
        };
        let enqueue = match params.operation {
            StateOperation::Initialize { .. } => Self::enqueue::<InitializeShareGroupStateRequest>,
            StateOperation::Read { .. } => Self::enqueue::<ReadShareGroupStateRequest>,
            StateOperation::Write { .. } => Self::enqueue::<WriteShareGroupStateRequest>,
            StateOperation::Delete => Self::enqueue::<DeleteShareGroupStateRequest>,
            StateOperation::ReadSummary => Self::enqueue::<ReadShareGroupStateSummaryRequest>,
        };
        let response = enqueue(self, leader, params);
        response
            .map(|it| it.unwrap_or(Err(ShareStateError::NotAvailable)))
            .right_future()
            .right_future()
    }

    /// Without the topic there is no state. A partition's leader can be sure of that only if no other
    /// broker could have seen the topic first.
    fn result_without_leader(&self, params: &ShareStateParams) -> ShareStateResult {
        let image = self.0.metadata.borrow_image();
        match params.operation {
            _ if image.topic(SHARE_TOPIC).is_some() => Err(ShareStateError::NotAvailable),
            StateOperation::Delete | StateOperation::ReadSummary => Ok(Default::default()),
            StateOperation::Read { .. } if !image.has_several_brokers() => {
                Err(ShareStateError::InvalidRequest("No share partition is initialized."))
            }
            _ => Err(ShareStateError::NotAvailable),
        }
    }

    fn enqueue<R>(
        &self,
        broker: BrokerId,
        params: &ShareStateParams,
    ) -> oneshot::Receiver<ShareStateResult>
    where
        R: StateRequest<Response: Send> + Send + Sync + 'static,
    {
        let key =
            QueueKey { broker, group_id: params.key.group_id.clone(), api_key: R::KEY as i16 };
        let (sender, receiver) = oneshot::channel();
        let mut queues = lock(&self.0.queues);
        let has_task = queues.contains_key(&key);
        queues.entry(key.clone()).or_default().push_back((params.clone(), sender));
        drop(queues);
        if !has_task {
            self.0.env.tasks.spawn_data(self.clone().send_queued::<R>(key));
        }
        receiver
    }

    async fn send_queued<R: StateRequest>(self, key: QueueKey) {
        while let Some(batch) = self.take_batch(&key) {
            let (operations, senders): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
            let request = R::from_operations(operations);
            // Without a response the senders are dropped, and their callers try again.
            let response = self.0.peers.call(key.broker, &request, R::VERSION).await;
            let results = response.map(R::read_response).unwrap_or_default();
            for (sender, result) in senders.into_iter().zip(results) {
                let result = result.map_err(|(code, text)| self.read_error(&key, code, text));
                drop(sender.send(result));
            }
        }
    }

    /// Returns the operations for the next request, or removes the queue if it is empty.
    fn take_batch(&self, key: &QueueKey) -> Option<Vec<QueuedOperation>> {
        let mut queues = lock(&self.0.queues);
        let queue = queues.get_mut(key)?;
        queue.retain(|(_, sender)| !sender.is_closed());
        match queue.len().min(REQUEST_PARTITIONS_MAX) {
            0 => queues.remove(key).and(None),
            count => Some(queue.drain(..count).collect()),
        }
    }

    fn read_error(&self, key: &QueueKey, code: i16, message: Option<Arc<str>>) -> ShareStateError {
        let error = parse_state_error(code);
        match error {
            Some(ShareStateError::NotCoordinator) => self.0.peers.disconnect(key.broker),
            Some(_) => {}
            None => self.0.peers.warn(key.broker, &message.unwrap_or_default()),
        }
        error.unwrap_or(ShareStateError::NotAvailable)
    }
}
