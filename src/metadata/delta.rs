//! The difference between two images. Images share unchanged data, so the cost of a diff depends on
//! the size of the change rather than of the cluster. New records and installed snapshots are both
//! published as deltas.

use std::sync::{Arc, OnceLock};

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

use super::image::{ConfigResource, Image, PartitionRegistration, TopicImage};

/// The change from one image to a later one.
#[derive(Debug, Clone)]
pub struct MetadataDelta {
    pub before: Arc<Image>,
    pub after: Arc<Image>,
    /// Many subscribers ask for this, so the first one computes it for all.
    topics: OnceLock<TopicsDiff>,
}

/// Each list is ordered by topic id.
#[derive(Debug, Clone, Default)]
struct TopicsDiff {
    created: Vec<Arc<TopicImage>>,
    deleted: Vec<Arc<TopicImage>>,
    partitions: Vec<PartitionDiff>,
}

/// What a [`PartitionChange`] borrows from.
#[derive(Debug, Clone)]
struct PartitionDiff {
    topic: Arc<TopicImage>,
    index: i32,
    before: Option<Arc<PartitionRegistration>>,
    after: Arc<PartitionRegistration>,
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
        Self { before, after, topics: OnceLock::new() }
    }

    /// Whether this is a subscriber's first delta, which has all that there is.
    pub fn is_initial(&self) -> bool {
        self.before.end_offset == 0
    }

    /// Whether this may have the last step of a restore, which raises the bucket's generation.
    pub fn ends_restore(&self) -> bool {
        self.after.remote().generation > self.before.remote().generation
    }

    /// The topics that exist only in the new image, ordered by id. A topic that was deleted and
    /// recreated with the same name counts as both deleted and created, with different ids.
    pub fn created_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics().created.iter()
    }

    /// The topics that exist only in the old image.
    pub fn deleted_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics().deleted.iter()
    }

    /// The new and changed partitions, ordered by topic id and index. Includes the partitions of
    /// created topics but not those of deleted ones.
    pub fn changed_partitions(&self) -> impl Iterator<Item = PartitionChange<'_>> {
        self.topics().partitions.iter().map(|PartitionDiff { topic, index, before, after }| {
            PartitionChange { topic, index: *index, before: before.as_ref(), after }
        })
    }

    /// The topics of [`Self::changed_partitions`], each once.
    pub fn topics_with_changed_partitions(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics().partitions.chunk_by(|a, b| a.topic.id == b.topic.id).map(|it| &it[0].topic)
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

    /// Whether a SCRAM credential has been deleted, or a delegation token deleted or changed.
    pub fn may_end_logins(&self) -> bool {
        let (before, after) = (&self.before.security, &self.after.security);
        before.credentials.diff(&after.credentials).any(|it| matches!(it, DiffItem::Remove(..)))
            || before.tokens.diff(&after.tokens).any(|it| !matches!(it, DiffItem::Add(..)))
    }

    fn topics(&self) -> &TopicsDiff {
        self.topics.get_or_init(|| TopicsDiff::between(&self.before, &self.after))
    }
}

impl TopicsDiff {
    fn between(before: &Image, after: &Image) -> Self {
        let mut diff = Self::default();
        for item in before.topics.by_id.diff(&after.topics.by_id) {
            match item {
                DiffItem::Add(_, topic) => {
                    diff.created.push(topic.clone());
                    diff.add_partitions(&OrdMap::new(), topic);
                }
                DiffItem::Update { old: (_, old), new: (_, topic) } if is_new_copy(old, topic) => {
                    diff.deleted.push(old.clone());
                    diff.created.push(topic.clone());
                    diff.add_partitions(&OrdMap::new(), topic);
                }
                DiffItem::Update { old: (_, old), new: (_, topic) } => {
                    diff.add_partitions(&old.partitions, topic);
                }
                DiffItem::Remove(_, topic) => diff.deleted.push(topic.clone()),
            }
        }
        diff
    }

    fn add_partitions(
        &mut self,
        old: &OrdMap<i32, Arc<PartitionRegistration>>,
        topic: &Arc<TopicImage>,
    ) {
        for item in old.diff(&topic.partitions) {
            let (index, before, after) = match item {
                DiffItem::Add(index, after) => (*index, None, after.clone()),
                DiffItem::Update { old: (_, before), new: (index, after) } => {
                    (*index, Some(before.clone()), after.clone())
                }
                DiffItem::Remove(..) => continue,
            };
            self.partitions.push(PartitionDiff { topic: topic.clone(), index, before, after });
        }
    }
}

/// A mirror brings a deleted topic back under its id.
fn is_new_copy(old: &TopicImage, new: &TopicImage) -> bool {
    let creation_offset = |topic: &TopicImage| topic.mirror().map_or(0, |it| it.creation_offset);
    creation_offset(new) > creation_offset(old)
}
