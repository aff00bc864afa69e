//! What the clients and the bucket have shown of the partition, and the audit of each later state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::super::super::model::RecordValue;
use super::super::client::ClusterClient;
use super::replicas;
use ottla_base::common::{Offset, TopicId};
use ottla_base::env::{Env, Random};
use ottla_protocol::batch::{BatchHeader, batches};
use ottla_remote::{Bucket, Manifest, RemoteError, SimStore};
use ottla_storage::Log;

const AUDIT_INTERVAL: Duration = Duration::from_millis(20);
/// The size of a marker. No batch of the producers takes more for each of its offsets.
const OFFSET_BYTES_MAX: i64 = 78;

#[derive(Default)]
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

struct FolderContent {
    manifest: Manifest,
    /// The base offset and the batches of each named chunk.
    chunks: Vec<(Offset, Bytes)>,
    orphan_count: usize,
}

/// Reads a copy of the objects, which neither fails nor changes meanwhile.
async fn read_folder(
    env: &Env,
    topic_id: TopicId,
    objects: &BTreeMap<String, Bytes>,
) -> Result<FolderContent, RemoteError> {
    let copy = SimStore::new(env.clock.clone(), Random::seeded(0));
    copy.with_objects(|it| it.clone_from(objects));
    let folder = Bucket(Arc::new(copy.clone())).partition(topic_id, 0);
    let (manifest, mut chunks, mut offset) = (folder.manifest().await?, Vec::new(), 0);
    while let Some(chunk) = folder.find_chunk(&manifest, offset, i64::MIN).await? {
        let mut download = folder.download(&manifest, &chunk).await?;
        chunks.push((chunk.base_offset, download.next_parts(usize::MAX).await?.concat().into()));
        download.finish().await?;
        offset = chunk.end_offset;
    }
    // Each named object has been read once.
    let orphan_count = objects.len().saturating_sub(copy.counts().gets as usize);
    Ok(FolderContent { manifest, chunks, orphan_count })
}

/// Asserts that the bucket keeps what it had, and has all that any replica lacks at its front.
/// `partitions.rs` watches the other end of the logs.
pub async fn audit(client: ClusterClient, store: SimStore) {
    let (topic_id, mut audited) = (client.model().tiering.topic_id, BTreeMap::new());
    while client.observer.lock().newest_image().topics().by_id(topic_id).is_some() {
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
        if store.with_objects(|it| !it.range("topics/".to_owned()..).eq(&audited)) {
            audited = store.objects().split_off("topics/");
            let content = read_folder(&client.env, topic_id, &audited).await;
            client.model().tiering.check_bucket(content.expect("the named objects are intact"));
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
        client.env.clock.sleep(AUDIT_INTERVAL).await;
    }
    std::future::pending().await
}
