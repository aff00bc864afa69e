//! Broker 1 leads twenty partitions, and the test fetches them as broker 2 or as a consumer.

use super::*;
use crate::fetch::{FetchParams, FetchSessionParams, Receipt};
use crate::testing::{TestNode, batch, partition_change, partition_record, topic_record};
use ottla_base::common::BrokerId;

const PARTITIONS: i32 = 20;
const MAX_WAIT: Duration = Duration::from_millis(500);
const LIMITS: ParkingLimits =
    ParkingLimits { uncommitted: MAX_WAIT, committed: Duration::from_secs(4) };

#[derive(Default)]
struct Session {
    id: i32,
    epoch: i32,
    /// A session without it is that of the follower.
    consumer_min_bytes: Option<i32>,
    rack_brokers: Vec<BrokerId>,
    /// The next request forgets these.
    forgotten: Vec<i32>,
}

#[derive(Debug, PartialEq)]
struct Round {
    /// How many partitions the leader has read.
    read_count: usize,
    with_records: Vec<i32>,
    wait: Duration,
}

impl Session {
    /// `positions` has the partitions that the request names, with their offsets.
    async fn fetch(&mut self, node: &TestNode, positions: &[(i32, i64)]) -> Round {
        let positions =
            Vec::from_iter(positions.iter().map(|&(index, offset)| (index, offset, 999)));
        let mut partitions = node.fetch_params(&positions).partitions;
        partitions.iter_mut().for_each(|partition| partition.log_start_offset = 0);
        let is_follower = self.consumer_min_bytes.is_none();
        let params = FetchSessionParams {
            id: self.id,
            epoch: self.epoch,
            owner: &"node".into(),
            by_topic_id: false,
            privileged: is_follower,
            parking: Some(ParkingTerms {
                isolation: IsolationLevel::ReadUncommitted,
                access_revision: 0,
            }),
            parking_limits: is_follower.then_some(LIMITS),
            receipt: Receipt::Absent,
            partitions,
            forgotten: self
                .forgotten
                .drain(..)
                .map(|it| (TopicRef::Name("t".into()), it))
                .collect(),
        };
        let (sessions, start) = (&node.replicas.fetch_sessions, node.env.clock.now());
        let context = sessions.begin_fetch(params, start).unwrap();
        let consumer = match &self.rack_brokers[..] {
            [] => FetchReader::LeaderOnly,
            ids => FetchReader::Consumer { rack_brokers: ids.to_vec() },
        };
        let params = FetchParams {
            reader: if is_follower { node.follower_reader(2) } else { consumer },
            min_bytes: self.consumer_min_bytes.unwrap_or(1),
            max_wait: MAX_WAIT,
            partitions: context.partitions.clone(),
            parked: context.parked,
            ..node.fetch_params(&[])
        };
        let mut result = node.replicas.reader.fetch(params).await;
        let (read_count, now) = (result.partitions.len(), node.env.clock.now());
        self.id =
            sessions.finish_fetch(context.ticket, &mut result, context.partitions, now).unwrap();
        self.epoch += 1;
        result.partitions.retain(|it| it.result.as_ref().is_ok_and(|read| read.size_bytes() > 0));
        let with_records = result.partitions.iter().map(|it| it.partition).collect();
        Round { read_count, with_records, wait: now - start }
    }
}

async fn append(node: &TestNode, index: i32) {
    node.replicas.writer.produce(node.produce_params(1, vec![(index, batch(&["v"]))])).await;
}

async fn parked_session() -> (TestNode, Session) {
    parked(Session::default(), &[1, 2]).await
}

async fn parked_consumer() -> (TestNode, Session) {
    parked(Session { consumer_min_bytes: Some(1), ..Session::default() }, &[1]).await
}

/// The client has just received a record of partition 0, and all others are parked.
async fn parked(session: Session, replicas: &[i32]) -> (TestNode, Session) {
    let (node, mut session) = opened(session, replicas).await;
    append(&node, 0).await;
    assert_eq!(session.fetch(&node, &[]).await.read_count, 1);
    (node, session)
}

async fn opened(mut session: Session, replicas: &[i32]) -> (TestNode, Session) {
    let mut node = TestNode::new();
    let partitions = (0..PARTITIONS).map(|index| partition_record(1, index, 1, replicas));
    node.apply([topic_record()].into_iter().chain(partitions));
    session.fetch(&node, &Vec::from_iter((0..PARTITIONS).map(|index| (index, 0)))).await;
    (node, session)
}

#[tokio::test(start_paused = true)]
async fn a_fetch_reads_only_the_partitions_that_were_written_before_or_during_it() {
    for (node, mut session) in [parked_session().await, parked_consumer().await] {
        append(&node, 7).await;
        let expected = Round { read_count: 1, with_records: vec![7], wait: Duration::ZERO };
        assert_eq!(session.fetch(&node, &[(0, 1)]).await, expected);

        let wait = Duration::from_millis(30);
        let later_append = async {
            node.env.clock.sleep(wait).await;
            append(&node, 0).await;
        };
        let (round, ()) = tokio::join!(session.fetch(&node, &[(7, 1)]), later_append);
        assert_eq!(round, Round { read_count: 1, with_records: vec![0], wait });
        assert_eq!(node.replicas.fetch_sessions.partition_count(), PARTITIONS as usize);
    }
}

