//! Metrics under Kafka's names, and logging.
//!
//! - `table`: the declaration of every metric.
//! - `metrics`, `distribution`: storage for counters, gauges and quantiles.
//! - `page`, `node_pages`: the Prometheus text format, of one node and of a local cluster.
//! - `scrape`: a finished page, which is sent in pieces.
//! - `logging`, `loggers`: the `tracing` subscriber and its run-time levels.
//! - `rate_limit`: the limit on repeated warnings.
//!
//! To add a metric, add a row to `table.rs`. Prefer `scraped!`, and supply the value from a
//! [`Metrics::on_scrape`] callback, as `replica/gauges.rs` and `node/gauges/` do. Otherwise use
//! `counted!` and update its field, in the same place as any log line. If the name is one of
//! Kafka's, check `compat-tests/operations/metrics/differences`. Then regenerate `docs/reference/metrics.md` by running
//! the tests with `UPDATE_DOCS=1`.
//!
//! Each module takes its own measurements and defines its own events. This one reads no clock
//! (times are arguments) and knows no HTTP (`node/http/` serves [`Metrics::scrape`]).

mod distribution;
pub mod loggers;
mod logging;
mod metrics;
mod node_pages;
mod page;
mod rate_limit;
mod scrape;
mod table;

pub use distribution::Distribution;
pub use logging::init_logging;
pub use metrics::TopicCounter;
pub use node_pages::merge_node_pages;
pub use page::{MetricsDetail, MetricsPage, push_label};
pub use rate_limit::RateLimit;
pub use scrape::Scrape;
pub use table::{Metrics, ScrapedMetric};
