//! The rules for changing a partition in the bucket, and what its readers notice.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::manifest::ObjectKind;
use crate::*;
use ottla_base::common::{EpochStarts, Offset, ProducerEpoch, ProducerId, TopicId, TxnEnd};
use ottla_base::env::{Clock, Env, Files, Net, Random, Tasks};
use ottla_protocol::batch::{BatchBuilder, BatchProducer};
use ottla_protocol::records::metadata::{MetadataRecord, TopicRecord, UserScramCredentialRecord};

pub(crate) const TOPIC: TopicId = TopicId(uuid::Uuid::from_u128(1));
const CONFLICT: RemoteError = RemoteError::Store(StoreError::Conflict);

pub(crate) struct TestBucket {
    pub env: Env,
    pub store: SimStore,
    pub bucket: Bucket,
    pub folder: PartitionFolder,
}

/// One record of an open transaction, whose timestamp is its offset.
pub(crate) fn chunk(offset: Offset) -> Chunk {
    let (id, epoch) = (ProducerId(7), ProducerEpoch(0));
    let producer = BatchProducer { id, epoch, base_sequence: 0, transactional: true };
    let mut builder = BatchBuilder::new(offset).producer(producer);
    builder.push(offset, None, Some(b"v"), &[]);
    Chunk { base_offset: offset, batches: builder.build(), aborted_txns: Vec::new() }
}

impl TestBucket {
    /// Four chunks make a page.
    pub async fn with_chunks(count: Offset) -> Self {
        let (clock, random) = (Clock::simulated(0), Random::seeded(1));
        let (store, files) =
            (SimStore::new(clock.clone(), random.clone()), Files::Sim(Default::default()));
        let env = Env { clock, random, files, net: Net::default(), tasks: Tasks::current() };
        let bucket = Bucket(Arc::new(store.clone()));
        let it = Self { env, store, folder: bucket.partition(TOPIC, 0), bucket };
        for offset in 0..count {
            it.upload(chunk(offset)).await.commit().await.unwrap();
        }
        it
    }

