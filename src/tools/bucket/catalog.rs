//! The topics of a bucket. Only its metadata knows their names.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::{REQUESTS_MAX, Site};
use crate::{ToolError, ToolResult};
use ottla_base::common::{CompactSort, IntoBTree, TopicId, format_uuid};
use ottla_config::Moment;
use ottla_metadata::folder_id_of;
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_remote::{KeptState, PartitionFolder, SnapshotFolder};

/// How many states of the metadata are in memory at once.
const SNAPSHOTS_MAX: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TopicState {
    Current,
    /// This is the last moment that has it.
    Deleted(Moment),
    /// No metadata has it. It may also have been created just now.
    Unknown,
}

pub struct StoredTopic {
    /// That of its folder.
    pub id: TopicId,
    pub name: String,
    pub state: TopicState,
}

impl StoredTopic {
    pub fn id_text(&self) -> String {
        format_uuid(self.id.0)
    }
}

/// The names of the topics among `records`, by the ids of their folders.
pub fn topic_names(records: &[MetadataRecord]) -> BTreeMap<TopicId, String> {
    let topics = records.iter().filter_map(|record| match record {
        MetadataRecord::Topic(it) => Some((folder_id_of(it), it.name.to_string())),
        _ => None,
    });
    topics.into_btree_map()
}

impl Site {
    /// The topics of a `kept` state, or else of the newest.
    async fn topics_in(&self, kept: Option<&KeptState>) -> ToolResult<Vec<StoredTopic>> {
        let owner = match kept {
            Some(kept) => self.bucket.owner_of(kept).await?,
            None => self.owner.clone(),
        };
        if kept.is_some() && owner.is_half_restored() {
            return Ok(Vec::new());
        }
        let records = self.bucket.read_snapshot(&owner.snapshot, SnapshotFolder::Metadata).await?;
        let topics = topic_names(&records).into_iter().map(|(id, name)| {
            let moment = kept.map(|it| owner.last_moment_of(id, it.moment));
            StoredTopic { id, name, state: moment.map_or(TopicState::Current, TopicState::Deleted) }
        });
        Ok(topics.collect())
    }

    /// The topics that have a folder, by name.
    pub(super) async fn stored_topics(&self) -> ToolResult<Vec<StoredTopic>> {
        let folders = self.bucket.topics().await?;
        let mut ids = BTreeSet::from_iter(folders.into_iter().filter_map(|it| it.1));
        let mut topics = self.topics_in(None).await?;
        topics.retain(|it| ids.remove(&it.id));
        let kept = self.bucket.kept_states(&self.owner).await?;
        let readings = stream::iter(kept.iter().rev()).map(|it| self.topics_in(Some(it)));
        let mut readings = pin!(readings.buffered(SNAPSHOTS_MAX));
        while !ids.is_empty()
            && let Some(found) = readings.try_next().await?
        {
            topics.extend(found.into_iter().filter(|it| ids.remove(&it.id)));
        }
        let state = TopicState::Unknown;
        topics.extend(ids.into_iter().map(|id| StoredTopic { id, name: "-".to_owned(), state }));
        topics.compact_sort_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    /// `word` is a topic's name or id.
    pub(super) async fn find_topic(&self, word: &str) -> ToolResult<StoredTopic> {
        let mut topics = self.stored_topics().await?;
        topics.retain(|it| {
            it.id_text() == word || (it.name == word && it.state != TopicState::Unknown)
        });
        match topics.len() {
            0 => Err(ToolError::message(format!("The bucket has no records of a topic {word:?}."))),
            1 => Ok(topics.remove(0)),
            _ => Err(ToolError::message(format!(
                "Several topics have had this name. Give one of their ids, which `list` explains: {}",
                Vec::from_iter(topics.iter().map(StoredTopic::id_text)).join(", ")
            ))),
        }
    }

    /// Does `step` for each partition of the topics that has a folder, several at a time. The results are
    /// in the order of the topics and indexes.
    pub(super) async fn for_each_partition<T>(
        &self,
        ids: &[TopicId],
        step: impl AsyncFn(PartitionFolder, TopicId, i32) -> ToolResult<T>,
    ) -> ToolResult<Vec<(TopicId, i32, T)>> {
        let listings = stream::iter(ids).map(|id| self.bucket.partitions(*id));
        let listings: Vec<Vec<i32>> = listings.buffered(REQUESTS_MAX).try_collect().await?;
        let mut partitions = Vec::new();
        for (id, mut indexes) in ids.iter().zip(listings) {
            indexes.sort_unstable();
            partitions.extend(indexes.into_iter().map(|index| (*id, index)));
        }
        let steps = stream::iter(partitions).map(async |(id, index)| {
            Ok((id, index, step(self.bucket.partition(id, index), id, index).await?))
        });
        steps.buffered(REQUESTS_MAX).try_collect().await
    }
}
