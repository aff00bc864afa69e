//! What clients have done on this broker, and why it failed. It exists only if the console is on.
//!
//! - `observer.rs` follows one connection, and writes to the bounded `rings.rs`.
//! - `failure.rs`: an error with its cause. `streak.rs`: whether it keeps coming.
//! - `report.rs`: what the console reads.
//!
//! Invariants: no record and no credential is kept, and nothing here changes a response. A Produce or
//! Fetch that succeeds takes no lock and reads no clock, unless it is its connection's first, or
//! comes soon after an error, or somebody watches its client.

mod failure;
mod observer;
mod report;
mod rings;
mod streak;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use crate::Broker;
use crate::handlers::AnyCall;
use ottla_base::common::{java_hash, lock};
use ottla_base::env::{Clock, Instant};
use ottla_protocol::error::ErrorCode;
use ottla_replica::ReplicaError;
use rings::Rings;

pub use failure::{Cause, ErrorClass, Failure, FailureKind, SecurityFault};
pub(crate) use observer::ClientObserver;
pub use report::{
    ActivityReport, Address, ClientKey, ClientReport, ErrorEntry, RequestEntry, Subject,
};
pub use streak::Streak;

/// For this long, what has happened to a client is a problem, and a success that ends it is awaited.
pub const RECENT_MS: i64 = 600_000;
/// How long requests are recorded after a look at their client. It covers a change of windows.
const WATCH_MS: i64 = 60_000;
const WATCH_SLOTS: usize = 251;
/// How many requests may have causes that await their reply.
const EXPLANATIONS_MAX: usize = 32;
/// How many failures or names of one request count.
const REQUEST_ITEMS_MAX: usize = 8;
const TEXT_BYTES_MAX: usize = 256;

pub struct Activity {
    clock: Clock,
    start: Instant,
    rings: Mutex<Rings>,
    /// Until when the client ids with each hash are watched, or 0.
    watch_ends_ms: [AtomicI64; WATCH_SLOTS],
    explanations: Mutex<VecDeque<(RequestId, Vec<Failure>)>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct RequestId {
    peer: SocketAddr,
    correlation_id: i32,
}

impl RequestId {
    #[inline]
    pub fn of(call: &AnyCall) -> Self {
        Self { peer: call.peer, correlation_id: call.header.correlation_id }
    }
}

impl Activity {
    pub fn new(clock: &Clock) -> Arc<Self> {
        Arc::new(Self {
            clock: clock.clone(),
            start: clock.now(),
            rings: Mutex::default(),
            watch_ends_ms: [const { AtomicI64::new(0) }; WATCH_SLOTS],
            explanations: Mutex::default(),
        })
    }

    /// Lists all clients. Those with `watched_id` come with their requests, which are recorded for a
    /// while from now on.
    pub fn report(&self, watched_id: Option<&str>) -> ActivityReport {
        let (now_ms, watched_id) = (self.now_ms(), watched_id.map(shorten));
        if let Some(id) = &watched_id {
            self.watch_ends_ms[watch_slot(id)].store(now_ms + WATCH_MS, Relaxed);
        }
        lock(&self.rings).report(watched_id.as_deref(), now_ms)
    }

    fn now_ms(&self) -> i64 {
        (self.clock.now() - self.start).as_millis() as i64
    }

    /// The first request after a watch ends it, so that it needs no timer.
    #[inline]
    fn is_watched(&self, slot: usize) -> bool {
        let end = &self.watch_ends_ms[slot];
        let end_ms = end.load(Relaxed);
        end_ms != 0
            && (self.now_ms() < end_ms
                || end.compare_exchange(end_ms, 0, Relaxed, Relaxed).is_err())
    }

    /// Keeps what the response will not say, until the observer sees that response.
    #[cold]
    pub(crate) fn explain(&self, id: RequestId, failure: &dyn Fn() -> Failure) {
        let mut explanations = lock(&self.explanations);
        match explanations.iter_mut().rfind(|it| it.0 == id) {
            Some((_, failures)) if failures.len() >= REQUEST_ITEMS_MAX => {}
            Some((_, failures)) => failures.push(failure()),
            None => explanations.push_back((id, vec![failure()])),
        }
        if explanations.len() > EXPLANATIONS_MAX {
            explanations.pop_front();
        }
    }

    fn take_explanation(&self, id: RequestId) -> Vec<Failure> {
        let mut explanations = lock(&self.explanations);
        let position = explanations.iter().rposition(|it| it.0 == id);
        position.and_then(|at| explanations.remove(at)).map(|it| it.1).unwrap_or_default()
    }
}

impl Broker {
    #[cold]
    pub(crate) fn explain_code(&self, call: &AnyCall, code: ErrorCode, reason: &str) {
        if let Some(activity) = &self.activity {
            let failure =
                || Failure::new(FailureKind::Code(code as i16), Cause::Text(shorten(reason)));
            activity.explain(RequestId::of(call), &failure);
        }
    }

    #[cold]
    pub(crate) fn explain_error(
        &self,
        call: &AnyCall,
        topic: &dyn Fn() -> String,
        partition: i32,
        error: &ReplicaError,
    ) {
        if let Some(activity) = &self.activity {
            activity
                .explain(RequestId::of(call), &|| Failure::of_replica(&topic(), partition, error));
        }
    }
}

fn watch_slot(client_id: &str) -> usize {
    java_hash(client_id) as usize % WATCH_SLOTS
}

/// As much of a name or a message as is kept.
pub fn shorten(text: &str) -> String {
    (0..=text.len().min(TEXT_BYTES_MAX))
        .rev()
        .find_map(|end| text.get(..end))
        .unwrap_or_default()
        .to_owned()
}
