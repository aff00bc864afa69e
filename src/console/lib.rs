//! The console: pages of HTML that show what a broker sees (docs/reference/console.md).
//!
//! A page is a blocking function of a [`visit::Visit`], and runs on its node's blocking pool. Each has a
//! path of one segment and all its state in the query, so every link is relative.
//!
//! # Files
//! - `node.rs`: runs pages. `query.rs`: answers other nodes. `audit.rs`: logs the changes of both.
//! - `visit.rs`: the user's rights and requests. `throttles.rs`: the user's quotas.
//! - `memory.rs`: what forms and pages reserve.
//! - `page.rs`: routes, replies and the layout. `params.rs`: queries, forms and paging.
//! - `text.rs`: escaping and the formats of numbers. `parts.rs`: findings and charts. `diff.rs`: differences.
//! - `topics/`, `records/`, `groups/`, `clients/`, `cluster/`, `transactions/`, `schemas/`, `access.rs`,
//!   `broker_settings.rs`, `testing.rs`: the screens.
//! - `survey/`: the sizes, rates and lags of the whole cluster.
//! - `templates/`, `assets/`: the HTML, the styles and the script.
//!
//! # Invariants
//! - The console has no rights of its own. A change is a request of the user to the dispatcher, and
//!   state is shown only where the broker's authorizer allows the user the request that reads it.
//! - Only a route or a query that is declared as a change can make one, and that is logged.
//! - Only templates make HTML, and they escape every value.
//! - Nothing runs, and nothing is kept, before the first visit.
//!
//! HTTP and logins do not belong here.
//!
//! Lists read the broker's state directly, because requests for 10 000 groups would be too slow.
//! Each list must therefore repeat its API's authorization rule, which a test with a restricted
//! user checks.
//!
//! The broker renders HTML, so that the build needs no Node and JavaScript rounds no numbers.

mod access;
mod audit;
mod broker_settings;
mod clients;
mod cluster;
mod diff;
mod groups;
mod memory;
mod node;
mod page;
mod params;
mod parts;
mod query;
mod records;
mod schemas;
mod survey;
mod testing;
mod text;
mod throttles;
mod topics;
mod transactions;
mod visit;

pub use audit::{AuditEntry, Target};
pub use memory::PageMemory;
pub use node::{ConsoleNode, PageRequest};
pub use page::{Frame, LocalNode, PageError, Reply, asset, has_path};
pub use params::Params;
pub use text::link;
