//! How a broker reaches the share coordinators, for the share partitions that it leads and the share
//! groups that it coordinates.
//!
//! - `persister.rs`: calls the coordinator here or queues the operation for another broker, and
//!   repeats it while coordinators move.
//! - `wire.rs`: the operations as the keys 83 to 87, in both directions.
//! - `end_offsets.rs`: asks the partitions' leaders for what a group's lag is measured against.

mod end_offsets;
mod persister;
mod wire;

use crate::Broker;
use ottla_controller::SHARE_FEATURE;

pub use end_offsets::list_end_offsets;
pub use persister::StatePersister;
pub use wire::{StateRequest, state_error};

impl Broker {
    /// Whether the cluster's `share.version` enables share groups.
    pub fn has_share_groups(&self) -> bool {
        self.applied_metadata.borrow_image().feature_level(SHARE_FEATURE) > 0
    }
}
