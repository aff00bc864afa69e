//! What the clients and the bucket have shown of the partition, and the audit of each later state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::super::super::model::RecordValue;
use super::super::client::ClusterClient;
use super::keys::KeysModel;
use super::replicas;
use ottla_base::common::{Offset, TopicId};
use ottla_base::env::{Env, Random};
use ottla_protocol::batch::{BatchHeader, batches};
use ottla_remote::{Bucket, Manifest, RemoteError, SimStore, SnapshotFolder};
use ottla_storage::Log;

const AUDIT_INTERVAL: Duration = Duration::from_millis(20);
/// The size of a marker. No batch of the producers takes more for each of its offsets.
const OFFSET_BYTES_MAX: i64 = 78;

#[derive(Clone, Default)]
pub struct TieringModel {
    pub topic_id: TopicId,
    /// No start may be higher. Only retention, DeleteRecords and disabling raise this.
    pub start_max: Offset,
    pub may_be_disabled: bool,
    /// The records that were committed or read.
    pub visible: BTreeMap<Offset, RecordValue>,
    /// The records of transactions whose commit was not requested.
    pub hidden: BTreeSet<RecordValue>,
    pub manifest: Manifest,
    pub orphan_count: usize,
    pub keys: KeysModel,
    /// The highest end of any manifest.
    uploaded_end: Offset,
    batches: BTreeMap<Offset, BatchHeader>,
}

impl TieringModel {
    /// Asserts that `bytes` go on at `offset` without a hole, as they always did. Returns their end.
    pub fn observe_batches(&mut self, mut offset: Offset, bytes: &Bytes) -> Offset {
        for batch in batches(bytes) {
            let (header, _) = batch.expect("a whole batch");
            let offsets = header.base_offset..header.next_offset();
            assert!(offsets.contains(&offset), "{offsets:?} come in place of {offset}");
            let first = *self.batches.entry(header.base_offset).or_insert(header);
            assert_eq!(first, header, "a batch has changed");
            offset = offsets.end;
        }
        offset
    }

    pub fn observe_record(&mut self, offset: Offset, value: RecordValue) {
        assert!(!self.hidden.contains(&value), "the record at {offset} was never committed");
        match self.visible.insert(offset, value) {
            Some(first) => assert_eq!(first, value, "the record at {offset} has changed"),
            None => {
                let count = self.visible.values().filter(|it| **it == value).count();
                assert_eq!(count, 1, "the record at {offset} is stored twice");
            }
        }
    }

    pub fn allow_disabling(&mut self) {
        (self.may_be_disabled, self.start_max) = (true, self.start_max.max(self.uploaded_end));
    }

    /// Gives up what the bucket lacks, and the transactions that are open at its end.
    pub fn excuse_loss(&mut self) {
        self.keys.excuse_loss();
        self.batches.split_off(&self.manifest.end_offset);
        let mut open = BTreeMap::new();
        for header in self.batches.values().filter(|it| it.is_transactional()) {
            match header.is_control() {
                true => _ = open.remove(&header.producer_id),
                false => _ = open.entry(header.producer_id).or_insert(header.base_offset),
            }
        }
        self.visible.split_off(&open.into_values().fold(self.manifest.end_offset, Offset::min));
    }

    fn check_bucket(&mut self, content: FolderContent) {
        let Manifest { start_offset, end_offset, version, stamp, .. } = content.manifest;
        assert!(version >= self.manifest.version && stamp >= self.manifest.stamp);
        for (base_offset, bytes) in &content.chunks {
            self.uploaded_end = self.uploaded_end.max(self.observe_batches(*base_offset, bytes));
        }
        if self.may_be_disabled {
            self.allow_disabling();
        }
        let Self { start_max, uploaded_end, .. } = *self;
        assert!(
            start_offset <= start_max && end_offset.max(start_max) >= uploaded_end,
            "the bucket has only {start_offset}..{end_offset} of {start_max}..{uploaded_end}"
        );
        (self.manifest, self.orphan_count) = (content.manifest, content.orphan_count);
    }
}

pub struct FolderContent {
    pub manifest: Manifest,
    /// The base offset and the batches of each named chunk.
    pub chunks: Vec<(Offset, Bytes)>,
    orphan_count: usize,
}

type Objects = BTreeMap<String, Bytes>;

/// A store that neither fails nor changes while it is read.
fn copy_of(env: &Env, objects: &Objects) -> SimStore {
    let copy = SimStore::new(env.clock.clone(), Random::seeded(0));
    copy.with_objects(|it| it.clone_from(objects));
    copy
}

