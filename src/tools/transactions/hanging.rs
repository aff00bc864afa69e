//! `find-hanging` and `abort`. A transaction hangs when a partition has it open, but no coordinator
//! will ever end it there.

use clap::Args;
use kafka_protocol::messages::ListTransactionsRequest;
use kafka_protocol::messages::describe_producers_response::ProducerState;
use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarker;

use super::{PartitionArgs, calls, failed_to};
use crate::admin::{Admin, partitions_in};
use crate::columns::Columns;
use crate::{Exception, Output, ToolError, ToolResult, java};
use ottla_base::common::{Offset, TopicPartition};
use ottla_protocol::error::ErrorCode;

const MINUTE_MS: i64 = 60_000;

#[derive(Args)]
pub struct FindHangingArgs {
    /// Search the replicas of this broker.
    #[arg(long)]
    broker_id: Option<i32>,
    /// Search this topic.
    #[arg(long)]
    topic: Option<String>,
    /// Search only this partition of the topic.
    #[arg(long)]
    partition: Option<i32>,
    /// Pass over transactions that were written to within this time.
    #[arg(long, value_name = "MINUTES", default_value_t = 15)]
    max_transaction_timeout: i32,
}

struct OpenTransaction {
    partition: TopicPartition,
    producer: ProducerState,
    idle_ms: i64,
}

impl FindHangingArgs {
    pub fn run(&self, admin: &mut Admin, out: &mut Output) -> ToolResult {
        let mut hanging = Vec::new();
        for partition in self.partitions(admin)? {
            let producers = calls::describe_producers(admin, &partition, self.broker_id)
                .map_err(failed_to(format!("describe producers for partition {partition}")))?;
            let now = jiff::Timestamp::now().as_millisecond();
            for producer in producers.into_iter().filter(|it| it.current_txn_start_offset >= 0) {
                let idle_ms = now.saturating_sub(producer.last_timestamp);
                let open = OpenTransaction { partition: partition.clone(), producer, idle_ms };
                if idle_ms > i64::from(self.max_transaction_timeout) * MINUTE_MS
                    && open.is_hanging(admin).map_err(failed_to("describe transactions"))?
                {
                    hanging.push(open);
                }
            }
        }
        // `Long.hashCode()` of the producer id.
        java::sort_in_hash_order(&mut hanging, |it| {
            let id = it.producer.producer_id.0;
            (id ^ (id >> 32)) as i32
        });
        let mut columns = Columns::new(&hanging);
        columns.add_fitted("Topic", |it| &it.partition.topic);
        columns.add_fitted("Partition", |it| it.partition.partition);
        columns.add_fitted("ProducerId", |it| it.producer.producer_id.0);
        columns.add_fitted("ProducerEpoch", |it| it.producer.producer_epoch);
        columns.add_fitted("CoordinatorEpoch", |it| it.producer.coordinator_epoch);
        columns.add_fitted("StartOffset", |it| it.producer.current_txn_start_offset);
        columns.add_fitted("LastTimestamp", |it| it.producer.last_timestamp);
        columns.add_fitted("Duration(min)", |it| it.idle_ms / MINUTE_MS);
        columns.print_with_tabs(out)
    }

    fn partitions(&self, admin: &mut Admin) -> ToolResult<Vec<TopicPartition>> {
        let topics = match (self.topic.as_deref(), self.partition) {
            (None, _) if self.broker_id.is_none() => Err(ToolError::message(
                "The `find-hanging` command requires either --topic or --broker-id to limit the \
                 scope of the search",
            )),
            (None, Some(_)) => {
                Err(ToolError::message("The --partition argument requires --topic to be provided"))
            }
            (None, None) => admin.list_topics().map_err(failed_to("list topics")),
            (Some(topic), None) => {
                admin.describe_topics(&[topic]).map_err(failed_to("list topics"))
            }
            (Some(topic), Some(index)) => return Ok(vec![TopicPartition::new(topic, index)]),
        }?;
        let result = topics.values().try_for_each(|it| Exception::check(it.error_code, None));
        result.map_err(failed_to(format!("describe {} topics", topics.len())))?;
        let mut partitions: Vec<_> = partitions_in(&topics)
            .filter(|(_, it)| self.broker_id.is_none_or(|id| it.replica_nodes.contains(&id.into())))
            .map(|(partition, _)| partition)
            .collect();
        let count = partitions.len();
        java::sort_in_sized_hash_order(&mut partitions, count, java::partition_hash);
        Ok(partitions)
    }
}

