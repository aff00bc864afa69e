//! How many groups and offsets there are, counted when somebody scrapes.

use std::collections::BTreeMap;

use super::machine::Soft;
use super::state::{Groups, Kept};
use super::types::{CLASSIC_TYPE, CONSUMER_TYPE, GroupId, ClassicGroupState};
use crate::machine::{SubmitError, NotReadyError, Runtime};
use crate::telemetry::{MetricsPage, Reading};

const CLASSIC_STATES: [&str; 5] =
    ["Empty", "PreparingRebalance", "CompletingRebalance", "Stable", "Dead"];
const CONSUMER_STATES: [&str; 5] = ["Empty", "Assigning", "Reconciling", "Stable", "Dead"];

/// Counts by the name of a state.
type ByState = BTreeMap<&'static str, usize>;

/// What the partitions that are led here hold.
#[derive(Debug, Default)]
pub struct Census {
    pub(super) classic: ByState,
    consumer: ByState,
    partitions: ByState,
    pub(super) offsets: usize,
}

impl Census {
    pub(super) fn add(&mut self, shard: &Runtime<Groups>) {
        let state = match shard.peek(|groups, soft| self.add_groups(groups, soft)) {
            Ok(()) => "active",
            Err(SubmitError::Loading) => "loading",
            Err(SubmitError::NotReady(NotReadyError::Storage)) => "failed",
            Err(_) => return,
        };
        *self.partitions.entry(state).or_default() += 1;
    }

    fn add_groups(&mut self, groups: &Groups, soft: &Soft) {
        self.offsets += groups.offsets_count();
        for (id, kept) in groups.groups_from(GroupId::default()) {
            let count = match kept {
                Kept::Classic(_) => {
                    let state = soft.groups.get(id).map_or(ClassicGroupState::Empty, |live| live.state);
                    self.classic.entry(state.name())
                }
                Kept::Consumer(group) => self.consumer.entry(group.state()),
                Kept::Other(_) => continue,
            };
            *count.or_default() += 1;
        }
    }

    pub fn write_metrics(&self, page: &mut MetricsPage) {
        let mut by_state = |reading, counts: &ByState, states: &[&str]| {
            for state in states {
                page.put_labelled(reading, &[state], counts.get(*state).unwrap_or(&0));
            }
        };
        by_state(Reading::ClassicGroups, &self.classic, &CLASSIC_STATES);
        by_state(Reading::NumGroupsInState, &self.classic, &CLASSIC_STATES);
        by_state(Reading::ConsumerGroups, &self.consumer, &CONSUMER_STATES);
        by_state(Reading::GroupPartitions, &self.partitions, &["loading", "active", "failed"]);
        let classic: usize = self.classic.values().sum();
        page.put(Reading::NumGroups, classic);
        page.put_labelled(Reading::Groups, &[CLASSIC_TYPE], classic);
        page.put_labelled(Reading::Groups, &[CONSUMER_TYPE], self.consumer.values().sum::<usize>());
        page.put(Reading::Offsets, self.offsets);
        page.put(Reading::NumOffsets, self.offsets);
    }
}
