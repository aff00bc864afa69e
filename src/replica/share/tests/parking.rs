//! What reaches a member whose partitions are parked.

use super::*;
use crate::error::ReplicaClientError;
use ottla_base::common::lock;

fn is_parked(call: &ShareCall) -> bool {
    !lock(&call.session.state).parking.active.contains(&ID)
}

/// It also fetches partitions that do not exist, so that parking its real one pays.
async fn parked_member(queue: &Queue) -> ShareCall {
    let call = queue.join("wide");
    let others = (7..9).map(|index| TopicIdPartition { index, ..ID });
    queue.shares().update_session(&call, others, std::iter::empty()).unwrap();
    queue.fetch(&call, about(9)).await;
    assert!(is_parked(&call));
    call
}

/// What a waiting fetch has for the real partition at the moment of `event`.
async fn news(
    queue: &Queue,
    call: &ShareCall,
    event: impl Future<Output = ()>,
) -> Result<Range<Offset>, ShareError> {
    let start = queue.node.env.clock.now();
    let (results, ()) = tokio::join!(biased; queue.shares().fetch(call, waiting(about(9))), event);
    assert_eq!(queue.node.env.clock.now(), start);
    let (_, result) = results.into_iter().find(|(id, _)| *id == ID).unwrap();
    Ok(result?.acquired.remove(0).offsets)
}

#[tokio::test(start_paused = true)]
async fn a_parked_partition_delivers_what_is_appended_before_or_during_a_fetch() {
    let queue = Queue::new(&[], &[]).await;
    let call = parked_member(&queue).await;
    queue.append(2).await;
    assert_eq!(news(&queue, &call, async {}).await.unwrap(), 0..2);
    assert!(is_parked(&call));
    assert_eq!(news(&queue, &call, queue.append(1)).await.unwrap(), 2..3);
}

#[tokio::test(start_paused = true)]
async fn a_parked_partition_delivers_what_is_released_or_expires() {
    let queue = Queue::new(&[2], &[]).await;
    let other = queue.join("other");
    queue.fetch(&other, about(9)).await;
    assert!(!is_parked(&other), "with one partition there is nothing to save");
    let call = parked_member(&queue).await;
    let release = async { queue.acknowledge(&other, 0..1, &[Release]).await.unwrap() };
    assert_eq!(news(&queue, &call, release).await.unwrap(), 0..1);
    assert_eq!(news(&queue, &call, async { queue.disconnect("other") }).await.unwrap(), 1..2);
    let expiry = queue.shares().expire_ahead(Duration::from_secs(60));
    assert_eq!(news(&queue, &call, expiry).await.unwrap().start, 0);
}

#[tokio::test(start_paused = true)]
async fn a_parked_partition_tells_of_a_reset_and_of_a_lost_leadership() {
    let mut queue = Queue::new(&[], &[]).await;
    let call = parked_member(&queue).await;
    assert!(news(&queue, &call, async { queue.shares().clear() }).await.is_err());
    let call = parked_member(&queue).await;
    queue.elect(-1);
    assert!(news(&queue, &call, async {}).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_change_of_permissions_reaches_a_parked_partition() {
    let queue = Queue::new(&[], &[]).await;
    let mut call = parked_member(&queue).await;
    call.access = Some(Box::new(|_, _| Some(ReplicaClientError::TopicAuthorizationFailed)));
    let params = ShareFetchParams { access_revision: Some(1), ..about(9) };
    let results = queue.shares().fetch(&call, params).await;
    assert!(results.iter().any(|(id, result)| *id == ID && result.is_err()));
}

#[tokio::test(start_paused = true)]
async fn a_partition_gets_its_turn_while_its_neighbours_are_unparked_in_turn() {
    for neighbours in [[0, 2], [2, 0]] {
        let mut node = TestNode::new();
        node.create_topic("t", 1, 3, &[]);
        let queue = Queue::on(node, &[]);
        let call = queue.join("wide");
        let others = (1..3).map(|index| TopicIdPartition { index, ..ID });
        queue.shares().update_session(&call, others, std::iter::empty()).unwrap();
        queue.fetch(&call, exactly(1)).await;
        queue.node.produce(vec![(1, batch(&["v"]))]).await;
        let mut served = Vec::new();
        for index in neighbours.repeat(2) {
            queue.node.produce(vec![(index, batch(&["v"]))]).await;
            served.extend(
                queue.shares().fetch(&call, exactly(1)).await.iter().map(|(id, _)| id.index),
            );
        }
        assert!(served.contains(&1), "{served:?}");
    }
}