impl OpenTransaction {
    fn is_hanging(&self, admin: &mut Admin) -> Result<bool, Exception> {
        let filter = vec![self.producer.producer_id];
        let request = ListTransactionsRequest::default().with_producer_id_filters(filter);
        let Some((_, listing)) = calls::list(admin, &request)?.pop() else { return Ok(true) };
        match calls::describe(admin, &listing.transactional_id) {
            Err(exception) if exception.is(ErrorCode::TransactionalIdNotFound) => Ok(true),
            transaction => Ok(!calls::partitions_of(&transaction?).contains(&self.partition)),
        }
    }
}

#[derive(Args)]
pub struct AbortArgs {
    #[command(flatten)]
    partition: PartitionArgs,
    /// The offset at which the transaction starts.
    #[arg(long)]
    start_offset: Option<Offset>,
    /// Instead of --start-offset: the id of the producer.
    #[arg(long)]
    producer_id: Option<i64>,
    /// With --producer-id: the epoch of the producer.
    #[arg(long)]
    producer_epoch: Option<i16>,
    /// With --producer-id: the epoch of its coordinator.
    #[arg(long)]
    coordinator_epoch: Option<i32>,
}

impl AbortArgs {
    pub fn run(&self, admin: &mut Admin) -> ToolResult {
        let partition = self.partition.to_topic_partition();
        let producer = self.producer(admin, &partition)?;
        let marker = WritableTxnMarker::default()
            .with_transaction_result(false)
            .with_producer_id(producer.producer_id)
            .with_producer_epoch(producer.producer_epoch as i16)
            // The coordinator epoch is -1 until the producer's first transaction has ended.
            .with_coordinator_epoch(producer.coordinator_epoch.max(0));
        let step = format!(
            "abort transaction AbortTransactionSpec(topicPartition={partition}, producerId={}, \
             producerEpoch={}, coordinatorEpoch={})",
            marker.producer_id.0, marker.producer_epoch, marker.coordinator_epoch
        );
        calls::write_marker(admin, &partition, marker).map_err(failed_to(step))
    }

    fn producer(&self, admin: &mut Admin, partition: &TopicPartition) -> ToolResult<ProducerState> {
        if let Some(offset) = self.start_offset {
            let producers = calls::describe_producers(admin, partition, None)
                .map_err(failed_to(format!("validate producer state for partition {partition}")))?;
            let mut open = producers.into_iter().filter(|it| it.current_txn_start_offset >= 0);
            return open.find(|it| it.current_txn_start_offset == offset).ok_or_else(|| {
                ToolError::message(format!(
                    "Could not find any open transactions starting at offset {offset} on partition \
                     {partition}"
                ))
            });
        }
        match (self.producer_id, self.producer_epoch, self.coordinator_epoch) {
            (Some(id), Some(epoch), Some(coordinator_epoch)) => Ok(ProducerState::default()
                .with_producer_id(id.into())
                .with_producer_epoch(epoch.into())
                .with_coordinator_epoch(coordinator_epoch)),
            (None, ..) => Err(ToolError::message(
                "The transaction to abort must be identified either with --start-offset (for \
                 brokers on 3.0 or above) or with --producer-id, --producer-epoch, and \
                 --coordinator-epoch (for older brokers)",
            )),
            (_, None, _) => Err(ToolError::message("Missing required argument --producer-epoch")),
            (.., None) => Err(ToolError::message("Missing required argument --coordinator-epoch")),
        }
    }
}
