//! One broker's part in replication, as a leader and as a follower. The test plays the others.

use std::time::Duration;

use bytes::Bytes;
use uuid::Uuid;

use super::PendingTruncation;
use crate::CompactedAgainst;
use crate::error::{ReplicaClientError, ReplicaError};
use crate::fetch::{FetchParams, FetchResult};
use crate::partition::{
    FetchPosition, FetchReader, FollowerStep, IsrProposal, IsrStep, LeaderRecords, ProposalOutcome,
    Truncation,
};
use crate::produce::PartitionAppendResult;
use crate::testing::{
    BROKER_EPOCH, NOW_MS, TestNode, batch, config_record, idempotent_batch, partition_change,
    partition_record, summarize, topic_record,
};
use ottla_base::common::{BrokerId, LeaderEpoch, Offset};
use ottla_base::env::{Files, Instant};
use ottla_protocol::records::metadata::{MetadataRecord, PartitionChangeRecord};

pub(super) const UNCHANGED: i32 = -2;

/// Broker 1 with a replica of `t-0`, whose replicas are 1, 2 and 3.
pub(super) fn node_with(
    files: Files,
    leader: i32,
    isr: &[i32],
    configs: &[(&str, &str)],
) -> TestNode {
    add_replica(TestNode::with_files(files), leader, isr, configs)
}

pub(super) fn add_replica(
    mut node: TestNode,
    leader: i32,
    isr: &[i32],
    configs: &[(&str, &str)],
) -> TestNode {
    let mut records = vec![topic_record(), partition_record(1, 0, leader, &[1, 2, 3])];
    records.extend(configs.iter().map(|(key, value)| config_record("t", key, Some(value))));
    records.push(partition_change(1, 0, UNCHANGED, Some(isr)));
    node.apply(records);
    node
}

pub(super) fn node(leader: i32, isr: &[i32], configs: &[(&str, &str)]) -> TestNode {
    node_with(Files::Sim(Default::default()), leader, isr, configs)
}

pub(super) fn follower_params(node: &TestNode, id: i32, offset: Offset) -> FetchParams {
    let mut params = node.fetch_params(&[(0, offset, 1 << 20)]);
    params.partitions[0].log_start_offset = 0;
    FetchParams { reader: node.follower_reader(id), ..params }
}

pub(super) async fn fetch_as(node: &TestNode, id: i32, offset: Offset) -> FetchResult {
    node.replicas.reader.fetch(follower_params(node, id, offset)).await
}

/// Appends one record, and returns the wait for its acknowledgement by the ISR.
pub(super) async fn produce(
    node: &TestNode,
) -> impl Future<Output = Vec<PartitionAppendResult>> + use<> {
    node.replicas.writer.produce(node.produce_params(-1, vec![(0, batch(&["v"]))])).await.wait()
}

fn high_watermark(node: &TestNode) -> Offset {
    node.partition(0).offsets().unwrap().high_watermark
}

pub(super) fn proposal(node: &TestNode) -> Option<IsrProposal> {
    match node.partition(0).next_isr_step(node.env.clock.now()) {
        IsrStep::Propose(proposal) => Some(proposal),
        IsrStep::Wait | IsrStep::Settled => None,
    }
}

