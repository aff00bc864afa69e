//! Where the last restore has cut each partition (D32). A consumer may still commit its old
//! position afterwards, and the next member would skip the new records up to there.

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::Broker;
use ottla_base::common::{LeaderEpoch, Offset, TopicId, lock};
use ottla_coordinator::group::OffsetCommitParams;

/// The first leader epoch after the restore and the log end offset, by topic id and partition.
#[derive(Default)]
pub struct RestoredEnds(Mutex<BTreeMap<(TopicId, i32), (LeaderEpoch, Offset)>>);

impl RestoredEnds {
    pub fn set(&self, topic_id: TopicId, partition: i32, epoch: LeaderEpoch, end_offset: Offset) {
        lock(&self.0).insert((topic_id, partition), (epoch, end_offset));
    }

    #[cold]
    fn lower(&self, broker: &Broker, params: &mut OffsetCommitParams) {
        let (ends, image) = (lock(&self.0), broker.image());
        for topic in &mut params.topics {
            let id = image.topics().id(&topic.name).unwrap_or(topic.id);
            for commit in &mut topic.partitions {
                if let Some((epoch, end_offset)) = ends.get(&(id, commit.partition))
                    && (0..epoch.0).contains(&commit.leader_epoch)
                {
                    commit.offset = commit.offset.min(*end_offset);
                }
            }
        }
    }
}

impl Broker {
    /// Under `--test`, lowers the offsets whose leader epoch is from before a restore to its end.
    #[inline]
    pub(crate) fn lower_late_commits(&self, params: &mut OffsetCommitParams) {
        if let Some(hooks) = &self.test_hooks {
            hooks.restored_ends.lower(self, params);
        }
    }
}
