//! Tests that no replica and no copy of a log misses a tombstone or a marker.

use super::*;
use crate::fetch::FetchParams;
use crate::partition::FutureLogRead;
use crate::testing::*;
use crate::{
    CompactedAgainst, FollowerStep, LeaderRecords, PendingTruncation, SourceGaps, Truncation,
};
use ottla_base::common::{EpochStarts, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TxnEnd};
use ottla_base::env::Files;
use ottla_protocol::batch::{BatchBuilder, BatchProducer, batches, records};
use ottla_protocol::records::metadata::{MetadataRecord, PartitionMirror};

const UNCHANGED: i32 = -2;
/// What the leader says with any gap.
const LEADER_RELIES_UNTIL: Offset = 7;
const DIRS: [&str; 2] = ["/a", "/b"];

/// Broker 1 with a replica of the compacted partition `t-0`, whose replicas are 1, 2 and 3.
fn start(files: Files, dirs: &[&str], leader: i32, isr: &[i32]) -> TestNode {
    let mut node = TestNode::with_dirs(files, dirs);
    node.apply([
        topic_record(),
        config_record("t", "cleanup.policy", Some("compact")),
        config_record("t", "delete.retention.ms", Some("0")),
        config_record("t", "min.cleanable.dirty.ratio", Some("0")),
        partition_record(1, 0, 2, &[1, 2, 3]),
        partition_change(1, 0, leader, Some(isr)),
    ]);
    node
}

fn start_empty(leader: i32, isr: &[i32]) -> TestNode {
    start(Files::Sim(Default::default()), &DIRS, leader, isr)
}

/// Commits a batch of one record, as a follower of broker 2.
fn replicate_batch(node: &TestNode, batch_at: impl FnOnce(Offset) -> BatchBuilder) {
    let end_offset = node.partition(0).with_log(|log| log.end_offset()).unwrap();
    replicate_with_high_watermark(node, end_offset + 1, batch_at);
}

fn replicate_with_high_watermark(
    node: &TestNode,
    high_watermark: Offset,
    batch_at: impl FnOnce(Offset) -> BatchBuilder,
) {
    let partition = node.partition(0);
    let FollowerStep::Fetch { position, .. } = node.replicas.follower.next_step(&partition) else {
        panic!("the replica does not follow")
    };
    let builder = batch_at(position.end_offset).leader_epoch(LeaderEpoch(0));
    let batches = &builder.build();
    let compacted_against =
        CompactedAgainst { until: LEADER_RELIES_UNTIL, epoch: Some(LeaderEpoch(0)) };
    let records =
        LeaderRecords { batches, high_watermark, start_offset: 0, gaps: compacted_against.into() };
    assert!(node.replicas.follower.append(&partition, &mut { position }, &records));
}

