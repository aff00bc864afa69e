//! [`ShareCoordinator`]: routes each operation to the shard of its share partition.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use arc_swap::ArcSwap;

use super::machine::{ShareInputs, ShareMachine};
use super::sweep::SweepParams;
use super::types::{ShareStateError, ShareStateParams, ShareStateResult, StateOperation};
use crate::hash::partition_for;
use crate::shards::{JournalProvider, Shards};
use ottla_base::common::BrokerId;
use ottla_base::env::{Env, Headroom};
use ottla_base::machine::{Journal, Runtime, RuntimeState};
use ottla_base::telemetry::{MetricsPage, ScrapedMetric};
use ottla_config::ShareCoordinatorKeys;
use ottla_metadata::{MetadataDelta, MetadataSubscriber, SHARE_TOPIC};
use ottla_protocol::records::share_state::{SharePartitionKey, ShareState};

/// The share coordinator of one broker.
pub struct ShareCoordinator {
    env: Env,
    inputs: Arc<ShareInputs>,
    shards: Shards<ShareMachine>,
    headroom: Headroom,
}

/// The text whose hash selects the shard, as in FindCoordinator.
pub(super) fn coordinator_key(key: &SharePartitionKey) -> String {
    format!("{}:{}:{}", key.group_id, key.topic_id, key.partition)
}

impl ShareCoordinator {
    /// Creates a coordinator without shards; they start as metadata is published.
    pub fn new(
        env: Env,
        broker_id: BrokerId,
        config: ShareCoordinatorKeys,
        journals: JournalProvider,
        headroom: Headroom,
    ) -> Self {
        let inputs = ShareInputs { config, image: ArcSwap::default(), write_count: 0.into() };
        let shards = Shards::new(SHARE_TOPIC, broker_id, journals);
        Self { env, inputs: Arc::new(inputs), shards, headroom }
    }

    /// The partition of `__share_group_state` that stores `key`, with its leader.
    pub fn locate(&self, key: &SharePartitionKey) -> Option<(i32, BrokerId)> {
        let image = self.inputs.image.load();
        let topic = image.topic(SHARE_TOPIC)?;
        let shard = partition_for(&coordinator_key(key), topic.partition_count());
        Some((shard, topic.partition(shard)?.leader?))
    }

    /// Decides the operation before it returns. `shard` comes from [`Self::locate`].
    pub fn submit(
        &self,
        shard: i32,
        params: &ShareStateParams,
    ) -> impl Future<Output = ShareStateResult> + Send + use<> {
        let is_refused = |shard: &Runtime<ShareMachine>| {
            matches!(params.operation, StateOperation::Initialize { .. })
                && self.headroom.is_exhausted()
                && shard.peek(|it, _| it.partitions.contains_key(&params.key)) == Ok(false)
        };
        let pending = match self.shards.get(shard) {
            Some(shard) if is_refused(&shard) => Err(ShareStateError::NotAvailable),
            Some(shard) => Ok(shard.submit(params)),
            None => Err(ShareStateError::NotCoordinator),
        };
        async move { pending?.await?.0 }
    }

    /// All that one shard stores, for a test's snapshot.
    pub async fn list_states(
        &self,
        shard: i32,
    ) -> Result<Vec<(SharePartitionKey, ShareState)>, ShareStateError> {
        let shard = self.shards.get(shard).ok_or(ShareStateError::NotCoordinator)?;
        let list = |machine: &ShareMachine| {
            Vec::from_iter(machine.partitions.iter().map(|(key, it)| (key.clone(), it.state())))
        };
        Ok(shard.read(list).await?)
    }

    pub fn write_metrics(&self, page: &mut MetricsPage) {
        let [mut loading, mut active, mut failed] = [0_usize; 3];
        for shard in self.shards.all().values() {
            match *shard.state().borrow() {
                RuntimeState::Loading { .. } => loading += 1,
                RuntimeState::Leading { .. } => active += 1,
                RuntimeState::Broken => failed += 1,
                RuntimeState::Idle | RuntimeState::Stopped => {}
            }
        }
        for (state, count) in [("loading", loading), ("active", active), ("failed", failed)] {
            page.put_labelled(ScrapedMetric::ShareCoordinatorPartitions, &[state], count);
        }
        let write_count = self.inputs.write_count.load(Ordering::Relaxed);
        page.put(ScrapedMetric::ShareCoordinatorWrites, write_count);
    }

    /// Stops all shards. No operation is decided afterwards.
    pub fn stop(&self) {
        self.shards.stop();
    }

    fn start_shard(&self, journal: Arc<dyn Journal>) -> Runtime<ShareMachine> {
        let (log, inputs) = (journal.clone(), Arc::new(ArcSwap::new(self.inputs.clone())));
        let prune = Box::new(move |offset, _epoch| log.prune_before(offset));
        let shard = Runtime::new(ShareMachine::default(), journal, self.env.clone(), inputs, prune);
        self.env.tasks.spawn_data(shard.run());
        shard
    }
}

impl MetadataSubscriber for ShareCoordinator {
    fn on_metadata_update(&self, delta: &MetadataDelta) {
        self.inputs.image.store(delta.after.clone());
        self.shards.apply_delta(delta, |journal| self.start_shard(journal));
        if delta.deleted_topics().next().is_some() {
            // A shard that cannot write now finds the deleted topics in a later sweep.
            for shard in self.shards.all().values() {
                let shard = shard.clone();
                self.env.tasks.spawn_data(async move { drop(shard.submit(SweepParams)) });
            }
        }
    }
}
