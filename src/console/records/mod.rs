//! The records of a topic: listing, searching, following, exporting, showing and sending them.
//!
//! # Files
//! - `list.rs`, `export.rs`, `detail.rs`, `send.rs`: the pages. `view.rs`: the address of the first two.
//! - `step.rs`: a leader's part of a list. `scan.rs`: how it reads. `source.rs`: its requests.
//!   `batch.rs`: the records in their responses. `lookup.rs`: a single record.
//! - `decoder.rs`: from bytes to text, with the schemas of `registry.rs`. `preview.rs`: the part that
//!   is shown. `lines.rs`: what is exported.
//! - `search.rs`: which records match, by `term.rs` and `comparison.rs`. `json.rs`: JSON as tokens,
//!   which keep their digits.
//! - `draft.rs`: a record in the form. `dead_letter.rs`: where it came from. `produce.rs`: writing it.
//! - `memory.rs`: what all of this takes.
//!
//! # Invariants
//! - Records are read by the user's Fetch on their leader. No group is joined.
//! - A list, a search and following are all steps of bounded work. Between two steps, only the
//!   browser has a state, which is an offset for each partition.
//! - A partition's rows are in the order of their offsets. Timestamps only interleave the partitions.
//! - Memory is charged before it is used, and a step names whatever it leaves out.

mod batch;
mod comparison;
mod dead_letter;
mod decoder;
mod detail;
mod draft;
mod export;
mod json;
mod lines;
mod list;
mod lookup;
mod memory;
mod preview;
mod produce;
mod registry;
mod scan;
mod search;
mod send;
mod source;
mod step;
mod term;
#[cfg(test)]
mod tests;
mod view;

use std::sync::Mutex;

use tokio::sync::Semaphore;

use crate::PageError;
use crate::page::{PageResult, Route};
use crate::query::QueryRoute;
use ottla_base::common::BrokerId;
use ottla_metadata::TopicImage;

/// How many steps of searches a node runs at once.
const SEARCH_TURNS: usize = 2;

pub const ROUTES: &[Route] = &[
    Route::get("records", list::show),
    // The offsets of many partitions do not fit a URL.
    Route::read_by_post("records", list::show),
    Route::get("export", export::export),
    Route::read_by_post("export", export::export),
    Route::get("record", detail::show),
    Route::get("download", detail::download),
    Route::form("send", send::show),
    Route::change("send", &["topic", "partition", "offset", "to_topic"], send::send),
];
pub const QUERIES: &[QueryRoute] = &[
    QueryRoute::of::<step::StepQuery>(),
    // A node of 0.5.0 sends a step with options under this name.
    QueryRoute::of::<step::StepQuery>().named("records-2"),
    QueryRoute::of::<export::ExportQuery>(),
    QueryRoute::of::<lookup::RecordQuery>(),
    QueryRoute::change::<produce::SendQuery>(),
];

pub struct RecordsState {
    schemas: Mutex<registry::SchemaCache>,
    search_turns: Semaphore,
}

impl Default for RecordsState {
    fn default() -> Self {
        Self { schemas: Mutex::default(), search_turns: Semaphore::new(SEARCH_TURNS) }
    }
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
