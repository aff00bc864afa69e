//! How a share partition keeps in step with the share coordinator.

use super::*;

#[tokio::test(start_paused = true)]
async fn where_a_group_begins_is_stored_before_its_first_response() {
    for (reset, start) in
        [("earliest", 0), ("latest", 2), ("by_duration:PT1M", 1), ("by_duration:PT1S", 2)]
    {
        let queue = Queue::new(&[], &[("share.auto.offset.reset", reset)]).await;
        queue
            .node
            .append(timestamped_batch(&[(NOW_MS - 90_000, "a"), (NOW_MS - 9_000, "b")]))
            .await;
        queue.world().start_offset = -1;
        queue.world().latency_ms = 5;
        let member = queue.join("a");
        let (first, ()) = tokio::join!(queue.fetch(&member, about(9)), queue.append(1));
        assert_eq!((first, queue.world().start_offset), (vec![(start..3, 1)], start), "{reset}");
    }
}

#[tokio::test(start_paused = true)]
async fn latest_means_the_first_fetch_even_if_that_finds_no_coordinator() {
    let queue = Queue::new(&[2], &[]).await;
    *queue.world() = World { start_offset: -1, failure_percent: 100, ..World::default() };
    let member = queue.join("a");
    assert!(queue.try_fetch(&member, about(9)).await.is_err());
    queue.append(1).await;
    queue.world().failure_percent = 0;
    assert_eq!(queue.fetch(&member, waiting(about(9))).await, [(2..3, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_new_member_sees_a_reset_even_in_the_same_state_epoch() {
    for accepted in [0..2, 1..2] {
        let queue = Queue::new(&[3], &[]).await;
        let old = queue.join("old");
        queue.fetch(&old, about(9)).await;
        queue.acknowledge(&old, accepted, &[Accept]).await.unwrap();
        assert_eq!(queue.fetch(&queue.join("other"), about(9)).await, [], "locks outlast a check");
        *queue.world() = World::default();
        assert_eq!(queue.fetch(&queue.join("new"), about(9)).await, [(0..3, 1)]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_late_release_of_a_former_member_does_not_undo_a_reset() {
    let queue = Queue::new(&[3], &[]).await;
    let old = queue.join("old");
    queue.fetch(&old, about(9)).await;
    queue.acknowledge(&old, 0..2, &[Accept]).await.unwrap();
    *queue.world() = World::default();
    queue.disconnect("old");
    assert_eq!(queue.world().write_count, 0);
}

#[tokio::test(start_paused = true)]
async fn acknowledgements_that_come_during_a_write_share_the_next() {
    let queue = Queue::new(&[3], &[]).await;
    let member = queue.join("a");
    queue.fetch(&member, about(9)).await;
    queue.world().latency_ms = 5;
    let accept = |offset| queue.acknowledge(&member, offset..offset + 1, &[Accept]);
    tokio::try_join!(accept(0), accept(1), accept(2)).unwrap();
    let world = queue.world();
    assert_eq!((world.write_count, world.start_offset), (2, 3));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_confirmed_or_delivered_while_the_coordinator_is_away() {
    let queue = Queue::new(&[1, 1], &[]).await;
    let member = queue.join("a");
    queue.fetch(&member, about(1)).await;
    queue.world().failure_percent = 100;
    for _ in 0..2 {
        assert!(queue.acknowledge(&member, 0..1, &[Accept]).await.is_err());
    }
    assert!(queue.try_fetch(&member, about(1)).await.is_err());
    queue.world().failure_percent = 0;
    assert_eq!(queue.fetch(&member, waiting(about(1))).await, [(1..2, 1)]);
    assert_eq!((queue.world().start_offset, queue.node.env.clock.now().0.as_secs()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn the_lag_outlasts_the_consumers_and_ends_with_the_group() {
    let queue = Queue::new(&[], &[]).await;
    queue.fetch(&queue.join("a"), about(1)).await;
    queue.disconnect("a");
    queue.append(7).await;
    queue.sleep(200).await;
    assert_eq!((queue.metric("lag"), queue.node.partition(0).has_waiters()), (Some(7), false));
    queue.world().is_deleted = true;
    queue.sleep(70).await;
    assert_eq!((queue.metric("lag"), queue.node.env.tasks.running_count()), (None, 0));
}

#[tokio::test(start_paused = true)]
async fn a_session_that_outlasts_a_reset_sees_it_when_it_adds_the_partition_or_in_a_minute() {
    for (added, params) in [(Some(ID), about(9)), (None, waiting(about(9)))] {
        let queue = Queue::new(&[3], &[]).await;
        let member = queue.join("a");
        queue.fetch(&member, about(9)).await;
        queue.acknowledge(&member, 0..3, &[Accept]).await.unwrap();
        *queue.world() = World::default();
        member.session.check_again(added.into_iter());
        assert_eq!(queue.fetch(&member, params).await, [(0..3, 1)]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_late_acknowledgement_of_a_former_member_does_not_undo_a_reset() {
    let queue = Queue::new(&[3], &[]).await;
    let old = queue.join("old");
    queue.fetch(&old, about(9)).await;
    queue.acknowledge(&old, 0..2, &[Accept]).await.unwrap();
    *queue.world() = World::default();
    queue.sleep(2).await;
    assert!(queue.acknowledge(&old, 2..3, &[Accept]).await.is_err());
    assert_eq!(queue.fetch(&queue.join("new"), about(9)).await, [(0..3, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_not_heard_of_its_successor_delivers_nothing() {
    let queue = Queue::new(&[1, 1, 1], &[]).await;
    queue.world().has_peers = true;
    let member = queue.join("a");
    assert_eq!(queue.fetch(&member, about(1)).await, [(0..1, 1)]);
    assert_eq!(queue.fetch(&member, about(1)).await, [(1..2, 1)]);
    assert_eq!(queue.world().write_count, 1, "one write confirms both");
    queue.world().leader_epoch += 1;
    queue.node.env.clock.sleep(Duration::from_millis(450)).await;
    let error = queue.try_fetch(&member, about(1)).await.err();
    assert!(matches!(error, Some(ShareError::Persister(PersisterError::FencedLeaderEpoch))));
}

#[tokio::test(start_paused = true)]
async fn a_successor_outwaits_the_last_write_of_the_leader_before_it() {
    let mut queue = Queue::new(&[1], &[]).await;
    queue.world().has_peers = true;
    queue.elect(-1);
    queue.elect(1);
    let start = queue.node.env.clock.now();
    assert_eq!(queue.fetch(&queue.join("a"), about(1)).await, [(0..1, 1)]);
    assert!(queue.node.env.clock.now() - start > Duration::from_millis(450));
}
