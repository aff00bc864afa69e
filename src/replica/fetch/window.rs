//! The responses that are on their way to a follower (D55).
//!
//! Over a long link, the leader does not wait for the follower's next request. It assumes that each
//! response is appended whole, and reads on from where the follower will then be. That assumption
//! serves only reads: a follower has replicated what its own requests report, and no more.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::planner::{FetchPartition, FetchResult, FetchedPartition};
use super::session::{CachedPartition, FetchSession};
use crate::partition::LogReadInfo;
use ottla_base::common::{Offset, lock};
use ottla_base::env::Instant;
use ottla_base::reached;
use ottla_protocol::batch::BatchHeader;

/// A follower that answers this quickly is waited for, because fewer responses cost less processor time.
const SHORT_ROUND_TRIP: Duration = Duration::from_micros(500);
/// A busy machine makes many answers slow, so one that is quick counts for this long.
const SHORT_LINK_MEMORY: Duration = Duration::from_secs(1);
/// Once so many responses are in flight, as many more are spread over a round trip.
const UNPACED_RESPONSES: usize = 16;
const RESPONSES_MAX: usize = 4 * UNPACED_RESPONSES;
/// A follower that has not reported a response for this long, and for four round trips, gets no more. Its fetch ends,
/// as it does over a short link, and so the leader notices that it is no longer reached.
const REPORT_PATIENCE: Duration = Duration::from_millis(400);
/// With fewer bytes in flight, the leader goes on whatever the link has carried so far.
const LINK_BYTES_MIN: usize = 256 << 10;
/// A response that is this small measures the link's delay, and not its width.
const PROBE_BYTES_MAX: usize = 16 << 10;
/// After so many reports in a row that shrank the window, the leader measures the link's delay anew.
const SLOW_REPORTS_MAX: u32 = 8;
/// How long a partition may wait behind the records of others, beyond one round trip.
const QUEUE_DELAY: Duration = Duration::from_millis(20);
/// The number of a response after which the leader waits until the follower has applied all.
pub const LAST_RESPONSE: i64 = 0;

/// What a fetch says of the earlier responses of its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Receipt {
    /// The client takes one response for each request.
    Absent,
    /// The follower has applied the responses up to the one with this number.
    Until(i64),
    /// No request has come. The leader goes on with the last one.
    Outstanding,
}

/// When a follower can get its next response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Turn {
    Now {
        bytes_max: i32,
    },
    /// At once, and without records. A busy link that has become longer looks like a narrow one otherwise.
    Probe,
    At(Instant),
    /// One of the responses in flight will cause a request.
    AfterRequest,
}

#[derive(Default)]
pub(super) struct Window {
    in_flight: VecDeque<SentResponse>,
    latest_number: i64,
    /// From sending the latest response that was reported until that report.
    round_trip: Duration,
    short_until: Option<Instant>,
    /// The round trip of the latest small response, or any shorter one since.
    link_delay: Option<Duration>,
    /// What the link carries in two of those and the [`QUEUE_DELAY`], at the rate of the latest report.
    link_bytes: usize,
    /// How many reports in a row have taken longer than that time.
    slow_reports: u32,
    reported_bytes: u64,
}

struct SentResponse {
    number: i64,
    size_bytes: usize,
    sent_at: Instant,
    /// The window's count when this was sent.
    reported_bytes: u64,
}

impl Window {
    pub fn take_receipt(&mut self, receipt: Receipt, now: Instant) {
        let Receipt::Until(number) = receipt else { return };
        let count = match number {
            LAST_RESPONSE => self.in_flight.len(),
            _ => self.in_flight.iter().take_while(|it| (1..=number).contains(&it.number)).count(),
        };
        let reported = self.in_flight.iter().take(count);
        self.reported_bytes += reported.map(|it| it.size_bytes as u64).sum::<u64>();
        let Some(latest) = self.in_flight.drain(..count).next_back() else { return };
        self.round_trip = now - latest.sent_at;
        self.measure_link((self.reported_bytes - latest.reported_bytes) as usize);
        if self.round_trip < SHORT_ROUND_TRIP {
            self.short_until = Some(now + SHORT_LINK_MEMORY);
        }
    }

    /// On a narrow link, a full window of one partition would hold up all others.
    fn measure_link(&mut self, round_trip_bytes: usize) {
        let earlier = self.link_delay.filter(|_| round_trip_bytes > PROBE_BYTES_MAX);
        let link_delay = earlier.map_or(self.round_trip, |it| it.min(self.round_trip));
        self.link_delay = Some(link_delay);
        let time = 2 * link_delay + QUEUE_DELAY;
        let round_trips = time.div_duration_f64(self.round_trip.max(SHORT_ROUND_TRIP));
        self.link_bytes = (round_trip_bytes as f64 * round_trips) as usize;
        self.slow_reports = if self.round_trip > time { self.slow_reports + 1 } else { 0 };
    }

    pub fn is_in_flight(&self, number: i64) -> bool {
        self.in_flight.front().is_some_and(|oldest| (1..=number).contains(&oldest.number))
    }

