//! What a replica knows of its log for an election, and keeps of it across restarts.

use uuid::Uuid;

use super::tests::{
    UNCHANGED, fetch_as, follower_params, node, node_with, position, proposal, replicate, stored,
    truncate,
};
use crate::CompactedAgainst;
use crate::partition::{LeaderRecords, Truncation};
use crate::testing::{
    TestNode, batch, config_record, partition_change, partition_record, topic_record,
};
use ottla_base::common::{LeaderEpoch, TopicId};
use ottla_base::env::{Files, Tasks, Workers};
use ottla_config::TopicConfig;
use ottla_metadata::REPLICATION_FEATURE;
use ottla_protocol::records::metadata::{
    FeatureLevelRecord, MetadataRecord, PartitionMirror, PartitionRecord, RegisterBrokerRecord,
    RemoteStateRecord,
};

const NO_LEADER: i32 = -1;

/// A follower in epoch 2, with two records of epoch 0 and two of epoch 2, all committed.
fn follower() -> TestNode {
    let mut node = node(2, &[1, 2], &[]);
    node.apply([partition_change(1, 0, 3, None), partition_change(1, 0, 2, None)]);
    replicate(&node, position(&node), &[stored(0, 0), stored(1, 0), stored(2, 2), stored(3, 2)], 4);
    node
}

fn emptied_follower() -> TestNode {
    let node = follower();
    let records = LeaderRecords {
        batches: &bytes::Bytes::new(),
        high_watermark: 4,
        start_offset: 4,
        gaps: CompactedAgainst::NONE.into(),
    };
    assert!(node.replicas.follower.append(&node.partition(0), &mut position(&node), &records));
    node
}

#[tokio::test(start_paused = true)]
async fn a_log_is_reported_while_its_partition_has_no_leader() {
    let mut node = follower();
    assert_eq!(node.partition(0).log_report(), None);
    node.apply([partition_change(1, 0, NO_LEADER, Some(&[]))]);
    let report = node.partition(0).log_report().unwrap();
    assert_eq!(report.last_epochs, [(LeaderEpoch(2), 4), (LeaderEpoch(0), 2)]);
    assert_eq!((report.leader_epoch, report.high_watermark), (LeaderEpoch(3), 4));
}

#[tokio::test(start_paused = true)]
async fn a_log_that_a_power_loss_has_shortened_reports_what_was_committed() {
    let node = follower();
    node.replicas.log_dirs.write_checkpoints();
    let files = node.stop().await;
    files.write("/data/t-0/00000000000000000000.log".as_ref(), &stored(0, 0)).unwrap();
    let report = node_with(files, NO_LEADER, &[], &[]).partition(0).log_report().unwrap();
    assert_eq!((report.end_offset, report.high_watermark, report.is_damaged), (1, 4, false));
}

#[tokio::test(start_paused = true)]
async fn the_records_after_a_cut_of_committed_ones_are_not_committed_by_a_restart() {
    let node = follower();
    truncate(&node, position(&node), Truncation::DivergedAt(2)).await;
    replicate(&node, position(&node), &[stored(2, 2), stored(3, 2)], 2);
    let node = node_with(node.stop().await, 2, &[2], &[]);
    assert_eq!(node.partition(0).snapshot().unwrap().high_watermark, 2);
}

#[tokio::test(start_paused = true)]
async fn a_replica_does_not_lead_in_an_epoch_that_its_log_is_past() {
    let mut node = node_with(follower().stop().await, 1, &[1], &[]);
    assert!(!node.partition(0).snapshot().unwrap().is_leader);
    assert!(node.partition(0).log_report().unwrap().is_ahead_of_metadata());
    node.apply([1, 1, 1].map(|leader| partition_change(1, 0, leader, None)));
    assert!(node.partition(0).snapshot().unwrap().is_leader);
}

#[tokio::test(start_paused = true)]
async fn the_log_of_a_partition_that_its_topic_has_lost_becomes_a_stray() {
    let files = follower().stop().await;
    files.rename("/data/t-0".as_ref(), "/data/t-1".as_ref()).unwrap();
    let files = node_with(files, 2, &[2], &[]).stop().await;
    let mut entries = files.list("/data".as_ref()).unwrap();
    entries.retain(|entry| entry.name.starts_with("t-1"));
    assert!(matches!(&entries[..], [entry] if entry.name.ends_with("-stray")));
}

/// Starts `node` with a log whose partition has no leader, and is assigned to other brokers.
fn keep_for_election(mut node: TestNode) -> TestNode {
    node.apply([topic_record(), partition_record(1, 0, NO_LEADER, &[2, 3])]);
    assert!(is_kept(&node));
    node
}

fn is_kept(node: &TestNode) -> bool {
    node.env.files.list("/data/t-0".as_ref()).is_ok()
}

