//! Tests of one broker's tiered replicas, on a simulated store and paused time.

mod backup;
mod compare;
mod damage;
mod epoch_gap;
mod mirror;
mod points;
mod reads;
mod refill;
mod shutdown;
mod sweep;
mod transactions;
mod uploads;

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;

use super::job::{Job, Urgency};
use crate::testing::*;
use crate::{FetchParams, IsolationLevel};
use ottla_base::common::{Offset, ProducerEpoch, ProducerId, TxnEnd};
use ottla_base::env::Files;
use ottla_protocol::batch::{BatchBuilder, BatchProducer, batches};
use ottla_protocol::wire::ResponseRecords;
use ottla_remote::{Manifest, StoreFaults};

const DAY_MS: i64 = 86_400_000;

/// Three of these fill a segment.
fn record_at(timestamp: i64) -> Bytes {
    timestamped_batch(&[(timestamp, &"v".repeat(1000))])
}

fn edit(files: &Files, path: &str, change: impl FnOnce(&mut Vec<u8>)) {
    let mut content = files.read(Path::new(path)).unwrap();
    change(&mut content);
    files.write(Path::new(path), &content).unwrap();
}

fn shorten_segment(offset: Offset, kept_bytes: usize) -> impl FnOnce(&Files) {
    move |files| edit(files, &format!("/data/t-0/{offset:020}.log"), |log| log.truncate(kept_bytes))
}

impl TieredNode {
    async fn begin_txn(&self, producer_id: i64) {
        self.write_in_txn(producer_id, 0).await;
    }

    async fn write_in_txn(&self, producer_id: i64, base_sequence: i32) {
        let (id, epoch) = (ProducerId(producer_id), ProducerEpoch(0));
        let producer = BatchProducer { id, epoch, base_sequence, transactional: true };
        let mut builder = BatchBuilder::new(0).producer(producer);
        builder.push(NOW_MS, Some(b"t"), Some(&[0; 1000]), &[]);
        self.node.append(builder.build()).await;
    }

    async fn abort_txn(&self, producer_id: i64) {
        self.end_txn(producer_id, false).await;
    }

    async fn commit_txn(&self, producer_id: i64) {
        self.end_txn(producer_id, true).await;
    }

    async fn end_txn(&self, producer_id: i64, commit: bool) {
        let end = TxnEnd {
            producer_id: ProducerId(producer_id),
            producer_epoch: ProducerEpoch(0),
            commit,
            coordinator_epoch: 0,
            transaction_version: 0,
            expected_last_offset: None,
        };
        let markers = vec![(Ok(self.node.partition(0)), end)];
        self.node.replicas.writer.write_markers(markers, Duration::ZERO).await;
    }

    /// Leaves the bucket as one of format 1 is, which ends at the last stable offset. The store is down
    /// before and afterwards, so that nothing else is uploaded.
    async fn upload_stable_records(&self) {
        let storage = self.node.replicas.reader.remote.get().unwrap();
        let log = storage.log_of(&self.node.partition(0)).unwrap();
        let _turn = log.turn.lock().await;
        self.set_down(false);
        let job = Job { storage, log: &log, urgency: Urgency::Routine };
        let stable_offset = storage.with_log(&log, |_, offset| Ok(offset)).await.unwrap();
        let generation = storage.ownership.check().await.unwrap();
        let mut change = job.begin_change(generation).await.unwrap();
        job.flush_for_upload(&change, stable_offset).await.unwrap();
        while change.manifest().end_offset < stable_offset {
            job.upload_chunk(&mut change, stable_offset).await.unwrap();
        }
        change.commit().await.unwrap();
        self.set_down(true);
    }

    /// The bucket has 20 records, of which the last two are local too.
    async fn with_history() -> Self {
        let it = TieredSetup::default().start().await;
        it.fill(20).await;
        assert_eq!(it.settle().await, [0, 18, 20]);
        it
    }

    async fn fill(&self, count: usize) {
        for _ in 0..count {
            self.node.append(record_at(NOW_MS)).await;
        }
    }

    fn configure(&mut self, key: &str, value: &str) {
        self.node.apply([config_record("t", key, Some(value))]);
    }

    fn set_down(&self, is_down: bool) {
        self.store.set_faults(StoreFaults { is_down, ..StoreFaults::default() });
    }

    fn keys(&self, suffix: &str) -> Vec<String> {
        self.store.objects().into_keys().filter(|key| key.ends_with(suffix)).collect()
    }

    fn lose_first(&self, suffix: &str) {
        let key = &self.keys(suffix)[0];
        self.store.with_objects(|all| all.remove(key));
    }

    async fn manifest(&self) -> Manifest {
        let bucket = &self.node.replicas.reader.remote_storage().unwrap().bucket;
        bucket.partition(self.node.partition(0).topic_id, 0).manifest().await.unwrap()
    }

    async fn in_bucket(&self) -> Range<Offset> {
        let Manifest { start_offset, end_offset, .. } = self.manifest().await;
        start_offset..end_offset
    }

    async fn expire(&self, ahead_ms: i64) -> [Offset; 3] {
        self.node.replicas.housekeeper.sweep_ahead(ahead_ms);
        self.settle().await
    }

    /// Fetches partition `i` from `offsets[i]` on.
    fn params(&self, offsets: &[Offset]) -> FetchParams {
        let wanted = (0..).zip(offsets).map(|(index, offset)| (index, *offset, 32 << 10));
        let params = self.node.fetch_params(&Vec::from_iter(wanted));
        FetchParams { isolation: IsolationLevel::ReadCommitted, ..params }
    }

    /// Reads each partition up to `end` without a gap, or returns the first error.
    async fn consume(&self, offsets: &mut [Offset], end: Offset) -> Result<(), &'static str> {
        let (reader, clock) = (&self.node.replicas.reader, &self.node.env.clock);
        let deadline = clock.deadline_in(Duration::from_secs(600));
        while offsets.iter().any(|offset| *offset < end) {
            assert!(clock.now() < deadline, "stuck at {offsets:?}");
            let mut result = reader.fetch(self.params(offsets)).await;
            for (index, records) in
                reader.prepare_records(&mut result).await.into_iter().enumerate()
            {
                let read = match result.partitions[index].result.as_ref().map_err(error_label) {
                    // The chunk was displaced during the fetch, and a client asks again.
                    Err("full") => continue,
                    read => read?,
                };
                let bytes = match records {
                    ResponseRecords::InMemory(bytes) => bytes,
                    ResponseRecords::InFile(_) => read.slices.as_ref().unwrap().read().unwrap(),
                };
                for (header, _) in batches(&bytes).flatten() {
                    assert_eq!(header.base_offset, offsets[index]);
                    offsets[index] = header.next_offset();
                }
            }
        }
        Ok(())
    }
}
