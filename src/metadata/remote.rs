//! The cluster's claim to its remote store, and the deleted topics that it has yet to purge there.

use std::collections::BTreeSet;

use imbl::OrdSet;
use uuid::Uuid;

use super::image::Image;
use crate::BACKUP_FEATURE;
use ottla_base::common::{BrokerId, Offset, TopicId};
use ottla_protocol::records::metadata::{MetadataRecord, RemoteStateRecord, TopicRecord};

/// The topic config that turns tiering on. It has no default among the broker's keys.
pub const REMOTE_STORAGE_KEY: &str = "remote.storage.enable";
/// Marks the metadata of a node that only reads a store, as with `--open`.
pub const READ_ONLY_GENERATION: i64 = -1;
const TOPICS_PER_RECORD_MAX: usize = 1_000;

/// The store belongs to this cluster while it has one of the two tokens.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RemoteImage {
    /// 0 until the cluster first claims a store.
    pub generation: i64,
    /// The last token that is known to have reached the store.
    pub confirmed_token: Uuid,
    pub pending_token: Uuid,
    /// Where the metadata log ended when the pending token was chosen.
    pub pending_offset: Offset,
    /// When that was. The store was within reach then. It is 0 after an earlier release.
    pub pending_ms: i64,
    /// The ids of their folders. It never has that of a topic that exists.
    pub deleted_topics: OrdSet<TopicId>,
}

/// See [`crate::TopicImage::folder_id`].
pub fn folder_id_of(topic: &TopicRecord) -> TopicId {
    TopicId(if topic.folder_id.is_nil() { topic.topic_id } else { topic.folder_id })
}

impl RemoteImage {
    pub fn knows_token(&self, token: &[u8]) -> bool {
        token == self.confirmed_token.as_bytes() || token == self.pending_token.as_bytes()
    }

    pub(super) fn apply(&mut self, record: &RemoteStateRecord) {
        self.generation = record.generation;
        self.confirmed_token = record.confirmed_token;
        self.pending_token = record.pending_token;
        self.pending_offset = record.pending_offset;
        self.pending_ms = record.pending_ms;
        self.deleted_topics.extend(record.deleted_topics.iter().copied().map(TopicId));
        for id in &record.purged_topics {
            self.deleted_topics.remove(&TopicId(*id));
        }
    }

    pub(super) fn to_records(&self) -> Vec<MetadataRecord> {
        let record = |ids: &[Uuid]| {
            MetadataRecord::from(RemoteStateRecord {
                generation: self.generation,
                confirmed_token: self.confirmed_token,
                pending_token: self.pending_token,
                pending_offset: self.pending_offset,
                pending_ms: self.pending_ms,
                deleted_topics: ids.to_vec(),
                purged_topics: Vec::new(),
            })
        };
        let ids: Vec<Uuid> = self.deleted_topics.iter().map(|id| id.0).collect();
        if self.generation != 0 && ids.is_empty() {
            return vec![record(&[])];
        }
        ids.chunks(TOPICS_PER_RECORD_MAX).map(record).collect()
    }
}

impl Image {
    pub fn remote(&self) -> &RemoteImage {
        &self.remote
    }

    /// The folders of the topics that exist.
    pub fn folder_ids(&self) -> BTreeSet<TopicId> {
        self.topics().iter().map(|it| it.folder_id).collect()
    }

    /// Whether the topics are those of another cluster's store, and cannot be changed.
    pub fn is_read_only(&self) -> bool {
        self.remote.generation == READ_ONLY_GENERATION
    }

    /// Whether the topic's records may be only in the store.
    pub fn is_tiered(&self, topic: &str) -> bool {
        let value = self.topic_configs(topic).and_then(|configs| configs.get(REMOTE_STORAGE_KEY));
        (self.is_read_only() && self.topic(topic).is_some())
            || value.is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
    }

    /// A registered node that has `ottla.remote.backup`.
    pub fn node_with_backup(&self) -> Option<BrokerId> {
        let brokers = self.brokers().map(|it| (it.id, &it.features));
        let mut nodes = brokers.chain(self.controllers().map(|it| (it.id, &it.features)));
        nodes
            .find(|(_, features)| features.iter().any(|it| *it.name == *BACKUP_FEATURE))
            .map(|it| it.0)
    }

    /// Whether the store may have records of the topic. Only the brokers know which ones they back up.
    pub fn may_be_uploaded(&self, topic: &str) -> bool {
        self.remote.generation > 0 || self.is_tiered(topic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_keeps_the_claim_and_any_number_of_deleted_topics() {
        for (topic_count, record_count) in [(0, 1), (1_000, 1), (1_001, 2)] {
            let (mut image, mut copy) = (Image::default(), Image::default());
            image.remote.apply(&RemoteStateRecord {
                generation: 1,
                confirmed_token: Uuid::from_u128(2),
                pending_token: Uuid::from_u128(3),
                pending_offset: 4,
                pending_ms: 5,
                deleted_topics: (0..topic_count).map(Uuid::from_u128).collect(),
                purged_topics: Vec::new(),
            });
            for record in image.to_records() {
                copy.apply_record(&MetadataRecord::decode(&record.encode().unwrap()).unwrap());
            }
            assert_eq!((&copy, image.to_records().count()), (&image, record_count));
        }
    }
}
