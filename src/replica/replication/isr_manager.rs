//! Takes the leaders' ISR proposals to the controller, and looks for followers that lag (Kafka:
//! `AlterPartitionManager` and the task `isr-expiration`).

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use crate::disks::Disks;
use crate::partition::{
    CATCH_UP_MAX, IsrProposal, IsrStep, PROPOSAL_RETRY_DELAY, Partition, ProposalOutcome,
};
use crate::topics::TopicTable;
use ottla_base::common::{TopicId, lock};
use ottla_base::env::{Clock, Instant, release_woken_task};

/// Sends proposals to the controller. The outcomes are in the same order, and missing ones are
/// unknown.
pub type AlterPartitionCallback = Box<
    dyn Fn(Vec<IsrProposal>) -> Pin<Box<dyn Future<Output = Vec<ProposalOutcome>> + Send>>
        + Send
        + Sync,
>;

/// The number of proposals in one request.
const PROPOSALS_MAX: usize = 2_000;
const LAG_CHECKS_PER_LIMIT: u32 = 4;
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(2);

pub struct IsrManager {
    clock: Clock,
    topics: Arc<TopicTable>,
    disks: Arc<Disks>,
    /// The partitions whose ISR is not settled.
    watched: Mutex<BTreeMap<(TopicId, i32), Arc<Partition>>>,
    has_work: Notify,
}

impl IsrManager {
    pub(crate) fn new(topics: &Arc<TopicTable>, disks: &Arc<Disks>) -> Self {
        Self {
            clock: disks.clock.clone(),
            disks: disks.clone(),
            topics: topics.clone(),
            watched: Mutex::default(),
            has_work: Notify::new(),
        }
    }

    pub(crate) fn watch(&self, partition: &Arc<Partition>) {
        lock(&self.watched).insert((partition.topic_id, partition.index), partition.clone());
        self.has_work.notify_one();
        release_woken_task();
    }

    /// Lets leaders acknowledge `acks=1` by themselves until the wall time `time_ms`.
    pub fn trust_leaderships_until(&self, time_ms: i64) {
        self.disks.awake_until_ms.store(time_ms, Ordering::Relaxed);
    }

    /// Has the writes that wait for a confirmation of their leader look again.
    pub fn wake_unconfirmed_writes(&self) {
        self.topics.local_partitions().iter().for_each(Partition::reconfigure);
    }

    /// From now on `acks=1` waits for the followers. Completes when they have what was acknowledged
    /// before, or after a second. If they all stop too, there will be no handover. Returns in how many
    /// partitions they still lag.
    pub async fn prepare_stop(&self) -> usize {
        self.disks.is_broker_stopping.store(true, Ordering::Relaxed);
        let deadline = self.clock.deadline_in(CATCH_UP_MAX);
        let partitions =
            self.topics.local_partitions().into_iter().filter(Partition::is_responsive);
        let mut ends =
            Vec::from_iter(partitions.filter_map(|it| Some((it.unreplicated_end()?, it))));
        while !ends.is_empty() && self.clock.now() < deadline {
            self.clock.sleep(STOP_POLL_INTERVAL).await;
            ends.retain(|(end, it)| it.is_responsive() && it.awaits_followers(*end));
        }
        ends.len()
    }

    /// Runs until the future is dropped. `lag_max` is `replica.lag.time.max.ms`.
    pub async fn run(self: Arc<Self>, lag_max: Duration, alter_partition: AlterPartitionCallback) {
        tokio::select! {
            biased;
            () = self.send_proposals(&alter_partition) => {}
            () = self.check_lags(lag_max) => {}
        }
    }

    async fn send_proposals(&self, alter_partition: &AlterPartitionCallback) {
        loop {
            let watched = std::mem::take(&mut *lock(&self.watched));
            let now = self.clock.now();
            let mut proposals = Vec::new();
            let mut unsettled = Vec::new();
            for (key, partition) in watched {
                let step = partition.is_responsive().then(|| partition.next_isr_step(now));
                match step.unwrap_or(IsrStep::Wait) {
                    IsrStep::Propose(proposal) => proposals.push((partition.clone(), proposal)),
                    IsrStep::Wait => {}
                    IsrStep::Settled => continue,
                }
                unsettled.push((key, partition));
            }
            for chunk in proposals.chunks(PROPOSALS_MAX) {
                let outcomes =
                    alter_partition(chunk.iter().map(|(_, it)| it.clone()).collect()).await;
                for ((partition, proposal), outcome) in chunk.iter().zip(outcomes) {
                    partition.complete_proposal(proposal.partition_epoch, outcome);
                }
            }
            if unsettled.is_empty() {
                self.has_work.notified().await;
                continue;
            }
            for (key, partition) in unsettled {
                // An entry that is there already may be a newer replica of the same partition.
                lock(&self.watched).entry(key).or_insert(partition);
            }
            let retry_at = self.clock.deadline_in(PROPOSAL_RETRY_DELAY);
            self.clock.timeout_at(retry_at, self.has_work.notified()).await;
        }
    }

    async fn check_lags(&self, lag_max: Duration) {
        let interval = (lag_max / LAG_CHECKS_PER_LIMIT).max(Duration::from_millis(10));
        let mut held_up = BTreeSet::new();
        loop {
            let were_held_up = std::mem::take(&mut held_up);
            let due = self.clock.deadline_in(interval);
            self.clock.sleep_until(due).await;
            let now = self.clock.now();
            // This broker served no fetches while it was paused, which says nothing of followers.
            let was_paused = now > due + interval;
            let cutoff = Instant(now.0.saturating_sub(lag_max));
            for partition in self.topics.local_partitions() {
                // Nor is it the followers' fault if their fetches wait for this broker's disk.
                let disk = partition.disk();
                if disk.is_stalled() || disk.timer().recent_delay() >= interval {
                    held_up.insert(partition.name());
                    continue;
                }
                if !partition.is_responsive() {
                    continue;
                }
                if was_paused || were_held_up.contains(&partition.name()) {
                    partition.reset_lag_timers(now);
                    continue;
                }
                let lagging = partition.shrink_isr(cutoff, now);
                if !lagging.is_empty() {
                    tracing::info!(partition = %partition.name(), ?lagging, "shrinking the ISR");
                    self.watch(&partition);
                } else if partition.resign_if_disk_full(now) {
                    tracing::info!(partition = %partition.name(), "the disk is full, handing over the leadership");
                    self.watch(&partition);
                } else if partition.report_recovery(now) {
                    self.watch(&partition);
                }
            }
        }
    }
}
