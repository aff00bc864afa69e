//! The pause in which a reset, a snapshot or a restore does its work: clients' requests are held,
//! and what they had begun comes to rest. Each wait here ends with a reason that a user can act on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::AbortOnDropHandle;

use super::{TestControl, TestError};
use ottla_base::common::{BrokerId, Offset, RetryBackoff};
use ottla_broker::{Broker, GateHold};
use ottla_coordinator::group::GroupOffset;
use ottla_metadata::{GROUP_TOPIC, Image, PartitionRegistration, TXN_TOPIC};
use ottla_replica::Partition;

/// Longer than it takes to replace a leader that was killed, even with Kafka's session timeout.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(20);

/// The replicas of each of the users' partitions that a call works on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReplicaScope {
    /// Those that could lead without fetching first.
    Electable,
    All,
}

pub(super) struct Pause<'a> {
    control: &'a TestControl,
    pub brokers: &'a [Arc<Broker>],
    hold: Option<GateHold>,
}

/// A partition of a user's topic whose records are all committed.
pub(super) struct SettledPartition {
    pub leader_id: BrokerId,
    pub leader: Arc<Partition>,
    pub end_offset: Offset,
}

impl<'a> Pause<'a> {
    /// Waits until the replicas of `scope` can be worked on, and then holds the clients.
    ///
    /// # Errors
    /// [`TestError::Conflict`], at once if a stopped node is needed.
    pub async fn begin(
        control: &'a TestControl,
        brokers: &'a [Arc<Broker>],
        scope: ReplicaScope,
    ) -> Result<Self, TestError> {
        let mut pause = Self { control, brokers, hold: None };
        let mut ids = control.config.process_node_ids().map(BrokerId);
        if let Some(id) = ids.find(|id| scope == ReplicaScope::All && pause.broker(*id).is_none()) {
            return Err(TestError::Conflict(format!("node {id} is stopped; start it first")));
        }
        let checked = pause.retry(|| async { pause.check_partitions(scope) }).await;
        if let Some(reason) = checked.unwrap_or_else(Some) {
            return Err(TestError::Conflict(reason));
        }
        let hold = pause.hold.insert(control.hooks.gate.hold());
        let clock = &control.env.clock;
        match clock.timeout_at(clock.deadline_in(STEP_TIMEOUT), hold.drained()).await {
            Some(()) => Ok(pause),
            None => Err(TestError::Conflict("a client's request does not end".to_owned())),
        }
    }

