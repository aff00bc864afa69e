//! Tests of marker delivery, with the coordinator running over an in-memory journal.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;

use super::super::*;
use super::fixture::{ID, config};
use ottla_base::common::{BrokerId, ProducerId, TopicPartition};
use ottla_base::env::Env;
use ottla_base::machine::testing::{MemoryJournal, on_virtual_time, simulated_env};
use ottla_base::machine::{Journal, JournalError, Position};
use ottla_metadata::{Image, MetadataDelta, MetadataSubscriber, TXN_TOPIC};
use ottla_protocol::records::metadata::{PartitionRecord, TopicRecord};

/// Records the markers written, and fails those for the `unavailable` partitions.
#[derive(Default)]
struct FakeMarkerWriter {
    unavailable: Mutex<BTreeSet<TopicPartition>>,
    written: Mutex<Vec<TopicPartition>>,
}

/// The partition whose leader is another broker that never responds.
const SILENT_PARTITION: i32 = 9;

impl MarkerWriter for FakeMarkerWriter {
    fn is_local(&self, markers: &TxnMarkers, _: &Image) -> bool {
        !markers.partitions.contains(&TopicPartition::new("t", SILENT_PARTITION))
    }

    fn flush_state(&self, _: i32, _: &imbl::OrdSet<TopicPartition>) -> Option<StateFlush> {
        None
    }

    fn write(
        &self,
        markers: Arc<[TxnMarkers]>,
        image: Arc<Image>,
    ) -> Pin<Box<dyn Future<Output = Vec<MarkerResult>> + Send>> {
        if !markers.iter().all(|txn| self.is_local(txn, &image)) {
            return Box::pin(std::future::pending());
        }
        let unavailable = self.unavailable.lock().unwrap();
        let remaining = markers.iter().map(|txn| {
            let (remaining, written): (Vec<_>, Vec<_>) = txn
                .partitions
                .iter()
                .cloned()
                .partition(|partition| unavailable.contains(partition));
            let marker_ends = written.iter().map(|it| ottla_protocol::records::txn::MarkerEnd {
                topic: it.topic.clone(),
                partition: it.partition,
                end_offset: 1,
            });
            let marker_ends = marker_ends.collect();
            self.written.lock().unwrap().extend(written);
            MarkerResult { to_retry: remaining.into_iter().collect(), marker_ends }
        });
        let remaining = remaining.collect();
        Box::pin(async { remaining })
    }
}

struct TxnCoordinatorFixture {
    env: Env,
    txns: TxnCoordinator,
    journal: Arc<MemoryJournal>,
    writer: Arc<FakeMarkerWriter>,
}

impl TxnCoordinatorFixture {
    /// Starts a coordinator that leads the only partition of `__transaction_state`.
    async fn start() -> Self {
        let env = simulated_env(1);
        let journal = MemoryJournal::new();
        let fake_writer = Arc::<FakeMarkerWriter>::default();
        let shard_journal = journal.clone();
        let config = Arc::new(ArcSwap::from_pointee(config()));
        let journals = Box::new(move |_| Some(shard_journal.clone() as Arc<dyn Journal>));
        let producer_ids: ProducerIdSource =
            Arc::new(|| Box::pin(async { Some(ProducerId(1_001)) }));
        let writer = fake_writer.clone();
        let txns =
            TxnCoordinator::new(env.clone(), BrokerId(1), config, journals, producer_ids, writer);
        let topic_id = uuid::Uuid::from_u128(1);
        let topic = TopicRecord { name: TXN_TOPIC.into(), topic_id, ..Default::default() };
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
        let fixture = Self { env, txns, journal, writer: fake_writer };
        fixture.advance_ms(1).await;
        fixture
    }

    async fn advance_ms(&self, ms: u64) {
        self.env.clock.sleep(Duration::from_millis(ms)).await;
    }

    async fn init(&self, id: &str) -> Result<ProducerIdAndEpoch, TxnCoordinatorError> {
        let transactional_id = id.into();
        let timeout_ms = 60_000;
        let request = InitProducerIdParams {
            outdated_producer: None,
            transactional_id,
            timeout_ms,
            expected_producer: None,
            new_producer_id: None,
        };
        self.txns.init_producer_id(request).await
    }

