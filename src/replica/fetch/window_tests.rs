//! Broker 1 leads, and the test is its follower 2 at the other end of a link.

use super::*;
use crate::fetch::{FetchParams, FetchSessionParams};
use crate::partition::FetchReader;
use crate::testing::{TestNode, batch, partition_record, topic_record};

const LONG: Duration = Duration::from_millis(32);

struct Link {
    node: TestNode,
    session_id: i32,
    epoch: i32,
    window_bytes: i32,
    partition_bytes: i32,
}

/// The number of a response, and the offsets of its whole batches.
type Response = (i64, Vec<Offset>);

impl Link {
    /// The leader has measured the `round_trip`, and has no response in flight but the empty one numbered 0.
    async fn open(round_trip: Duration) -> Self {
        let mut node = TestNode::new();
        node.apply([topic_record(), partition_record(1, 0, 1, &[1, 2])]);
        let mut link =
            Self { node, session_id: 0, epoch: 0, window_bytes: 1 << 20, partition_bytes: 1 << 20 };
        for _ in 0..2 {
            assert_eq!(link.report(LAST_RESPONSE, 0).await, Ok((LAST_RESPONSE, vec![])));
        }
        link.node.env.clock.sleep(round_trip).await;
        link
    }

    async fn write(&self, count: usize) {
        for _ in 0..count {
            let params = self.node.produce_params(1, vec![(0, batch(&["v"]))]);
            self.node.replicas.writer.produce(params).await;
        }
    }

    async fn report(&mut self, number: i64, end_offset: Offset) -> Result<Response, Turn> {
        let partitions =
            self.node.fetch_params(&[(0, end_offset, self.partition_bytes)]).partitions;
        self.epoch += 1;
        self.run(Receipt::Until(number), partitions).await
    }

    async fn go_on(&mut self) -> Result<Response, Turn> {
        self.run(Receipt::Outstanding, Vec::new()).await
    }

    async fn run(
        &mut self,
        receipt: Receipt,
        partitions: Vec<FetchPartition>,
    ) -> Result<Response, Turn> {
        let (replicas, now) = (&self.node.replicas, self.node.env.clock.now());
        let params = FetchSessionParams {
            id: self.session_id,
            epoch: self.epoch - 1,
            owner: &"node".into(),
            by_topic_id: false,
            privileged: true,
            parking: None,
            parking_limits: None,
            receipt,
            partitions,
            forgotten: Vec::new(),
        };
        let context = replicas.fetch_sessions.begin_fetch(params, now).unwrap();
        let mut params = FetchParams {
            reader: self.node.follower_reader(2),
            partitions: context.partitions.clone(),
            ..self.node.fetch_params(&[])
        };
        if let (Receipt::Outstanding, FetchReader::Follower(it)) = (receipt, &mut params.reader) {
            it.registration = None;
        }
        let window = context.ticket.window();
        match window.as_ref().map(|it| it.turn(self.window_bytes, now)) {
            Some(Turn::Now { bytes_max }) => params.max_bytes = bytes_max,
            Some(Turn::Probe) => replicas.reader.leave_out_records(&mut params),
            Some(turn) => {
                replicas.reader.record_progress(&params);
                return Err(turn);
            }
            None => {}
        }
        let mut result = replicas.reader.fetch(params).await;
        let sessions = &replicas.fetch_sessions;
        self.session_id =
            sessions.finish_fetch(context.ticket, &mut result, context.partitions, now).unwrap();
        let mut offsets = Vec::new();
        for read in result.partitions.iter().filter_map(|it| it.result.as_ref().ok()) {
            let bytes = read.slices.as_ref().map(|it| it.read().unwrap()).unwrap_or_default();
            let batches = ottla_protocol::batch::batches(&bytes).map_while(Result::ok);
            offsets.extend(batches.map(|(header, _)| header.base_offset));
        }
        Ok((window.map_or(LAST_RESPONSE, |it| it.note_response(&result, now)), offsets))
    }

    fn high_watermark(&self) -> Offset {
        self.node.partition(0).snapshot().unwrap().high_watermark
    }
}

fn batch_bytes() -> i32 {
    batch(&["v"]).len() as i32
}

#[tokio::test(start_paused = true)]
async fn over_a_long_link_records_go_ahead_once_and_count_only_when_they_are_reported() {
    let mut link = Link::open(LONG).await;
    link.write(1).await;
    assert_eq!(link.report(LAST_RESPONSE, 0).await, Ok((1, vec![0])));
    link.write(2).await;
    assert_eq!(link.go_on().await, Ok((2, vec![1, 2])));
    assert_eq!(link.high_watermark(), 0);
    link.node.env.clock.sleep(LONG).await;
    link.write(1).await;
    assert_eq!(link.report(1, 1).await, Ok((3, vec![3])));
    assert_eq!(link.high_watermark(), 1);
    link.node.env.clock.sleep(LONG).await;
    assert_eq!(link.report(3, 4).await, Ok((4, vec![])));
    assert_eq!(link.high_watermark(), 4);
}

