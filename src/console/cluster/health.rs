//! Partitions that lack a leader or replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::parts::{Finding, FindingKind, Severity};
use crate::text::{NumberText, link};
use crate::visit::Visit;
use ottla_base::common::BrokerId;
use ottla_metadata::{PartitionRegistration, TopicImage};
use ottla_security::{AclOperation, Resource};

/// The worst comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionHealth {
    Offline,
    BelowMinIsr,
    UnderReplicated,
    InSync,
}

impl PartitionHealth {
    pub fn of(visit: &Visit, topic: &str, partition: &PartitionRegistration) -> Self {
        let min_isr = || {
            let inherited = visit.broker().config.load().topic_defaults.min_insync_replicas;
            visit.image().min_isr(topic, partition, inherited as usize)
        };
        if partition.leader.is_none() {
            Self::Offline
        } else if missing_replicas(partition).next().is_none() {
            Self::InSync
        } else if partition.isr.len() < min_isr() {
            Self::BelowMinIsr
        } else {
            Self::UnderReplicated
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Offline => "offline",
            Self::BelowMinIsr => "below min ISR",
            Self::UnderReplicated => "under-replicated",
            Self::InSync => "in sync",
        }
    }

    pub fn severity(self) -> Option<Severity> {
        match self {
            Self::Offline | Self::BelowMinIsr => Some(Severity::Fault),
            Self::UnderReplicated => Some(Severity::Warning),
            Self::InSync => None,
        }
    }
}

/// A replica that a reassignment is still copying is not missed.
fn missing_replicas(partition: &PartitionRegistration) -> impl Iterator<Item = &BrokerId> {
    partition.replicas.iter().filter(|id| {
        let is_in_sync = partition.leader.is_some() && partition.isr.contains(id);
        !is_in_sync && !partition.adding_replicas.contains(id)
    })
}

/// The partitions that have the same health.
#[derive(Default)]
struct Tally<'a> {
    partition_count: usize,
    topics: BTreeSet<&'a str>,
    missing_nodes: BTreeSet<BrokerId>,
}

/// One finding for each kind of ill health among the topics that the user may describe.
pub fn partition_problems<'a>(
    visit: &Visit,
    topics: impl IntoIterator<Item = &'a Arc<TopicImage>>,
) -> Vec<Finding> {
    let mut tallies = BTreeMap::<_, Tally>::new();
    for topic in topics {
        for partition in topic.partitions.values() {
            let health = PartitionHealth::of(visit, &topic.name, partition);
            if health != PartitionHealth::InSync
                && visit.allows(AclOperation::Describe, Resource::Topic(&topic.name))
            {
                let tally = tallies.entry(health).or_default();
                tally.partition_count += 1;
                tally.topics.insert(&topic.name);
                tally.missing_nodes.extend(missing_replicas(partition));
            }
        }
    }
    tallies.iter().filter_map(|(health, tally)| tally.finding(*health)).collect()
}

impl Tally<'_> {
    fn finding(&self, health: PartitionHealth) -> Option<Finding> {
        // People know their own topics better than the broker's.
        let topic = self.topics.iter().min_by_key(|name| name.starts_with('_'))?;
        let others = match self.topics.len() - 1 {
            0 => String::new(),
            count => format!(" and {}", count.count_of("other topic")),
        };
        let nodes =
            Vec::from_iter(self.missing_nodes.iter().map(|id| format!("node {id}"))).join(" and ");
        let (lack, advice) = match health {
            PartitionHealth::Offline => (
                "no leader",
                format!(
                    "Nobody can read or write there. Bring back {nodes} with the same disks. If a disk \
                 is lost, “ottla tools leader-election” can elect a replica that lacks records. \
                 If every copy is lost for good, the topic has to be created anew."
                ),
            ),
            PartitionHealth::BelowMinIsr => (
                "fewer replicas in sync than min.insync.replicas",
                format!(
                    "Writes with acks=all are refused, and consumers get nothing new. Bring back \
                 {nodes}, or lower that setting to go on with fewer copies."
                ),
            ),
            _ => (
                "a replica out of sync",
                format!(
                    "Clients are served, with fewer copies. Start or repair {nodes}, and restart no \
                 other until all replicas have caught up."
                ),
            ),
        };
        let verb = if self.partition_count == 1 { "has" } else { "have" };
        let fact = format!(
            "{} of {topic}{others} {verb} {lack}.",
            self.partition_count.count_of("partition")
        );
        let link = link("partitions", &[("topic", topic), ("sort", "state")]);
        Some(health.severity()?.finding(FindingKind::Replication, fact, advice).at(link))
    }
}
