//! The brokers that a call works on, and the ways to have them do something and to wait for them.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{TestControl, TestError};
use ottla_base::common::{BrokerId, RetryBackoff, lock};
use ottla_base::env::{AbortOnDropHandle, JoinHandle};
use ottla_broker::Broker;
use ottla_metadata::Image;
use ottla_replica::Partition;

/// Longer than it takes to replace a leader that was killed, even with Kafka's session timeout.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(20);

/// While this has the turn, no other call runs and no node is started or stopped.
pub(super) struct RunningBrokers<'a> {
    pub control: &'a TestControl,
    /// In the order of their ids. There is at least one.
    pub brokers: Vec<Arc<Broker>>,
    _turn: Option<tokio::sync::MutexGuard<'a, ()>>,
}

impl TestControl {
    pub(super) async fn running_brokers(&self) -> Result<RunningBrokers<'_>, TestError> {
        let _turn = Some(self.take_turn().await);
        let brokers = Vec::from_iter(lock(&self.brokers).values().cloned());
        let first = brokers.first().ok_or(TestError::Conflict("no node runs".to_owned()))?;
        let local_ids = self.config.process_node_ids();
        if let Some(other) = first.image().brokers().find(|it| !local_ids.contains(&it.id.0)) {
            let reason = format!("broker {} runs in another process; use `--brokers`", other.id);
            return Err(TestError::Conflict(reason));
        }
        if let Some(id) = self.config.process_node_ids().find(|id| self.is_paused(*id)) {
            return Err(TestError::Conflict(format!("node {id} is paused; resume it first")));
        }
        let running = RunningBrokers { control: self, brokers, _turn };
        if running.has_majority() {
            running.catch_up().await.map_err(TestError::Conflict)?;
        }
        Ok(running)
    }

    /// The brokers that run and are not paused, without the turn.
    pub(super) fn awake_brokers(&self) -> Result<RunningBrokers<'_>, String> {
        let mut brokers = Vec::from_iter(lock(&self.brokers).values().cloned());
        brokers.retain(|broker| !self.is_paused(broker.id.0));
        if brokers.is_empty() {
            return Err("all nodes are stopped or paused".to_owned());
        }
        Ok(RunningBrokers { control: self, brokers, _turn: None })
    }
}

impl RunningBrokers<'_> {
    /// A broker may have told a client of a change, and have stopped before the others knew of it.
    pub fn is_caught_up(&self) -> bool {
        self.image().end_offset >= self.control.stopped_metadata_end.load(Ordering::Relaxed)
    }

    async fn catch_up(&self) -> Result<(), String> {
        let attempt = || match self.is_caught_up() {
            true => ready(Ok(())),
            false => ready(Err("the nodes lack metadata that a stopped one had".to_owned())),
        };
        let result = self.retry(attempt).await;
        // If the nodes were wiped meanwhile, it never comes, and later calls must not fail too.
        self.control.stopped_metadata_end.store(0, Ordering::Relaxed);
        result
    }

    pub fn broker(&self, id: BrokerId) -> Option<&Arc<Broker>> {
        self.brokers.iter().find(|broker| broker.id == id)
    }

    /// The newest metadata that any broker has applied.
    pub fn image(&self) -> Arc<Image> {
        let images = self.brokers.iter().map(|broker| broker.image());
        images.max_by_key(|image| image.end_offset).unwrap_or_default()
    }

    pub fn replica(&self, id: BrokerId, topic: &str, index: i32) -> Option<Arc<Partition>> {
        self.broker(id)?.replicas.topics.partition(topic, index)
    }

    /// Whether enough nodes run to change the metadata.
    pub fn has_majority(&self) -> bool {
        let config = &self.control.config;
        let voters = config.process_node_ids().take(config.local_voter_count());
        let stopped = voters.filter(|id| self.broker(BrokerId(*id)).is_none()).count();
        stopped == 0 || 2 * stopped < config.local_voter_count()
    }

    /// Says so if a replica lacks its log, which would otherwise look like a missing leader.
    pub fn explain_missing_log(&self, topic: &str, index: i32) -> Option<String> {
        let lacks_log = |id: &BrokerId| {
            self.replica(*id, topic, index).is_some_and(|it| it.with_log(|_| ()).is_err())
        };
        let id = self.brokers.iter().map(|broker| broker.id).find(lacks_log)?;
        Some(format!("node {id} has no log of {topic}-{index}; is its disk full or broken?"))
    }

    /// Repeats `attempt` until it succeeds. Returns its last error after [`STEP_TIMEOUT`].
    pub async fn retry<T, F>(&self, mut attempt: impl FnMut() -> F) -> Result<T, String>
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

    /// Runs `ask` for all partitions of a coordinator's `topic` at once, each on its leader.
    pub async fn ask_shards<T, F>(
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
            tasks.push((format!("{topic}-{index}"), AbortOnDropHandle::new(task)));
        }
        join_all(tasks).await
    }

    /// Runs the task that `spawn` starts for each broker, all at once.
    pub async fn on_each_broker<T, E: ToString>(
        &self,
        mut spawn: impl FnMut(&Arc<Broker>) -> JoinHandle<Result<T, E>>,
    ) -> Result<Vec<T>, String> {
        let named =
            |it: &Arc<Broker>| (format!("node {}", it.id), AbortOnDropHandle::new(spawn(it)));
        join_all(self.brokers.iter().map(named).collect()).await
    }

    /// Runs the work that `prepare` gives each broker on its blocking pool.
    pub async fn on_each_disk<T, W>(
        &self,
        mut prepare: impl FnMut(&Arc<Broker>) -> W,
    ) -> Result<Vec<T>, String>
    where
        T: Send + 'static,
        W: FnOnce() -> Result<T, String> + Send + 'static,
    {
        self.on_each_broker(|broker| broker.env.tasks.spawn_blocking(prepare(broker))).await
    }
}

/// Returns the results in their order, and even an error only when all tasks have ended.
async fn join_all<T, E: ToString>(
    tasks: Vec<(String, AbortOnDropHandle<Result<T, E>>)>,
) -> Result<Vec<T>, String> {
    let mut results = Vec::new();
    for (name, task) in tasks {
        let result = task.await.map_err(|error| error.to_string());
        let result = result.and_then(|result| result.map_err(|error| error.to_string()));
        results.push(result.map_err(|reason| format!("{name}: {reason}")));
    }
    results.into_iter().collect()
}