#[tokio::test(start_paused = true)]
async fn a_log_that_was_kept_for_an_election_does_not_outlive_its_topic() {
    let mut node = keep_for_election(TestNode::with_files(follower().stop().await));
    node.delete_topic(1);
    // Under `--test`, a topic gets its id back.
    node.create_topic("t", 1, 1, &[]);
    assert_eq!(node.partition(0).snapshot().unwrap().end_offset, 0);
}

#[tokio::test(start_paused = true)]
async fn a_log_that_was_kept_for_an_election_becomes_a_stray_when_another_wins() {
    for is_offline in [false, true] {
        let mut node = keep_for_election(TestNode::with_files(follower().stop().await));
        if is_offline {
            node.replicas.log_dirs.take_offline(0, "a test");
        }
        node.apply([partition_change(1, 0, 2, None)]);
        assert_eq!(is_kept(&node), is_offline);
    }
}

#[tokio::test]
async fn the_end_of_an_election_does_not_wait_for_a_stalled_disk() {
    let tasks = Tasks::current().with_workers(Some(Workers::new(2)));
    let files = follower().stop().await;
    let node = TestNode::with_tasks(files, &["/data"], &[], &Default::default(), tasks);
    let mut node = keep_for_election(node);
    let (_release, hang) = std::sync::mpsc::channel::<()>();
    node.replicas.log_dirs.disks.get(0).set_stalled(true);
    node.replicas.log_dirs.run_job(0, move |_| hang.recv().is_ok());
    node.apply([partition_change(1, 0, 2, None)]);
    assert!(is_kept(&node));
}