pub(super) fn members(proposal: &IsrProposal) -> Vec<(i32, i64)> {
    proposal.isr.iter().map(|(id, epoch)| (id.0, *epoch)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_record_is_acknowledged_when_the_whole_isr_has_fetched_past_it() {
    let node = node(1, &[1, 2, 3], &[]);
    let acknowledged = produce(&node).await;
    assert!(fetch_as(&node, 2, 0).await.partitions[0].result.as_ref().unwrap().size_bytes() > 0);
    fetch_as(&node, 2, 1).await;
    assert_eq!(high_watermark(&node), 0);
    fetch_as(&node, 3, 1).await;
    assert_eq!(summarize(&acknowledged.await[0]), ("ok", 0));
}

#[tokio::test(start_paused = true)]
async fn a_replica_id_without_its_broker_epoch_moves_no_high_watermark() {
    let node = node(1, &[1, 2], &[]);
    let acknowledged = produce(&node).await;
    let mut params = follower_params(&node, 2, 1);
    if let FetchReader::Follower(follower) = &mut params.reader {
        follower.registration = None;
    }
    node.replicas.reader.fetch(params).await;
    assert_eq!(summarize(&acknowledged.await[0]).0, "timed out");
}

#[tokio::test(start_paused = true)]
async fn a_proposed_member_holds_the_high_watermark_until_the_partition_epoch_ends() {
    let mut node = node(1, &[1], &[]);
    fetch_as(&node, 2, 0).await;
    let first = proposal(&node).unwrap();
    assert_eq!(members(&first), [(1, -1), (2, BROKER_EPOCH)]);
    let acknowledged = produce(&node).await;

    // The first request may still be accepted, so a refusal of its copy settles nothing.
    node.partition(0).complete_proposal(first.partition_epoch, ProposalOutcome::Ineligible);
    node.env.clock.sleep(Duration::from_secs(2)).await;
    assert_eq!(members(&proposal(&node).unwrap()), [(1, -1)]);
    assert_eq!(high_watermark(&node), 0);

    node.apply([partition_change(1, 0, UNCHANGED, None)]);
    assert_eq!(summarize(&acknowledged.await[0]), ("ok", 0));
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_keeps_up_joins_under_steady_load_but_is_not_awaited_for_ever() {
    let node = node(1, &[1], &[]);
    for offset in 0..2 {
        drop(produce(&node).await);
        fetch_as(&node, 2, offset).await;
        fetch_as(&node, 3, offset).await;
    }
    drop(produce(&node).await);
    assert_eq!((high_watermark(&node), proposal(&node)), (2, None));
    fetch_as(&node, 2, 3).await;
    assert_eq!(members(&proposal(&node).unwrap()), [(1, -1), (2, BROKER_EPOCH)]);
    node.env.clock.sleep(Duration::from_secs(2)).await;
    proposal(&node);
    assert_eq!(high_watermark(&node), 3);
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_fetches_are_two_seconds_apart_joins_under_steady_load() {
    let node = node(1, &[1], &[]);
    for offset in 0..3 {
        node.env.clock.sleep(Duration::from_secs(2)).await;
        drop(produce(&node).await);
        fetch_as(&node, 2, offset).await;
    }
    assert_eq!(members(&proposal(&node).unwrap()), [(1, -1), (2, BROKER_EPOCH)]);
}

#[tokio::test(start_paused = true)]
async fn only_a_follower_that_lacks_records_leaves_the_isr_and_not_for_a_pause_of_the_leader() {
    let node = node(1, &[1, 2, 3], &[]);
    drop(produce(&node).await);
    fetch_as(&node, 2, 1).await;
    node.env.clock.sleep(Duration::from_secs(40)).await;
    let (partition, now) = (node.partition(0), node.env.clock.now());
    partition.reset_lag_timers(now);
    assert_eq!(partition.shrink_isr(Instant(now.0 - Duration::from_secs(30)), now), []);
    assert_eq!(partition.shrink_isr(now + Duration::from_secs(1), now), [BrokerId(3)]);
    assert_eq!(members(&proposal(&node).unwrap()), [(1, -1), (2, -1)]);
    assert_eq!(high_watermark(&node), 0, "the controller has not agreed yet");
}

#[tokio::test(start_paused = true)]
async fn a_waiting_producer_outlasts_an_isr_that_is_too_small() {
    let mut node = node(1, &[1, 2], &[("min.insync.replicas", "2")]);
    let acknowledged = node.env.tasks.spawn_control(produce(&node).await);
    tokio::task::yield_now().await;
    node.apply([partition_change(1, 0, UNCHANGED, Some(&[1]))]);
    node.env.clock.sleep(Duration::from_millis(1)).await;
    assert_eq!(high_watermark(&node), 0);
    node.apply([partition_change(1, 0, UNCHANGED, Some(&[1, 2]))]);
    fetch_as(&node, 2, 1).await;
    assert_eq!(summarize(&acknowledged.await.unwrap()[0]), ("ok", 0));
}

#[tokio::test(start_paused = true)]
async fn an_isr_and_a_minimum_that_never_held_together_commit_nothing() {
    let min_isr = |value| config_record("t", "min.insync.replicas", Some(value));
    let mut node = node(1, &[1, 2], &[]);
    drop(produce(&node).await);
    node.apply([min_isr("2"), partition_change(1, 0, UNCHANGED, Some(&[1]))]);
    assert_eq!(high_watermark(&node), 0);

    node.apply([partition_change(1, 0, 2, Some(&[2])), min_isr("1")]);
    node.apply([partition_change(1, 0, 1, Some(&[1, 2]))]);
    assert_eq!(high_watermark(&node), 0, "it had been replaced when the minimum was lowered");
    node.apply([partition_change(1, 0, UNCHANGED, Some(&[1]))]);
    assert_eq!(high_watermark(&node), 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_default_reaches_the_topics_with_the_next_delta() {
    let mut node = node(1, &[1, 2], &[]);
    let topic = node.replicas.topics.by_name("t").unwrap();
    for min_isr in [2, 1] {
        let mut defaults = ottla_config::TopicConfig::clone(&topic.config());
        defaults.min_insync_replicas = min_isr;
        node.replicas.lifecycle.set_topic_defaults(defaults);
        node.apply([partition_change(1, 0, UNCHANGED, None)]);
        assert_eq!(topic.config().min_insync_replicas, min_isr);
    }
}

/// A batch of one record as the leader of `epoch` has stored it.
pub(super) fn stored(offset: Offset, epoch: i32) -> Bytes {
    let mut bytes = batch(&["theirs"]).to_vec();
    bytes[..8].copy_from_slice(&offset.to_be_bytes());
    bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
    bytes.into()
}

pub(super) fn position(node: &TestNode) -> FetchPosition {
    match node.replicas.follower.next_step(&node.partition(0)) {
        FollowerStep::Fetch { position, .. } => position,
        step => panic!("{step:?}"),
    }
}

pub(super) fn replicate(
    node: &TestNode,
    position: FetchPosition,
    batches: &[Bytes],
    high_watermark: Offset,
) -> bool {
    let records = LeaderRecords {
        batches: &batches.concat().into(),
        high_watermark,
        start_offset: 0,
        gaps: CompactedAgainst::NONE.into(),
    };
    node.replicas.follower.append(&node.partition(0), &mut { position }, &records)
}

pub(super) async fn truncate(node: &TestNode, position: FetchPosition, truncation: Truncation) {
    let pending = PendingTruncation { partition: node.partition(0), position, truncation };
    assert!(node.replicas.follower.truncate(vec![pending]).await);
}

#[tokio::test(start_paused = true)]
async fn another_leaders_record_at_the_same_offset_acknowledges_nothing() {
    let mut node = node(1, &[1, 2], &[]);
    let acknowledged = produce(&node).await;
    node.apply([partition_change(1, 0, 2, None)]);
    let diverged = Truncation::Diverged { epoch: LeaderEpoch(0), end_offset: 0 };
    truncate(&node, position(&node), diverged).await;
    replicate(&node, position(&node), &[stored(0, 1)], 1);
    node.apply([partition_change(1, 0, 1, None)]);
    assert_eq!(high_watermark(&node), 1);
    assert_eq!(summarize(&acknowledged.await[0]).0, "not leader");
}

#[tokio::test(start_paused = true)]
async fn a_follower_describes_the_producers_of_its_log() {
    let mut node = node(1, &[1], &[]);
    node.append(idempotent_batch(7, 0, 0, 1)).await;
    node.apply([partition_change(1, 0, 2, Some(&[1, 2]))]);
    let producers = node.partition(0).active_producers().unwrap();
    assert_eq!(Vec::from_iter(producers.iter().map(|(id, _)| id.0)), [7]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_never_names_an_epoch_in_which_it_wrote_nothing() {
    let mut node = node(2, &[1, 2], &[]);
    replicate(&node, position(&node), &[stored(0, 0)], 1);
    node.apply([partition_change(1, 0, 1, None)]);
    node.apply([partition_change(1, 0, 2, None)]);
    assert_eq!(position(&node).last_epoch, Some(LeaderEpoch(0)));
}

#[tokio::test(start_paused = true)]
async fn a_follower_takes_only_valid_batches_of_the_leader_that_it_asked() {
    let mut node = node(2, &[1, 2], &[]);
    let first = position(&node);
    assert!(replicate(&node, first, &[stored(0, 0), stored(1, 1)], 2));
    assert_eq!((position(&node).end_offset, high_watermark(&node)), (1, 1));

    let mut flipped = stored(1, 0).to_vec();
    *flipped.last_mut().unwrap() ^= 1;
    assert!(!replicate(&node, position(&node), &[flipped.into()], 2));

    let second = position(&node);
    node.apply([partition_change(1, 0, 3, None)]);
    replicate(&node, second, &[stored(1, 0)], 2);
    truncate(&node, second, Truncation::DivergedAt(0)).await;
    assert_eq!(position(&node).end_offset, 1);
}

#[tokio::test(start_paused = true)]
async fn a_follower_cuts_to_the_last_epoch_that_it_may_share() {
    for (epoch, leader_end, expected_end) in [(0, 1, 1), (0, 9, 2), (1, 9, 2), (2, 3, 3)] {
        let mut node = node(2, &[1, 2], &[]);
        node.apply([partition_change(1, 0, 3, None), partition_change(1, 0, 2, None)]);
        replicate(
            &node,
            position(&node),
            &[stored(0, 0), stored(1, 0), stored(2, 2), stored(3, 2)],
            0,
        );
        let diverged = Truncation::Diverged { epoch: LeaderEpoch(epoch), end_offset: leader_end };
        truncate(&node, position(&node), diverged).await;
        assert_eq!(position(&node).end_offset, expected_end, "epoch {epoch} ends at {leader_end}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_gap_before_a_lost_batch_is_cut_with_it_and_has_to_be_fetched() {
    for lost_epoch in [0, 2] {
        let mut node = node(2, &[1, 2], &[]);
        node.apply([partition_change(1, 0, 3, None), partition_change(1, 0, 2, None)]);
        replicate(&node, position(&node), &[stored(0, 0), stored(5, lost_epoch)], 0);
        let diverged = Truncation::Diverged { epoch: LeaderEpoch(0), end_offset: 3 };
        truncate(&node, position(&node), diverged).await;
        let ends = node.partition(0).with_log(|log| (log.end_offset(), log.damaged_from()));
        assert_eq!(ends.unwrap(), (1, Some(1)), "epoch {lost_epoch}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cut_is_put_off_if_a_flush_has_raised_the_recovery_point_again() {
    let node = node(2, &[1, 2], &[]);
    replicate(&node, position(&node), &[stored(0, 0), stored(1, 0)], 0);
    let (partition, before) = (node.partition(0), position(&node));
    let step = || partition.truncate(before, &Truncation::DivergedAt(1), 0).unwrap().is_done;
    for _ in 0..2 {
        partition.with_log_mut(|log| log.flush().unwrap());
        assert!(!step());
        assert!(node.replicas.log_dirs.write_checkpoints());
    }
    partition.with_log_mut(|log| log.flush().unwrap());
    assert!(!step() && !step());
    assert_eq!(position(&node), before);
    truncate(&node, before, Truncation::DivergedAt(1)).await;
    assert_eq!(position(&node).end_offset, 1);
}

#[tokio::test(start_paused = true)]
async fn a_follower_acknowledges_only_flushed_records_if_the_topic_says_so() {
    let node = node(2, &[1, 2], &[("flush.messages", "1")]);
    node.use_manual_flusher();
    replicate(&node, position(&node), &[stored(0, 0)], 0);
    assert_eq!(node.replicas.follower.next_step(&node.partition(0)), FollowerStep::Flush);
    node.run_flusher();
    assert_eq!(position(&node).end_offset, 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_flushes_its_copy_if_no_old_one_stays() {
    for (removing, flushes) in [(vec![2], false), (vec![2, 3], true)] {
        let mut node = node(2, &[2, 3], &[]);
        node.use_manual_flusher();
        let MetadataRecord::PartitionChange(mut change) = partition_change(1, 0, UNCHANGED, None)
        else {
            unreachable!()
        };
        change.adding_replicas = Some(vec![1]);
        change.removing_replicas = Some(removing);
        node.apply([change.into()]);
        replicate(&node, position(&node), &[stored(0, 0)], 1);
        assert_eq!(
            node.replicas.follower.next_step(&node.partition(0)) == FollowerStep::Flush,
            flushes
        );
        node.run_flusher();
        assert_eq!(position(&node).end_offset, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_killed_after_skipping_to_its_leaders_start_fetches_again() {
    let node = node(2, &[2], &[]);
    truncate(&node, position(&node), Truncation::skip_to_start(5)).await;

    let node = TestNode::with_files(node.stop().await);
    node.use_manual_flusher();
    let node = add_replica(node, 2, &[2], &[("flush.messages", "1")]);
    assert_eq!(node.replicas.follower.next_step(&node.partition(0)), FollowerStep::Flush);
    node.run_flusher();
    assert_eq!(position(&node).end_offset, 5);
}

#[tokio::test(start_paused = true)]
async fn a_log_that_has_lost_durable_records_does_not_lead_until_it_has_caught_up() {
    let node = node(2, &[1, 2], &[]);
    replicate(&node, position(&node), &[stored(0, 0), stored(1, 0)], 2);
    node.replicas.lifecycle.close(7).unwrap();
    let files = node.stop().await;
    files.write("/data/t-0/00000000000000000000.log".as_ref(), &stored(0, 0)).unwrap();

    let mut node = node_with(files, 1, &[1, 2], &[]);
    assert_eq!(summarize(&produce(&node).await.await[0]).0, "not leader");
    node.apply([partition_change(1, 0, 2, Some(&[2]))]);
    replicate(&node, position(&node), &[stored(1, 0)], 2);
    node.apply([partition_change(1, 0, 1, Some(&[1]))]);
    assert_eq!(summarize(&produce(&node).await.await[0]), ("ok", 2));
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_log_was_removed_after_a_clean_shutdown_does_not_lead() {
    let node = node(2, &[1, 2], &[]);
    replicate(&node, position(&node), &[stored(0, 0)], 1);
    node.replicas.lifecycle.close(7).unwrap();
    let files = node.stop().await;
    files.remove_dir_all("/data/t-0".as_ref()).unwrap();

    let node = node_with(files, 1, &[1], &[]);
    assert_eq!(summarize(&produce(&node).await.await[0]).0, "not leader");
}

#[tokio::test(start_paused = true)]
async fn a_late_answer_does_not_cut_a_log_that_has_been_fetched_again() {
    let node = node(2, &[1, 2], &[]);
    let batches = [stored(0, 0), stored(1, 0)];
    replicate(&node, position(&node), &batches, 2);
    let asked = position(&node);
    truncate(&node, asked, Truncation::Refetch(0)).await;
    replicate(&node, position(&node), &batches, 2);
    truncate(&node, asked, Truncation::Refetch(0)).await;
    assert_eq!(position(&node).end_offset, 2);
}

#[tokio::test(start_paused = true)]
async fn a_repair_keeps_what_it_cuts_until_the_records_are_back() {
    let mut node = node(2, &[1, 2], &[]);
    node.use_manual_flusher();
    let batches = [stored(0, 0), stored(1, 0)];
    replicate(&node, position(&node), &batches, 2);
    let before = position(&node);
    assert!(node.partition(0).give_up_corrupt_records(1));
    node.apply([partition_change(1, 0, UNCHANGED, Some(&[2]))]);
    truncate(&node, before, Truncation::Refetch(0)).await;
    let kept = node.env.files.read("/data/t-0/00000000000000000000.log.2_0.cut".as_ref());
    assert_eq!(kept.unwrap(), batches.concat());

    for (batch, is_kept) in batches.into_iter().zip([true, false]) {
        replicate(&node, position(&node), &[batch], 2);
        node.run_flusher();
        let (cuts, _) = node.partition(0).tidy_up(0);
        assert_eq!(cuts.is_empty(), is_kept);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_keeps_what_it_cuts_whatever_its_high_watermark_says() {
    for (high_watermark, suffix) in [(3, ".committed.cut"), (1, ".unconfirmed.cut")] {
        let node = node(2, &[1, 2], &[]);
        let batches = [stored(0, 0), stored(1, 0), stored(2, 0)];
        replicate(&node, position(&node), &batches, high_watermark);
        let diverged = Truncation::Diverged { epoch: LeaderEpoch(0), end_offset: 1 };
        truncate(&node, position(&node), diverged).await;
        let path = format!("/data/t-0/{:020}.log.{NOW_MS}{suffix}", 1);
        assert_eq!(node.env.files.read(path.as_ref()).unwrap(), batches[1..].concat());
    }
}

#[tokio::test(start_paused = true)]
async fn a_cut_needs_no_checkpoint_of_another_directory() {
    let node = TestNode::with_dirs(Files::Sim(Default::default()), &["/a", "/b"]);
    let mut node = add_replica(node, 2, &[1, 2], &[]);
    node.apply([partition_record(1, 1, 1, &[1])]);
    let checkpoint = || node.env.files.read("/b/replication-offset-checkpoint".as_ref()).ok();
    let before = checkpoint();
    replicate(&node, position(&node), &[stored(0, 0)], 0);
    truncate(&node, position(&node), Truncation::DivergedAt(0)).await;
    assert_eq!(checkpoint(), before);
    assert!(node.replicas.log_dirs.write_checkpoints());
    assert_ne!(checkpoint(), before);
}

/// It could count as repaired at a high watermark that lags, before the controller has heard of it.
#[tokio::test(start_paused = true)]
async fn a_damaged_replica_fetches_nothing_while_it_is_eligible() {
    let mut node = node(2, &[1, 2], &[]);
    assert!(node.partition(0).give_up_corrupt_records(0));
    for (elr, is_idle) in [(vec![1], true), (vec![], false)] {
        node.apply([MetadataRecord::PartitionChange(PartitionChangeRecord {
            partition_id: 0,
            topic_id: Uuid::from_u128(1),
            isr: Some(vec![2]),
            eligible_leader_replicas: Some(elr),
            ..Default::default()
        })]);
        let step = node.replicas.follower.next_step(&node.partition(0));
        assert_eq!(step == FollowerStep::Idle, is_idle);
    }
}

#[tokio::test(start_paused = true)]
async fn a_throttled_follower_outside_the_isr_gets_nothing_beyond_the_quota() {
    let node = node(1, &[1, 2], &[("leader.replication.throttled.replicas", "0:1")]);
    node.replicas.reader.leader_throttle.set_rate(10);
    drop(produce(&node).await);
    for (id, has_records) in [(3, true), (3, false), (2, true)] {
        let fetched = fetch_as(&node, id, 0).await.partitions.remove(0);
        assert_eq!(fetched.result.unwrap().size_bytes() > 0, has_records, "follower {id}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_is_sent_to_a_follower_in_its_rack_that_is_in_sync() {
    let node = node(1, &[1, 2], &[]);
    fetch_as(&node, 2, 0).await;
    for (rack_broker, expected) in [(2, Some(BrokerId(2))), (3, None)] {
        let reader = FetchReader::Consumer { rack_brokers: vec![BrokerId(rack_broker)] };
        let params = FetchParams { reader, ..node.fetch_params(&[(0, 0, 1 << 20)]) };
        let fetched = node.replicas.reader.fetch(params).await.partitions.remove(0);
        assert_eq!(fetched.result.unwrap().preferred_replica, expected);
    }
}

/// Inside the ISR all is as in Kafka, which the suite `cluster-membership` asks.
#[tokio::test(start_paused = true)]
async fn a_follower_serves_consumers_and_names_the_leader_once_it_has_fallen_behind() {
    let out_of_range = None;
    #[rustfmt::skip]
    let table = [
        // offset  in the ISR          outside it
        (0,        out_of_range,        out_of_range),
        (1,        Some((true, None)),  Some((true, None))),
        (2,        Some((false, None)), Some((false, Some(2)))),
        (3,        Some((false, None)), Some((false, Some(2)))),
        (4,        out_of_range,        Some((false, Some(2)))),
    ];
    for (offset, inside, outside) in table {
        for (isr, expected) in [(&[1, 2][..], inside), (&[2][..], outside)] {
            let node = node(2, isr, &[]);
            let batches = &[stored(0, 0), stored(1, 0), stored(2, 0)].concat().into();
            let records = LeaderRecords {
                batches,
                high_watermark: 2,
                start_offset: 1,
                gaps: CompactedAgainst::NONE.into(),
            };
            node.replicas.follower.append(&node.partition(0), &mut position(&node), &records);
            let reader = FetchReader::Consumer { rack_brokers: vec![BrokerId(3)] };
            let params = FetchParams { reader, ..node.fetch_params(&[(0, offset, 1 << 20)]) };
            let outcome = match node.replicas.reader.fetch(params).await.partitions.remove(0).result
            {
                Ok(read) => Some((read.size_bytes() > 0, read.preferred_replica.map(|id| id.0))),
                Err(ReplicaError::Client(ReplicaClientError::OffsetOutOfRange { .. })) => None,
                Err(error) => panic!("{error}"),
            };
            assert_eq!(outcome, expected, "offset {offset} with the ISR {isr:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_follower_serves_no_consumer_and_names_the_leader() {
    let mut node = node(2, &[1, 2], &[]);
    let batches = &[stored(0, 0), stored(1, 0)].concat().into();
    let records = LeaderRecords {
        batches,
        high_watermark: 2,
        start_offset: 0,
        gaps: CompactedAgainst::NONE.into(),
    };
    node.replicas.follower.append(&node.partition(0), &mut position(&node), &records);
    assert!(node.partition(0).give_up_corrupt_records(0));
    node.apply([partition_change(1, 0, UNCHANGED, Some(&[2]))]);
    for offset in [0, 1, 2, 9] {
        let reader = FetchReader::Consumer { rack_brokers: Vec::new() };
        let params = FetchParams { reader, ..node.fetch_params(&[(0, offset, 1 << 20)]) };
        let read = node.replicas.reader.fetch(params).await.partitions.remove(0).result.unwrap();
        assert_eq!((read.size_bytes(), read.preferred_replica), (0, Some(BrokerId(2))));
    }
}
