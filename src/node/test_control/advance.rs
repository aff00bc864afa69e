//! `advance`: runs each sweep once, as if time had passed. No clock moves (D34).

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio_util::task::AbortOnDropHandle;

use super::{TestControl, TestError};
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
    /// Runs retention, compaction and the coordinators' timeouts as if `params.ms` had passed.
    ///
    /// # Errors
    /// The nodes have not settled after a stop, or a sweep could not write.
    pub async fn advance(&self, params: AdvanceParams) -> Result<AdvanceResult, TestError> {
        let running = self.running_brokers().await?;
        let brokers = &running.brokers[..];
        let ahead_ms = params.ms.min(AHEAD_MS_MAX) as i64;
        if !self.wait_until(|| have_settled(brokers)).await {
            let reason = "a stopped node still counts as alive; start a majority of the nodes";
            return Err(TestError::Conflict(reason.to_owned()));
        }
        // An open transaction holds compaction back, so it goes first.
        let abort = |broker: Arc<Broker>| async move { broker.txns.sweep_ahead(ahead_ms).await };
        let aborted_transactions = self.sweep(brokers, "abort transactions", abort).await?;
        // A group whose members expire is not deleted with them, which would be fatal for clients.
        let expire = |broker: Arc<Broker>| async move {
            let count = broker.groups.expire_offsets_ahead(ahead_ms).await?;
            if params.sessions {
                broker.groups.expire_sessions_ahead(ahead_ms).await?;
            }
            Ok::<_, SubmitError>(count)
        };
        let expired_offsets = self.sweep(brokers, "expire offsets and members", expire).await?;
        self.wait_for_followers(brokers).await?;
        let deleted_segments =
            self.sweep(brokers, "sweep its logs", move |it| sweep_logs(it, ahead_ms)).await?;
        Ok(AdvanceResult { deleted_segments, aborted_transactions, expired_offsets })
    }

    /// Runs `sweep` on each broker's own threads, and adds up what it counts.
    async fn sweep<E, F>(
        &self,
        brokers: &[Arc<Broker>],
        purpose: &str,
        sweep: impl Fn(Arc<Broker>) -> F,
    ) -> Result<usize, TestError>
    where
        E: ToString + Send + 'static,
        F: Future<Output = Result<usize, E>> + Send + 'static,
    {
        let deadline = self.env.clock.deadline_in(SWEEP_TIMEOUT);
        let spawn = |broker: &Arc<Broker>| broker.env.tasks.spawn_data(sweep(broker.clone()));
        let tasks = Vec::from_iter(brokers.iter().map(spawn).map(AbortOnDropHandle::new));
        let mut total = Ok(0);
        for (broker, task) in brokers.iter().zip(tasks) {
            let count = match self.env.clock.timeout_at(deadline, task).await {
                Some(Ok(count)) => count.map_err(|error| error.to_string()),
                Some(Err(error)) => Err(error.to_string()),
                None => Err("it takes too long; does each partition have a leader?".to_owned()),
            };
            let explain = |reason| format!("node {} cannot {purpose}: {reason}", broker.id);
            total = total.and_then(|total| Ok(total + count.map_err(explain)?));
        }
        total.map_err(TestError::Failure)
    }

    /// A replica sweeps only what it knows to be committed. One that lagged would bring the
    /// records back if it became the leader.
    async fn wait_for_followers(&self, brokers: &[Arc<Broker>]) -> Result<(), TestError> {
        let image = brokers[0].image();
        let mut lagging = Vec::new();
        for (topic, index, partition) in image.topics().partitions() {
            let in_sync = brokers.iter().filter(|it| partition.isr.contains(&it.id));
            let replicas =
                in_sync.filter_map(|it| it.replicas.topics.partition(&topic.name, index));
            let replicas = Vec::from_iter(replicas.filter(|_| !topic.is_internal()));
            let committed = replicas.iter().map(|it| it.high_watermark()).max().unwrap_or(0);
            lagging.extend(replicas.into_iter().map(|replica| (replica, committed)));
        }
        self.wait_until(|| {
            // A replica without a log has been removed, or is offline.
            lagging.retain(|(it, committed)| {
                it.high_watermark() < *committed && it.with_log(|_| ()).is_ok()
            });
            lagging.is_empty()
        })
        .await;
        let Some((replica, _)) = lagging.first() else { return Ok(()) };
        Err(TestError::Failure(format!("a replica of {} does not catch up", replica.name())))
    }
}

/// Whether the partitions of stopped nodes have their new leaders, and all nodes know that.
fn have_settled(brokers: &[Arc<Broker>]) -> bool {
    let image = brokers[0].image();
    image.alive_brokers().all(|alive| brokers.iter().any(|it| it.id == alive.id))
        && brokers.iter().all(|it| it.image().end_offset == image.end_offset)
}

/// Returns the number of segments that retention has deleted in the partitions that `broker` leads.
async fn sweep_logs(broker: Arc<Broker>, ahead_ms: i64) -> Result<usize, String> {
    let housekeeper = broker.replicas.housekeeper.clone();
    let deleted = broker.env.tasks.spawn_blocking(move || housekeeper.sweep_ahead(ahead_ms));
    let deleted = deleted.await.map_err(|error| error.to_string())?;
    let compacted = broker.cleaner.compact_ahead(ahead_ms).await;
    compacted.map_err(|log| format!("{log} was not compacted; the broker's log says why"))?;
    Ok(deleted)
}
