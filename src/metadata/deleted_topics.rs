//! The ids of the topics that were deleted last. By them, a broker that has missed a deletion tells
//! such a log from one that the metadata has merely lost.

use std::collections::BTreeSet;

use crate::Image;
use ottla_base::common::{IntoBTree, TopicId};
use ottla_protocol::records::metadata::{MetadataRecord, NoOpRecord, ProducerIdsRecord};

/// They take a megabyte. The logs of earlier deletions are kept, as those of unknown topics are.
const DELETED_IDS_MAX: usize = 65_536;
const IDS_PER_RECORD_MAX: usize = 1_000;

impl Image {
    pub(super) fn note_deletion(&mut self, id: TopicId) {
        if self.deleted_ids.len() == DELETED_IDS_MAX {
            self.deleted_ids.pop_front();
        }
        self.deleted_ids.push_back(id);
    }

    /// A recovery may have lost the return of a deleted topic. Its `record`, which has just been applied, is
    /// of no broker's epoch. So is that of a first mirror.
    pub(super) fn forget_deletions_if_recovered(&mut self, record: &ProducerIdsRecord) {
        if record.broker_epoch < 0 && self.was_recovered() {
            self.deleted_ids.clear();
        }
    }

    /// This leaves out a topic that has come back with its id, as a mirror does.
    pub fn deleted_topic_ids(&self) -> BTreeSet<TopicId> {
        let ids = self.deleted_ids.iter().copied();
        ids.filter(|id| self.topics.by_id(*id).is_none()).into_btree_set()
    }

    pub(super) fn deletion_records(&self) -> Vec<MetadataRecord> {
        let ids = Vec::from_iter(self.deleted_ids.iter().map(|id| id.0));
        let records = ids.chunks(IDS_PER_RECORD_MAX);
        records.map(|ids| NoOpRecord { deleted_topic_ids: ids.to_vec() }.into()).collect()
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use ottla_protocol::records::metadata::{RemoveTopicRecord, TopicRecord};

    #[test]
    fn a_snapshot_remembers_a_deletion_until_the_id_returns() {
        let topic_id = Uuid::from_u128(7);
        let creation = TopicRecord { name: "t".into(), topic_id, ..Default::default() }.into();
        let (mut image, mut copy) = (Image::default(), Image::default());
        image.apply_record(&creation);
        image.apply_record(&RemoveTopicRecord { topic_id }.into());
        for record in image.to_records() {
            copy.apply_record(&MetadataRecord::decode(&record.encode().unwrap()).unwrap());
        }
        assert_eq!(copy.deleted_topic_ids(), [TopicId(topic_id)].into());
        copy.apply_record(&creation);
        assert!(copy.deleted_topic_ids().is_empty());
    }

    #[test]
    fn recovered_metadata_vouches_only_for_later_deletions() {
        let (mut image, mut copy) = (Image::default(), Image::default());
        let [earlier, later] = [7, 8].map(|number| TopicId(Uuid::from_u128(number)));
        image.note_deletion(earlier);
        image.apply_record(&ProducerIdsRecord { broker_epoch: -1, ..Default::default() }.into());
        assert_eq!(image.deleted_topic_ids(), [earlier].into(), "a mirror loses nothing");
        let next_producer_id = Image::RECOVERY_PRODUCER_ID_GAP;
        let recovery =
            ProducerIdsRecord { next_producer_id, broker_epoch: -1, ..Default::default() };
        image.apply_record(&recovery.into());
        image.note_deletion(later);
        image.to_records().for_each(|record| copy.apply_record(&record));
        assert_eq!(copy.deleted_topic_ids(), [later].into());
    }

    #[test]
    fn only_the_latest_deletions_are_remembered() {
        let mut image = Image::default();
        let id = |number: usize| TopicId(Uuid::from_u128(number as u128));
        (0..=DELETED_IDS_MAX).for_each(|number| image.note_deletion(id(number)));
        assert_eq!(image.deleted_topic_ids().first(), Some(&id(1)));
    }
}
