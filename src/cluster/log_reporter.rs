//! Tells the active controller how far this broker's logs go, wherever an election depends on it.

use std::sync::Arc;
use std::time::Duration;

use super::client::{ControllerClient, ControllerClientError};
use ottla_base::common::BrokerId;
use ottla_controller::ReportLogsParams;
use ottla_metadata::{Image, LogReport, MetadataDelta};
use ottla_replica::Replicas;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How often reports are repeated while they are needed. A controller keeps them only in memory.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

pub struct LogReporter {
    controller: ControllerClient,
    replicas: Arc<Replicas>,
    broker: BrokerId,
    broker_epoch: i64,
    /// The image up to which the controller has the reports.
    reported: Arc<Image>,
    /// Whether any report was sent since `reported` was last empty.
    has_reported: bool,
}

impl LogReporter {
    /// Sends the first reports. Call it before the broker is unfenced, so that no partition gets a
    /// leader in an epoch that one of these logs has already.
    pub async fn start(
        controller: ControllerClient,
        replicas: Arc<Replicas>,
        broker: BrokerId,
        broker_epoch: i64,
    ) -> Self {
        let (reported, has_reported) = (Arc::default(), false);
        let mut reporter =
            Self { controller, replicas, broker, broker_epoch, reported, has_reported };
        reporter.report_changes().await;
        reporter
    }

    /// Reports after each change of the metadata, until the future is dropped.
    pub async fn run(mut self) {
        let clock = self.controller.clock().clone();
        let mut applied = self.controller.publisher().applied_offset();
        let mut leader = self.controller.leader();
        let mut repeat_at = clock.deadline_in(REPEAT_INTERVAL);
        loop {
            self.report_changes().await;
            let is_repeat_due = tokio::select! {
                biased;
                Ok(()) = leader.changed() => self.has_reported,
                () = clock.sleep_until(repeat_at), if self.has_reported => true,
                // The sender lives in `self`, so waiting cannot fail.
                _ = applied.changed() => false,
            };
            if is_repeat_due || !self.has_reported {
                repeat_at = clock.deadline_in(REPEAT_INTERVAL);
            }
            if is_repeat_due {
                (self.reported, self.has_reported) = (Arc::default(), false);
            }
        }
    }

    /// Reports on the partitions that have changed since the last call, however long that takes.
    async fn report_changes(&mut self) {
        loop {
            let delta = MetadataDelta::between(self.reported.clone(), self.controller.image());
            let logs = self.collect(&delta);
            self.has_reported |= !logs.is_empty();
            match self.send(&logs).await {
                Err(error @ ControllerClientError::Unavailable(_)) => {
                    tracing::debug!(%error, "cannot report on logs");
                    self.controller.clock().sleep(RETRY_PAUSE).await;
                    continue;
                }
                Err(error) => tracing::warn!(%error, "the controller rejected a report on logs"),
                Ok(()) => {}
            }
            self.reported = delta.after;
            return;
        }
    }

    fn collect(&mut self, delta: &MetadataDelta) -> Vec<LogReport> {
        let local =
            delta.changed_partitions().filter(|it| it.after.replicas.contains(&self.broker));
        let replicas =
            local.filter_map(|it| self.replicas.topics.by_id(it.topic.id)?.replica(it.index).ok());
        let replicas = replicas.filter(|partition| {
            let is_responsive = partition.is_responsive();
            // The repetition makes up for a replica that waits for its disk.
            self.has_reported |= !is_responsive;
            is_responsive
        });
        replicas.filter_map(|partition| partition.log_report()).collect()
    }

    async fn send(&self, logs: &[LogReport]) -> Result<(), ControllerClientError> {
        let Self { controller, broker, broker_epoch, .. } = self;
        let deadline = || controller.clock().deadline_in(REQUEST_TIMEOUT);
        for logs in logs.chunks(ReportLogsParams::LOGS_MAX) {
            let request = ReportLogsParams {
                broker: *broker,
                broker_epoch: *broker_epoch,
                logs: logs.into(),
            };
            controller.submit(request, deadline()).await?;
        }
        // A sole voter is ready after the first call, and must lead in the raised epochs by then.
        match logs.iter().any(LogReport::is_ahead_of_metadata) {
            true => controller.catch_up(deadline()).await,
            false => Ok(()),
        }
    }
}
