//! What a broker uploads when it stops.

use super::backup::setup;
use super::*;
use ottla_protocol::records::metadata::MetadataRecord;

impl TieredNode {
    /// Returns how many seconds that took.
    async fn finish_uploads(&self) -> u64 {
        let (clock, start) = (&self.node.env.clock, self.node.env.clock.now());
        self.node.replicas.reader.remote_storage().unwrap().finish_uploads().await;
        (clock.now() - start).as_secs()
    }
}

fn handover() -> MetadataRecord {
    let mut record = partition_record(1, 0, 2, &[1, 2]);
    if let MetadataRecord::Partition(it) = &mut record {
        (it.leader_epoch, it.partition_epoch) = (1, 1);
    }
    record
}

#[tokio::test(start_paused = true)]
async fn a_stop_uploads_the_rest_whatever_the_copy_lag_and_even_after_a_handover() {
    let mut lagging = TieredSetup::default();
    lagging.records.push(config_record("t", "local.retention.bytes", Some("-2")));
    lagging.records.push(config_record("t", "remote.copy.lag.ms", Some("9999999")));
    for (setup, is_handed_over) in
        [(setup("delete"), false), (setup("compact"), true), (lagging, true)]
    {
        let mut it = setup.start().await;
        it.begin_txn(1).await;
        it.begin_txn(2).await;
        it.node.apply(is_handed_over.then(handover));
        assert_eq!(it.in_bucket().await, 0..0);
        assert_eq!((it.finish_uploads().await, it.in_bucket().await), (0, 0..2));
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_partition_costs_a_stop_no_request() {
    let mut it = TieredNode::with_history().await;
    it.node.apply([handover()]);
    let before = it.store.counts().gets;
    it.finish_uploads().await;
    assert_eq!(it.store.counts().gets, before);
}

#[tokio::test(start_paused = true)]
async fn a_store_that_is_away_or_slow_delays_a_stop_by_a_bounded_time() {
    let slow = StoreFaults { latency_max: Duration::from_secs(3600), ..StoreFaults::default() };
    for faults in [StoreFaults { is_down: true, ..StoreFaults::default() }, slow] {
        let it = TieredNode::with_history().await;
        it.store.set_faults(faults);
        it.fill(1).await;
        assert!((1..=15).contains(&it.finish_uploads().await));
    }
}
