//! Resolves a topology against the cluster's topics: how many tasks each subtopology has, and how
//! many partitions each internal topic needs. The messages are Kafka's.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::tasks::{SubtopologyId, Tasks};
use super::topology::{TASK_ID_BYTES_MAX, TASKS_MAX, Topology, input_topics};
use super::types::StatusCode;
use crate::group::membership::MembershipError;
use ottla_base::common::{CompactSort, IntoBTree, Offset, TopicName, java_hash};
use ottla_metadata::Image;
use ottla_protocol::messages::streams_group_heartbeat::{
    CopartitionGroup, Status, Subtopology, TopicInfo,
};

/// How many topics a status names.
const NAMED_TOPICS_MAX: usize = 3;

type PartitionCounts<'a> = BTreeMap<&'a TopicName, i32>;

#[derive(Debug, Default)]
pub struct ResolvedTopology {
    pub topology: Arc<Topology>,
    /// The end offset of the image against which it was resolved.
    pub image_offset: Offset,
    /// Why the group is not ready, in which case it has no tasks.
    pub status: Option<Status>,
    pub task_counts: BTreeMap<SubtopologyId, i32>,
    /// The internal topics to create, with their partition counts.
    pub missing_topics: Arc<[TopicInfo]>,
}

enum Obstacle {
    /// Other topics could remove it.
    Topics(Status),
    Topology(String),
}

impl ResolvedTopology {
    /// # Errors
    /// [`MembershipError::InvalidTopology`] if no topics could make the group ready.
    pub fn new(topology: &Arc<Topology>, image: &Image) -> Result<Self, MembershipError> {
        let resolver = Resolver { topology, image, decisions: PartitionCounts::new() };
        let resolved = match resolver.resolve() {
            Ok(resolved) => resolved,
            Err(Obstacle::Topics(status)) => Self { status: Some(status), ..Self::default() },
            Err(Obstacle::Topology(reason)) => {
                return Err(MembershipError::InvalidTopology(reason));
            }
        };
        Ok(Self { topology: topology.clone(), image_offset: image.end_offset, ..resolved })
    }

    pub fn is_ready(&self) -> bool {
        self.status.is_none()
    }

    /// Checks that a member reports only tasks that exist, as far as that is known.
    pub fn check_tasks(&self, tasks: &Tasks) -> Result<(), MembershipError> {
        for (key, partitions) in tasks.iter().filter(|_| self.is_ready()) {
            let id = &key.subtopology;
            let Some(&count) = self.task_counts.get(id) else {
                let reason = format!("Subtopology {id} does not exist in the topology.");
                return Err(MembershipError::InvalidField(reason));
            };
            if let Some(task) = partitions.iter().find(|it| !(0..count).contains(*it)) {
                return Err(MembershipError::InvalidField(format!(
                    "Task {task} for subtopology {id} is invalid. Number of tasks for this \
                     subtopology: {count}"
                )));
            }
        }
        Ok(())
    }
}

struct Resolver<'a> {
    topology: &'a Topology,
    image: &'a Image,
    /// The partition counts that the internal topics must have.
    decisions: PartitionCounts<'a>,
}

impl<'a> Resolver<'a> {
    fn resolve(mut self) -> Result<ResolvedTopology, Obstacle> {
        let subtopologies = in_kafkas_order(self.topology);
        let sources = subtopologies.iter().flat_map(|it| &it.source_topics);
        let missing = BTreeSet::from_iter(sources.filter(|it| self.image.topic(it).is_none()));
        if !missing.is_empty() {
            let detail = format!("Source topics {} are missing.", summarize(missing.into_iter()));
            return Err(Obstacle::Topics(StatusCode::MissingSourceTopics.with_detail(detail)));
        }
        self.size_repartition_topics(&subtopologies)?;
        for subtopology in &subtopologies {
            for group in &subtopology.copartition_groups {
                self.copartition(subtopology, group)?;
            }
        }
        let task_counts = self.count_tasks(&subtopologies)?;
        let missing_topics = self.missing_internal_topics()?;
        if missing_topics.is_empty() {
            return Ok(ResolvedTopology { task_counts, ..Default::default() });
        }
        let names = summarize(missing_topics.iter().map(|topic| &topic.name));
        let detail = format!("Internal topics are missing: {names}");
        let status = Some(StatusCode::MissingInternalTopics.with_detail(detail));
        Ok(ResolvedTopology { status, missing_topics, ..Default::default() })
    }

