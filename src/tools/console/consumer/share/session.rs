//! The share session with one broker: it fetches, has the records printed, and acknowledges them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::channel;
use std::thread::sleep;

use ottla_base::common::{CompactSort, Offset, TopicPartition, lock, millis};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use ottla_protocol::messages::share_fetch::{
    AcquiredRecords, FetchPartition, FetchTopic, PartitionData, ShareFetchRequest,
    ShareFetchResponse,
};
use ottla_protocol::wire::ResponseRecords;
use uuid::Uuid;

use super::{PrintJob, ShareConsumer};
use crate::Exception;
use crate::admin::{AttemptError, RequestTarget, str_bytes};
use crate::console::IDLE_TICK;
use crate::console::client::Client;
use crate::console::consumer::delivery::Delivery;
use crate::output::log;

const FINAL_EPOCH: i32 = -1;

#[derive(Clone, Copy)]
pub enum AcknowledgeType {
    /// The offset has no record: it was compacted, or is a transaction's marker.
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
}

#[derive(Clone, Default, PartialEq)]
pub struct LeaderPartitions {
    pub topic_id: Uuid,
    pub indexes: Vec<i32>,
}

/// What one fetch has acquired in one partition.
pub struct Acquisition {
    pub delivery: Delivery,
    pub offsets: AcquiredOffsets,
}

/// Turns acquired offsets into acknowledgements, in ascending order.
pub struct AcquiredOffsets {
    open: VecDeque<AcquiredRecords>,
    batches: Vec<AcknowledgementBatch>,
}

impl AcquiredOffsets {
    fn new(mut ranges: Vec<AcquiredRecords>) -> Self {
        ranges.compact_sort_by_key(|range| range.first_offset);
        Self { open: ranges.into(), batches: Vec::new() }
    }

    /// Takes what is open below `offset` for gaps. Returns its delivery count if it is acquired.
    pub fn seek(&mut self, offset: Offset) -> Option<i16> {
        self.acknowledge(offset.saturating_sub(1), AcknowledgeType::Gap);
        self.open.front().filter(|it| it.first_offset == offset).map(|it| it.delivery_count)
    }

    /// Gives `outcome` to all that is open up to `offset`.
    pub fn acknowledge(&mut self, offset: Offset, outcome: AcknowledgeType) {
        while let Some(range) = self.open.front_mut().filter(|it| it.first_offset <= offset) {
            let (first_offset, last_offset) = (range.first_offset, range.last_offset.min(offset));
            match last_offset < range.last_offset {
                true => range.first_offset = last_offset + 1,
                false => _ = self.open.pop_front(),
            }
            let acknowledge_types = vec![outcome as i8];
            let previous = self.batches.last_mut().filter(|it| {
                it.acknowledge_types == acknowledge_types
                    && it.last_offset.saturating_add(1) == first_offset
            });
            match previous {
                Some(batch) => batch.last_offset = last_offset,
                None => self.batches.push(AcknowledgementBatch {
                    first_offset,
                    last_offset,
                    acknowledge_types,
                }),
            }
        }
    }
}

pub struct ShareSession {
    consumer: Arc<ShareConsumer>,
    client: Client,
    broker_id: i32,
    /// The epoch of the next request. 0 opens a session.
    epoch: i32,
    partitions: LeaderPartitions,
}

impl ShareSession {
    pub fn new(consumer: Arc<ShareConsumer>, client: Client, broker_id: i32) -> Self {
        Self { consumer, client, broker_id, epoch: 0, partitions: LeaderPartitions::default() }
    }

    pub fn run(mut self) {
        while !self.consumer.is_closing() {
            let Err(error) = self.step() else { continue };
            self.consumer.has_stale_routes.store(true, Ordering::Relaxed);
            match self.client.recover(error) {
                Ok(pause) => sleep(pause),
                Err(exception) => {
                    self.consumer.report(Err(exception));
                    break;
                }
            }
        }
        self.close();
    }

    /// The broker releases what is not acknowledged, as it does when the connection ends.
    fn close(&mut self) {
        if std::mem::take(&mut self.epoch) > 0 {
            let _ = self.acknowledge(FINAL_EPOCH, Vec::new());
        }
    }