    pub async fn begin(&self, leader_epoch: i32) -> Result<ManifestChange<'_>, RemoteError> {
        ManifestChange::begin(&self.folder, &self.env, Stamp { generation: 1, leader_epoch }).await
    }

    pub async fn upload(&self, chunk: Chunk) -> ManifestChange<'_> {
        let mut change = self.begin(0).await.unwrap();
        change.add_chunk(chunk, &EpochStarts::UNKNOWN, Offset::MAX).await.unwrap();
        change
    }

    pub async fn sweep(&self) -> usize {
        self.begin(1).await.unwrap().sweep().await.unwrap().deleted_count
    }

    /// Reads without a cached page.
    pub async fn read(&self, offset: Offset) -> Result<(Bytes, Vec<Transaction>), RemoteError> {
        let folder = self.bucket.partition(TOPIC, 0);
        let manifest = folder.manifest().await?;
        let entry = folder.find_chunk(&manifest, offset, i64::MIN).await?.unwrap();
        let chunk = folder.read(&manifest, &entry).await?;
        Ok((chunk.batches, chunk.aborted_txns))
    }

    async fn markers_in_chunk(&self, offset: Offset) -> Vec<Offset> {
        self.read(offset).await.unwrap().1.iter().map(|it| it.marker_offset).collect()
    }

    pub fn keys(&self, suffix: &str) -> Vec<String> {
        self.store.objects().into_keys().filter(|key| key.ends_with(suffix)).collect()
    }

    pub fn put(&self, key: &str, content: impl Into<Bytes>) {
        self.store.with_objects(|all| all.insert(key.to_owned(), content.into()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stamp_stops_an_earlier_leader_before_it_deletes_anything() {
    let it = TestBucket::with_chunks(1).await;
    let mut deposed = it.upload(chunk(1)).await;
    deposed.raise_start(1).await.unwrap();
    it.begin(1).await.unwrap().swap().await.unwrap();
    assert_eq!(deposed.commit().await, Err(CONFLICT));
    assert_eq!(it.begin(0).await.err(), Some(RemoteError::Fenced));
    assert_eq!(it.sweep().await, 1);
    assert_eq!(it.read(0).await.unwrap().0, chunk(0).batches);
}

#[tokio::test(start_paused = true)]
async fn a_late_swap_lands_with_its_chunk_or_not_at_all() {
    let (lateness_max, at_once) = (Duration::from_secs(3600), Duration::ZERO);
    for (pause, orphan_count, end_offset) in [(at_once, 1, 1), (lateness_max, 0, 2)] {
        let it = TestBucket::with_chunks(1).await;
        let mut change = it.upload(chunk(1)).await;
        it.store.set_faults(StoreFaults { late_percent: 100, lateness_max, ..Default::default() });
        change.commit().await.unwrap_err();
        it.store.set_faults(StoreFaults::default());
        it.env.clock.sleep(pause).await;
        assert_eq!(it.sweep().await, orphan_count);
        it.env.clock.sleep(lateness_max).await;
        assert_eq!(it.folder.manifest().await.unwrap().end_offset, end_offset);
        it.read(end_offset - 1).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn neither_a_stale_sweep_nor_a_purge_deletes_what_it_does_not_know() {
    let it = TestBucket::with_chunks(6).await;
    let mut stale = it.begin(0).await.unwrap();
    it.upload(chunk(6)).await.commit().await.unwrap();
    assert_eq!(stale.sweep().await, Err(CONFLICT));
    let foreign = it.folder.key(&(Entry::default().name(ObjectKind::Chunk) + ".bak"));
    it.put(&foreign, "copy");
    assert_eq!((it.sweep().await, it.keys(".chunk").len()), (0, 7));
    it.bucket.purge_topic(TOPIC, Keeping::Nothing).await.unwrap();
    assert_eq!(it.keys(""), [foreign]);
}

#[tokio::test(start_paused = true)]
async fn retention_by_size_or_time_may_end_at_any_chunk_of_any_page() {
    for start in 0..=10 {
        let it = TestBucket::with_chunks(10).await;
        let mut change = it.begin(0).await.unwrap();
        let bytes = change.manifest().size_bytes() / 10 * start as u64;
        for (excess_bytes, before_ms) in [(bytes, 0), (0, start)] {
            let expiry =
                Expiry { excess_bytes, before_ms, start: ottla_config::RetentionStart::Timestamp };
            assert_eq!(it.folder.expired_until(change.manifest(), expiry).await, Ok(start));
        }
        change.raise_start(start).await.unwrap();
        change.commit().await.unwrap();
        assert_eq!((it.keys(".chunk").len() as i64, it.sweep().await), (10 - start, 0));
        for offset in start..10 {
            assert_eq!(it.read(offset).await.unwrap().0, chunk(offset).batches);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_flipped_cut_or_swapped_object_is_an_error_with_its_key() {
    for suffix in [".chunk", ".page", "manifest"] {
        let it = TestBucket::with_chunks(9).await;
        let (keys, objects) = (it.keys(suffix), it.store.objects());
        let intact = objects[&keys[0]].to_vec();
        let mut contents = Vec::from_iter(keys.get(1).map(|other| objects[other].to_vec()));
        for index in 0..intact.len() {
            let mut flipped = intact.clone();
            flipped[index] ^= 1;
            contents.extend([flipped, intact[..index].to_vec()]);
        }
        for content in contents {
            it.put(&keys[0], content);
            let error = it.read(0).await.unwrap_err();
            assert!(matches!(error, RemoteError::Unreadable { key, .. } if key == keys[0]));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_manifest_of_another_partition_is_refused() {
    let it = TestBucket::with_chunks(1).await;
    let other = it.bucket.partition(TOPIC, 1);
    it.put(&other.key("manifest"), it.store.objects()[&it.folder.key("manifest")].clone());
    other.manifest().await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn a_late_abort_reaches_all_its_chunks_and_replaces_a_marker_that_was_cut() {
    let it = TestBucket::with_chunks(5).await;
    let txn = |marker_offset| Transaction { producer_id: 7, marker_offset, ..Default::default() };
    let mut change = it.upload(Chunk { aborted_txns: vec![txn(50)], ..chunk(5) }).await;
    for _ in 0..2 {
        change.abort_open_txns(|_| true).await.unwrap();
    }
    change.add_chunk(chunk(7), &EpochStarts::UNKNOWN, Offset::MAX).await.unwrap();
    change.commit().await.unwrap();
    for offset in 0..=6 {
        assert_eq!(it.markers_in_chunk(offset).await, [6]);
    }
    assert!(it.markers_in_chunk(7).await.is_empty());
}

pub(crate) fn marker(offset: Offset, commit: bool) -> Chunk {
    let end = TxnEnd {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        commit,
        coordinator_epoch: 0,
        transaction_version: 0,
        expected_last_offset: None,
    };
    Chunk { batches: BatchBuilder::marker(offset, &end, offset).build(), ..chunk(offset) }
}

#[tokio::test(start_paused = true)]
async fn the_aborts_of_uploaded_open_transactions_reach_their_chunks_and_leave_the_manifest() {
    let it = TestBucket::with_chunks(0).await;
    let mut change = it.begin(0).await.unwrap();
    for offset in (0..20).step_by(2) {
        change.add_chunk(chunk(offset), &EpochStarts::UNKNOWN, offset).await.unwrap();
        change
            .add_chunk(marker(offset + 1, offset % 4 == 0), &EpochStarts::UNKNOWN, offset + 2)
            .await
            .unwrap();
    }
    change.raise_start(1).await.unwrap();
    change.commit().await.unwrap();
    assert_eq!(change.manifest().late_aborts.len(), 1);
    for offset in (2..20).step_by(2) {
        let markers = Vec::from_iter((offset % 4 != 0).then_some(offset + 1));
        assert_eq!(it.markers_in_chunk(offset).await, markers);
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_restore_knows_the_end_that_it_has_found_and_what_it_has_aborted() {
    let it = TestBucket::with_chunks(3).await;
    for (generation, inherited_end, abort_count) in [(2, 3, 1), (2, 3, 1), (3, 3, 1), (5, 4, 0)] {
        if generation == 5 {
            let leader = Stamp { generation: 4, leader_epoch: 0 };
            ManifestChange::begin(&it.folder, &it.env, leader).await.unwrap().swap().await.unwrap();
        }
        let stamp = Stamp { generation, leader_epoch: 0 };
        let mut change = ManifestChange::begin(&it.folder, &it.env, stamp).await.unwrap();
        change.note_takeover(false);
        change.abort_open_txns(|_| true).await.unwrap();
        change.swap().await.unwrap();
        let manifest = change.manifest();
        assert_eq!(manifest.inherited_end, Some(inherited_end));
        assert_eq!(manifest.aborts_since_restore().count(), abort_count);
    }
}

#[tokio::test(start_paused = true)]
async fn the_owner_of_a_later_format_has_a_number_that_earlier_releases_refuse() {
    let it = TestBucket::with_chunks(0).await;
    for (format, number) in [(0, 1), (BucketFormat::CommittedRecords.into(), 2)] {
        let owner = Owner { format, ..Owner::default() };
        it.bucket.swap_owner(&owner, Precondition::None).await.unwrap();
        assert_eq!(it.store.objects()["cluster"].iter().nth_back(4), Some(&number));
        assert_eq!(it.bucket.owner().await.unwrap().0, Some(owner));
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_keeps_its_secrets_apart_and_a_sweep_takes_only_earlier_ones() {
    let TestBucket { bucket, env, .. } = &TestBucket::with_chunks(0).await;
    let topics = vec![MetadataRecord::from(TopicRecord::default()); 500];
    let users = vec![MetadataRecord::from(UserScramCredentialRecord::default())];
    let put = async |version| {
        let draft = SnapshotDraft::new(users.iter().chain(&topics).cloned()).unwrap();
        bucket.put_snapshot(draft, version, &env.random).await.unwrap()
    };
    let (earlier, snapshot, next) = (put(0).await, put(1).await, put(2).await);
    let owner = Owner { version: 2, snapshot, ..Owner::default() };
    bucket.sweep_snapshots(&owner, Keeping::All(None)).await.unwrap();
    for (folder, records) in [(SnapshotFolder::Metadata, topics), (SnapshotFolder::Secrets, users)]
    {
        assert!(bucket.read_snapshot(&earlier, folder).await.is_err());
        assert_eq!(bucket.read_snapshot(&owner.snapshot, folder).await.unwrap(), records);
        assert_eq!(bucket.read_snapshot(&next, folder).await.unwrap(), records);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_manifest_or_owner_is_told_from_an_interrupted_first_swap() {
    let TestBucket { bucket, env, .. } = &TestBucket::with_chunks(0).await;
    let folder = bucket.partition(TopicId::NONE, 7);
    for version in [0, 1] {
        let key = folder.key(&format!("{version:010}-{:016x}.chunk", 0));
        bucket.0.put(&key, Vec::new(), Precondition::None).await.unwrap();
        let draft = SnapshotDraft::new([TopicRecord::default().into()].into_iter()).unwrap();
        bucket.put_snapshot(draft, version, &env.random).await.unwrap();
        assert_eq!(folder.manifest_at(None).await.is_ok(), version == 0);
        assert_eq!(bucket.check_unused().await.is_ok(), version == 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_manifest_that_another_leader_has_just_written_is_not_taken_for_lost() {
    let it = TestBucket::with_chunks(0).await;
    let points = Some(Points { retention_ms: 60_000, start_ms: 0 });
    let mut late = it.begin(1).await.unwrap().with_points(points);
    for offset in 0..2 {
        it.upload(chunk(offset)).await.commit().await.unwrap();
    }
    it.env.clock.sleep(Duration::from_secs(1)).await;
    assert_eq!((late.swap().await, it.keys(".point")), (Err(CONFLICT), vec![]));
}
