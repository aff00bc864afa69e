//! The calls of an object store. Keys are relative to the URL's prefix, and `/` separates folders.
//!
//! - `settings.rs`: which store the settings name.
//! - `cloud.rs`: the calls of the three clouds' stores. `s3.rs`, `azure.rs` and `gcs.rs` each set
//!   one up.
//! - `answer.rs`, `errors.rs`: what such a store says when it fails, and what that means.
//! - `transport.rs`, `proxy.rs`: the connections that carry the calls.
//! - `directory.rs`: a directory that all nodes share.
//! - `sim.rs`: a bucket in memory, with faults.

mod answer;
mod azure;
mod cloud;
#[cfg(test)]
mod cloud_tests;
mod directory;
mod errors;
mod gcs;
mod proxy;
mod s3;
mod settings;
#[cfg(any(test, feature = "testing"))]
mod sim;
#[cfg(test)]
mod tests;
mod transport;

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;

use ottla_base::env::Clock;
pub use s3::PlatformKeys;
pub use settings::open_store;
#[cfg(any(test, feature = "testing"))]
pub use sim::{SimStore, StoreFaults};

/// A store keeps this from other users of the machine, if it can.
pub(crate) const SECRETS_FOLDER: &str = "secrets/";

/// Names one content of an object, like an ETag. Equal bytes may have equal tags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tag(pub String);

/// What must be under a key for a put to take effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Precondition {
    None,
    Absent,
    Unchanged(Tag),
}

pub struct Object {
    pub tag: Tag,
    pub body: BoxStream<'static, Result<Bytes, StoreError>>,
}

/// Each text names the cause, and has no secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error("another writer has changed the object")]
    Conflict,
    /// Only the operator can help, for example with another key or bucket.
    #[error("{0}")]
    Refused(String),
    /// A change may have taken effect nevertheless, or may do so later.
    #[error("{0}")]
    Unavailable(String),
}

pub type StoreCall<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

/// No call that may have had an effect is retried, and each one ends if the store stops answering.
pub trait Store: Send + Sync {
    /// A missing bucket may look like a missing key.
    fn get<'a>(&'a self, key: &'a str) -> StoreCall<'a, Option<Object>>;

    /// Stores the joined `parts` atomically and durably.
    fn put<'a>(&'a self, key: &'a str, parts: Vec<Bytes>, only: Precondition)
    -> StoreCall<'a, Tag>;

    /// The names directly in `folder`, which ends with `/`. So do the names of its folders.
    fn list<'a>(&'a self, folder: &'a str) -> StoreCall<'a, Vec<String>>;

    /// A missing key is no error.
    fn delete(&self, keys: Vec<String>) -> StoreCall<'_, ()>;
}

/// Repeats `attempt` after each of the `pauses`, for as long as its error `is_transient`.
pub async fn retry<T, E, F: Future<Output = Result<T, E>>>(
    clock: &Clock,
    pauses: &[Duration],
    is_transient: fn(&E) -> bool,
    attempt: impl Fn() -> F,
) -> Result<T, E> {
    for pause in pauses {
        match attempt().await {
            Err(error) if is_transient(&error) => clock.sleep(*pause).await,
            result => return result,
        }
    }
    attempt().await
}

/// A store that cannot be changed, whatever its key would allow.
pub(crate) struct ReadOnlyStore(pub std::sync::Arc<dyn Store>);

fn refuse_change<'a, T>() -> StoreCall<'a, T> {
    Box::pin(async { Err(StoreError::Refused("the bucket is opened read-only".to_owned())) })
}

impl Store for ReadOnlyStore {
    fn get<'a>(&'a self, key: &'a str) -> StoreCall<'a, Option<Object>> {
        self.0.get(key)
    }

    fn put<'a>(&'a self, _: &'a str, _: Vec<Bytes>, _: Precondition) -> StoreCall<'a, Tag> {
        refuse_change()
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreCall<'a, Vec<String>> {
        self.0.list(folder)
    }

    fn delete(&self, _: Vec<String>) -> StoreCall<'_, ()> {
        refuse_change()
    }
}