struct FolderWatch {
    topic_id: TopicId,
    index: i32,
    objects: Objects,
}

impl FolderWatch {
    fn new(topic_id: TopicId, index: i32) -> Self {
        Self { topic_id, index, objects: Objects::new() }
    }

    async fn read_if_changed(&mut self, env: &Env, store: &SimStore) -> Option<FolderContent> {
        let path = format!("topics/{}/{}/", self.topic_id.0.simple(), self.index);
        self.objects = store.with_objects(|all| {
            let own = all.range(path.clone()..path + "~");
            own.clone()
                .ne(&self.objects)
                .then(|| own.map(|it| (it.0.clone(), it.1.clone())).collect())
        })?;
        Some(read_folder(env, self).await.expect("the named objects are intact"))
    }
}

/// Counts the objects of the whole bucket that nothing names. Nobody removes a probe that has failed.
pub async fn count_orphans(client: &ClusterClient, objects: &Objects) -> usize {
    let (copy, image) = (copy_of(&client.env, objects), client.observer.lock().newest_image());
    let bucket = Bucket(Arc::new(copy.clone()));
    let owner = bucket.owner().await.expect("intact").0.expect("an owner");
    for folder in [SnapshotFolder::Metadata, SnapshotFolder::Secrets] {
        bucket.read_snapshot(&owner.snapshot, folder).await.expect("intact");
    }
    let mut count =
        objects.keys().filter(|it| !it.starts_with("probe-")).count() - copy.counts().gets as usize;
    for (topic, index, _) in image.topics().partitions() {
        let mut watch = FolderWatch::new(topic.id, index);
        let content = watch.read_if_changed(&client.env, &copy).await;
        count -= content.map_or(0, |it| watch.objects.len() - it.orphan_count);
    }
    count
}

async fn read_folder(env: &Env, watch: &FolderWatch) -> Result<FolderContent, RemoteError> {
    let FolderWatch { topic_id, index, objects } = watch;
    let copy = copy_of(env, objects);
    let folder = Bucket(Arc::new(copy.clone())).partition(*topic_id, *index);
    let (manifest, mut chunks, mut offset) = (folder.manifest().await?, Vec::new(), 0);
    while let Some(chunk) = folder.find_chunk(&manifest, offset, i64::MIN).await? {
        chunks.push((chunk.base_offset, folder.read(&manifest, &chunk).await?.batches));
        offset = chunk.end_offset;
    }
    // Each named object has been read once.
    let orphan_count = objects.len().saturating_sub(copy.counts().gets as usize);
    Ok(FolderContent { manifest, chunks, orphan_count })
}

/// Asserts that the bucket keeps what it had, and has all that any replica lacks at its front.
/// `partitions.rs` watches the other end of the logs.
pub async fn audit(client: ClusterClient, store: SimStore) {
    let topic_id = client.model().tiering.topic_id;
    let mut watch = FolderWatch::new(topic_id, 0);
    let mut keys_watch = client.model().tiering.keys.topic_id.map(|id| FolderWatch::new(id, 0));
    while !client.observer.lock().newest_image().remote().deleted_topics.contains(&topic_id) {
        let mut starts = Vec::new();
        for (node, replica) in replicas(&client) {
            let offsets = |it: &Log| (it.start_offset(), it.local_start_offset(), it.end_offset());
            let Ok((start, local_start, end)) = replica.with_log(offsets) else { continue };
            starts.push((node, start, local_start));
            if let bytes @ 0.. = replica.config().retention_bytes {
                let model = &mut client.model().tiering;
                model.start_max = model.start_max.max(end - bytes / OFFSET_BYTES_MAX);
            }
        }
        if let Some(content) = watch.read_if_changed(&client.env, &store).await {
            client.model().tiering.check_bucket(content);
        }
        for (node, start, local_start) in starts {
            let model = &client.model().tiering;
            let (start_max, end) = (model.start_max, model.manifest.end_offset);
            assert!(start <= start_max, "broker {node} starts at {start}, above {start_max}");
            assert!(
                local_start <= end.max(start_max),
                "broker {node} has evicted records that the bucket lacks: {end}..{local_start}"
            );
        }
        if let Some(watch) = &mut keys_watch
            && let Some(content) = watch.read_if_changed(&client.env, &store).await
        {
            client.model().tiering.check_keys_in_bucket(&content);
        }
        client.env.clock.sleep(AUDIT_INTERVAL).await;
    }
    std::future::pending().await
}
