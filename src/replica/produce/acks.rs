//! Acknowledgements that are awaited after an append.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::error::{ReplicaError, RetriableReplicaError};
use super::partition::{Partition, State, WaiterRegistration};
use super::produce::PartitionAppendResult;
use super::replicas::{GaugeGuard, Replicas};
use super::waiters::WaitCondition;
use crate::config::TopicConfig;
use crate::env::Instant;

/// How long an answer waits for a flush, whatever its producer's timeout: that is for replicas. Kafka
/// flushes before it looks at the time, and a producer that is told of a timeout sends again.
const FLUSH_WAIT: Duration = Duration::from_secs(30);

/// What the appends of one request wait for.
#[derive(Default)]
pub(super) struct Acks {
    notify: Option<Arc<Notify>>,
    pending: Vec<Pending>,
}

/// A partition that is not acknowledged yet.
struct Pending {
    /// Which one of the request.
    at: usize,
    partition: Arc<Partition>,
    wants: WaitCondition,
    _place: WaiterRegistration,
}

impl Acks {
    /// Waits for `wants` of the partition, unless that is so already. To be called under the lock
    /// that `state` is under.
    pub fn expect(
        &mut self,
        at: usize,
        partition: &Arc<Partition>,
        state: &mut State,
        wants: WaitCondition,
        config: &TopicConfig,
    ) {
        if state.is_met(wants, config) {
            return;
        }
        let notify = self.notify.get_or_insert_default().clone();
        let place = WaiterRegistration::register(partition, state, wants, notify);
        let partition = partition.clone();
        self.pending.push(Pending { at, partition, wants, _place: place });
    }

    /// - `timeout`: counts from now on.
    ///
    /// `Err`: there is nothing to wait for.
    pub fn wait(
        self,
        replicas: &Replicas,
        outcomes: Vec<PartitionAppendResult>,
        timeout: Duration,
    ) -> Result<DelayedProduce, Vec<PartitionAppendResult>> {
        let Self { notify: Some(notify), pending } = self else { return Err(outcomes) };
        let clock = replicas.env().clock.clone();
        let deadline = clock.deadline_in(timeout);
        let flush_deadline = clock.deadline_in(timeout.max(FLUSH_WAIT));
        let _counted = GaugeGuard::new(&replicas.waiting.produce);
        Ok(DelayedProduce { outcomes, pending, notify, deadline, flush_deadline, clock, _counted })
    }
}

/// Appended, not yet acknowledged. Dropping it gives the waiting up; the appends stand.
pub struct DelayedProduce {
    outcomes: Vec<PartitionAppendResult>,
    pending: Vec<Pending>,
    notify: Arc<Notify>,
    /// For replicas.
    deadline: Instant,
    /// For the disk.
    flush_deadline: Instant,
    clock: crate::env::Clock,
    _counted: GaugeGuard,
}

impl DelayedProduce {
    /// One outcome per asked partition, when all are acknowledged, refused, or out of time.
    pub async fn wait(mut self) -> Vec<PartitionAppendResult> {
        loop {
            let outcomes = &mut self.outcomes;
            self.pending.retain(|pending| match pending.settled() {
                None => true,
                Some(result) => {
                    outcomes[pending.at].result = result;
                    false
                }
            });
            if self.pending.is_empty() {
                return self.outcomes;
            }
            let waits_for_flush = self.pending.iter().any(Pending::waits_for_flush);
            let deadline = if waits_for_flush { self.flush_deadline } else { self.deadline };
            if self.clock.timeout_at(deadline, self.notify.notified()).await.is_none() {
                break;
            }
        }
        for pending in &self.pending {
            let result =
                pending.settled().unwrap_or_else(|| Err(RetriableReplicaError::TimedOut.into()));
            self.outcomes[pending.at].result = result;
        }
        self.outcomes
    }
}

impl Pending {
    fn waits_for_flush(&self) -> bool {
        let config = self.partition.config.load();
        let (WaitCondition::HighWatermark { above }
        | WaitCondition::LastStable { above }
        | WaitCondition::Durable { above }) = self.wants;
        self.partition.with_state(|state, _| state.durable_end(&config) <= above)
    }

    /// `None`: still waiting.
    fn settled(&self) -> Option<Result<(), ReplicaError>> {
        let config = self.partition.config.load();
        self.partition.with_state(|state, _| {
            if let Err(error) = state.leader_log() {
                return Some(Err(error));
            }
            if !state.is_met(self.wants, &config) {
                return None;
            }
            let (in_sync, needed) = (state.role.isr.len(), state.in_sync_needed(&config));
            let all = matches!(self.wants, WaitCondition::HighWatermark { .. });
            Some(match all && in_sync < needed {
                true => {
                    Err(RetriableReplicaError::NotEnoughReplicasAfterAppend { in_sync, needed }
                        .into())
                }
                false => Ok(()),
            })
        })
    }
}

impl State {
    fn is_met(&self, wants: WaitCondition, config: &TopicConfig) -> bool {
        match wants {
            WaitCondition::HighWatermark { above } | WaitCondition::LastStable { above } => {
                self.high_watermark > above
            }
            WaitCondition::Durable { above } => self.durable_end(config) > above,
        }
    }
}
