//! The nodes that an operator has taken out of service. They are listed in two of the cluster's dynamic
//! settings, so that a node can be marked while it is down, and stays marked when it restarts.

use crate::image::{ConfigResource, Image};
use ottla_base::common::BrokerId;

pub const MAINTENANCE_KEY: &str = "ottla.maintenance.nodes";
pub const RETIRED_KEY: &str = "ottla.retired.nodes";
pub const MARK_KEYS: [&str; 2] = [MAINTENANCE_KEY, RETIRED_KEY];

/// The values of the two settings.
#[derive(Debug, Clone, Copy)]
pub struct NodeMarks<'a> {
    maintenance: &'a str,
    retired: &'a str,
}

pub fn parse_node_ids(list: &str) -> impl Iterator<Item = BrokerId> {
    list.split_terminator(',').filter_map(|it| it.trim().parse().ok().map(BrokerId))
}

impl NodeMarks<'_> {
    pub fn retired(&self) -> impl Iterator<Item = BrokerId> {
        parse_node_ids(self.retired)
    }

    pub fn is_retired(&self, id: BrokerId) -> bool {
        self.retired().any(|it| it == id)
    }

    pub fn is_in_maintenance(&self, id: BrokerId) -> bool {
        parse_node_ids(self.maintenance).any(|it| it == id)
    }

    /// Such a broker leads only where no other one can.
    pub fn is_marked(&self, id: BrokerId) -> bool {
        self.is_in_maintenance(id) || self.is_retired(id)
    }
}

impl Image {
    pub fn node_marks(&self) -> NodeMarks<'_> {
        let settings = self.configs(&ConfigResource::all_brokers());
        let list = |key| settings.and_then(|it| it.get(key)).map_or("", String::as_str);
        NodeMarks { maintenance: list(MAINTENANCE_KEY), retired: list(RETIRED_KEY) }
    }
}
