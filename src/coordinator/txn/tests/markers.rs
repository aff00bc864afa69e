//! The coordinator over a journal in memory, and who sends the markers that it owes.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;

use super::super::*;
use super::bench::{ID, config};
use crate::common::{BrokerId, ProducerId, TopicPartition};
use crate::env::Env;
use crate::machine::testing::{MemoryJournal, on_virtual_time, simulated_env};
use crate::machine::{Journal, JournalError, Position};
use crate::metadata::{Image, MetadataDelta, MetadataSubscriber, TXN_TOPIC};
use crate::protocol::records::metadata::{PartitionRecord, TopicRecord};

/// Partitions that take markers, or do not.
#[derive(Default)]
struct FakeMarkerWriter {
    unavailable: Mutex<BTreeSet<TopicPartition>>,
    written: Mutex<Vec<TopicPartition>>,
}

impl MarkerWriter for FakeMarkerWriter {
    fn write(
        &self,
        markers: Arc<[TxnMarkers]>,
    ) -> Pin<Box<dyn Future<Output = PartitionsToRetry> + Send>> {
        let refuse = self.unavailable.lock().unwrap();
        let left = markers.iter().map(|one| {
            let (left, written): (Vec<_>, Vec<_>) =
                one.partitions.iter().cloned().partition(|partition| refuse.contains(partition));
            self.written.lock().unwrap().extend(written);
            left.into_iter().collect()
        });
        let left = left.collect();
        Box::pin(async { left })
    }
}

struct TxnCoordinatorFixture {
    env: Env,
    txns: TxnCoordinator,
    journal: Arc<MemoryJournal>,
    writer: Arc<FakeMarkerWriter>,
}

impl TxnCoordinatorFixture {
    /// `__transaction_state` with one partition, which is led here.
    async fn start() -> Self {
        let (env, journal) = (simulated_env(1), MemoryJournal::new());
        let (partitions, of_txns) = (Arc::<FakeMarkerWriter>::default(), journal.clone());
        let config = Arc::new(ArcSwap::from_pointee(config()));
        let journals = Box::new(move |_| Some(of_txns.clone() as Arc<dyn Journal>));
        let fresh: ProducerIdSource = Arc::new(|| Box::pin(async { Some(ProducerId(1_001)) }));
        let writer = partitions.clone();
        let txns = TxnCoordinator::new(env.clone(), BrokerId(1), config, journals, fresh, writer);
        let topic_id = uuid::Uuid::from_u128(1);
        let topic = TopicRecord { name: TXN_TOPIC.into(), topic_id };
        let partition = PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            directories: vec![uuid::Uuid::nil()],
            ..Default::default()
        };
        let mut image = Image::default();
        image.apply(&topic.into(), Position(0));
        image.apply(&partition.into(), Position(1));
        txns.on_metadata_update(&MetadataDelta::between(Arc::default(), Arc::new(image)));
        let cluster = Self { env, txns, journal, writer: partitions };
        cluster.advance_ms(1).await;
        cluster
    }

    async fn advance_ms(&self, ms: u64) {
        self.env.clock.sleep(Duration::from_millis(ms)).await;
    }

    async fn init(&self, id: &str) -> Result<ProducerIdAndEpoch, TxnCoordinatorError> {
        let (transactional_id, timeout_ms) = (id.into(), 60_000);
        let ask = InitProducerIdParams {
            transactional_id,
            timeout_ms,
            expected_producer: None,
            new_producer_id: None,
        };
        self.txns.init_producer_id(ask).await
    }

    async fn add(
        &self,
        owner: ProducerIdAndEpoch,
        partitions: &[i32],
    ) -> Result<(), TxnCoordinatorError> {
        let partitions = partitions.iter().map(|index| TopicPartition::new("t", *index));
        let (partitions, client) = (partitions.collect(), TransactionVersion::default());
        let ask = AddPartitionsParams {
            transactional_id: ID.into(),
            producer: owner,
            partitions,
            client_version: client,
        };
        self.txns.add_partitions(ask).await
    }

    async fn commit(
        &self,
        owner: ProducerIdAndEpoch,
    ) -> Result<Option<ProducerIdAndEpoch>, TxnCoordinatorError> {
        let (transactional_id, client) = (ID.into(), TransactionVersion::default());
        let ask = EndTxnParams {
            transactional_id,
            producer: owner,
            commit: true,
            client_version: client,
            new_producer_id: None,
        };
        self.txns.end_txn(ask).await
    }
}

/// Clients before KIP-890 keep their epoch: a second marker would end their next transaction.
#[test]
fn rebuilding_the_machine_does_not_duplicate_markers() {
    on_virtual_time(async {
        let cluster = TxnCoordinatorFixture::start().await;
        let me = cluster.init(ID).await.unwrap();
        cluster.add(me, &[0, 1]).await.unwrap();
        let slow = TopicPartition::new("t", 1);
        cluster.writer.unavailable.lock().unwrap().insert(slow.clone());
        cluster.commit(me).await.unwrap();
        cluster.advance_ms(50).await;
        cluster.journal.fail_next_append(JournalError::Storage("full".into()));
        assert_eq!(cluster.init("other").await, Err(RetriableTxnError::NotCoordinator.into()));
        cluster.advance_ms(120).await;
        cluster.writer.unavailable.lock().unwrap().clear();
        while cluster.add(me, &[1]).await.is_err() {
            cluster.advance_ms(1).await;
        }
        cluster.advance_ms(1_000).await;
        let written = cluster.writer.written.lock().unwrap().clone();
        assert_eq!(written.iter().filter(|partition| **partition == slow).count(), 1);
        cluster.txns.stop();
    });
}

/// Whoever sends the markers hands them on when the leadership does.
#[test]
fn markers_are_written_once_after_leadership_returns() {
    on_virtual_time(async {
        let cluster = TxnCoordinatorFixture::start().await;
        let me = cluster.init(ID).await.unwrap();
        cluster.add(me, &[0]).await.unwrap();
        let slow = TopicPartition::new("t", 0);
        cluster.writer.unavailable.lock().unwrap().insert(slow);
        cluster.commit(me).await.unwrap();
        for epoch in 2..6 {
            cluster.advance_ms(70).await;
            cluster.journal.resign(epoch * 2);
            cluster.advance_ms(70).await;
            cluster.journal.become_leader(epoch * 2 + 1);
        }
        cluster.writer.unavailable.lock().unwrap().clear();
        cluster.advance_ms(200).await;
        assert_eq!(cluster.add(me, &[0]).await, Ok(()));
        assert_eq!(cluster.writer.written.lock().unwrap().len(), 1);
        cluster.txns.stop();
    });
}
