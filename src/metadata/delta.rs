//! The difference between two images. Images share unchanged data, so the cost of a diff depends on
//! the size of the change rather than of the cluster. New records and installed snapshots are both
//! published as deltas.

use std::sync::Arc;

use imbl::ordmap::DiffItem;

use super::image::{ConfigResource, Image, PartitionRegistration, TopicImage};
use ottla_base::common::TopicId;

/// The change from one image to a later one.
#[derive(Debug, Clone)]
pub struct MetadataDelta {
    pub before: Arc<Image>,
    pub after: Arc<Image>,
}

/// A partition that was created or changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionChange<'a> {
    /// The partition's topic in the new image.
    pub topic: &'a Arc<TopicImage>,
    pub index: i32,
    /// `None` if the partition is new.
    pub before: Option<&'a Arc<PartitionRegistration>>,
    pub after: &'a Arc<PartitionRegistration>,
}

impl MetadataDelta {
    pub fn between(before: Arc<Image>, after: Arc<Image>) -> Self {
        Self { before, after }
    }

    /// The topics that exist only in the new image, ordered by id. A topic that was deleted and
    /// recreated with the same name counts as both deleted and created, with different ids.
    pub fn created_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topic_diffs().filter_map(|item| match item {
            DiffItem::Add(_, topic) => Some(topic),
            DiffItem::Update { .. } | DiffItem::Remove(..) => None,
        })
    }

    /// The topics that exist only in the old image.
    pub fn deleted_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topic_diffs().filter_map(|item| match item {
            DiffItem::Remove(_, topic) => Some(topic),
            DiffItem::Update { .. } | DiffItem::Add(..) => None,
        })
    }

    /// The new and changed partitions, ordered by topic id and index. Includes the partitions of
    /// created topics but not those of deleted ones.
    pub fn changed_partitions(&self) -> impl Iterator<Item = PartitionChange<'_>> {
        self.topic_diffs().flat_map(|item| match item {
            DiffItem::Add(_, topic) => diff_partitions(None, topic),
            DiffItem::Update { old: (_, before), new: (_, topic) } => {
                diff_partitions(Some(before), topic)
            }
            DiffItem::Remove(..) => Vec::new(),
        })
    }

    /// The resources whose overrides changed, including those that no longer have any.
    pub fn changed_configs(&self) -> impl Iterator<Item = &ConfigResource> {
        self.before.configs.diff(&self.after.configs).map(|item| match item {
            DiffItem::Add(resource, _)
            | DiffItem::Remove(resource, _)
            | DiffItem::Update { new: (resource, _), .. } => resource,
        })
    }

    pub fn has_acl_changes(&self) -> bool {
        self.before.acls() != self.after.acls()
    }

    fn topic_diffs(&self) -> impl Iterator<Item = TopicDiff<'_>> {
        self.before.topics.by_id.diff(&self.after.topics.by_id)
    }
}

type TopicDiff<'a> = DiffItem<'a, 'a, TopicId, Arc<TopicImage>>;

fn diff_partitions<'a>(
    before: Option<&'a Arc<TopicImage>>,
    topic: &'a Arc<TopicImage>,
) -> Vec<PartitionChange<'a>> {
    let as_new = |(index, after): (&i32, &'a Arc<PartitionRegistration>)| PartitionChange {
        topic,
        index: *index,
        before: None,
        after,
    };
    let Some(before) = before else { return topic.partitions.iter().map(as_new).collect() };
    let to_change = |item| match item {
        DiffItem::Add(index, after) => {
            Some(PartitionChange { topic, index: *index, before: None, after })
        }
        DiffItem::Update { old: (_, before), new: (index, after) } => {
            Some(PartitionChange { topic, index: *index, before: Some(before), after })
        }
        DiffItem::Remove(..) => None,
    };
    before.partitions.diff(&topic.partitions).filter_map(to_change).collect()
}
