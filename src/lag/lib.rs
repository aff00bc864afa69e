//! How far consumer groups are behind, for `/metrics` and for the console.
//!
//! # Files
//! - `logs.rs`: what leaders tell of their logs, and of the records after an offset.
//! - `arrivals.rs`: when those records came.
//! - `topics.rs`: a group's lag in each topic and partition. `history.rs`: the last samples of a number.
//! - `shares.rs`: the offsets of share groups.
//! - `gauges.rs`: the [`LagMeter`], which puts the lag of a coordinator's groups on `/metrics`.
//!
//! # Invariants
//! - No task runs, and no broker is asked, unless a scrape or a page wants the lag.
//! - Brokers of different releases exchange a [`LogsQuery`] and its answer as JSON, so their fields
//!   keep their names.
//!
//! Users, their rights and the words of pages do not belong here.

mod arrivals;
mod gauges;
mod history;
mod logs;
mod shares;
mod topics;

pub use gauges::LagMeter;
pub use history::History;
pub use logs::{LogReports, LogsAnswer, LogsQuery, PartitionSurvey};
pub use shares::add_share_offsets;
pub use topics::{Lag, PartitionLag, RetentionLimit, TopicLag, count_items};
