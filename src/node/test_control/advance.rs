//! `advance`: runs each sweep once, as if time had passed. No clock moves (D34).
//!
//! Offsets expire before members, because KIP-848 clients fail if their group vanishes. Compaction
//! ignores the dirty ratio, so that earlier passes do not affect the result.

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::brokers::RunningBrokers;
use super::{TestControl, TestError, TestFuture};
use ottla_base::common::{TopicPartition, millis};
use ottla_base::machine::SubmitError;
use ottla_broker::Broker;

/// Longer than any finite setting, and short enough to be added to any timestamp.
const AHEAD_MS_MAX: u64 = 1 << 60;
/// Compaction may have gigabytes to rewrite.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdvanceParams {
    pub ms: u64,
    /// Whether the members of groups expire too, if their session timeout is below `ms`.
    #[serde(default)]
    pub sessions: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct AdvanceResult {
    /// The segments that retention has deleted, counted once however many replicas had them.
    pub deleted_segments: usize,
    pub aborted_transactions: usize,
    pub expired_offsets: usize,
}

impl TestControl {
    /// Runs retention, compaction, tiering and the coordinators' timeouts as if `params.ms` had passed.
    ///
    /// # Errors
    /// The nodes have not settled after a stop, or a sweep could not write.
    pub fn advance(&self, params: AdvanceParams) -> TestFuture<'_, AdvanceResult> {
        Box::pin(self.run_advance(params))
    }

    async fn run_advance(&self, params: AdvanceParams) -> Result<AdvanceResult, TestError> {
        let running = self.running_brokers().await?;
        let ahead_ms = params.ms.min(AHEAD_MS_MAX) as i64;
        // A replica that stays behind only keeps the tombstones from being removed.
        drop(running.retry(|| ready(check_in_sync(&running))).await);
        running.retry(|| ready(check_settled(&running))).await.map_err(TestError::Conflict)?;
        // An open transaction holds compaction back, so it goes first.
        let abort = |broker: Arc<Broker>| {
            let unwritable = unwritable_partitions(&running);
            async move { broker.txns.sweep_ahead(ahead_ms, &unwritable).await }
        };
        let aborted_transactions = sweep(&running, "abort transactions", abort).await?;
        running.note_empty_groups().await.map_err(TestError::Failure)?;
        // Members expire last, so that the living ones find their offsets when they rejoin.
        let expire = |broker: Arc<Broker>| async move {
            let count = broker.groups.expire_offsets_ahead(ahead_ms).await?;
            if params.sessions {
                broker.groups.expire_sessions_ahead(ahead_ms).await?;
            }
            Ok::<_, SubmitError>(count)
        };
        let expired_offsets = sweep(&running, "expire offsets and members", expire).await?;
        share_high_watermarks(&running);
        if self.has_bucket() {
            // The cleaner keeps the tombstones that a backup lacks.
            sweep(&running, "upload", move |it| sweep_bucket(it, 0)).await?;
        }
        let deleted_segments =
            sweep(&running, "sweep the logs", move |it| sweep_logs(it, ahead_ms)).await?;
        if self.has_bucket() {
            // A follower evicts only what its leader, on another broker, has uploaded before.
            for _ in 0..running.brokers.len().min(2) {
                sweep(&running, "upload and evict", move |it| sweep_bucket(it, ahead_ms)).await?;
            }
        }
        Ok(AdvanceResult { deleted_segments, aborted_transactions, expired_offsets })
    }
}

/// Runs `work` on each broker's own threads, and adds up what it counts.
async fn sweep<E, F>(
    running: &RunningBrokers<'_>,
    purpose: &str,
    work: impl Fn(Arc<Broker>) -> F,
) -> Result<usize, TestError>
where
    E: ToString + Send + 'static,
    F: Future<Output = Result<usize, E>> + Send + 'static,
{
    let clock = &running.control.env.clock;
    let sweeps = running.on_each_broker(|it| it.env.tasks.spawn_data(work(it.clone())));
    let counts = clock.timeout_at(clock.deadline_in(SWEEP_TIMEOUT), sweeps).await;
    let late = || Err("it takes too long; does each partition have a leader?".to_owned());
    let explain = |reason| TestError::Failure(format!("cannot {purpose}: {reason}"));
    Ok(counts.unwrap_or_else(late).map_err(explain)?.iter().sum())
}

/// These take no marker until a node is started, which cannot happen during a call.
fn unwritable_partitions(running: &RunningBrokers<'_>) -> BTreeSet<TopicPartition> {
    let image = running.image();
    let unwritable = image.topics().partitions().filter(|(topic, index, partition)| {
        let leader = partition.leader.and_then(|id| running.replica(id, &topic.name, *index));
        !leader.is_some_and(|it| it.is_writable())
            && partition.replicas.iter().any(|id| running.broker(*id).is_none())
    });
    unwritable.map(|(topic, index, _)| TopicPartition::new(topic.name.clone(), index)).collect()
}

/// A replica sweeps only what it knows to be committed, and a follower learns that with its next
/// fetch. One that swept less would bring the records back if it became the leader.
fn share_high_watermarks(running: &RunningBrokers<'_>) {
    let image = running.image();
    for (topic, index, partition) in image.topics().partitions().filter(|it| !it.0.is_internal()) {
        let in_sync =
            partition.isr.iter().filter_map(|id| running.replica(*id, &topic.name, index));
        let committed = in_sync.clone().map(|replica| replica.high_watermark()).max().unwrap_or(0);
        in_sync.for_each(|replica| replica.learn_high_watermark(committed));
    }
}

/// Fails while the replicas of a node that has just been started are on their way into the ISRs.
fn check_in_sync(running: &RunningBrokers<'_>) -> Result<(), String> {
    let image = running.image();
    let is_catching_up = image.topics().partitions().any(|(topic, _, partition)| {
        !topic.is_internal()
            && partition.isr.len() < partition.replicas.len()
            && !partition.is_reassigning()
            && partition.replicas.iter().all(|id| running.broker(*id).is_some())
    });
    if is_catching_up { Err("a replica is out of sync".to_owned()) } else { Ok(()) }
}

/// Fails until the partitions of stopped nodes have their new leaders, and all nodes know that.
fn check_settled(running: &RunningBrokers<'_>) -> Result<(), String> {
    let image = running.image();
    let has_settled = image.alive_brokers().all(|alive| running.broker(alive.id).is_some())
        && running.brokers.iter().all(|it| it.image().end_offset == image.end_offset);
    let reason = "a stopped node still counts as alive; start a majority of the nodes";
    has_settled.then_some(()).ok_or_else(|| reason.to_owned())
}

/// Returns the number of segments that retention has deleted in the partitions that `broker` leads.
async fn sweep_logs(broker: Arc<Broker>, ahead_ms: i64) -> Result<usize, String> {
    let housekeeper = broker.replicas.housekeeper.clone();
    let deleted = broker.env.tasks.spawn_blocking(move || housekeeper.sweep_ahead(ahead_ms));
    let deleted = deleted.await.map_err(|error| error.to_string())?;
    let compacted = broker.cleaner.compact_ahead(ahead_ms).await;
    compacted.map_err(|log| format!("{log} was not compacted; the broker's log says why"))?;
    broker.replicas.shares.expire_ahead(millis(ahead_ms)).await;
    Ok(deleted)
}

async fn sweep_bucket(broker: Arc<Broker>, ahead_ms: i64) -> Result<usize, String> {
    if let Some(remote) = broker.replicas.reader.remote.get() {
        remote.sweep_ahead(ahead_ms).await;
    }
    Ok(0)
}
