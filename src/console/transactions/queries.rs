//! The two sides of an open transaction: what partitions' leaders have, and what coordinators have.

use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use crate::page::PageResult;
use crate::query::{Change, Query};
use crate::visit::Visit;
use crate::{PageError, Target};
use ottla_base::common::CompactSort;
use ottla_coordinator::txn::TxnDescription;
use ottla_metadata::TXN_TOPIC;
use ottla_protocol::messages::WriteTxnMarkersRequest;
use ottla_protocol::messages::transactions::{WritableTxnMarker, WritableTxnMarkerTopic};
use ottla_security::{AclOperation, Resource};

const HOLDS_MAX: usize = 10_000;
/// Roughly the size of one node's list of transactions.
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// A coordinator answers once its writes are committed, which a frozen follower delays.
const COORDINATOR_TIMEOUT: Duration = Duration::from_millis(500);

/// A transaction that is open in a partition, where it holds back `read_committed` consumers.
#[derive(Default, Serialize, Deserialize)]
pub struct Hold {
    pub topic: String,
    pub partition: i32,
    pub first_offset: i64,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
    /// By the timestamp that the producer gave its last record.
    pub idle_ms: i64,
    pub leader: i32,
}

impl Hold {
    pub fn key(&self) -> (i64, &str, i32) {
        (self.producer_id, &self.topic, self.partition)
    }
}

/// Asks for the oldest holds in the topics that the user may read, as DescribeProducers requires.
#[derive(Serialize, Deserialize)]
pub struct HoldsQuery;

impl Query for HoldsQuery {
    const NAME: &'static str = "transaction-holds";
    type Answer = Vec<Hold>;

    fn answer(&self, visit: &Visit) -> PageResult<Vec<Hold>> {
        let (mut holds, now_ms) = (Vec::new(), visit.now_ms());
        for partition in visit.broker().replicas.topics.responsive_partitions() {
            let open = partition.with_log(|log| {
                Vec::from_iter(log.producers().iter().filter_map(|(id, producer)| {
                    Some(Hold {
                        first_offset: producer.txn_first_offset?,
                        topic: partition.topic.to_string(),
                        partition: partition.index,
                        producer_id: id.0,
                        producer_epoch: producer.epoch.0,
                        coordinator_epoch: producer.coordinator_epoch,
                        idle_ms: now_ms.saturating_sub(producer.last_timestamp),
                        leader: visit.broker().id.0,
                    })
                }))
            });
            let open = open.unwrap_or_default();
            // Without DESCRIBE its transaction omits the partition, and the hold would seem to hang.
            let allows = |operation| visit.allows(operation, Resource::Topic(&partition.topic));
            if !open.is_empty()
                && partition.is_leading()
                && allows(AclOperation::Read)
                && allows(AclOperation::Describe)
            {
                holds.extend(open);
            }
        }
        holds.compact_sort_by_key(|it| std::cmp::Reverse(it.idle_ms));
        holds.truncate(HOLDS_MAX);
        Ok(holds)
    }
}

/// Has a leader end a hold with an abort marker.
#[derive(Serialize, Deserialize)]
pub struct AbortQuery {
    pub hold: Hold,
}

impl Change for AbortQuery {
    fn target(&self) -> Target {
        Target::of(&[
            ("topic", &self.hold.topic),
            ("partition", &self.hold.partition.to_string()),
            ("producer", &self.hold.producer_id.to_string()),
        ])
    }
}

impl Query for AbortQuery {
    const NAME: &'static str = "abort-transaction";
    type Answer = ();

    fn answer(&self, visit: &Visit) -> PageResult<()> {
        visit.require(AclOperation::Alter, Resource::Cluster)?;
        let hold = &self.hold;
        let topic = WritableTxnMarkerTopic::default()
            .with_name(hold.topic.clone().into())
            .with_partition_indexes(vec![hold.partition]);
        let marker = WritableTxnMarker::default()
            .with_transaction_result(false)
            .with_producer_id(hold.producer_id)
            .with_producer_epoch(hold.producer_epoch)
            // The coordinator epoch is -1 until the producer's first transaction has ended.
            .with_coordinator_epoch(hold.coordinator_epoch.max(0))
            .with_topics(vec![topic]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let response = visit.send(&request, 1)?;
        for result in
            response.markers.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions)
        {
            let message =
                "The leader did not confirm the abort. Try again when the partition is in sync.";
            PageError::check(result.error_code, Some(message))?;
        }
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Transaction {
    /// `None` if the user may not describe it. It still proves that its partitions do not hang.
    pub id: Option<String>,
    pub producer_id: i64,
    /// Whether it commits or aborts, once that is decided.
    pub is_commit: Option<bool>,
    pub age_ms: i64,
    pub timeout_ms: i32,
    /// Those that the user may describe.
    pub partitions: Vec<TxnPartition>,
}

#[derive(Serialize, Deserialize)]
pub struct TxnPartition {
    pub topic: String,
    pub index: i32,
    /// Where it holds consumers back. The page fills this in from the holds.
    #[serde(skip)]
    pub first_offset: Option<i64>,
}

impl Transaction {
    fn new(visit: &Visit, id: &str, txn: &TxnDescription) -> Self {
        let may_describe = |resource| visit.allows(AclOperation::Describe, resource);
        let partitions =
            txn.partitions.iter().filter(|it| may_describe(Resource::Topic(&it.topic)));
        Self {
            id: may_describe(Resource::TransactionalId(id)).then(|| id.to_owned()),
            producer_id: txn.producer.id.0,
            is_commit: txn.state.prepared_result(),
            age_ms: visit.now_ms().saturating_sub(txn.start_ms),
            timeout_ms: txn.timeout_ms,
            partitions: Vec::from_iter(partitions.map(|it| TxnPartition {
                topic: it.topic.to_string(),
                index: it.partition,
                first_offset: None,
            })),
        }
    }
}

/// All open transactions of one partition of `__transaction_state`.
#[derive(Serialize, Deserialize)]
pub struct Shard {
    pub index: i32,
    pub transactions: Vec<Transaction>,
}

/// Asks for the shards that a broker leads. One that is not ready or does not fit is left out whole.
#[derive(Serialize, Deserialize)]
pub struct ShardsQuery;

impl Query for ShardsQuery {
    const NAME: &'static str = "transaction-shards";
    type Answer = Vec<Shard>;

    fn answer(&self, visit: &Visit) -> PageResult<Vec<Shard>> {
        let count = visit.image().topic(TXN_TOPIC).map_or(0, |it| it.partition_count());
        let lists = visit.wait(|broker| async move {
            let clock = &broker.env.clock;
            let deadline = clock.deadline_in(COORDINATOR_TIMEOUT);
            join_all(
                (0..count).map(|index| clock.timeout_at(deadline, broker.txns.list_open(index))),
            )
            .await
        })?;
        let mut room_bytes = ANSWER_BYTES_MAX;
        Ok(Vec::from_iter((0..).zip(lists).filter_map(|(index, list)| {
            let list = list??;
            let sizes = list.iter().map(|(id, txn)| {
                let partitions =
                    txn.partitions.iter().map(|it| size_of::<TxnPartition>() + it.topic.len());
                size_of::<Transaction>() + id.len() + partitions.sum::<usize>()
            });
            room_bytes = room_bytes.checked_sub(sizes.sum())?;
            let transactions = list.iter().map(|(id, txn)| Transaction::new(visit, id, txn));
            Some(Shard { index, transactions: transactions.collect() })
        })))
    }
}