fn record(offset: Offset, key: &str, value: Option<&str>) -> BatchBuilder {
    let mut builder = BatchBuilder::new(offset);
    builder.push(NOW_MS, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    builder
}

/// Commits a record, and then seals and flushes its segment.
fn replicate(node: &TestNode, key: &str, value: Option<&str>) {
    replicate_batch(node, |offset| record(offset, key, value));
    node.partition(0).with_log_mut(|log| log.roll(NOW_MS).and_then(|()| log.flush()).unwrap());
}

/// Runs the two passes after which a tombstone has expired.
fn compact(node: &TestNode) {
    let cleaner = node.manual_cleaner();
    for _ in 0..2 {
        replicate(node, "filler", Some("v"));
        assert!(cleaner.clean_filthiest(0));
    }
}

/// The offsets of the records with the key `k`.
fn offsets_of_key(node: &TestNode) -> Vec<Offset> {
    let read = |log: &ottla_storage::Log| {
        let (mut offsets, mut next) = (Vec::new(), log.start_offset());
        while next < log.end_offset() {
            let bytes = log.read(next, log.end_offset(), 1 << 20, true).unwrap().read().unwrap();
            for (header, batch) in batches(&bytes).map(Result::unwrap) {
                next = header.next_offset();
                let all = records(&batch).map(Result::unwrap);
                offsets
                    .extend(all.filter(|it| it.key.as_deref() == Some(b"k")).map(|it| it.offset));
            }
        }
        offsets
    };
    node.partition(0).with_log(read).unwrap()
}

async fn purge_told_to_follower(node: &TestNode, offset: Offset) -> Offset {
    let params = node.fetch_params(&[(0, offset, 1 << 20)]);
    let params = FetchParams { reader: node.follower_reader(3), ..params };
    node.replicas
        .reader
        .fetch(params)
        .await
        .partitions
        .remove(0)
        .result
        .unwrap()
        .compaction
        .map_or(0, |it| it.purged_below)
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_stays_until_all_replicas_are_in_sync_and_its_purge_outlasts_a_crash() {
    let mut node = start_empty(2, &[1, 2]);
    replicate(&node, "k", Some("v"));
    replicate(&node, "k", None);
    compact(&node);
    assert_eq!(offsets_of_key(&node), [1]);
    node.apply([partition_change(1, 0, UNCHANGED, Some(&[1, 2, 3]))]);
    compact(&node);
    assert_eq!(offsets_of_key(&node), [1]);
    tokio::time::advance(Duration::from_secs(5)).await;
    compact(&node);
    assert!(offsets_of_key(&node).is_empty());

    let node = start(node.stop().await, &DIRS, 1, &[1, 2]);
    assert_eq!(purge_told_to_follower(&node, 1).await, 2);
    assert_eq!(purge_told_to_follower(&node, 2).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_pass_purges_nothing_after_a_replica_has_left_the_isr() {
    struct ShrinkingIsr(TestNode);
    impl ottla_storage::CleanerHooks for ShrinkingIsr {
        fn should_continue(&mut self, _: u64) -> bool {
            true
        }

        fn swap_in(&mut self, cleaned: &ottla_storage::CleanedSegment) -> Result<bool, DiskError> {
            assert!(cleaned.purged_below > 0);
            self.0.apply([partition_change(1, 0, UNCHANGED, Some(&[1, 2]))]);
            Ok(self.0.partition(0).swap_in_cleaned(cleaned)?.is_some())
        }
    }
    let node = start_empty(2, &[1, 2, 3]);
    let (cleaner, partition) = (node.manual_cleaner(), node.partition(0));
    replicate(&node, "k", None);
    assert!(cleaner.clean_filthiest(0));
    replicate(&node, "filler", Some("v"));
    let (view, cleanable) = cleaner.measure_log(&partition, NOW_MS).unwrap();
    let context = partition.with_log(|log| log.clean_context()).unwrap();
    let (limits, mut hooks) = (cleaner.limits(&partition, Offset::MAX), ShrinkingIsr(node));
    let result = ottla_storage::clean(&view, &context, &cleanable.unwrap(), &limits, &mut hooks);
    assert!(matches!(result, Err(ottla_storage::CleanError::Aborted)));
    assert_eq!(offsets_of_key(&hooks.0), [0]);
}

fn may_go_on(node: &TestNode, purged_below: i64) -> bool {
    let (follower, partition) = (&node.replicas.follower, node.partition(0));
    let FollowerStep::Fetch { position, .. } = follower.next_step(&partition) else {
        panic!("the replica does not follow")
    };
    follower.check_leader_purges(&partition, position, purged_below)
}

async fn cut_whole_log(node: &TestNode) {
    let (follower, partition) = (&node.replicas.follower, node.partition(0));
    let FollowerStep::Repair { position, offset: 0 } = follower.next_step(&partition) else {
        panic!("the log stays")
    };
    let cut = PendingTruncation { partition, position, truncation: Truncation::Refetch(0) };
    assert!(follower.truncate(vec![cut]).await);
    assert!(offsets_of_key(node).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_ends_before_a_purge_keeps_only_what_this_leader_has_sent() {
    for has_other_leader in [false, true] {
        let mut node = start_empty(2, &[2, 3]);
        replicate(&node, "k", Some("deleted since"));
        assert!(!may_go_on(&node, 9), "an old copy");
        cut_whole_log(&node).await;
        assert!(node.partition(0).with_log(|log| log.committed_cuts().is_some()).unwrap());

        assert!(may_go_on(&node, 9), "an empty log");
        replicate(&node, "other", Some("v"));
        assert!(may_go_on(&node, 9), "the copy goes on");
        if has_other_leader {
            node.apply([partition_change(1, 0, 3, None)]);
            assert!(!may_go_on(&node, 9), "it may have purged other markers");
        } else {
            assert!(!may_go_on(&node, 10), "the leader has purged meanwhile");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_copy_that_still_counts_as_in_sync_is_replaced_once_it_has_left_the_isr() {
    let mut node = start_empty(2, &[1, 2, 3]);
    replicate(&node, "k", Some("deleted since"));
    assert!(!may_go_on(&node, 9));
    assert_eq!(node.replicas.follower.next_step(&node.partition(0)), FollowerStep::Idle);
    node.apply([partition_change(1, 0, UNCHANGED, Some(&[2, 3]))]);
    cut_whole_log(&node).await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_segment_does_not_pass_for_a_gap_of_the_leaders_compaction() {
    let node = start_empty(2, &[2, 3]);
    for key in ["a", "b", "c"] {
        replicate(&node, key, Some("v"));
    }
    node.replicas.lifecycle.close(7).unwrap();
    node.env.files.remove_file("/a/t-0/00000000000000000001.log".as_ref()).unwrap();
    let node = start(node.stop().await, &DIRS, 2, &[2, 3]);
    let (partition, follower) = (node.partition(0), &node.replicas.follower);
    let FollowerStep::Fetch { position, .. } = follower.next_step(&partition) else { panic!() };
    let batches = &record(5, "d", Some("v")).leader_epoch(LeaderEpoch(0)).build();
    let compacted_against = CompactedAgainst::assumed(LEADER_RELIES_UNTIL);
    let records = LeaderRecords {
        batches,
        high_watermark: 7,
        start_offset: 0,
        gaps: compacted_against.into(),
    };
    let mut flipped = batches.to_vec();
    *flipped.last_mut().unwrap() ^= 1;
    let flipped =
        LeaderRecords { batches: &flipped.into(), gaps: compacted_against.into(), ..records };
    assert!(!follower.append(&partition, &mut { position }, &flipped));
    assert!(matches!(follower.next_step(&partition), FollowerStep::Fetch { .. }));
    assert!(!follower.append(&partition, &mut { position }, &records));
    assert_eq!(follower.next_step(&partition), FollowerStep::Repair { position, offset: 0 });
}

#[tokio::test(start_paused = true)]
async fn a_move_starts_anew_if_the_log_was_purged_while_its_target_was_away() {
    let copy_step = |node: &TestNode| {
        let partition = node.partition(0);
        let Ok(FutureLogRead::Chunk(chunk)) = partition.read_for_future(1 << 20, NOW_MS) else {
            panic!("no move")
        };
        assert!(partition.append_to_future(&chunk, NOW_MS).is_ok());
        chunk
    };
    let restart = async |node: TestNode, dirs: &[&str]| {
        node.replicas.lifecycle.close(7).unwrap();
        start(node.stop().await, dirs, 2, &[1, 2, 3])
    };
    let node = start_empty(2, &[1, 2, 3]);
    replicate(&node, "k", Some("v"));
    node.replicas.lifecycle.move_replica(&TopicPartition::new("t", 0), "/b").unwrap();
    assert!(!copy_step(&node).batches.is_empty());

    let node = restart(node, &["/a"]).await;
    replicate(&node, "k", None);
    compact(&node);

    let node = restart(node, &DIRS).await;
    let read = node.partition(0).read_for_future(1 << 20, NOW_MS);
    assert!(matches!(read, Ok(FutureLogRead::NeedsCheckpoint(1))));
    assert!(node.replicas.log_dirs.write_checkpoints());
    let last = std::iter::repeat_with(|| copy_step(&node)).find(|it| it.batches.is_empty());
    let partition = node.partition(0);
    assert!(partition.flush_caught_up_future(&last.unwrap(), &node.env.files).is_ok());
    assert!(matches!(partition.promote_future(NOW_MS, |_| Ok(()), drop), Ok(Some(()))));
    assert!(offsets_of_key(&node).is_empty());
}

/// A transaction has replaced `k`, and its commit marker is at offset 3.
fn with_transaction(high_watermark: Offset) -> TestNode {
    let node = start_empty(2, &[1, 2, 3]);
    let (id, epoch) = (ProducerId(7), ProducerEpoch(0));
    replicate(&node, "k", Some("old"));
    replicate_batch(&node, |offset| {
        let producer = BatchProducer { id, epoch, base_sequence: 0, transactional: true };
        let mut builder = BatchBuilder::new(offset).producer(producer);
        builder.push(NOW_MS, Some(b"k"), Some(b"new"), &[]);
        builder
    });
    replicate(&node, "filler", Some("v"));
    let commit = TxnEnd {
        producer_id: id,
        producer_epoch: epoch,
        commit: true,
        coordinator_epoch: 0,
        transaction_version: 1,
        expected_last_offset: None,
    };
    let marker = |offset| BatchBuilder::marker(offset, &commit, NOW_MS);
    replicate_with_high_watermark(&node, high_watermark, marker);
    node
}

/// The cleaner has come to the transaction's marker.
fn with_displacing_transaction() -> TestNode {
    let node = with_transaction(4);
    assert!(node.manual_cleaner().clean_filthiest(0));
    assert_eq!(offsets_of_key(&node), [1]);
    node
}

#[tokio::test(start_paused = true)]
async fn a_transaction_displaces_a_value_only_when_its_marker_is_on_disk() {
    let node = with_displacing_transaction();
    assert_eq!(node.partition(0).with_log(|log| log.durable_until()).unwrap(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_displaces_no_value_after_a_restart_until_its_marker_is_committed() {
    let node = with_transaction(3);
    node.replicas.lifecycle.close(7).unwrap();
    let node = start(node.stop().await, &DIRS, 2, &[1, 2, 3]);
    node.manual_cleaner().clean_filthiest(0);
    assert_eq!(offsets_of_key(&node), [0, 1]);
    compact(&node);
    assert_eq!(offsets_of_key(&node), [1]);
}

fn divergence_at(end_offset: Offset) -> Truncation {
    Truncation::Diverged { epoch: LeaderEpoch(0), end_offset }
}

/// Follows an unclean leader.
async fn cut_log(node: &mut TestNode, truncation: Truncation) {
    node.apply([partition_change(1, 0, 3, Some(&[3]))]);
    let (partition, follower) = (node.partition(0), &node.replicas.follower);
    let FollowerStep::Fetch { position, .. } = follower.next_step(&partition) else {
        panic!("the replica does not follow")
    };
    follower.truncate(vec![PendingTruncation { partition, position, truncation }]).await;
}

#[tokio::test(start_paused = true)]
async fn a_log_is_fetched_anew_if_a_cut_takes_the_marker_of_a_displacing_transaction() {
    for truncation in [divergence_at(3), Truncation::DivergedAt(3)] {
        let mut node = with_displacing_transaction();
        node.partition(0).with_log_mut(|log| log.expire_producers(2 * NOW_MS));
        cut_log(&mut node, truncation).await;
        cut_whole_log(&node).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_is_fetched_anew_if_a_cut_follows_an_interrupted_first_pass() {
    let mut node = with_displacing_transaction();
    node.partition(0).with_log_mut(|log| log.set_first_dirty_offset(0));
    cut_log(&mut node, divergence_at(1)).await;
    cut_whole_log(&node).await;
}

#[tokio::test(start_paused = true)]
async fn a_log_is_fetched_anew_if_a_cut_takes_what_its_leader_has_compacted() {
    let mut node = with_displacing_transaction();
    replicate_batch(&node, |offset| record(offset + 1, "after a gap", Some("v")));
    for key in ["displacing", "filler"] {
        replicate_batch(&node, |offset| record(offset, key, Some("v")));
    }
    cut_log(&mut node, divergence_at(6)).await;
    cut_whole_log(&node).await;
}

#[tokio::test(start_paused = true)]
async fn a_log_that_lacks_its_tail_is_fetched_anew_after_such_a_cut_too() {
    let mut node = with_displacing_transaction();
    node.partition(0).with_log_mut(|log| log.roll(NOW_MS).unwrap());
    assert!(node.partition(0).give_up_corrupt_records(4));
    cut_log(&mut node, divergence_at(1)).await;
    cut_whole_log(&node).await;
}

#[tokio::test(start_paused = true)]
async fn a_log_that_was_never_compacted_stays_after_a_cut() {
    let mut node = start_empty(2, &[1, 2, 3]);
    replicate(&node, "k", Some("old"));
    replicate(&node, "k", Some("new"));
    cut_log(&mut node, divergence_at(1)).await;
    replicate(&node, "filler", Some("v"));
    assert_eq!(offsets_of_key(&node), [0]);
}

#[tokio::test(start_paused = true)]
async fn a_compacted_log_stays_after_a_cut_of_records_that_no_pass_has_used() {
    let mut node = with_displacing_transaction();
    replicate(&node, "k", Some("newest"));
    cut_log(&mut node, divergence_at(4)).await;
    replicate(&node, "filler", Some("v"));
    assert_eq!(offsets_of_key(&node), [1]);
}

/// The follower has nothing that the leader lacks, so no comparison of epochs shows the loss.
#[tokio::test(start_paused = true)]
async fn a_copy_that_is_under_way_starts_anew_if_the_leader_lacks_what_its_gaps_gave_way_to() {
    let mut follower = start_empty(2, &[2]);
    replicate_batch(&follower, |_| record(1, "after a gap", Some("v")));
    let step = follower.replicas.follower.next_step(&follower.partition(0));
    let FollowerStep::Fetch { awaited, .. } = step else { panic!("{step:?}") };
    for (leader_end, is_lost) in [(LEADER_RELIES_UNTIL, false), (3, true)] {
        let mut leader = start_empty(2, &[1, 2]);
        (0..leader_end).for_each(|_| replicate(&leader, "k", Some("v")));
        leader.apply([partition_change(1, 0, 1, Some(&[1]))]);
        // Its own records reach as far.
        leader.append(record(0, "a", Some("v")).build()).await;
        let mut params = leader.fetch_params(&[(0, 2, 1 << 20)]);
        params.reader = leader.follower_reader(3);
        params.partitions[0].last_fetched_epoch = Some(LeaderEpoch(0));
        params.partitions[0].compacted_against =
            CompactedAgainst { until: awaited.until.min(leader_end + 1), ..awaited };
        let read = leader.replicas.reader.fetch(params).await.partitions.remove(0).result.unwrap();
        assert_eq!(read.diverging_epoch, is_lost.then_some((LeaderEpoch(0), 2)));
    }
    cut_log(&mut follower, divergence_at(2)).await;
    cut_whole_log(&follower).await;
}

#[tokio::test(start_paused = true)]
async fn an_incomplete_copy_says_so_and_leads_all_the_same() {
    let mut node = start_empty(2, &[2]);
    node.apply([partition_change(1, 0, 3, None)]);
    replicate_batch(&node, |_| record(1, "k", Some("v")));
    node.apply([partition_change(1, 0, -1, None)]);
    let report = node.partition(0).log_report().unwrap();
    assert_eq!(report.completeness, ottla_metadata::LogCompleteness::Incomplete);
    node.apply([partition_change(1, 0, 1, Some(&[1]))]);
    assert!(node.partition(0).is_leading());
    assert!(node.partition(0).with_log(|log| log.is_state_stored()).unwrap());
    assert_eq!(
        node.partition(0)
            .with_log(|log| [log.compacted_against().until, log.purged_below()])
            .unwrap(),
        [2, 2]
    );
}

#[tokio::test(start_paused = true)]
async fn the_follower_of_a_mirror_that_is_opened_early_awaits_nothing_more_of_the_source() {
    let role = |opening_epoch: i32| {
        let mut record = partition_record(1, 0, 2, &[1, 2, 3]);
        if let MetadataRecord::Partition(it) = &mut record {
            it.leader_epoch = opening_epoch.max(1);
            it.partition_epoch = it.leader_epoch + 1;
            it.mirror.push(PartitionMirror { opening_epoch, ..Default::default() });
        }
        record
    };
    let mut node = start_empty(2, &[1, 2, 3]);
    node.apply([role(-1)]);
    replicate_batch(&node, |_| record(1, "after a gap", Some("v")));
    node.apply([role(2)]);
    assert_eq!(node.partition(0).with_log(|log| log.compacted_against().until).unwrap(), 2);
}

/// A replica with a batch of epoch 0 at offset 0, and one of epoch 1 at 5. It was told the `epoch_starts`.
fn start_with_copied_gap(policy: &str, epoch_starts: EpochStarts) -> TestNode {
    let mut node = start_empty(2, &[1, 2]);
    node.apply([config_record("t", "cleanup.policy", Some(policy))]);
    replicate(&node, "a", Some("v"));
    let partition = node.partition(0);
    let FollowerStep::Fetch { position, .. } = node.replicas.follower.next_step(&partition) else {
        panic!("the replica does not follow")
    };
    let batches = &record(5, "k", Some("v")).leader_epoch(LeaderEpoch(1)).build();
    let compacted_against = CompactedAgainst { until: 6, epoch: Some(LeaderEpoch(1)) };
    let gaps = SourceGaps { compacted_against, epoch_starts };
    let records = LeaderRecords { batches, high_watermark: 6, start_offset: 0, gaps };
    assert!(node.replicas.follower.append(&partition, &mut { position }, &records));
    node
}

#[tokio::test(start_paused = true)]
async fn a_follower_gives_up_just_the_records_after_an_epoch_that_began_in_a_gap() {
    for policy in ["compact", "delete"] {
        let told = EpochStarts::new(&[(LeaderEpoch(0), 0), (LeaderEpoch(1), 3)], 1);
        let mut node = start_with_copied_gap(policy, told);
        node.apply([partition_change(1, 0, 1, Some(&[1]))]);
        for (end_offset, cut) in [(1, None), (3, None), (4, Some(3)), (6, Some(3))] {
            assert_eq!(node.cut_for_follower(3, end_offset).await, cut, "at {end_offset}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_gives_up_all_its_records_in_a_gap_if_nobody_knows_where_the_epoch_began() {
    for policy in ["compact", "delete"] {
        let mut node = start_with_copied_gap(policy, EpochStarts::UNKNOWN);
        node.apply([partition_change(1, 0, 1, Some(&[1]))]);
        for (end_offset, cut) in [(1, None), (3, Some(1)), (6, Some(1))] {
            assert_eq!(node.cut_for_follower(3, end_offset).await, cut, "at {end_offset}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_move_keeps_the_epoch_of_a_mirrors_last_cut() {
    let node = start_empty(2, &[1, 2, 3]);
    replicate(&node, "k", Some("v"));
    let partition = node.partition(0);
    partition.with_log_mut(|log| log.set_copy_id(1));
    partition.with_log_mut(|log| log.set_cut_epoch(Some(LeaderEpoch(9))));
    node.replicas.lifecycle.move_replica(&TopicPartition::new("t", 0), "/b").unwrap();
    let copy_step = || {
        let Ok(FutureLogRead::Chunk(chunk)) = partition.read_for_future(1 << 20, NOW_MS) else {
            panic!("the move has ended")
        };
        assert!(partition.append_to_future(&chunk, NOW_MS).is_ok());
        chunk
    };
    let last = std::iter::repeat_with(copy_step).find(|it| it.batches.is_empty());
    assert!(partition.flush_caught_up_future(&last.unwrap(), &node.env.files).is_ok());
    assert!(matches!(partition.promote_future(NOW_MS, |_| Ok(()), drop), Ok(Some(()))));
    assert_eq!(partition.with_log(|log| log.cut_epoch()).unwrap(), LeaderEpoch(9));
}
