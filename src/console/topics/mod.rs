//! The front page, and a topic's partitions and settings.
//!
//! - `list.rs`: all topics, under whatever is wrong now.
//! - `partitions.rs`, `settings.rs`: two tabs of a topic.
//! - `changes.rs`: creates, alters, empties and deletes a topic.

mod changes;
mod list;
mod partitions;
mod settings;

use std::sync::Arc;

use crate::PageError;
use crate::page::{PageResult, Route};
use crate::query::QueryRoute;
use crate::visit::Visit;
pub use changes::refuse_internal;
pub use list::Example;
use ottla_base::common::quoted;
use ottla_metadata::{SCHEMAS_TOPIC, TopicImage, is_internal_topic};
use ottla_security::{AclOperation, Resource};
pub use settings::{setting_meaning, source_name};

pub const ROUTES: &[Route] = &[
    Route::get("consumers", crate::groups::groups_of_topic),
    Route::get("", list::show),
    Route::get("partitions", partitions::show),
    Route::change("partitions", &["topic"], changes::add_partitions),
    Route::get("settings", settings::show),
    Route::change("settings", &["topic", "name"], changes::alter),
    Route::form("create-topic", changes::show_creation),
    Route::change("create-topic", &["topic"], changes::create),
    Route::change("empty-topic", &["topic"], changes::empty),
    Route::change("delete-topic", &["topic"], changes::delete),
];
pub const QUERIES: &[QueryRoute] = &[QueryRoute::change::<changes::EmptyingQuery>()];

/// The topic that the request names, if the user has this right on it.
pub fn find_topic(visit: &Visit, operation: AclOperation) -> PageResult<Arc<TopicImage>> {
    let name = visit.params.get("topic");
    visit.require(operation, Resource::Topic(name))?;
    visit.image().topic(name).cloned().ok_or_else(|| {
        PageError::not_found(format!(
            "There is no topic {}. Look for it under Topics.",
            quoted(name)
        ))
    })
}

/// Whether the broker keeps its own state in this topic.
fn is_internal(name: &str) -> bool {
    is_internal_topic(name) || name == SCHEMAS_TOPIC
}

/// Whether to offer a change that is not for internal topics.
pub fn may_change(visit: &Visit, operation: AclOperation, name: &str) -> bool {
    !is_internal(name) && visit.may_change(operation, Resource::Topic(name))
}
