//! The top of the bucket: the object `cluster`, and a folder for each topic.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use uuid::Uuid;

use crate::folder::PartitionFolder;
use crate::object::{BucketFormat, RemoteError, crc_of_key, encode_in, get_message};
use crate::past::Points;
use crate::snapshot::Snapshot;
use crate::store::{Precondition, ReadOnlyStore, Store, StoreError};
use ottla_base::common::{Offset, TopicId};
use ottla_config::Moment;

const OWNER_KEY: &str = "cluster";
pub(crate) const TOPICS_FOLDER: &str = "topics/";

/// The cluster that may change the bucket. A copy of its disks has the same ids, so what counts is a
/// random token that it keeps renewing.
#[derive(Clone, PartialEq, Message)]
pub struct Owner {
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    #[prost(int64, tag = "2")]
    pub generation: i64,
    #[prost(bytes = "vec", tag = "3")]
    pub token: Vec<u8>,
    /// Where the metadata log ended when the token was drawn.
    #[prost(int64, tag = "4")]
    pub token_offset: Offset,
    /// Each swap raises this.
    #[prost(uint64, tag = "5")]
    pub version: u64,
    #[prost(message, required, tag = "6")]
    pub snapshot: Snapshot,
    /// A restore has raised the generation, and its cluster has not uploaded anything yet.
    #[prost(bool, tag = "7")]
    pub is_restoring: bool,
    #[prost(enumeration = "BucketFormat", tag = "8")]
    pub format: i32,
    #[prost(message, optional, tag = "9")]
    pub points: Option<Points>,
    /// The time of the swap.
    #[prost(int64, tag = "10")]
    pub written_ms: i64,
    /// The snapshot has been the same since this time.
    #[prost(int64, tag = "11")]
    pub since_ms: i64,
    /// The version that was last kept, as a point or a generation.
    #[prost(uint64, tag = "12")]
    pub kept_version: u64,
    /// The version with which the last restore began. That may have brought deleted topics back.
    #[prost(uint64, tag = "13")]
    pub restored_version: u64,
    /// The moment to which the restore goes back, while it `is_restoring`. It is empty for the newest.
    #[prost(string, tag = "14")]
    pub restored_moment: String,
    /// Only a point has these: the topics that the next snapshot lacks.
    #[prost(message, repeated, tag = "15")]
    pub deletions: Vec<Deletion>,
    /// The last generation that began by going back to a moment, or 0.
    #[prost(int64, tag = "16")]
    pub rewound_generation: i64,
    /// Where the log of this generation's metadata ended for the snapshot, or 0 if that is unknown.
    #[prost(int64, tag = "17")]
    pub snapshot_offset: Offset,
}

/// The groups lose a topic's offsets at once, while the bucket's metadata may keep the topic for longer.
#[derive(Clone, PartialEq, Message)]
pub struct Deletion {
    #[prost(bytes = "vec", tag = "1")]
    topic_id: Vec<u8>,
    #[prost(int64, tag = "2")]
    time_ms: i64,
}

impl Deletion {
    pub fn new(id: TopicId, time_ms: i64) -> Self {
        Self { topic_id: id.0.into(), time_ms }
    }
}

impl Owner {
    /// The last moment at which the topic existed, given the `last` one of this state.
    pub fn last_moment_of(&self, id: TopicId, last: Moment) -> Moment {
        let deletion = self.deletions.iter().find(|it| it.topic_id == id.0.as_bytes());
        match (last, deletion) {
            (Moment::Time(ms), Some(it)) => {
                Moment::Time(ms.min(it.time_ms.saturating_sub(1).max(self.since_ms)))
            }
            _ => last,
        }
    }

    pub fn has_token(&self, token: Uuid) -> bool {
        self.token == token.as_bytes()
    }

    /// Whether a restore from `generation` may begin, or be repeated.
    pub fn allows_restore(&self, generation: i64) -> bool {
        self.generation == generation || (self.is_restoring && self.generation - 1 == generation)
    }
}

#[derive(Clone)]
pub struct Bucket(pub Arc<dyn Store>);

impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Bucket")
    }
}

/// Hexadecimal digits also suit a file system that ignores case.
fn topic_path(id: TopicId) -> String {
    format!("{TOPICS_FOLDER}{}/", id.0.simple())
}

impl Bucket {
    pub fn into_read_only(self) -> Self {
        Self(Arc::new(ReadOnlyStore(self.0)))
    }

    pub fn partition(&self, topic_id: TopicId, index: i32) -> PartitionFolder {
        PartitionFolder::new(self.0.clone(), format!("{}{index}/", topic_path(topic_id)))
    }

    /// Also returns the precondition for [`Self::swap_owner`].
    pub async fn owner(&self) -> Result<(Option<Owner>, Precondition), RemoteError> {
        get_message(&*self.0, OWNER_KEY).await
    }

    pub async fn swap_owner(&self, owner: &Owner, only: Precondition) -> Result<(), StoreError> {
        let content = encode_in(owner.format(), owner, crc_of_key(OWNER_KEY));
        self.0.put(OWNER_KEY, vec![content], only).await.map(drop)
    }

    /// Tries each call that tiering needs, on an object that `name` keeps apart from other nodes'.
    pub async fn probe(&self, name: Uuid) -> Result<(), StoreError> {
        let key = format!("probe-{}", name.simple());
        let put = |content: &'static str, only| self.0.put(&key, vec![Bytes::from(content)], only);
        // This fails at a wrong endpoint that takes puts, where the probe could not be deleted.
        self.0.list(TOPICS_FOLDER).await?;
        let tag = put("first", Precondition::None).await?;
        let first = Precondition::Unchanged(tag.clone());
        let swaps = async {
            let swap = put("second", first.clone()).await;
            // A late put of an earlier probe causes a conflict too, but it also changes the tag.
            if swap == Err(StoreError::Conflict)
                && self.0.get(&key).await?.is_some_and(|object| object.tag == tag)
            {
                let cause = "the store rejects a conditional put with the object's own tag; Ceph \
                    and services that are built on it may need ottla.remote.s3.etags=bare";
                return Err(StoreError::Refused(cause.to_owned()));
            }
            swap?;
            for stale in [first.clone(), Precondition::Absent] {
                match put("stale", stale).await {
                    Err(StoreError::Conflict) => {}
                    Err(error) => return Err(error),
                    Ok(_) => {
                        let cause = "the store ignores conditional puts (If-Match and \
                            If-None-Match), without which a deposed leader could overwrite records";
                        return Err(StoreError::Refused(cause.to_owned()));
                    }
                }
            }
            Ok(())
        };
        let result = swaps.await;
        result.and(self.0.delete(vec![key.clone()]).await)
    }

    /// The names in `topics/`, each with its id if it is one.
    pub async fn topics(&self) -> Result<Vec<(String, Option<TopicId>)>, StoreError> {
        let with_id = |name: String| {
            let id = name.strip_suffix('/').and_then(|it| Uuid::try_parse(it).ok());
            (name, id.map(TopicId))
        };
        Ok(self.0.list(TOPICS_FOLDER).await?.into_iter().map(with_id).collect())
    }

    /// The indexes of a topic's partitions that have a folder.
    pub async fn partitions(&self, id: TopicId) -> Result<Vec<i32>, StoreError> {
        let names = self.0.list(&topic_path(id)).await?;
        Ok(names.iter().filter_map(|it| it.strip_suffix('/')?.parse().ok()).collect())
    }
}