    pub fn broker(&self, id: BrokerId) -> Option<&'a Arc<Broker>> {
        self.brokers.iter().find(|broker| broker.id == id)
    }

    /// The newest metadata that any broker has applied.
    pub fn image(&self) -> Arc<Image> {
        let images = self.brokers.iter().map(|broker| broker.image());
        images.max_by_key(|image| image.end_offset).unwrap_or_default()
    }

    /// Returns an obstacle that lasts as `Ok`, and one that may pass as `Err`.
    fn check_partitions(&self, scope: ReplicaScope) -> Result<Option<String>, String> {
        let image = self.image();
        let is_running = |id: &BrokerId| self.broker(*id).is_some();
        let mut passing = Ok(None);
        for (topic, index, partition) in image.topics().partitions() {
            let PartitionRegistration { replicas, isr, elr, leader, .. } = partition;
            let name = || format!("{}-{index}", topic.name);
            for id in replicas.iter().filter(|id| !is_running(id)) {
                let reason = || format!("node {id} is stopped, and {} needs it; start it", name());
                if elr.contains(id) || !isr.iter().any(is_running) {
                    return Ok(Some(reason()));
                } else if isr.contains(id) {
                    passing = Err(reason());
                }
            }
            let replica = |id: &BrokerId| self.replica(*id, &topic.name, index);
            let is_ready = |id: &BrokerId| {
                isr.contains(id) && replica(id).is_some_and(|it| it.is_restorable())
            };
            let needs_all = scope == ReplicaScope::All && !topic.is_internal();
            if !leader.as_ref().and_then(replica).is_some_and(|it| it.is_leading()) {
                passing = passing.and(Err(format!("{} has no leader", name())));
            } else if needs_all && (partition.is_reassigning() || !replicas.iter().all(is_ready)) {
                let reason = format!("a replica of {} is out of sync, or being moved", name());
                passing = passing.and(Err(reason));
            }
        }
        passing
    }

    pub fn replica(&self, id: BrokerId, topic: &str, index: i32) -> Option<Arc<Partition>> {
        self.broker(id)?.replicas.topics.partition(topic, index)
    }

    /// Repeats `attempt` until it succeeds. Returns its last error after [`STEP_TIMEOUT`].
    pub async fn retry<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, String>
    where
        F: Future<Output = Result<T, String>>,
    {
        let clock = &self.control.env.clock;
        let (deadline, mut backoff) = (clock.deadline_in(STEP_TIMEOUT), RetryBackoff::default());
        let mut reason = "a node does not answer".to_owned();
        while clock.now() < deadline {
            match clock.timeout_at(deadline, attempt()).await {
                Some(Ok(value)) => return Ok(value),
                Some(Err(error)) => reason = error,
                None => break,
            }
            clock.sleep(backoff.next_delay(RETRY_DELAY_MAX)).await;
        }
        Err(reason)
    }

    /// Writes all pending markers, and waits until all records are committed. Returns the metadata,
    /// and the partitions of the users' topics in its order.
    pub async fn settle(
        &self,
        aborts_open_txns: bool,
    ) -> Result<(Arc<Image>, Vec<SettledPartition>), String> {
        let end_txns = move |broker: Arc<Broker>, shard| async move {
            match broker.txns.find_unsettled(shard, aborts_open_txns).await {
                Ok(None) => Ok(()),
                Ok(Some(id)) => Err(format!("the transaction of `{id}` does not end")),
                Err(error) => Err(error.to_string()),
            }
        };
        self.retry(|| self.ask_shards(TXN_TOPIC, end_txns)).await?;
        self.retry(|| async {
            let image = self.image();
            let partitions = image.topics().partitions().filter(|it| !it.0.is_internal());
            let settled = partitions.map(|(topic, index, partition)| {
                let settled = partition.leader.and_then(|leader_id| {
                    let leader = self.replica(leader_id, &topic.name, index)?;
                    let end_offset = leader.committed_end_offset()?;
                    Some(SettledPartition { leader_id, leader, end_offset })
                });
                settled.ok_or_else(|| format!("{}-{index} does not commit its records", topic.name))
            });
            Ok((image.clone(), settled.collect::<Result<_, String>>()?))
        })
        .await
    }

    /// All committed offsets, each with whether its group has members.
    pub async fn list_offsets(&self) -> Result<Vec<(GroupOffset, bool)>, String> {
        let list = |broker: Arc<Broker>, shard| async move {
            broker.groups.list_offsets(shard).await.map_err(|error| error.to_string())
        };
        let lists = self.retry(|| self.ask_shards(GROUP_TOPIC, list)).await?;
        Ok(lists.into_iter().flatten().collect())
    }

    /// Makes `offsets` the only ones, and deletes the groups that have neither offsets nor members.
    pub async fn replace_offsets(&self, offsets: Vec<GroupOffset>) -> Result<(), String> {
        let mut by_shard: BTreeMap<i32, Vec<GroupOffset>> = BTreeMap::new();
        for offset in offsets {
            let shard = self.brokers[0].groups.coordinator_partition(&offset.group_id);
            by_shard.entry(shard).or_default().push(offset);
        }
        let replace = |broker: Arc<Broker>, shard| {
            let offsets = Arc::from(by_shard.get(&shard).map_or(&[][..], Vec::as_slice));
            async move {
                broker.groups.replace_offsets(shard, offsets).await.map_err(|it| it.to_string())
            }
        };
        self.retry(|| self.ask_shards(GROUP_TOPIC, replace)).await.map(drop)
    }

    /// Runs `ask` for all partitions of a coordinator's `topic` at once, each on its leader.
    async fn ask_shards<T, F>(
        &self,
        topic: &str,
        ask: impl Fn(Arc<Broker>, i32) -> F,
    ) -> Result<Vec<T>, String>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, String>> + Send + 'static,
    {
        let Some(shards) = self.image().topic(topic).cloned() else { return Ok(Vec::new()) };
        let mut tasks = Vec::new();
        for (index, partition) in &shards.partitions {
            let leader = partition.leader.and_then(|id| self.broker(id));
            let leader = leader.ok_or_else(|| format!("{topic}-{index} has no leader"))?;
            let task = leader.env.tasks.spawn_data(ask(leader.clone(), *index));
            tasks.push((*index, AbortOnDropHandle::new(task)));
        }
        let mut answers = Vec::new();
        for (index, task) in tasks {
            let answer = task.await.unwrap_or_else(|error| Err(error.to_string()));
            answers.push(answer.map_err(|reason| format!("{topic}-{index}: {reason}")));
        }
        answers.into_iter().collect()
    }

    /// Runs the work that `prepare` gives each broker on its blocking pool, all at once. Returns the
    /// results in the order of the brokers, and only when all work has ended.
    pub async fn on_each_disk<T, W>(
        &self,
        mut prepare: impl FnMut(&Arc<Broker>) -> W,
    ) -> Result<Vec<T>, String>
    where
        T: Send + 'static,
        W: FnOnce() -> Result<T, String> + Send + 'static,
    {
        let mut tasks = Vec::new();
        for broker in self.brokers {
            tasks.push((broker.id, broker.env.tasks.spawn_blocking(prepare(broker))));
        }
        let mut results = Vec::new();
        for (id, task) in tasks {
            let result = task.await.unwrap_or_else(|error| Err(error.to_string()));
            results.push(result.map_err(|reason| format!("node {id}: {reason}")));
        }
        results.into_iter().collect()
    }
}