    fn step(&mut self) -> Result<(), AttemptError> {
        let partitions =
            lock(&self.consumer.routes).get(&self.broker_id).cloned().unwrap_or_default();
        if partitions != self.partitions {
            self.close();
            self.partitions = partitions;
        }
        if self.partitions.indexes.is_empty() {
            sleep(IDLE_TICK);
            return Ok(());
        }
        let response = self.fetch()?;
        let (mut acquisitions, mut result) = (Vec::new(), Ok(()));
        for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            result = result.and(self.accept(data, &mut acquisitions));
        }
        if !acquisitions.is_empty() {
            let (session, printed) = channel();
            let _ = self.consumer.jobs.send(Ok(PrintJob { acquisitions, session }));
            let epoch = std::mem::take(&mut self.epoch);
            self.acknowledge(epoch, printed.recv().unwrap_or_default())
                .inspect_err(|_| log("WARN", "The last records may be delivered again."))?;
        }
        // The broker reads no further request for this long (KIP-219).
        sleep(millis(response.throttle_time_ms));
        result.inspect(|()| self.client.failures = 0)
    }

    fn fetch(&mut self) -> Result<ShareFetchResponse, AttemptError> {
        let ShareConsumer { settings, member_id, acquire_mode, .. } = &*self.consumer;
        // After any failure, the next request opens a new session.
        let epoch = std::mem::take(&mut self.epoch);
        let LeaderPartitions { topic_id, indexes } = &self.partitions;
        let partitions =
            indexes.iter().map(|it| FetchPartition::default().with_partition_index(*it));
        let records_max = i32::try_from(settings.poll_records_max).unwrap_or(i32::MAX);
        let request = ShareFetchRequest {
            group_id: Some(str_bytes(&settings.group_id)),
            member_id: Some(str_bytes(member_id)),
            share_session_epoch: epoch,
            max_wait_ms: settings.fetch_wait_ms_max,
            min_bytes: settings.fetch_bytes_min,
            max_bytes: settings.fetch_bytes_max,
            max_records: records_max,
            batch_size: records_max,
            share_acquire_mode: *acquire_mode,
            topics: vec![FetchTopic { topic_id: *topic_id, partitions: partitions.collect() }],
            ..Default::default()
        };
        let timeout = settings.request_timeout.saturating_add(millis(request.max_wait_ms));
        let response =
            self.client.admin.on_node(RequestTarget::Node(self.broker_id), |connection| {
                connection.set_timeout(timeout)?;
                connection.write(&request, 1..=2)?;
                connection.read::<ShareFetchRequest>()
            })?;
        check(response.error_code, response.error_message.as_deref())?;
        self.epoch = next_epoch(epoch);
        Ok(response)
    }

    fn accept(
        &self,
        data: PartitionData,
        acquisitions: &mut Vec<Acquisition>,
    ) -> Result<(), AttemptError> {
        check(data.error_code, data.error_message.as_deref())?;
        let records = data.records.filter(|_| !data.acquired_records.is_empty());
        let Some(ResponseRecords::InMemory(bytes)) = records else { return Ok(()) };
        let partition = TopicPartition::new(&*self.consumer.topic, data.partition_index);
        let mut delivery = Delivery::new(partition, 0, 0.into());
        let result = delivery.add_batches(&bytes, Vec::new(), self.consumer.settings.checks_crcs);
        acquisitions
            .push(Acquisition { delivery, offsets: AcquiredOffsets::new(data.acquired_records) });
        Ok(result?)
    }

    fn acknowledge(&mut self, epoch: i32, printed: Vec<Acquisition>) -> Result<(), AttemptError> {
        let ShareConsumer { settings, member_id, topic, .. } = &*self.consumer;
        let partitions = printed.into_iter().filter(|it| !it.offsets.batches.is_empty());
        let partitions = Vec::from_iter(partitions.map(|it| {
            AcknowledgePartition::default()
                .with_partition_index(it.delivery.partition.partition)
                .with_acknowledgement_batches(it.offsets.batches)
        }));
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(str_bytes(&settings.group_id)))
            .with_member_id(Some(str_bytes(member_id)))
            .with_share_session_epoch(epoch)
            .with_topics(vec![AcknowledgeTopic { topic_id: self.partitions.topic_id, partitions }]);
        let response =
            self.client.admin.ask(RequestTarget::Node(self.broker_id), &request, 1..=2)?;
        check(response.error_code, response.error_message.as_deref())?;
        self.epoch = next_epoch(epoch);
        for row in response.responses.iter().flat_map(|topic| &topic.partitions) {
            if let Err(cause) = Exception::check(row.error_code, row.error_message.as_deref()) {
                let index = row.partition_index;
                log("WARN", format!("Records of {topic}-{index} may be delivered again: {cause}"));
            }
        }
        Ok(())
    }
}

fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

fn check(code: i16, message: Option<&str>) -> Result<(), AttemptError> {
    Exception::check(code, message).map_err(|cause| match cause.code {
        Some(ErrorCode::CorruptMessage) => AttemptError::Fatal(cause),
        _ => AttemptError::by_code(cause),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_acquired_offsets_are_acknowledged_and_those_without_a_record_as_gaps() {
        let range = |first_offset, last_offset, delivery_count| AcquiredRecords {
            first_offset,
            last_offset,
            delivery_count,
        };
        let mut offsets = AcquiredOffsets::new(vec![range(1, 4, 2), range(6, 9, 1)]);
        let counts = [0, 1, 2, 5, 7].map(|offset| {
            offsets.seek(offset).inspect(|_| offsets.acknowledge(offset, AcknowledgeType::Accept))
        });
        assert_eq!(counts, [None, Some(2), Some(2), None, Some(1)]);
        let batches = offsets.batches.iter();
        let batches = batches.map(|it| (it.first_offset..=it.last_offset, it.acknowledge_types[0]));
        assert_eq!(Vec::from_iter(batches), [(1..=2, 1), (3..=4, 0), (6..=6, 0), (7..=7, 1)]);
    }
}
