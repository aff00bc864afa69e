//! The calls about one group, whose members keep running.
//!
//! `assignment.rs` waits until it has its partitions, and `progress.rs` until it has caught up.
//! `redelivery.rs` gives it its records again. The eviction at a commit is a fault.

mod assignment;
mod progress;
mod redelivery;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Deserialize;

use super::TestError;
use super::brokers::RunningBrokers;
use super::wait::{DEFAULT_WAIT_MS, Obstacle, list};
use ottla_base::common::quoted;
use ottla_broker::Broker;
use ottla_coordinator::group::consumer::resolve_regexes;
use ottla_coordinator::group::{GroupOverview, GroupPartition};
use ottla_metadata::{GROUP_TOPIC, Image, is_internal_topic};

pub use assignment::AssignmentParams;

/// The state of a group of any type whose members have what they are meant to have.
const STABLE_STATE: &str = "Stable";

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupParams {
    pub group: String,
    #[serde(default = "default_wait_ms")]
    pub wait_ms: u64,
}

fn default_wait_ms() -> u64 {
    DEFAULT_WAIT_MS
}

fn lack_of_coordinator(group_id: &str) -> Obstacle {
    Obstacle::Outage(format!("group {} has no coordinator that runs", quoted(group_id)))
}

/// Whether a Streams application sends records to itself through this topic.
fn is_own_topic(group: &str, topic: &str) -> bool {
    let Some(rest) = topic.strip_prefix(group).filter(|rest| rest.starts_with('-')) else {
        return false;
    };
    let is_of_join = rest.ends_with("-topic") && rest.to_lowercase().contains("-subscription-");
    is_of_join || rest.ends_with("-repartition")
}

impl RunningBrokers<'_> {
    /// The group as its coordinator has it, or soon will.
    async fn group(&self, id: &str) -> Result<GroupOverview, Obstacle> {
        if id.is_empty() {
            return Err(TestError::Invalid("`group` is empty".to_owned()).into());
        }
        if self.image().topic(GROUP_TOPIC).is_none() {
            return Err(self.explain_unknown_group(id));
        }
        let (broker, mut found) = (self.coordinator(id)?, Vec::new());
        let take = |group| {
            found.push(group);
            false
        };
        if !broker.groups.visit_overviews(Some(id), take)
            || !ottla_lag::add_share_offsets(broker, &mut found).await
        {
            return Err(lack_of_coordinator(id));
        }
        let mut group = found.pop().ok_or_else(|| self.explain_unknown_group(id))?;
        if let Some(protocol) = &group.foreign_protocol {
            let reason =
                format!("the members of {} are no consumers, but `{protocol}`", quoted(id));
            return Err(TestError::Invalid(reason).into());
        }
        // Which topics a pattern matches then depends on the member's rights.
        if !self.control.config.security.has_authorizer() {
            add_matching_topics(&mut group, &self.image());
        }
        Ok(group)
    }

    fn coordinator(&self, group_id: &str) -> Result<&Arc<Broker>, Obstacle> {
        let (image, shard) = (self.image(), self.brokers[0].groups.coordinator_partition(group_id));
        let leader = image.topic(GROUP_TOPIC).and_then(|it| it.partition(shard)?.leader);
        leader.and_then(|id| self.broker(id)).ok_or_else(|| lack_of_coordinator(group_id))
    }

    fn explain_unknown_group(&self, id: &str) -> Obstacle {
        let mut others = Vec::new();
        for broker in &self.brokers {
            broker.groups.visit_overviews(None, |group| {
                others.push(group.id);
                true
            });
        }
        let (id, others) = (quoted(id), list(others, ", "));
        let hint = "Some consumers join only once a topic of theirs exists.";
        Obstacle::Application(format!("there is no group {id}; the groups are: {others}\n{hint}"))
    }
}

/// The coordinator matches patterns against new topics only every ten seconds.
fn add_matching_topics(group: &mut GroupOverview, image: &Image) {
    for member in group.members.iter_mut().filter(|it| !it.regex.is_empty()) {
        let is_new = |name: &str| {
            !is_internal_topic(name) && !member.topics.iter().any(|known| known == name)
        };
        let resolved = resolve_regexes(&[member.regex.as_str().into()], image, 0, is_new);
        for name in resolved.iter().flat_map(|(_, it)| &it.topics) {
            member.topics.push(name.to_string());
            if !group.topics.iter().any(|(known, _)| **known == **name) {
                let all = 0..image.topic(name).map_or(0, |it| it.partition_count());
                let partitions = all.map(|index| GroupPartition { index, ..Default::default() });
                group.topics.push((name.to_string(), partitions.collect()));
            }
        }
    }
}

/// The topics that the members subscribe to, or without members those that the group has committed.
fn read_topics(group: &GroupOverview) -> impl Iterator<Item = &(String, Vec<GroupPartition>)> {
    let subscribed = BTreeSet::from_iter(group.members.iter().flat_map(|it| &it.topics));
    group.topics.iter().filter(move |it| group.members.is_empty() || subscribed.contains(&it.0))
}

/// Says why a group has no partitions to look at, if that is so.
fn check_topics(group: &GroupOverview) -> Result<(), Obstacle> {
    let id = quoted(&group.id);
    if read_topics(group).any(|(_, partitions)| !partitions.is_empty()) {
        return Ok(());
    }
    Err(Obstacle::Application(match group.members.is_empty() {
        true => format!("group {id} has no members, and has never committed"),
        false => {
            let patterns = group.members.iter().map(|it| &it.regex).filter(|it| !it.is_empty());
            let wanted = read_topics(group).map(|(name, _)| name).chain(patterns);
            format!("no topic of group {id} exists; it asks for: {}", list(wanted, ", "))
        }
    }))
}
