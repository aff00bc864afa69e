//! All transactions of this broker: finds the partition of `__transaction_state` that keeps a
//! transactional id and asks its machine. Follows the metadata, and sees to the markers that are
//! owed.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI16, Ordering};

use arc_swap::ArcSwap;

use super::error::{RetriableTxnError, TxnCoordinatorError};
use super::machine::{TxnAnswer, TxnConfig, TxnEffect, TxnInputs, TxnRequest};
use super::markers::{MarkerQueue, MarkerWriter};
use super::state::Transactions;
use super::types::{
    AddPartitionsParams, EndTxnParams, InitProducerIdParams, ProducerIdAndEpoch, TxnDescription,
    TxnFilter, TxnListing, VerifyPartitionsParams,
};
use crate::common::{BrokerId, ProducerId, TopicPartition, TransactionalId};
use crate::coordinator::hash::partition_for;
use crate::coordinator::mismatched;
use crate::coordinator::shards::{JournalProvider, Shards};
use crate::env::Env;
use crate::machine::{Journal, NotReadyError, Runtime, SubmitError};
use crate::metadata::{Image, MetadataDelta, MetadataSubscriber, TXN_FEATURE, TXN_TOPIC};

/// Gives a producer id that nobody has; `None`: none can be had now.
pub type ProducerIdSource =
    Arc<dyn Fn() -> Pin<Box<dyn Future<Output = Option<ProducerId>> + Send>> + Send + Sync>;

/// The transaction coordinator of one broker. Cloning shares it.
#[derive(Clone)]
pub struct TxnCoordinator {
    pub(super) inner: Arc<TxnCoordinatorInner>,
}

pub(super) struct TxnCoordinatorInner {
    pub env: Env,
    inputs: Arc<ArcSwap<TxnInputs>>,
    image: ArcSwap<Image>,
    producer_ids: ProducerIdSource,
    pub marker_queue: Arc<MarkerQueue>,
    shards: Shards<Transactions>,
}

impl TxnCoordinator {
    /// - `config`: looked at afresh by each decision, so that it can be swapped.
    pub fn new(
        env: Env,
        broker_id: BrokerId,
        config: Arc<ArcSwap<TxnConfig>>,
        journals: JournalProvider,
        fresh: ProducerIdSource,
        writer: Arc<dyn MarkerWriter>,
    ) -> Self {
        let world = TxnInputs { config, transaction_version: AtomicI16::new(0) };
        let world = Arc::new(ArcSwap::from_pointee(world));
        let shards = Shards::new(TXN_TOPIC, broker_id, journals);
        let (image, owed) = (ArcSwap::default(), Arc::new(MarkerQueue::default()));
        let shared = TxnCoordinatorInner {
            env: env.clone(),
            inputs: world,
            image,
            producer_ids: fresh,
            marker_queue: owed.clone(),
            shards,
        };
        let coordinator = Self { inner: Arc::new(shared) };
        let sending = owed.run_sender(Arc::downgrade(&coordinator.inner), writer);
        env.tasks.spawn_data(sending);
        coordinator
    }

    /// The partition of `__transaction_state` that keeps the id, whether or not the topic is there
    /// yet.
    pub fn coordinator_partition(&self, id: &str) -> i32 {
        let image = self.inner.image.load();
        let partitions = image.topic(TXN_TOPIC).map(|topic| topic.partition_count());
        let planned = self.inner.inputs.load().config.load().state_log_num_partitions;
        partition_for(id, partitions.unwrap_or(planned))
    }

    /// The machine that keeps the id, if this broker has it.
    pub(super) fn shard(&self, id: &str) -> Option<Arc<Runtime<Transactions>>> {
        self.inner.shards.get(self.coordinator_partition(id))
    }

    async fn submit(
        &self,
        id: &TransactionalId,
        request: TxnRequest,
    ) -> Result<TxnAnswer, TxnCoordinatorError> {
        request.check(&self.inner.inputs.load().config.load())?;
        let shard = self.shard(id).ok_or(RetriableTxnError::NotCoordinator)?;
        shard
            .submit(request)
            .await
            .map(|(answer, _)| answer)
            .map_err(|error| map_submit_error(&error))
    }

    /// InitProducerId of a transactional id: who the client is from now on.
    ///
    /// # Errors
    /// [`TxnRefusal`]; nothing has changed, but that a transaction before may now be aborted.
    pub async fn init_producer_id(
        &self,
        mut ask: InitProducerIdParams,
    ) -> Result<ProducerIdAndEpoch, TxnCoordinatorError> {
        loop {
            match self.submit(&ask.transactional_id, TxnRequest::Init(ask.clone())).await? {
                TxnAnswer::Init(outcome) => return Ok(outcome?),
                TxnAnswer::NeedsProducerId => {
                    ask.new_producer_id = Some(self.allocate_producer_id().await?)
                }
                other => mismatched(&other),
            }
        }
    }

