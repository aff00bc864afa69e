//! What the brokers have said about their logs, and which of them were gone before the others.
//! None of it is replicated: the brokers tell a new active controller again.

use std::collections::{BTreeMap, BTreeSet};

use super::brokers::{ControllerSoftState, check_broker_epoch};
use super::election::LeaderElection;
use super::error::{ControllerError, SizeLimitError};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::partition_change::PartitionChangeBuilder;
use super::request::{BrokerHeartbeatParams, ReportLogsParams};
use ottla_base::common::{BrokerId, LeaderEpoch, Offset, TopicId};
use ottla_metadata::{BrokerRegistration, Image, LogReport, PartitionRegistration};
use ottla_protocol::records::metadata::MetadataRecord;

/// How far a raised epoch is above the log that showed the need. A replica that is down may have
/// seen more elections than that log.
pub const EPOCH_MARGIN: i32 = 1_000;

#[derive(Debug, Default)]
pub(super) struct LogReports {
    /// Each with the broker epoch of its sender.
    by_replica: BTreeMap<(TopicId, i32, BrokerId), (i64, LogReport)>,
    departures: BTreeMap<BrokerId, Departure>,
    /// The offset of the departure at which each replica last left its ISR or its ELR.
    exits: BTreeMap<(TopicId, i32, BrokerId), Offset>,
}

/// The latest time that this controller took a broker out of its ISRs.
#[derive(Debug)]
struct Departure {
    offset: Offset,
    /// The brokers that ran at that time, and have been heard from since.
    survivors: BTreeSet<BrokerId>,
}

impl LogReports {
    /// The report of the broker's current process on the partition's current epoch.
    pub fn get(
        &self,
        change: &PartitionChangeBuilder<'_>,
        broker: &BrokerRegistration,
    ) -> Option<&LogReport> {
        let (broker_epoch, log) =
            self.by_replica.get(&(change.topic_id, change.index, broker.id))?;
        let is_current =
            *broker_epoch == broker.epoch && log.leader_epoch == change.current.leader_epoch;
        is_current.then_some(log)
    }

    pub fn note_departure(&mut self, image: &Image, id: BrokerId, offset: Offset) {
        for (topic, index, partition) in image.topics().partitions() {
            if partition.replicas.len() > 1 && partition.is_electable(id) {
                self.exits.insert((topic.id, index, id), offset);
            }
        }
        self.departures.insert(id, Departure { offset, survivors: BTreeSet::new() });
    }

    pub fn note_heartbeat(&mut self, broker: &BrokerRegistration, request: &BrokerHeartbeatParams) {
        for departure in self.departures.values_mut().filter(|_| broker.is_active()) {
            if (broker.epoch..=request.metadata_offset).contains(&departure.offset) {
                departure.survivors.insert(broker.id);
            }
        }
    }

    /// Whether `id` may have run as long as all last members. Brokers that fail together are fenced
    /// one by one, so the last ISR does not show who was in sync at the end.
    pub fn may_have_failed_with(&self, id: BrokerId, change: &PartitionChangeBuilder<'_>) -> bool {
        let Some(departure) = self.departures.get(&id) else { return false };
        // One that has restarted first was heard from only as its next process.
        let has_outlived = |other: &BrokerId| {
            let exit = self.exits.get(&(change.topic_id, change.index, *other));
            departure.survivors.contains(other) && exit.is_none_or(|it| *it > departure.offset)
        };
        !change.target.last_known_elr.iter().any(has_outlived)
    }

    /// Drops what `image` has made obsolete.
    pub fn prune(&mut self, image: &Image) {
        self.by_replica.retain(|(topic_id, index, _), (_, log)| {
            let partition = image.topics().by_id(*topic_id).and_then(|it| it.partition(*index));
            partition.is_some_and(|partition| partition.leader_epoch == log.leader_epoch)
        });
        self.exits.retain(|(topic_id, _, _), _| image.topics().by_id(*topic_id).is_some());
        self.departures.retain(|id, _| image.broker(*id).is_some());
    }
}

impl ControllerRequest for ReportLogsParams {
    const IS_FROM_NODE: bool = true;
    type Response = Result<(), ControllerError>;

    /// Skips the reports that a change of their partition has overtaken.
    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        if let Err(error) = check_broker_epoch(image, self.broker, self.broker_epoch) {
            return ControllerResult::from_error(error);
        }
        if self.logs.len() > Self::LOGS_MAX {
            return ControllerResult::from_error(SizeLimitError::Batch);
        }
        let mut records = Vec::new();
        let mut seen = BTreeSet::new();
        for log in self.logs.iter().filter(|log| seen.insert((log.topic_id, log.index))) {
            let Some(topic) = image.topics().by_id(log.topic_id) else { continue };
            let partition = topic.partition(log.index);
            let Some(partition) = partition.filter(|it| it.replicas.contains(&self.broker)) else {
                continue;
            };
            if LogReport::is_epoch_ahead(log.highest_epoch, partition.leader_epoch) {
                records.push(raise_epoch(partition, self.broker, log));
            } else if partition.leader.is_none() && log.leader_epoch == partition.leader_epoch {
                let key = (log.topic_id, log.index, self.broker);
                soft.logs.by_replica.insert(key, (self.broker_epoch, log.clone()));
                let mut change = PartitionChangeBuilder::new(topic.id, log.index, partition);
                LeaderElection::new(image, soft, cx).ensure_leader(&mut change, topic);
                records.extend(change.build().map(Into::into));
            }
        }
        let raised = records.iter().filter(|it| matches!(it, MetadataRecord::Partition(_))).count();
        if raised > 0 {
            tracing::warn!(
                broker = self.broker.0,
                partitions = raised,
                "a broker's logs are newer than the metadata; raising their leader epochs"
            );
        }
        soft.schedule_wait_warning(image, cx);
        ControllerResult { records, response: Ok(()) }
    }
}

/// Rewrites a partition with an epoch above those of `log`. A change record could only add one.
fn raise_epoch(
    partition: &PartitionRegistration,
    broker: BrokerId,
    log: &LogReport,
) -> MetadataRecord {
    let is_replicated = partition.replicas.len() > 1;
    let mut raised = PartitionRegistration {
        leader_epoch: LeaderEpoch(
            log.highest_epoch.0 + if is_replicated { EPOCH_MARGIN } else { 1 },
        ),
        partition_epoch: partition.partition_epoch + 1,
        ..partition.clone()
    };
    // More was committed than this metadata knows of, so its ELR promises nothing.
    if is_replicated && raised.isr.is_empty() {
        for id in std::mem::take(&mut raised.elr).into_iter().chain([broker]) {
            if !raised.last_known_elr.contains(&id) {
                raised.last_known_elr.push(id);
            }
        }
    }
    raised.to_record(log.topic_id.0, log.index).into()
}
