//! What becomes of the records that a group gives up.

use super::*;
use ottla_protocol::batch::{BatchBuilder, RecordHeader};

#[tokio::test(start_paused = true)]
async fn a_dead_letter_waits_for_its_topic_and_outlasts_its_leader() {
    let mut queue = Queue::new(&[2], &[DEAD_LETTERS, ("share.delivery.count.limit", "2")]).await;
    queue.world().refuses_letters = true;
    let member = queue.join("a");
    queue.fetch(&member, about(9)).await;
    queue.acknowledge(&member, 0..2, &[Reject, Release]).await.unwrap();
    queue.fetch(&member, about(9)).await;
    queue.sleep(40).await;
    assert_eq!(queue.metric("waiting_dead_letters"), Some(2));
    assert!(queue.metric("failedproducerequests_total") > Some(5));
    queue.elect(1);
    queue.world().refuses_letters = false;
    assert_eq!(queue.fetch(&member, waiting(about(9))).await, []);
    let world = queue.world();
    let describe =
        |it| ["offset", "count", "message"].map(|name| letter_header(it, name)).join(" ");
    let expected =
        ["0 1 Offset rejected by client.", "1 2 Offset delivery count exceeded the threshold."];
    assert_eq!(Vec::from_iter(world.letters.iter().map(describe)), expected);
    assert_eq!((world.start_offset, &world.letters[0].value), (2, &None));
}

#[tokio::test(start_paused = true)]
async fn a_copy_keeps_its_headers_and_one_that_cannot_be_made_blocks_nothing() {
    let queue =
        Queue::new(&[1], &[DEAD_LETTERS, ("errors.deadletterqueue.copy.record.enable", "true")])
            .await;
    let mut batch = BatchBuilder::new(0);
    for size in [1_000, 5_000, 1_001] {
        let header = RecordHeader { key: "trace".into(), value: Some("7".into()) };
        batch.push(NOW_MS, Some(b"k"), Some(&vec![0; size]), &[header]);
    }
    queue.node.append(batch.build()).await;
    let member = queue.join("a");
    queue.fetch(&member, about(9)).await;
    queue.node.partition(0).delete_records(1).unwrap();
    assert_eq!(queue.fetch(&member, about(9)).await, []);
    queue.acknowledge(&member, 0..4, &[Reject]).await.unwrap();
    queue.sleep(1).await;
    let letters = &queue.world().letters;
    let sizes = letters.iter().map(|letter| letter.value.as_ref().map(Bytes::len));
    assert_eq!(Vec::from_iter(sizes), [None, Some(1_000), None, Some(1_001)]);
    assert_eq!(letter_header(&letters[3], "trace"), "7");
}

#[tokio::test(start_paused = true)]
async fn deleted_records_behind_a_waiting_letter_do_not_fail_an_acknowledgement() {
    let queue = Queue::new(&[10], &[DEAD_LETTERS]).await;
    queue.world().refuses_letters = true;
    let member = queue.join("a");
    queue.fetch(&member, about(10)).await;
    queue.acknowledge(&member, 0..1, &[Reject]).await.unwrap();
    queue.node.partition(0).delete_records(5).unwrap();
    assert_eq!(queue.fetch(&member, about(10)).await, []);
    queue.acknowledge(&member, 1..10, &[Accept]).await.unwrap();
    assert_eq!(queue.metric("lag"), Some(1));
}
