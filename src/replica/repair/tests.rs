//! The scan and the repair on a broker that leads `t-0`. The test plays the other replicas.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;

use super::{PATIENCE, RepairFetchCallback, ReplicaRecords};
use crate::error::ReplicaError;
use crate::fetch::FetchParams;
use crate::partition::FetchReader;
use crate::testing::{
    TestNode, batch, config_record, error_label, partition_change, partition_record, topic_record,
};
use ottla_base::common::Offset;

const SEGMENT: &str = "/data/t-0/00000000000000000000.log";
const SECOND: Duration = Duration::from_secs(1);

struct Leader {
    node: TestNode,
    intact: Bytes,
    /// What broker 3 has. Broker 2 never answers.
    copy: Arc<Mutex<Option<Bytes>>>,
}

impl Leader {
    /// Three records, of which the second is corrupt, and `committed` are committed.
    async fn new(replicas: &[i32], committed: Offset) -> Self {
        let mut node = TestNode::new();
        node.apply([topic_record(), partition_record(1, 0, 1, replicas)]);
        for _ in 0..3 {
            let params = node.produce_params(1, vec![(0, batch(&["v"]))]);
            node.replicas.writer.produce(params).await.wait().await;
        }
        for id in &replicas[1..] {
            let params = node.fetch_params(&[(0, committed, 1 << 20)]);
            let reader = node.follower_reader(*id);
            node.replicas.reader.fetch(FetchParams { reader, ..params }).await;
        }
        let intact = node.env.files.read(Path::new(SEGMENT)).unwrap();
        let mut flipped = intact.clone();
        flipped[intact.len() / 3 * 2 - 1] ^= 1;
        node.env.files.write(Path::new(SEGMENT), &flipped).unwrap();
        let leader = Self { node, intact: intact.into(), copy: Arc::default() };
        let (repairer, tasks) = (&leader.node.replicas.repairer, &leader.node.env.tasks);
        tasks.spawn_data(repairer.clone().run(leader.fetch_callback(committed)));
        tasks.spawn_data(repairer.clone().run_scan(1 << 20, 3_600 * SECOND));
        leader
    }

    fn fetch_callback(&self, high_watermark: Offset) -> RepairFetchCallback {
        let copy = self.copy.clone();
        Box::new(move |fetch| {
            let copy = copy.lock().unwrap().clone().filter(|_| fetch.replica.0 == 3);
            let batches = copy.map(|it| it.slice(it.len() / 3 * fetch.offset as usize..));
            Box::pin(async move {
                Some(ReplicaRecords { batches: batches?, high_watermark, ..Default::default() })
            })
        })
    }

    async fn read(&self, reader: FetchReader, offset: Offset) -> &'static str {
        let params = FetchParams { reader, ..self.node.fetch_params(&[(0, offset, 1 << 20)]) };
        let mut result = self.node.replicas.reader.fetch(params).await;
        self.node.replicas.reader.prepare_records(&mut result).await;
        match &result.partitions[0].result {
            Ok(read) if read.size_bytes() > 0 => "records",
            Ok(_) => "nothing",
            Err(ReplicaError::Corrupt) => "corrupt",
            Err(error) => error_label(error),
        }
    }

    async fn consume_after(&self, duration: Duration) -> &'static str {
        self.node.env.clock.sleep(duration).await;
        self.read(FetchReader::LeaderOnly, 1).await
    }

    fn is_leader(&self) -> bool {
        self.node.partition(0).repair_sources().is_leader
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_repairs_what_the_scan_finds_and_keeps_leading() {
    let leader = Leader::new(&[1, 2, 3], 3).await;
    let (node, metrics) = (&leader.node, &leader.node.metrics);
    node.env.clock.sleep(59 * SECOND).await;
    assert_eq!(metrics.log_scan_bytes.get(), 0, "a short-lived broker does not scan");

    assert_eq!(leader.consume_after(2 * SECOND).await, "not leader");
    assert_eq!(leader.consume_after(PATIENCE + 2 * SECOND).await, "corrupt");
    assert_eq!((metrics.corrupt_segments.get(), metrics.log_scan_percent.get()), (1, 100));

    *leader.copy.lock().unwrap() = Some(leader.intact.clone());
    assert_eq!(leader.consume_after(2 * SECOND).await, "records");
    assert_eq!(node.env.files.read(Path::new(SEGMENT)).unwrap(), leader.intact);
    assert_eq!((metrics.corrupt_segments.get(), metrics.repaired_segments.get()), (0, 1));
    assert_eq!(metrics.log_scan_bytes.get(), leader.intact.len() as u64);
    assert!(leader.is_leader());
}

#[tokio::test(start_paused = true)]
async fn a_sole_replica_reports_corruption_until_those_records_are_deleted() {
    let leader = Leader::new(&[1], 3).await;
    assert_eq!(leader.consume_after(61 * SECOND).await, "corrupt");
    assert_eq!(leader.node.metrics.corrupt_segments.get(), 1);
    leader.node.partition(0).with_log_mut(|log| log.advance_start_offset(2).unwrap());
    leader.node.env.clock.sleep(2 * SECOND).await;
    assert_eq!(leader.node.metrics.corrupt_segments.get(), 0);
    assert_eq!(leader.read(FetchReader::LeaderOnly, 2).await, "records");
}

#[tokio::test(start_paused = true)]
async fn a_segment_that_cannot_be_repaired_is_put_beyond_the_reach_of_a_recovery() {
    let leader = Leader::new(&[1], 3).await;
    leader.node.use_manual_flusher();
    assert_eq!(leader.consume_after(61 * SECOND).await, "corrupt");
    leader.node.run_flusher();
    let offsets = |log: &ottla_storage::Log| (log.active_base_offset(), log.recovery_point());
    assert_eq!(leader.node.partition(0).with_log(offsets).unwrap(), (3, 3));
}

#[tokio::test(start_paused = true)]
async fn a_leader_resigns_if_the_corrupt_record_can_never_be_committed() {
    let leader = Leader::new(&[1, 2, 3], 1).await;
    leader.node.env.clock.sleep(65 * SECOND).await;
    assert!(!leader.is_leader());
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_successor_lets_the_operator_delete_uncommitted_corrupt_records() {
    let mut leader = Leader::new(&[1, 2, 3], 1).await;
    let min_isr = config_record("t", "min.insync.replicas", Some("2"));
    leader.node.apply([min_isr, partition_change(1, 0, 1, Some(&[1]))]);
    assert!(leader.node.partition(0).delete_records(2).is_err());
    leader.node.env.clock.sleep(75 * SECOND).await;
    assert_eq!(leader.node.partition(0).delete_records(2).unwrap(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_replica_outside_the_isr_serves_a_repair() {
    let mut leader = Leader::new(&[1, 2, 3], 0).await;
    leader.node.apply([partition_change(1, 0, 2, Some(&[2]))]);
    assert_eq!(leader.read(FetchReader::Repair, 2).await, "records");
}