    /// AddPartitionsToTxn, AddOffsetsToTxn: all of the partitions or none.
    ///
    /// # Errors
    /// [`TxnRefusal`]; nothing has changed.
    pub async fn add_partitions(
        &self,
        ask: AddPartitionsParams,
    ) -> Result<(), TxnCoordinatorError> {
        match self.submit(&ask.transactional_id.clone(), TxnRequest::Add(ask)).await? {
            TxnAnswer::Add(outcome) => Ok(outcome?),
            other => mismatched(&other),
        }
    }

    /// AddPartitionsToTxn of a broker that asks whether partitions are in the open transaction.
    ///
    /// # Errors
    /// [`TxnRefusal`].
    pub async fn verify_partitions(
        &self,
        ask: VerifyPartitionsParams,
    ) -> Result<Vec<(TopicPartition, bool)>, TxnCoordinatorError> {
        match self.submit(&ask.transactional_id.clone(), TxnRequest::Verify(ask)).await? {
            TxnAnswer::Verify(outcome) => Ok(outcome?),
            other => mismatched(&other),
        }
    }

    /// EndTxn: answered once the end is decided, its markers follow. `None`: the client stays who it
    /// is.
    ///
    /// # Errors
    /// [`TxnRefusal`]; nothing has changed.
    pub async fn end_txn(
        &self,
        mut ask: EndTxnParams,
    ) -> Result<Option<ProducerIdAndEpoch>, TxnCoordinatorError> {
        loop {
            match self.submit(&ask.transactional_id, TxnRequest::End(ask.clone())).await? {
                TxnAnswer::End(outcome) => return Ok(outcome?),
                TxnAnswer::NeedsProducerId => {
                    ask.new_producer_id = Some(self.allocate_producer_id().await?)
                }
                other => mismatched(&other),
            }
        }
    }

    /// DescribeTransactions, one of them.
    ///
    /// # Errors
    /// [`TxnRefusal`].
    pub async fn describe(
        &self,
        id: &TransactionalId,
    ) -> Result<TxnDescription, TxnCoordinatorError> {
        match self.submit(id, TxnRequest::Describe(id.clone())).await? {
            TxnAnswer::Describe(outcome) => Ok(outcome?),
            other => mismatched(&other),
        }
    }

    /// ListTransactions: those that this broker coordinates.
    ///
    /// # Errors
    /// [`NotNow`]: a partition is still being loaded.
    pub async fn list(&self, filter: TxnFilter) -> Result<Vec<TxnListing>, TxnCoordinatorError> {
        let (filter, mut listed) = (Arc::new(filter), Vec::new());
        for shard in self.inner.shards.all().values() {
            match shard.submit(TxnRequest::List(filter.clone())).await {
                Ok((TxnAnswer::List(found), _)) => listed.extend(found),
                Ok((other, _)) => mismatched(&other),
                Err(error) => match map_submit_error(&error) {
                    TxnCoordinatorError::Retriable(RetriableTxnError::NotCoordinator) => {}
                    error => return Err(error),
                },
            }
        }
        Ok(listed)
    }

    async fn allocate_producer_id(&self) -> Result<ProducerId, TxnCoordinatorError> {
        Ok((self.inner.producer_ids)().await.ok_or(RetriableTxnError::Loading)?)
    }

    /// No decision after this.
    pub fn stop(&self) {
        self.inner.shards.stop();
    }
}

impl MetadataSubscriber for TxnCoordinator {
    fn on_metadata_update(&self, delta: &MetadataDelta) {
        let level = delta.after.feature_level(TXN_FEATURE);
        self.inner.inputs.load().transaction_version.store(level, Ordering::Relaxed);
        self.inner.image.store(delta.after.clone());
        self.inner.shards.apply_delta(delta, |journal| self.inner.start_shard(journal));
    }
}

impl TxnCoordinatorInner {
    fn start_shard(&self, journal: Arc<dyn Journal>) -> Runtime<Transactions> {
        let (env, world, owed) = (self.env.clone(), self.inputs.clone(), self.marker_queue.clone());
        let on_effect =
            Box::new(move |TxnEffect::WriteMarkers(markers), _epoch| owed.push(markers));
        let runtime = Runtime::new(Transactions::default(), journal, env, world, on_effect);
        self.env.tasks.spawn_data(runtime.run());
        runtime
    }
}

/// What it means that a machine gave no answer; as for groups.
fn map_submit_error(error: &SubmitError) -> TxnCoordinatorError {
    let not_now = match error {
        SubmitError::NotReady(NotReadyError::NotEnoughReplicas) => RetriableTxnError::NotAvailable,
        SubmitError::NotReady(NotReadyError::NotLeader | NotReadyError::Storage)
        | SubmitError::Interrupted
        // Nothing is written for a producer here.
        | SubmitError::ProducerRejected(_) => RetriableTxnError::NotCoordinator,
        SubmitError::Loading => RetriableTxnError::Loading,
    };
    not_now.into()
}