/// A running node with a log of `t-1`, to which a restore has so far given only `t-0`.
async fn with_first_partition_restored() -> TestNode {
    let files = follower().stop().await;
    files.rename("/data/t-0".as_ref(), "/data/t-1".as_ref()).unwrap();
    let mut node = TestNode::with_files(files);
    node.create_topic("other", 9, 1, &[]);
    node.apply([topic_record(), partition_record(1, 0, NO_LEADER, &[1])]);
    node
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_is_restored_in_two_steps_keeps_its_logs() {
    let mut node = with_first_partition_restored().await;
    let mut restored = partition_record(1, 1, NO_LEADER, &[1]);
    if let MetadataRecord::Partition(it) = &mut restored {
        it.restore_point.push(Default::default());
    }
    node.apply([restored]);
    assert_eq!(node.partition(1).snapshot().unwrap().end_offset, 4);
}

#[tokio::test(start_paused = true)]
async fn a_new_partition_does_not_adopt_the_log_of_one_that_a_restore_has_lost() {
    let mut node = with_first_partition_restored().await;
    node.apply([partition_record(1, 1, 1, &[1]), partition_change(1, 1, UNCHANGED, Some(&[1]))]);
    let replica = node.partition(1).snapshot().unwrap();
    assert_eq!((replica.end_offset, replica.is_leader), (0, true));
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_has_missed_a_restore_does_not_adopt_its_log_for_a_partition_added_since() {
    for (first_epoch, end_offset) in [(1_000, 0), (2, 4)] {
        let mut node = TestNode::with_files(with_first_partition_restored().await.stop().await);
        let mut added = partition_record(1, 1, 1, &[1]);
        if let MetadataRecord::Partition(it) = &mut added {
            (it.first_epoch, it.leader_epoch) = (first_epoch, 1_000);
        }
        node.apply([topic_record(), partition_record(1, 0, 1, &[1]), added]);
        assert_eq!(node.partition(1).snapshot().unwrap().end_offset, end_offset);
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_a_restore_has_left_over_is_not_there_for_a_later_start() {
    let mut node = with_first_partition_restored().await;
    node.apply([RemoteStateRecord { generation: 2, ..Default::default() }.into()]);
    let mut node = TestNode::with_files(node.stop().await);
    node.create_topic("t", 1, 2, &[]);
    assert_eq!(node.partition(1).snapshot().unwrap().end_offset, 0);
}

#[tokio::test(start_paused = true)]
async fn a_cut_takes_the_gap_before_its_batch_wherever_it_falls_in_that() {
    for offset in [5, 6] {
        let node = node(2, &[1, 2], &[]);
        let mut wide = batch(&["a", "b", "c"]).to_vec();
        wide[..8].copy_from_slice(&5_i64.to_be_bytes());
        wide[12..16].copy_from_slice(&0_i32.to_be_bytes());
        assert!(replicate(&node, position(&node), &[stored(0, 0), wide.into()], 0));
        truncate(&node, position(&node), Truncation::DivergedAt(offset)).await;
        let snapshot = node.partition(0).snapshot().unwrap();
        assert_eq!((snapshot.end_offset, snapshot.is_damaged), (1, true));
    }
}

#[tokio::test(start_paused = true)]
async fn an_emptied_log_keeps_its_last_epoch_across_restarts() {
    let mut node = emptied_follower();
    node.replicas.housekeeper.delete_old_segments(0, 0, std::time::Duration::MAX);
    for is_clean in [true, false, true] {
        assert_eq!(position(&node).last_epoch, Some(LeaderEpoch(2)));
        if is_clean {
            node.replicas.lifecycle.close(7).unwrap();
        }
        node = node_with(node.stop().await, 2, &[2], &[]);
    }
    assert_eq!(node.partition(0).snapshot().unwrap().start_offset, 4);
}

#[tokio::test(start_paused = true)]
async fn a_log_that_diverges_among_its_deleted_records_starts_anew() {
    for (epoch, end_offset) in [(0, 1), (1, 9), (2, 3)] {
        let node = emptied_follower();
        node.replicas.log_dirs.write_checkpoints();
        let diverged = Truncation::Diverged { epoch: LeaderEpoch(epoch), end_offset };
        truncate(&node, position(&node), diverged).await;
        let snapshot = node.partition(0).snapshot().unwrap();
        assert_eq!((snapshot.end_offset, snapshot.is_damaged), (0, true));
        assert_eq!(position(&node_with(node.stop().await, 2, &[2], &[])).end_offset, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_stored_as_flushed_only_while_all_its_records_are() {
    let mut node = node_with(Files::Sim(Default::default()), 2, &[1, 2], &[]);
    node.use_manual_flusher();
    let is_listed = |node: &TestNode| {
        node.replicas.lifecycle.store_flushed_topics();
        let stored =
            node.replicas.log_dirs.opened()[0].storage().read_registration().unwrap().unwrap();
        assert_eq!(stored.broker_epoch, 7);
        stored.flushed_topics.contains(&TopicId(Uuid::from_u128(1)))
    };
    replicate(&node, position(&node), &[stored(0, 0)], 1);
    node.apply([
        RegisterBrokerRecord { broker_id: 1, broker_epoch: 7, ..Default::default() }.into(),
        FeatureLevelRecord { name: REPLICATION_FEATURE.into(), feature_level: 1 }.into(),
        config_record("t", "flush.messages", Some("1")),
    ]);
    assert!(!is_listed(&node));
    node.run_flusher();
    assert!(is_listed(&node));
    node.apply([config_record("t", "flush.messages", None)]);
    assert!(!is_listed(&node));
}

#[tokio::test(start_paused = true)]
async fn nobody_becomes_electable_at_a_high_watermark_that_stands_still() {
    let node = node(1, &[1], &[("min.insync.replicas", "2")]);
    let params = node.produce_params(1, vec![(0, batch(&["acknowledged"]))]);
    node.replicas.writer.produce(params).await.wait().await;
    for offset in [0, 1] {
        fetch_as(&node, 2, offset).await;
        assert_eq!(proposal(&node).is_some(), offset == 1);
    }
}

/// Such a replica has skipped to its source's start alone, or has deleted records that the leader has
/// replaced since. It must fetch all that the leader has.
#[tokio::test(start_paused = true)]
async fn an_empty_log_that_begins_at_the_leaders_end_has_not_caught_up() {
    for mirror in [vec![PartitionMirror { opening_epoch: 1, ..Default::default() }], Vec::new()] {
        let mut node = node(2, &[1, 2], &[]);
        replicate(&node, position(&node), &[stored(0, 0)], 1);
        let MetadataRecord::Partition(leading) = partition_record(1, 0, 1, &[1, 2, 3]) else {
            panic!()
        };
        let leading = PartitionRecord {
            isr: vec![1],
            leader_epoch: 1,
            partition_epoch: 9,
            mirror,
            ..leading
        };
        node.apply(vec![leading.into()]);
        for start_offset in [1, 0] {
            let mut params = follower_params(&node, 2, 1);
            params.partitions[0].log_start_offset = start_offset;
            let read =
                node.replicas.reader.fetch(params).await.partitions.remove(0).result.unwrap();
            assert_eq!(read.diverging_epoch.is_some(), start_offset == 1);
            assert_eq!(proposal(&node).is_some(), start_offset == 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_of_an_uploaded_topic_flushes_when_the_uploaders_copy_may_be_gone() {
    let removal = || {
        let mut record = partition_change(1, 0, UNCHANGED, None);
        if let MetadataRecord::PartitionChange(it) = &mut record {
            it.replicas = Some(vec![1, 2]);
        }
        record
    };
    let isr = |isr: &[i32]| partition_change(1, 0, UNCHANGED, Some(isr));
    for (is_tiered, change, durable_end) in [
        ("true", isr(&[1, 2]), 1),
        ("true", removal(), 1),
        ("true", isr(&[2, 3]), 0),
        ("false", isr(&[1, 2]), 0),
    ] {
        let mut node = node(2, &[2], &[]);
        let defaults = TopicConfig { has_remote_store: true, ..TopicConfig::default() };
        node.replicas.lifecycle.set_topic_defaults(defaults);
        node.apply([config_record("t", "remote.storage.enable", Some(is_tiered))]);
        node.use_manual_flusher();
        replicate(&node, position(&node), &[stored(0, 0)], 1);
        node.apply([change]);
        node.run_flusher();
        assert_eq!(node.partition(0).with_log(|it| it.durable_until()).unwrap(), durable_end);
    }
}