    async fn add(
        &self,
        producer: ProducerIdAndEpoch,
        partitions: &[i32],
    ) -> Result<(), TxnCoordinatorError> {
        let partitions = partitions.iter().map(|index| TopicPartition::new("t", *index));
        let partitions = partitions.collect();
        let client_version = TransactionVersion::default();
        let request = AddPartitionsParams {
            transactional_id: ID.into(),
            producer,
            partitions,
            client_version,
        };
        self.txns.add_partitions(request).await
    }

    async fn commit(
        &self,
        producer: ProducerIdAndEpoch,
    ) -> Result<Option<ProducerIdAndEpoch>, TxnCoordinatorError> {
        let transactional_id = ID.into();
        let client_version = TransactionVersion::default();
        let request = EndTxnParams {
            transactional_id,
            producer,
            commit: true,
            client_version,
            new_producer_id: None,
        };
        self.txns.end_txn(request).await
    }
}

/// Clients before KIP-890 keep their epoch: a second marker would end their next transaction.
#[test]
fn rebuilding_the_machine_does_not_duplicate_markers() {
    on_virtual_time(async {
        let fixture = TxnCoordinatorFixture::start().await;
        let producer = fixture.init(ID).await.unwrap();
        fixture.add(producer, &[0, 1]).await.unwrap();
        let slow = TopicPartition::new("t", 1);
        fixture.writer.unavailable.lock().unwrap().insert(slow.clone());
        fixture.commit(producer).await.unwrap();
        fixture.advance_ms(50).await;
        fixture.journal.fail_next_append(JournalError::Storage("full".into()));
        assert_eq!(fixture.init("other").await, Err(RetriableTxnError::NotCoordinator.into()));
        fixture.advance_ms(120).await;
        fixture.writer.unavailable.lock().unwrap().clear();
        while fixture.add(producer, &[1]).await.is_err() {
            fixture.advance_ms(1).await;
        }
        fixture.advance_ms(1_000).await;
        let written = fixture.writer.written.lock().unwrap().clone();
        assert_eq!(written.iter().filter(|partition| **partition == slow).count(), 1);
        fixture.txns.stop();
    });
}

/// The sender stops when leadership is lost, and the next leader takes over.
#[test]
fn markers_are_written_once_after_leadership_returns() {
    on_virtual_time(async {
        let fixture = TxnCoordinatorFixture::start().await;
        let producer = fixture.init(ID).await.unwrap();
        fixture.add(producer, &[0]).await.unwrap();
        let slow = TopicPartition::new("t", 0);
        fixture.writer.unavailable.lock().unwrap().insert(slow);
        fixture.commit(producer).await.unwrap();
        for epoch in 2..6 {
            fixture.advance_ms(70).await;
            fixture.journal.resign(epoch * 2);
            fixture.advance_ms(70).await;
            fixture.journal.become_leader(epoch * 2 + 1);
        }
        fixture.writer.unavailable.lock().unwrap().clear();
        fixture.advance_ms(200).await;
        assert_eq!(fixture.add(producer, &[0]).await, Ok(()));
        assert_eq!(fixture.writer.written.lock().unwrap().len(), 1);
        fixture.txns.stop();
    });
}

#[test]
fn a_silent_broker_holds_up_only_the_transactions_that_need_it() {
    on_virtual_time(async {
        let fixture = TxnCoordinatorFixture::start().await;
        let client_version = TransactionVersion::default();
        for (id, partition) in [("a", 0), ("b", SILENT_PARTITION), ("c", 1)] {
            let producer = fixture.init(id).await.unwrap();
            let partitions = [TopicPartition::new("t", partition)].into_iter().collect();
            let transactional_id = id.into();
            let add =
                AddPartitionsParams { transactional_id, producer, partitions, client_version };
            fixture.txns.add_partitions(add).await.unwrap();
            let commit = EndTxnParams {
                transactional_id: id.into(),
                producer,
                commit: true,
                client_version,
                new_producer_id: None,
            };
            fixture.txns.end_txn(commit).await.unwrap();
        }
        fixture.advance_ms(1).await;
        use TxnState::{CompleteCommit, PrepareCommit};
        for (id, state) in [("a", CompleteCommit), ("b", PrepareCommit), ("c", CompleteCommit)] {
            assert_eq!(fixture.txns.describe(&id.into()).await.unwrap().state, state, "{id}");
        }
        fixture.txns.stop();
    });
}
