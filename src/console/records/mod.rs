//! The records of a topic: listing, searching, following, showing and sending them.
//!
//! # Files
//! - `list.rs`, `detail.rs`, `send.rs`: the pages.
//! - `step.rs`: a leader's part of a list. `scan.rs`: how it reads backwards. `source.rs`: its requests.
//! - `decoder.rs`: from bytes to text, with the schemas of `registry.rs`.
//! - `search.rs`: which records match. `json.rs`: JSON as tokens, which keep their digits.
//!
//! # Invariants
//! - Records are read by the user's Fetch on their leader. No group is joined.
//! - A list, a search and following are all steps of bounded work. Between two steps, only the
//!   browser has a state, which is an offset for each partition.
//! - A partition's rows are in the order of their offsets. Timestamps only interleave the partitions.

mod decoder;
mod detail;
mod json;
mod list;
mod registry;
mod scan;
mod search;
mod send;
mod source;
mod step;
#[cfg(test)]
mod tests;

use std::sync::{Mutex, MutexGuard};

use tokio::sync::Semaphore;

use crate::PageError;
use crate::node::QueryRoute;
use crate::page::{PageResult, Route};
use crate::visit::Visit;
use ottla_base::common::{BrokerId, lock};
use ottla_metadata::TopicImage;

/// How many steps of searches a node runs at once.
const SEARCH_TURNS: usize = 2;
/// What all pages and queries together may hold of compressed records.
const PARALLEL_READS_BYTES: u64 = 160 << 20;

pub const ROUTES: &[Route] = &[
    Route::get("records", list::show),
    // The offsets of many partitions do not fit a URL.
    Route::read_by_post("records", list::show),
    Route::get("record", detail::show),
    Route::get("download", detail::download),
    Route::form("send", send::show),
    Route::change("send", &["topic"], send::send),
];
pub const QUERIES: &[QueryRoute] =
    &[QueryRoute::of::<step::StepQuery>(), QueryRoute::of::<detail::RecordQuery>()];

pub struct RecordsState {
    schemas: Mutex<registry::SchemaCache>,
    search_turns: Semaphore,
    read_turn: Mutex<()>,
}

impl Default for RecordsState {
    fn default() -> Self {
        Self {
            schemas: Mutex::default(),
            search_turns: Semaphore::new(SEARCH_TURNS),
            read_turn: Mutex::default(),
        }
    }
}

/// With little memory, reads take turns. Otherwise all would find the same room at once.
fn take_read_turn(visit: &Visit) -> Option<MutexGuard<'_, ()>> {
    let is_scarce = visit.broker().headroom.is_critical_with(PARALLEL_READS_BYTES);
    is_scarce.then(|| lock(&visit.node.records.read_turn))
}

fn leader_of(topic: &TopicImage, index: i32) -> PageResult<BrokerId> {
    let partition = topic.partition(index).ok_or_else(|| {
        let last = topic.partition_count() - 1;
        PageError::not_found(format!("There is no partition {index}. Choose one from 0 to {last}."))
    })?;
    partition.leader.ok_or_else(|| {
        PageError::unavailable(format!(
            "Partition {index} has no leader. See Cluster for the nodes that are down."
        ))
    })
}
