//! A compacted topic that is backed up. Wherever a copy of it ends, each key must have the value that
//! it had at that offset.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::super::super::model::RecordValue;
use super::super::super::txns::{READ_COMMITTED, visit_committed};
use super::model::FolderContent;
use super::*;
use ottla_protocol::batch::{EndTxnMarker, Record, batches, records};

pub const KEYS_TOPIC: &str = "keys";
pub const KEYS_CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("delete.retention.ms", "1000"),
    ("internal.segment.bytes", "500"),
    ("min.cleanable.dirty.ratio", "0.1"),
];

#[derive(Debug, Clone, Copy)]
pub struct KeyWrite {
    pub key: u64,
    pub value: Option<RecordValue>,
    /// It has this while it is known to be committed, and cannot have been lost.
    offset: Option<Offset>,
}

#[derive(Clone, Default)]
pub struct KeysModel {
    /// Only a cluster with `ottla.remote.backup` has the topic.
    pub topic_id: Option<TopicId>,
    /// A tombstone also has a number of its own.
    writes: BTreeMap<RecordValue, KeyWrite>,
    pub bucket: KeysCopy,
}

#[derive(Clone, Default)]
pub struct KeysCopy {
    pub end_offset: Offset,
    committed: Vec<Record>,
    /// The records whose markers lie beyond the end.
    open_offsets: BTreeSet<Offset>,
}

impl KeysCopy {
    /// The markers decide, as they do for a replica that downloads the chunks.
    fn of_bucket(content: &FolderContent) -> Self {
        let (mut committed, mut open) = (Vec::new(), BTreeMap::<_, Vec<Record>>::new());
        for (header, batch) in content.chunks.iter().flat_map(|it| batches(&it.1).flatten()) {
            for record in records(&batch).flatten() {
                if header.is_control() {
                    let marker = EndTxnMarker::parse(&record.key.unwrap(), &record.value.unwrap());
                    let txn = open.remove(&header.producer_id);
                    committed.extend(txn.filter(|_| marker.unwrap().commit).unwrap_or_default());
                } else if header.is_transactional() {
                    open.entry(header.producer_id).or_default().push(record);
                } else {
                    committed.push(record);
                }
            }
        }
        committed.sort_by_key(|it| it.offset);
        let open_offsets = open.values().flatten().map(|it| it.offset).collect();
        Self { end_offset: content.manifest.end_offset, committed, open_offsets }
    }

    fn covers(&self, offset: Offset) -> bool {
        offset < self.end_offset && !self.open_offsets.contains(&offset)
    }
}

impl KeysModel {
    /// The keys in use move on, so that no later write hides a wrong value.
    pub fn plan_write(&mut self, number: RecordValue, random: &Random) -> KeyWrite {
        let key = self.writes.len() as u64 / 4 + random.below(5);
        let value = (random.below(3) > 0).then_some(number);
        *self.writes.entry(number).or_insert(KeyWrite { key, value, offset: None })
    }

    pub fn confirm_write(&mut self, offset: Offset, number: RecordValue) {
        self.writes.get_mut(&number).expect("planned").offset = Some(offset);
    }

    pub fn excuse_loss(&mut self) {
        for write in self.writes.values_mut() {
            write.offset.take_if(|it| !self.bucket.covers(*it));
        }
    }
}

impl TieringModel {
    pub fn check_keys_in_bucket(&mut self, content: &FolderContent) {
        let copy = KeysCopy::of_bucket(content);
        assert!(copy.end_offset >= self.keys.bucket.end_offset, "the bucket has lost keys");
        self.check_keys(&copy, "the bucket");
        self.keys.bucket = copy;
    }

    fn check_keys(&self, copy: &KeysCopy, place: &str) {
        let decode = |bytes: &Bytes| u64::from_be_bytes(bytes[..].try_into().expect("8 bytes"));
        let (mut values, mut histories) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
        for Record { offset, key, value, .. } in &copy.committed {
            let value = value.as_ref().map(decode);
            if let Some(value) = &value {
                assert!(!self.hidden.contains(value), "{place} shows the aborted offset {offset}");
                assert_eq!(self.keys.writes[value].offset.unwrap_or(*offset), *offset, "{place}");
            }
            values.insert(decode(key.as_ref().expect("a key")), value);
        }
        for (_, write) in self.keys.writes.iter().filter(|it| !self.hidden.contains(it.0)) {
            histories.entry(write.key).or_default().push(write);
        }
        for (key, writes) in histories {
            let value = values.get(&key).copied().flatten();
            let covered = writes.iter().filter(|it| it.offset.is_some_and(|it| copy.covers(it)));
            let KeysCopy { end_offset, open_offsets, .. } = copy;
            assert!(
                value == covered.max_by_key(|it| it.offset).and_then(|it| it.value)
                    || writes.iter().any(|it| it.offset.is_none() && it.value == value),
                "a key has vanished or returned: {place} has {value:?} up to {end_offset}, \
                 with {open_offsets:?} open, after {writes:?}"
            );
        }
    }
}

/// Reads the topic as a `read_committed` consumer.
pub async fn read_keys(cluster: &SimCluster) -> KeysCopy {
    let (mut client, mut copy) = (cluster.insisting_client(), KeysCopy::default());
    let topic_id = cluster.model().tiering.keys.topic_id.expect("a backup").0;
    loop {
        let request = topics::fetch_request(topic_id, 0, copy.end_offset, READ_COMMITTED);
        let leader = Destination::Leader { topic_id, index: 0 };
        let response =
            client.request(leader, &request, 13, |it| it.responses[0].partitions[0].error_code);
        let data = response.await.expect("served").responses.remove(0).partitions.remove(0);
        assert_eq!(data.error_code, 0, "a fetch of the keys at {}", copy.end_offset);
        let next = visit_committed(&data, copy.end_offset, |it| copy.committed.push(it));
        if next == std::mem::replace(&mut copy.end_offset, next) {
            cluster.clock.sleep(SECOND / 5).await;
        }
        if next >= data.high_watermark {
            return copy;
        }
    }
}

/// Asserts that the bucket catches up, and that a consumer ends up with the right values.
pub async fn verify_keys(cluster: &SimCluster) {
    let is_uploaded = |it: &SimCluster| {
        let log = leader_of(it, KEYS_TOPIC).and_then(|it| it.snapshot());
        let end = it.model().tiering.keys.bucket.end_offset;
        log.is_some_and(|it| it.end_offset == end && it.high_watermark == end)
    };
    cluster.wait_until(RECOVERY_TIME, "the keys are uploaded", is_uploaded).await;
    let copy = KeysCopy { end_offset: Offset::MAX, ..read_keys(cluster).await };
    cluster.model().tiering.check_keys(&copy, "the leader");
}