    fn partition_count(&self, topic: &TopicName) -> Option<i32> {
        let existing = self.image.topic(topic).map(|topic| topic.partition_count());
        existing.or_else(|| self.decisions.get(topic).copied())
    }

    /// A topic without a fixed count gets that of the largest known input of its first writer. Kafka
    /// passes over the subtopologies until all are known. This has the same result in linear time.
    fn size_repartition_topics(&mut self, all: &[&'a Subtopology]) -> Result<(), Obstacle> {
        let mut readers: BTreeMap<&TopicName, Vec<usize>> = BTreeMap::new();
        for (index, subtopology) in all.iter().enumerate() {
            for topic in &subtopology.repartition_source_topics {
                readers.entry(&topic.name).or_default().push(index);
                if topic.partitions != 0 {
                    self.decisions.insert(&topic.name, topic.partitions);
                }
            }
        }
        let mut visits = BTreeSet::from_iter((0..all.len()).map(|index| (0, index)));
        let mut is_done = vec![false; all.len()];
        while let Some((pass, index)) = visits.pop_first() {
            if is_done[index] {
                continue;
            }
            let sources = all[index].source_topics.iter().map(|it| self.partition_count(it));
            let others = all[index].repartition_source_topics.iter();
            let others = others.map(|topic| self.decisions.get(&topic.name).copied());
            let Some(count) = sources.chain(others).flatten().max() else { continue };
            is_done[index] = true;
            for sink in &all[index].repartition_sink_topics {
                self.decisions.entry(sink).or_insert(count);
                let next = readers.remove(sink).into_iter().flatten();
                visits.extend(next.map(|reader| (pass + usize::from(reader < index), reader)));
            }
        }
        let is_unknown = |topic: &TopicName| !self.decisions.contains_key(topic);
        let reason = if all.iter().flat_map(|it| &it.repartition_sink_topics).any(is_unknown) {
            ". There may be loops in the topology that cannot be resolved."
        } else if readers.into_keys().any(is_unknown) {
            ", because a repartition source topic is never used as a sink topic."
        } else {
            return Ok(());
        };
        Err(Obstacle::Topology(format!(
            "Failed to compute number of partitions for all repartition topics{reason}"
        )))
    }

    /// Gives topics that are joined the same count: that of the source topics, or else the fixed
    /// one, or else the largest.
    fn copartition(
        &mut self,
        subtopology: &'a Subtopology,
        group: &CopartitionGroup,
    ) -> Result<(), Obstacle> {
        let sources = self.counts(select(&subtopology.source_topics, &group.source_topics));
        let topics =
            || select(&subtopology.repartition_source_topics, &group.repartition_source_topics);
        let internal = self.counts(topics().map(|topic| &topic.name));
        let fixed = self.counts(topics().filter(|it| it.partitions != 0).map(|it| &it.name));
        let (leading, named) =
            if sources.is_empty() { (&fixed, &internal) } else { (&sources, &sources) };
        let Some(&count) = leading.values().next().or(internal.values().max()) else {
            return Ok(());
        };
        if leading.values().any(|other| *other != count) {
            let named = Vec::from_iter(named.iter().map(|(name, count)| format!("{name}={count}")));
            return Err(wrong_partitions(format!(
                "Following topics do not have the same number of partitions: [{{{}}}]",
                named.join(", ")
            )));
        }
        if let Some((name, other)) = fixed.iter().find(|(_, other)| **other != count) {
            return Err(wrong_partitions(format!(
                "Number of partitions [{other}] of repartition topic [{name}] doesn't match number \
                 of partitions [{count}] of the source topic."
            )));
        }
        self.decisions.extend(internal.into_keys().map(|name| (name, count)));
        Ok(())
    }

    fn counts(&self, topics: impl Iterator<Item = &'a TopicName>) -> PartitionCounts<'a> {
        topics.filter_map(|name| Some((name, self.partition_count(name)?))).into_btree_map()
    }

    /// A subtopology has a task and a changelog partition for each partition of its largest input.
    fn count_tasks(
        &mut self,
        all: &[&'a Subtopology],
    ) -> Result<BTreeMap<SubtopologyId, i32>, Obstacle> {
        let mut counts = BTreeMap::new();
        for subtopology in all {
            let id = &subtopology.subtopology_id;
            let count = input_topics(subtopology).filter_map(|it| self.partition_count(it)).max();
            let count = count.ok_or_else(|| {
                Obstacle::Topology(format!("No source topics found for subtopology {id}"))
            })?;
            let changelogs = subtopology.state_changelog_topics.iter();
            self.decisions.extend(changelogs.map(|topic| (&topic.name, count)));
            counts.insert(id.clone(), count);
        }
        let total: u64 = counts.values().map(|count| u64::from(count.unsigned_abs())).sum();
        if total > TASKS_MAX as u64 {
            let detail = format!("The topology has {total} tasks, and the limit is {TASKS_MAX}.");
            return Err(wrong_partitions(detail));
        }
        let id_bytes: usize = counts.iter().map(|(id, count)| id.len() * *count as usize).sum();
        if id_bytes > TASK_ID_BYTES_MAX {
            return Err(wrong_partitions(format!(
                "The ids of all tasks have {id_bytes} bytes, and the limit is {TASK_ID_BYTES_MAX}."
            )));
        }
        Ok(counts)
    }

    fn missing_internal_topics(&self) -> Result<Arc<[TopicInfo]>, Obstacle> {
        let mut missing = BTreeMap::new();
        for topic in self.topology.internal_topics() {
            let name = &topic.name;
            let decision = self.decisions.get(name).filter(|_| topic.partitions == 0);
            let partitions = decision.copied().unwrap_or(topic.partitions);
            match self.image.topic(name).map(|existing| existing.partition_count()) {
                None => _ = missing.insert(name, TopicInfo { partitions, ..topic.clone() }),
                Some(found) if found == partitions => {}
                Some(found) => {
                    return Err(wrong_partitions(format!(
                        "Existing topic {name} has different number of partitions: expected \
                         {partitions}, found {found}"
                    )));
                }
            }
        }
        Ok(missing.into_values().collect())
    }
}

/// The order of Java's `HashMap`. It can decide a repartition topic's partition count, and the
/// topics that Kafka has created must still fit.
fn in_kafkas_order(topology: &Topology) -> Vec<&Subtopology> {
    let mut all = Vec::from_iter(&topology.value.subtopologies);
    let bucket_count = (4 * all.len()).div_ceil(3).next_power_of_two().max(16);
    all.compact_sort_by_key(|subtopology| {
        let hash = java_hash(&subtopology.subtopology_id) as u32;
        (hash ^ (hash >> 16)) as usize % bucket_count
    });
    all
}

fn select<'a, T>(items: &'a [T], indexes: &[i16]) -> impl Iterator<Item = &'a T> {
    indexes.iter().filter_map(|index| items.get(usize::try_from(*index).ok()?))
}

fn wrong_partitions(detail: String) -> Obstacle {
    Obstacle::Topics(StatusCode::IncorrectlyPartitionedTopics.with_detail(detail))
}

fn summarize<'a>(mut topics: impl Iterator<Item = &'a TopicName>) -> String {
    let names = Vec::from_iter(topics.by_ref().take(NAMED_TOPICS_MAX).cloned()).join(", ");
    match topics.count() {
        0 => names,
        count => format!("{names} and {count} additional topics"),
    }
}