#[tokio::test(start_paused = true)]
async fn over_a_short_link_each_response_waits_for_a_request() {
    let mut link = Link::open(Duration::ZERO).await;
    link.write(1).await;
    assert_eq!(link.report(LAST_RESPONSE, 0).await, Ok((LAST_RESPONSE, vec![0])));
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_a_limit_has_cut_is_sent_again_and_the_window_bounds_all_in_flight() {
    let mut link = Link::open(LONG).await;
    (link.partition_bytes, link.window_bytes) = (batch_bytes() * 5 / 2, batch_bytes() * 4);
    link.write(9).await;
    assert_eq!(link.report(LAST_RESPONSE, 0).await, Ok((1, vec![0, 1])));
    assert_eq!(link.go_on().await, Ok((2, vec![2])));
    assert_eq!(link.go_on().await, Err(Turn::AfterRequest));
    link.node.env.clock.sleep(LONG).await;
    assert_eq!(link.report(1, 2).await, Ok((3, vec![3, 4])));
}

#[tokio::test(start_paused = true)]
async fn many_small_responses_are_spread_over_the_round_trip_and_end_without_a_request() {
    let mut link = Link::open(LONG).await;
    let start = link.node.env.clock.now();
    let (mut outcome, mut count) = (link.report(LAST_RESPONSE, 0).await, 0);
    while outcome != Err(Turn::AfterRequest) {
        match outcome {
            Err(Turn::At(time)) => link.node.env.clock.sleep_until(time).await,
            _ => count += 1,
        }
        outcome = link.go_on().await;
    }
    assert_eq!((count, link.node.env.clock.now() - start), (RESPONSES_MAX, 3 * LONG));
}

/// The most responses of a megabyte that come to be in flight, if the link needs `transfer` for each.
/// Its delay is `LONG`, whatever the leader has measured as `link_delay`.
fn most_in_flight(link_delay: Option<Duration>, transfer: Duration) -> usize {
    let (mut window, mut now) = (Window { link_delay, ..Window::default() }, Instant::default());
    let (mut number, mut most) = (0, 0);
    for _ in 0..50 {
        while let turn @ (Turn::Now { .. } | Turn::Probe) = window.turn(10 << 20, now) {
            number += 1;
            let size_bytes = if turn == Turn::Probe { 0 } else { 1 << 20 };
            let reported_bytes = window.reported_bytes;
            let sent = SentResponse { number, size_bytes, sent_at: now, reported_bytes };
            window.in_flight.push_back(sent);
        }
        most = most.max(window.in_flight.len());
        let oldest = &window.in_flight[0];
        now = now.max(oldest.sent_at + LONG) + transfer * (oldest.size_bytes >> 20) as u32;
        window.take_receipt(Receipt::Until(oldest.number), now);
    }
    most
}

#[test]
fn the_window_fills_only_as_far_as_the_link_carries_it() {
    let transfers = [1, 500].map(Duration::from_millis);
    assert_eq!(transfers.map(|it| most_in_flight(Some(LONG), it)), [10, 1]);
    assert_eq!(transfers.map(|it| most_in_flight(None, it)), [10, 3], "without a small response");
}

#[test]
fn a_busy_link_that_has_become_longer_is_not_taken_for_a_narrow_one() {
    let transfers = [1, 500].map(Duration::from_millis);
    assert_eq!(transfers.map(|it| most_in_flight(Some(SHORT_ROUND_TRIP), it)), [10, 1]);
}

#[tokio::test(start_paused = true)]
async fn the_response_that_measures_a_link_has_no_records_and_skips_none() {
    let mut link = Link::open(LONG).await;
    let count = 1 + PROBE_BYTES_MAX / batch_bytes() as usize;
    let (mut number, mut copied, mut empty_count) = (LAST_RESPONSE, Vec::new(), 0);
    for _ in 0..SLOW_REPORTS_MAX + 3 {
        link.write(count).await;
        let end_offset = copied.len() as Offset;
        let offsets;
        (number, offsets) = link.report(number, end_offset).await.unwrap();
        assert_eq!(link.high_watermark(), end_offset);
        empty_count += usize::from(offsets.is_empty());
        copied.extend(offsets);
        link.node.env.clock.sleep(10 * LONG).await;
    }
    assert_eq!(empty_count, 1);
    assert_eq!(copied, Vec::from_iter(0..link.node.partition(0).snapshot().unwrap().end_offset));
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_reports_nothing_gets_no_more_until_it_does() {
    let mut link = Link::open(LONG).await;
    assert_eq!(link.report(LAST_RESPONSE, 0).await, Ok((1, vec![])));
    link.node.env.clock.sleep(REPORT_PATIENCE + LONG).await;
    link.write(1).await;
    assert_eq!(link.go_on().await, Err(Turn::AfterRequest));
    assert_eq!(link.report(1, 0).await, Ok((2, vec![0])));
}

#[tokio::test(start_paused = true)]
async fn after_an_error_nothing_is_sent_until_the_follower_has_applied_all() {
    let mut link = Link::open(LONG).await;
    link.write(1).await;
    assert_eq!(link.report(LAST_RESPONSE, 0).await, Ok((1, vec![0])));
    link.node.delete_topic(1);
    assert_eq!(link.go_on().await, Ok((LAST_RESPONSE, vec![])));
    assert_eq!(link.report(1, 1).await, Err(Turn::AfterRequest));
    assert!(link.report(LAST_RESPONSE, 1).await.is_ok());
}