#[tokio::test(start_paused = true)]
async fn the_high_watermark_of_acknowledged_records_is_sent_when_the_wait_ends() {
    let (node, mut session) = parked_session().await;
    let expected = Round { read_count: 1, with_records: vec![], wait: MAX_WAIT };
    assert_eq!(session.fetch(&node, &[(0, 1)]).await, expected);
    assert_eq!(session.fetch(&node, &[]).await, Round { read_count: 0, ..expected });
}

#[tokio::test(start_paused = true)]
async fn under_steady_writes_elsewhere_it_is_sent_once_when_the_parking_ends() {
    let (node, mut session) = parked_session().await;
    append(&node, 1).await;
    assert_eq!(session.fetch(&node, &[(0, 1)]).await.read_count, 1);
    for (offset, read_count) in [(1, 2), (2, 1)] {
        node.env.clock.sleep(MAX_WAIT).await;
        append(&node, 1).await;
        let expected = Round { read_count, with_records: vec![1], wait: Duration::ZERO };
        assert_eq!(session.fetch(&node, &[(1, offset)]).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_isr_or_of_the_log_start_ends_the_parking() {
    let (mut node, mut session) = parked_session().await;
    append(&node, 1).await;
    session.fetch(&node, &[(0, 1)]).await;
    node.partition(0).delete_records(1).unwrap();
    node.apply([partition_change(1, 5, -2, Some(&[1]))]);
    let expected = Round { read_count: 2, with_records: vec![], wait: Duration::ZERO };
    assert_eq!(session.fetch(&node, &[(1, 1)]).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_waits_for_its_minimum_in_partitions_that_were_parked() {
    let (node, mut session) = parked_consumer().await;
    session.consumer_min_bytes = Some(3 * batch(&["v"]).len() as i32);
    let pause = Duration::from_millis(30);
    let appends = async {
        for index in [9, 4, 9] {
            node.env.clock.sleep(pause).await;
            append(&node, index).await;
        }
    };
    let (round, ()) = tokio::join!(session.fetch(&node, &[(0, 1)]), appends);
    assert_eq!(round, Round { read_count: 2, with_records: vec![4, 9], wait: 3 * pause });
}

#[tokio::test(start_paused = true)]
async fn a_parked_partition_is_served_before_one_that_has_had_its_turn() {
    let (node, mut session) = parked_consumer().await;
    for index in [0, 9, 4] {
        append(&node, index).await;
    }
    assert_eq!(session.fetch(&node, &[(0, 1)]).await.with_records, [4, 9, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_seek_a_new_log_start_and_a_lost_leadership_end_a_consumers_parking() {
    let (mut node, mut session) = parked_consumer().await;
    assert_eq!(session.fetch(&node, &[(0, 1)]).await.read_count, 0);
    assert_eq!(session.fetch(&node, &[(0, 0)]).await.with_records, [0]);
    for _ in 0..100 {
        assert_eq!(session.fetch(&node, &[(0, 1)]).await.read_count, 0);
    }
    assert!(node.partition(0).ticket_count() <= 4);
    node.partition(0).delete_records(1).unwrap();
    node.apply([partition_change(1, 5, -1, None)]);
    let expected = Round { read_count: 2, with_records: vec![], wait: Duration::ZERO };
    assert_eq!(session.fetch(&node, &[]).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_has_idled_for_long_does_not_lag_when_a_record_comes() {
    let (node, mut session) = parked_session().await;
    for _ in 0..40 {
        session.fetch(&node, &[(0, 1)]).await;
    }
    append(&node, 19).await;
    let now = node.env.clock.now();
    let cutoff = Instant(now.0 - LIMITS.committed - MAX_WAIT);
    assert_eq!(node.partition(19).shrink_isr(cutoff, now), []);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_is_sent_to_its_rack_once_the_follower_there_has_fetched() {
    let rack_brokers = vec![BrokerId(2)];
    let consumer = Session { consumer_min_bytes: Some(1), rack_brokers, ..Session::default() };
    let (node, mut consumer) = opened(consumer, &[1, 2]).await;
    assert_eq!(consumer.fetch(&node, &[]).await.wait, MAX_WAIT);
    Session::default().fetch(&node, &[(3, 0)]).await;
    assert_eq!(consumer.fetch(&node, &[]).await.wait, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn the_tickets_of_forgotten_partitions_do_not_pile_up() {
    let (node, _) = parked_consumer().await;
    for _ in 0..9 {
        let mut session = Session { consumer_min_bytes: Some(1), ..Session::default() };
        session.fetch(&node, &Vec::from_iter((0..PARTITIONS).map(|index| (index, 0)))).await;
        session.fetch(&node, &[]).await;
        session.forgotten.extend(1..PARTITIONS);
        session.fetch(&node, &[]).await;
    }
    assert!(node.partition(7).ticket_count() <= 4);
}

#[tokio::test(start_paused = true)]
async fn housekeeping_drops_the_tickets_of_closed_sessions_only() {
    let (node, _) = parked_consumer().await;
    let partition = node.partition(7);
    for count in [1, 0] {
        partition.tidy_up(0).1.unwrap();
        assert_eq!(partition.ticket_count(), count);
        node.replicas.fetch_sessions.drop_consumer_sessions();
    }
}
