//! The bucket of tiered storage: its stores, its formats, and the rules for changing it (D48).
//!
//! - `store/`: S3, Azure Blob Storage, Google Cloud Storage, a directory, and a simulated store.
//! - `object.rs`: the trailer of every object.
//! - `owner.rs`: the object `cluster`, which says who may write, and the folders of topics.
//! - `snapshot.rs`: the metadata that a restore needs.
//! - `manifest.rs`, `chunk.rs`: the objects of a partition. `folder.rs` reads them, and `change.rs`
//!   changes them. `cut.rs` takes the end off a closed mirror.
//! - `past.rs`: the earlier states that are kept. `moment.rs` reads them, and `sweep.rs` deletes what
//!   no state needs.
//! - `survey.rs`: checking and copying a partition.
//!
//! # Invariants
//!
//! - Only `cluster` and manifests change, and only by a swap, which is a conditional put.
//! - A writer that finds a higher [`Stamp`] in a manifest stops.
//! - An object's name has the version of the manifest that its writer read, and only the swap from
//!   that version may add it. So it is garbage exactly if neither a higher version nor a kept
//!   state names it.
//! - A failed swap may have landed, or may land later.
//!
//! # Out of scope
//!
//! Logs, leadership and schedules belong to `replica`, and the owner's token to `node`.

mod change;
mod chunk;
mod cut;
mod folder;
#[cfg(feature = "testing")]
pub mod fuzz;
mod manifest;
mod moment;
mod object;
mod owner;
mod past;
#[cfg(test)]
mod past_tests;
mod snapshot;
mod store;
mod survey;
mod sweep;
#[cfg(test)]
mod tests;

pub use change::ManifestChange;
pub use chunk::Chunk;
pub use folder::{Expiry, PartitionFolder};
pub use manifest::{Cleanup, Compaction, Entry, Manifest, Stamp, Transaction};
pub use moment::KeptState;
pub use object::{BucketFormat, RemoteError};
pub use owner::{Bucket, Deletion, Owner};
pub use past::{Past, Points, swap_time};
pub use snapshot::{SnapshotDraft, SnapshotFolder, is_about_access};
pub use store::{PlatformKeys, Precondition, Store, StoreError, open_store, retry};
#[cfg(any(test, feature = "testing"))]
pub use store::{SimStore, StoreFaults};
pub use survey::{Scrutiny, SurveyParams};
pub use sweep::{Keeping, Sweep};
