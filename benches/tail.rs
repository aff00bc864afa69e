//! The instruction cases of a consumer at the end of its logs. In each round its Fetch waits, one
//! record is produced, and the Fetch returns it.

use bytes::{Buf, Bytes};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_broker::Dispatcher;
use ottla_protocol::batch::Codec;

use crate::support::{PRODUCE_VERSION, TOPIC_NAME, batch, frame, produce_frame};
use crate::{RECORD_BYTES, RUN_REQUESTS, serve};

const FETCH_VERSION: i16 = 12;
/// The frame's size, the header, the throttle time and the error code come before it.
const SESSION_ID_POSITION: usize = 15;
/// These take turns to get the records.
const ACTIVE_PARTITIONS: u64 = 3;

#[derive(Clone, Copy)]
pub struct Tail {
    pub partitions: i32,
    has_session: bool,
}

impl Tail {
    /// Parses `session-N` or `no-session-N`, where N is the number of partitions.
    pub fn named(case: &str) -> Option<Self> {
        let (negation, count) = case.split_once("session-")?;
        Some(Self { partitions: count.parse().ok()?, has_session: negation.is_empty() })
    }

    pub async fn run(self, dispatch: &Dispatcher, rounds: u64) -> Result<(), String> {
        let opening = request(0..self.partitions, 0).with_session_epoch(0).with_max_wait_ms(0);
        let response = serve(dispatch, frame(&opening, FETCH_VERSION)).await?;
        let session_id = response.slice(SESSION_ID_POSITION..).get_i32();
        let record = batch(1, RECORD_BYTES, Codec::NONE);
        // Both runs encode all requests, so that the client's work is not in their difference.
        let frames = Vec::from_iter((0..RUN_REQUESTS[1]).map(|round| {
            (
                self.fetch_frame(session_id, round),
                produce_frame(PRODUCE_VERSION, partition_in(round), &record),
            )
        }));
        for (fetch, produce) in frames.into_iter().take(rounds as usize) {
            let (response, _) = tokio::try_join!(serve(dispatch, fetch), serve(dispatch, produce))?;
            if response.len() < record.len() {
                return Err("a Fetch returned no record".to_owned());
            }
        }
        Ok(())
    }

    fn fetch_frame(self, session_id: i32, round: u64) -> Bytes {
        if !self.has_session {
            return frame(&request(0..self.partitions, round), FETCH_VERSION);
        }
        let moved = round.checked_sub(1).map(partition_in);
        let request = request(moved.into_iter(), round).with_session_id(session_id);
        frame(&request.with_session_epoch(round as i32 + 1), FETCH_VERSION)
    }
}

fn partition_in(round: u64) -> i32 {
    (round % ACTIVE_PARTITIONS) as i32
}

/// Asks for `partitions` from where they end before `round`.
fn request(partitions: impl Iterator<Item = i32>, round: u64) -> FetchRequest {
    let wanted = partitions.map(|index| {
        let end_offset = match index as u64 {
            index @ ..ACTIVE_PARTITIONS => round.saturating_sub(index).div_ceil(ACTIVE_PARTITIONS),
            _ => 0,
        };
        FetchPartition::default()
            .with_partition(index)
            .with_fetch_offset(end_offset as i64)
            .with_partition_max_bytes(1 << 20)
    });
    let topic = FetchTopic::default().with_topic(TOPIC_NAME).with_partitions(wanted.collect());
    FetchRequest::default().with_max_wait_ms(600_000).with_min_bytes(1).with_topics(vec![topic])
}