    fn is_long(&self, now: Instant) -> bool {
        self.round_trip >= SHORT_ROUND_TRIP && self.short_until < Some(now)
    }

    fn turn(&self, window_bytes: i32, now: Instant) -> Turn {
        let is_probe_due = self.slow_reports >= SLOW_REPORTS_MAX;
        let (Some(oldest), Some(latest)) = (self.in_flight.front(), self.in_flight.back()) else {
            return if is_probe_due { Turn::Probe } else { Turn::Now { bytes_max: window_bytes } };
        };
        let sent_bytes: usize = self.in_flight.iter().map(|it| it.size_bytes).sum();
        let bytes_max = window_bytes.saturating_sub_unsigned(sent_bytes as u32);
        let paced_at = latest.sent_at + self.round_trip / UNPACED_RESPONSES as u32;
        let is_overdue = now - oldest.sent_at > REPORT_PATIENCE.max(4 * self.round_trip);
        let is_full = bytes_max <= 0 || sent_bytes >= self.link_bytes.max(LINK_BYTES_MIN);
        let must_drain = latest.number == LAST_RESPONSE || is_overdue || is_probe_due;
        match self.in_flight.len() {
            _ if is_full || must_drain => Turn::AfterRequest,
            RESPONSES_MAX.. => Turn::AfterRequest,
            UNPACED_RESPONSES.. if now < paced_at => Turn::At(paced_at),
            _ => Turn::Now { bytes_max },
        }
    }
}

/// The window of a running fetch.
pub struct FollowerWindow(pub(super) Arc<Mutex<FetchSession>>);

impl FollowerWindow {
    /// All responses in flight together get the `window_bytes` that the follower allows for one.
    pub fn turn(&self, window_bytes: i32, now: Instant) -> Turn {
        lock(&self.0).window.turn(window_bytes, now)
    }

    /// Enters the response with exactly this `result`, and returns its number.
    pub fn note_response(&self, result: &FetchResult, now: Instant) -> i64 {
        // The files are read without the session's lock.
        let is_long = lock(&self.0).window.is_long(now);
        let sent: Option<Vec<_>> =
            is_long.then(|| result.partitions.iter().map(SentRecords::of).collect()).flatten();
        let mut session = lock(&self.0);
        let mut number = LAST_RESPONSE;
        if let Some(sent) = sent {
            session.window.latest_number += 1;
            number = session.window.latest_number;
            for (fetched, records) in result.partitions.iter().zip(sent) {
                if let Some(cached) = session.find_running(&fetched.topic, fetched.partition) {
                    cached.go_ahead(&records, number);
                }
            }
        }
        let reads = result.partitions.iter().filter_map(|it| it.result.as_ref().ok());
        let size_bytes = reads.map(LogReadInfo::size_bytes).sum();
        reached!(
            "records ahead of a request",
            size_bytes > 0 && !session.window.in_flight.is_empty()
        );
        let reported_bytes = session.window.reported_bytes;
        let sent = SentResponse { number, size_bytes, sent_at: now, reported_bytes };
        session.window.in_flight.push_back(sent);
        number
    }
}

/// What a response has for one partition.
struct SentRecords<'a> {
    read: &'a LogReadInfo,
    last_batch: Option<BatchHeader>,
}

impl<'a> SentRecords<'a> {
    /// Returns `None` if the follower may do anything but append them.
    fn of(fetched: &'a FetchedPartition) -> Option<Self> {
        let read = fetched.result.as_ref().ok()?;
        if read.is_redirect() || read.compaction.is_some() {
            return None;
        }
        let mut last_batch = None;
        if let Some(slices) = &read.slices {
            let visit = |header: &BatchHeader, _| {
                last_batch = Some(*header);
                true
            };
            slices.visit_headers(visit).ok()?;
        }
        Some(Self { read, last_batch })
    }
}

impl CachedPartition {
    /// Turns the request into the one that the follower would send after the response `number`.
    fn go_ahead(&mut self, sent: &SentRecords<'_>, number: i64) {
        let request = &mut self.request;
        if request.reported.is_none() {
            request.reported = Some(Arc::new(request.clone()));
        }
        if let Some(batch) = sent.last_batch {
            request.fetch_offset = batch.next_offset();
            request.last_fetched_epoch = Some(batch.leader_epoch);
            self.is_changed = true;
        }
        let high_watermark = sent.read.high_watermark.min(request.fetch_offset);
        request.high_watermark = request.high_watermark.max(high_watermark);
        request.log_start_offset = request.log_start_offset.max(sent.read.log_start_offset);
        self.response_number = number;
    }
}

impl FetchPartition {
    /// The partition as the client has last described it.
    #[inline]
    pub(super) fn reported(&self) -> &Self {
        self.reported.as_deref().unwrap_or(self)
    }

    #[inline]
    pub(super) fn reported_offset(&self) -> Offset {
        self.reported().fetch_offset
    }
}

#[cfg(test)]
#[path = "window_tests.rs"]
mod tests;
