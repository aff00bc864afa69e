//! The server-side assignors `uniform` and `range`, one file each, under Kafka's names.
//!
//! An assignor is a pure function from the subscriptions and the previous target assignment to a
//! new target. It gives every partition of a subscribed topic to exactly one subscriber. Handing
//! partitions over safely is the job of `reconcile.rs`.

mod range;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::group::membership::Assignment;
use crate::group::types::{InstanceId, MemberId};
use ottla_base::common::TopicId;

/// The assignor's input for one member.
#[derive(Debug, Clone)]
pub struct MemberSpec {
    pub id: MemberId,
    pub instance_id: Option<InstanceId>,
    /// The subscribed topics that exist.
    pub topics: BTreeSet<TopicId>,
    /// The member's previous target assignment.
    pub target: Arc<Assignment>,
}

/// The assignor's input for a group.
#[derive(Debug, Clone, Default)]
pub struct GroupSpec {
    /// The members, ordered by id.
    pub members: Vec<MemberSpec>,
    /// The partition count of each subscribed topic.
    pub partition_counts: BTreeMap<TopicId, i32>,
}

/// A server-side assignor (`group.consumer.assignors`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignor {
    /// Balances partitions across all members while moving as few as possible.
    Uniform,
    /// Gives each member, in order, a contiguous range of each topic.
    Range,
}

impl Assignor {
    /// Looks up an assignor by Kafka's short name or Java class name.
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => {
                Some(Self::Uniform)
            }
            "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => {
                Some(Self::Range)
            }
            _ => None,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Returns the new target assignment of each member, in the order of `group.members`.
    pub fn assign(self, group: &GroupSpec) -> Vec<Assignment> {
        match self {
            Self::Uniform => uniform::assign(group),
            Self::Range => range::assign(group),
        }
    }
}

#[cfg(test)]
mod tests;
