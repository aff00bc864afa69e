//! Logs that stay whole on the disk, and what a node without them makes of the bucket.

use super::*;
use crate::CompactedAgainst;
use crate::cleaner::LogCleaner;
use ottla_config::BucketUse;
use ottla_metadata::SHARE_TOPIC;
use ottla_protocol::batch::records;
use ottla_protocol::records::metadata::{
    MetadataRecord, PartitionChangeRecord, RegisterBrokerRecord, RestorePoint,
};

pub(super) fn setup(policy: &str) -> TieredSetup {
    let mut setup = TieredSetup::default();
    setup.config.topic_defaults.bucket_use = BucketUse::Backup;
    setup.records = vec![
        config_record("t", "remote.storage.enable", None),
        config_record("t", "cleanup.policy", Some(policy)),
        config_record("t", "delete.retention.ms", Some("0")),
    ];
    setup
}

impl TieredNode {
    /// Each letter is a record's key. A capital one deletes that key.
    pub(super) async fn write(&self, keys: &str) {
        for key in keys.bytes() {
            let (mut batch, value) = (BatchBuilder::new(0), &[0; 1000][..]);
            let value = key.is_ascii_lowercase().then_some(value);
            batch.push(NOW_MS, Some(&[key.to_ascii_lowercase()]), value, &[]);
            self.node.append(batch.build()).await;
        }
        self.settle().await;
    }

    pub(super) async fn compact(&self) {
        self.node.manual_cleaner().compact_ahead(30 * DAY_MS).await.unwrap();
        self.settle().await;
    }

    /// The keys that a consumer gets from `offset` to the end.
    pub(super) async fn read(&self, mut offset: Offset) -> String {
        let (mut keys, [.., end]) = (String::new(), self.settle().await);
        for _ in 0..30 {
            self.sleep(1).await;
            let mut result = self.node.replicas.reader.fetch(self.params(&[offset])).await;
            let slices = result.partitions.remove(0).result.ok().and_then(|it| it.slices);
            let bytes = slices.map(|it| it.read().unwrap()).unwrap_or_default();
            for (header, batch) in batches(&bytes).flatten() {
                keys.extend(records(&batch).map(|it| char::from(it.unwrap().key.unwrap()[0])));
                offset = header.next_offset();
            }
        }
        assert!(offset >= end, "stuck at {offset} after {keys}");
        keys
    }

    /// Starts a node with an empty disk on the same bucket.
    pub(super) async fn restore(&self, bucket_use: BucketUse) -> Self {
        let (mut setup, mut record) = (setup("delete"), partition_record(1, 0, 1, &[1]));
        let end_offset = self.in_bucket().await.end;
        if let MetadataRecord::Partition(it) = &mut record {
            it.leader_epoch = 9;
            it.restore_point = vec![RestorePoint { end_offset, last_epoch: 0, next_epoch: 9 }];
        }
        setup.records.push(record);
        setup.config.topic_defaults.bucket_use = bucket_use;
        setup.config.remote.read_only = bucket_use == BucketUse::ReadOnly;
        setup.start_on(self.store.clone())
    }

    pub(super) async fn read_bucket(&self) -> String {
        self.restore(BucketUse::ReadOnly).await.read(self.in_bucket().await.start).await
    }

    async fn try_produce(&self) -> (&'static str, Offset) {
        summarize(&self.node.produce(vec![(0, record_at(NOW_MS))]).await[0])
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_evicts_nothing_and_follows_deletions_until_it_is_turned_off() {
    let mut it = setup("delete").start().await;
    it.fill(20).await;
    assert_eq!((it.settle().await, it.in_bucket().await), ([0, 0, 20], 0..20));
    it.node.partition(0).delete_records(4).unwrap();
    it.settle().await;
    it.configure("remote.log.copy.disable", "true");
    it.fill(1).await;
    assert_eq!((it.settle().await, it.in_bucket().await), ([4, 4, 21], 4..20));
}

#[tokio::test(start_paused = true)]
async fn records_that_were_deleted_from_a_batch_stay_hidden_if_their_restore_is_killed() {
    let it = setup("delete").start().await;
    it.node.append(batch(&["deleted", "kept"])).await;
    it.node.partition(0).delete_records(1).unwrap();
    it.settle().await;
    let restored = it.restore(BucketUse::Backup).await;
    assert_eq!(restored.settle().await, [1, 1, 2]);
    restored.set_down(true);
    assert_eq!(restored.restart_after_kill(|_| {}).settle().await, [1, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_yet_to_be_restored_resets_no_consumer() {
    let mut node = TestNode::with_topic(&[]);
    let mut record = partition_record(1, 0, 2, &[2, 1]);
    if let MetadataRecord::Partition(it) = &mut record {
        it.leader_epoch = 9;
        it.restore_point = vec![RestorePoint { end_offset: 5, last_epoch: 0, next_epoch: 9 }];
    }
    node.apply([record]);
    let reader = crate::FetchReader::Consumer { rack_brokers: Vec::new() };
    let params = FetchParams { reader, ..node.fetch_params(&[(0, 3, 1000)]) };
    let result = node.replicas.reader.fetch(params).await.partitions.remove(0).result;
    assert_eq!(error_label(&result.unwrap_err()), "not leader");
}

#[tokio::test(start_paused = true)]
async fn the_setting_that_deletes_tiered_records_leaves_a_paused_backup_alone() {
    let mut it = setup("delete").start().await;
    it.write("abcd").await;
    for key in ["remote.log.copy.disable", "remote.log.delete.on.disable"] {
        it.setup.records.push(config_record("t", key, Some("true")));
    }
    let it = it.restart(|_| {}).await;
    it.node.partition(0).delete_records(1).unwrap();
    it.settle().await;
    let bytes_before = it.store.counts().get_bytes;
    it.settle().await;
    assert_eq!((it.store.counts().get_bytes, it.in_bucket().await), (bytes_before, 0..4));
}

#[tokio::test(start_paused = true)]
async fn a_leader_uploads_nothing_while_its_stable_offset_is_within_the_cleaned_part() {
    // An interrupted pass leaves its segments, but not its end.
    for first_dirty_offset in [7, 0] {
        let mut it = setup("compact").start().await;
        it.write("ab").await;
        it.set_down(true);
        it.write("cadef").await;
        it.compact().await;
        it.node.partition(0).with_log_mut(|log| log.set_first_dirty_offset(first_dirty_offset));
        it.setup.records.push(partition_record(1, 0, 1, &[1, 2]));
        let checkpoint = Path::new("/data/replication-offset-checkpoint");
        let it = it.restart(|files| files.write(checkpoint, b"0\n1\nt 0 3\n").unwrap()).await;
        it.set_down(false);
        it.settle().await;
        assert_eq!(it.read_bucket().await, "ab", "{first_dirty_offset}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cleaned_log_is_replaced_in_one_swap_or_not_at_all() {
    let it = setup("compact").start().await;
    it.write("abcdefgh").await;
    let version = it.manifest().await.version;
    it.store.set_faults(StoreFaults { is_full: true, ..StoreFaults::default() });
    it.write("Abi").await;
    it.compact().await;
    assert_eq!(it.read_bucket().await, "abcdefgh");
    it.store.set_faults(StoreFaults::default());
    it.settle().await;
    assert_eq!(it.manifest().await.version, version + 1);
    assert_eq!(it.read_bucket().await, "cdefghabi");
    // The tombstone may go now that the bucket has it.
    it.compact().await;
    assert_eq!(it.restore(BucketUse::Backup).await.read(0).await, "cdefghbi");
}

#[tokio::test(start_paused = true)]
async fn a_download_resumes_after_a_restart_and_nobody_writes_before_its_end() {
    let old = setup("delete").start().await;
    old.node.append(batch(&["deleted", "kept"])).await;
    old.node.partition(0).delete_records(1).unwrap();
    old.write(&"a".repeat(40)).await;
    let objects = old.store.objects();
    let has_offset_32 = |bytes: &Bytes| bytes.starts_with(&32_i64.to_be_bytes());
    old.store.with_objects(|all| all.retain(|_, bytes| !has_offset_32(bytes)));
    let it = old.restore(BucketUse::TieringOnly).await;
    assert_eq!(it.settle().await, [1, 1, 32]);
    let it = it.restart(|_| {}).await;
    assert_eq!(it.try_produce().await.0, "not leader");
    let bytes_before = it.store.counts().get_bytes;
    it.store.with_objects(|all| all.extend(objects.into_iter().filter(|it| has_offset_32(&it.1))));
    assert_eq!((it.settle().await, it.try_produce().await), ([1, 1, 42], ("ok", 42)));
    assert!(it.store.counts().get_bytes - bytes_before < 20_000);
}

#[tokio::test(start_paused = true)]
async fn an_opened_bucket_ends_where_it_did_and_takes_no_records() {
    let owner = setup("delete").start().await;
    owner.write("abcd").await;
    let it = owner.restore(BucketUse::ReadOnly).await;
    it.settle().await;
    owner.write("e").await;
    assert_eq!((it.expire(30 * DAY_MS).await, it.try_produce().await.0), ([0, 4, 4], "read-only"));
    assert_eq!(it.read(0).await, "abcd");
}

#[tokio::test(start_paused = true)]
async fn a_reader_finds_the_records_of_chunks_that_the_owner_has_merged() {
    let mut owner = setup("compact").start().await;
    owner.write("abcdea").await;
    let it = owner.restore(BucketUse::ReadOnly).await;
    assert_eq!(it.read(3).await, "dea");
    owner.configure("internal.segment.bytes", "99999");
    owner.compact().await;
    assert_eq!(it.read(0).await, "bcdea");
}

#[tokio::test(start_paused = true)]
async fn a_reader_reaches_an_end_that_the_owner_has_compacted_away() {
    let owner = setup("compact").start().await;
    owner.write("abcd").await;
    let it = owner.restore(BucketUse::ReadOnly).await;
    it.settle().await;
    owner.write("d").await;
    owner.compact().await;
    assert_eq!(it.read(0).await, "abcd");
}

#[tokio::test(start_paused = true)]
async fn the_bucket_keeps_a_segment_that_a_sole_replica_has_lost() {
    for (policy, offset) in
        ["delete", "compact,delete"].into_iter().flat_map(|it| [(it, 0), (it, 3)])
    {
        let it = setup(policy).start().await;
        it.write("abcdefgh").await;
        it.node.partition(0).delete_records(1).unwrap();
        it.compact().await;
        let it = it.restart(lose_segment(offset)).await;
        it.settle().await;
        it.write("i").await;
        it.compact().await;
        assert_eq!(it.read_bucket().await, "bcdefghi", "{policy} {offset}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_compacted_log_reaches_a_store_that_fails_now_and_then() {
    let it = setup("compact").start().await;
    it.store.set_faults(StoreFaults { failure_percent: 10, ..StoreFaults::default() });
    it.write(&"a".repeat(300)).await;
    it.store.set_faults(StoreFaults::default());
    assert_eq!(it.in_bucket().await, 0..300);
}

pub(super) fn lose_segment(offset: Offset) -> impl FnOnce(&Files) {
    move |files| files.remove_file(Path::new(&format!("/data/t-0/{offset:020}.log"))).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_key_that_was_deleted_in_an_outage_does_not_return_with_a_lost_segment() {
    for is_interrupted in [false, true] {
        let it = setup("compact").start().await;
        it.write("abcdefghi").await;
        it.set_down(true);
        for keys in ["Ajklm", "nopqrstuvwxyz"] {
            it.write(keys).await;
            it.node.manual_cleaner().compact_ahead(0).await.unwrap();
            if is_interrupted {
                it.node.partition(0).with_log_mut(|log| log.set_first_dirty_offset(0));
            }
        }
        let it = it.restart(lose_segment(3)).await;
        it.set_down(false);
        it.settle().await;
        it.compact().await;
        assert_eq!(it.read(0).await, "bcdefghijklmnopqrstuvwxyz", "{is_interrupted}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_value_comes_back_if_damage_takes_the_marker_of_the_transaction_that_displaced_it() {
    // An interrupted first pass leaves 0. The log ends before the bucket, or with it.
    for (first_dirty_offset, kept_bytes) in [(3, 1500), (3, 2500), (0, 1500), (0, 2500)] {
        let it = setup("compact").start().await;
        it.write("t").await;
        it.set_down(true);
        it.begin_txn(1).await;
        it.write("abc").await;
        it.begin_txn(2).await;
        it.commit_txn(1).await;
        it.upload_stable_records().await;
        assert!(it.node.manual_cleaner().clean_filthiest(0));
        it.node.partition(0).with_log_mut(|log| log.set_first_dirty_offset(first_dirty_offset));
        let it = it.restart(shorten_segment(3, kept_bytes)).await;
        it.set_down(false);
        // The last key is that of the marker that aborts the second "t".
        assert_eq!(it.read(0).await, "ttabc\0", "{first_dirty_offset} {kept_bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_value_comes_back_if_the_bucket_has_nothing_of_the_transaction_that_displaced_it() {
    let damages: [fn(&Files); 2] = [|it| lose_segment(3)(it), |it| shorten_segment(3, 1500)(it)];
    for (damage, expected) in damages.into_iter().zip(["tta\0", "ttab\0"]) {
        let it = setup("compact").start().await;
        it.write("t").await;
        it.set_down(true);
        it.begin_txn(1).await;
        it.write("abc").await;
        it.commit_txn(1).await;
        assert!(it.node.manual_cleaner().clean_filthiest(0));
        let it = it.restart(damage).await;
        it.set_down(false);
        assert_eq!(it.read(0).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn damage_beyond_the_bucket_aborts_no_transaction_that_the_cleaner_has_not_seen() {
    let it = setup("compact").start().await;
    it.write("aab").await;
    it.compact().await;
    it.set_down(true);
    it.begin_txn(1).await;
    it.write("cdef").await;
    let it = it.restart(shorten_segment(6, 1500)).await;
    it.set_down(false);
    assert_eq!(it.settle().await, [0, 0, 7]);
    it.commit_txn(1).await;
    assert_eq!(it.read(0).await, "abtcde\0");
}

#[tokio::test(start_paused = true)]
async fn a_value_comes_back_if_damage_takes_the_record_that_displaced_it() {
    let it = setup("compact").start().await;
    it.write("abcde").await;
    it.set_down(true);
    it.write("a").await;
    it.compact().await;
    let damage = |files: &Files| {
        lose_segment(6)(files);
        shorten_segment(3, 2500)(files);
    };
    let it = it.restart(damage).await;
    it.set_down(false);
    assert_eq!(it.read(0).await, "abcde");
}

#[tokio::test(start_paused = true)]
async fn a_compacted_log_without_open_transactions_downloads_only_its_damaged_end() {
    let it = setup("compact").start().await;
    it.write("abbcde").await;
    it.compact().await;
    it.write("fg").await;
    let has_offset_0 = |bytes: &Bytes| bytes.starts_with(&0_i64.to_be_bytes());
    it.store.with_objects(|all| all.retain(|_, bytes| !has_offset_0(bytes)));
    let it = it.restart(shorten_segment(6, 1500)).await;
    assert_eq!(it.read(0).await, "abcdefg");
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_beyond_a_full_offset_map_waits_for_the_bucket_too() {
    let it = setup("compact").start().await;
    it.write("abcdefghijk").await;
    it.set_down(true);
    it.write("Almn").await;
    let mut settings = it.setup.config.cleaner.clone();
    // This holds ten keys.
    settings.dedupe_buffer_size = 12 * 24;
    let TestNode { env, metrics, replicas, .. } = &it.node;
    LogCleaner::without_workers(env, metrics, replicas, settings).compact_ahead(0).await.unwrap();
    assert_eq!(it.read(0).await, "bcdefghijkalmn");
}

#[tokio::test(start_paused = true)]
async fn uploads_go_on_during_a_pass_although_a_small_chunk_has_a_purged_tombstone() {
    let it = setup("compact").start().await;
    for key in ["a", "A", "b"] {
        it.write(key).await;
    }
    it.set_down(true);
    it.compact().await;
    it.compact().await;
    assert_eq!(it.read(0).await, "b");
    let partition = it.node.partition(0);
    let _pass = partition.try_rewrite().unwrap();
    it.set_down(false);
    it.write("cd").await;
    assert_eq!(it.read_bucket().await, "aabcd");
}

#[tokio::test(start_paused = true)]
async fn no_upload_is_tried_that_would_lack_a_marker_that_the_log_was_compacted_against() {
    let mut it = setup("compact").start().await;
    it.settle().await;
    it.set_down(true);
    it.begin_txn(1).await;
    it.begin_txn(2).await;
    it.abort_txn(1).await;
    // A silent follower keeps the high watermark below the last marker, as after an election.
    let assign = |replicas: &[i32]| PartitionChangeRecord {
        partition_id: 0,
        topic_id: uuid::Uuid::from_u128(1),
        replicas: Some(replicas.to_vec()),
        isr: Some(replicas.to_vec()),
        directories: Some(vec![uuid::Uuid::nil(); replicas.len()]),
        ..Default::default()
    };
    it.node.apply([assign(&[1, 2]).into()]);
    it.abort_txn(2).await;
    it.node
        .partition(0)
        .with_log_mut(|log| log.set_compacted_against(CompactedAgainst::assumed(4)));
    it.set_down(false);
    it.settle().await;
    let puts_before = it.store.counts().puts;
    it.settle().await;
    assert_eq!((it.store.counts().puts, it.in_bucket().await), (puts_before, 0..0));
    it.node.apply([assign(&[1]).into()]);
    it.settle().await;
    assert_eq!(it.in_bucket().await, 0..4);
}

/// The bucket has "abcde" of epoch 0. The log has "abcvwxyz", whose last five are of epoch 1.
async fn with_diverged_backup() -> TieredNode {
    let mut it = setup("delete").start().await;
    it.write("abcde").await;
    let mut record = partition_record(1, 0, 1, &[1]);
    if let MetadataRecord::Partition(it) = &mut record {
        it.leader_epoch = 1;
    }
    it.setup.records.extend([record, config_record("t", "remote.log.copy.disable", Some("true"))]);
    let mut it = it.restart(lose_segment(3)).await;
    it.write("vwxyz").await;
    it.setup.records.pop();
    it.configure("remote.log.copy.disable", "false");
    it.settle().await;
    it
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_a_newer_log_disagrees_with_stays_but_does_not_win() {
    let it = with_diverged_backup().await.restart(|_| {}).await;
    it.node.partition(0).await_bucket();
    assert_eq!([it.read(0).await, it.read_bucket().await], ["abcvwxyz", "abcde"]);
}

#[tokio::test(start_paused = true)]
async fn the_bucket_keeps_a_coordinators_old_records_until_it_has_the_new_ones() {
    let mut it = setup("delete").start().await;
    it.node.create_topic(SHARE_TOPIC, 2, 1, &[]);
    let append = async || {
        let mut params = it.node.produce_params(1, vec![(0, record_at(NOW_MS))]);
        params.partitions[0].topic = Ok(it.node.replicas.topics.by_name(SHARE_TOPIC).unwrap());
        params.internal_topics_allowed = true;
        it.node.replicas.writer.produce(params).await.wait().await.remove(0).result.unwrap();
    };
    append().await;
    it.settle().await;
    append().await;
    let partition = it.node.replicas.topics.partition(SHARE_TOPIC, 0).unwrap();
    partition.delete_records(1).unwrap();
    let folder =
        it.node.replicas.reader.remote_storage().unwrap().bucket.partition(partition.topic_id, 0);
    for (is_full, expected) in [(true, 0..1), (false, 1..2)] {
        it.store.set_faults(StoreFaults { is_full, ..StoreFaults::default() });
        it.settle().await;
        let manifest = folder.manifest().await.unwrap();
        assert_eq!(manifest.start_offset..manifest.end_offset, expected);
    }
}

const SECOND_SEGMENT: &str = "/data/t-0/00000000000000000003.log";
const DAMAGES: [fn(&Files); 2] = [
    |files| edit(files, SECOND_SEGMENT, |log| log[1500] ^= 1),
    |files| files.remove_file(Path::new(SECOND_SEGMENT)).unwrap(),
];

#[tokio::test(start_paused = true)]
async fn uploaded_records_that_a_recovery_finds_corrupt_or_missing_come_back() {
    for damage in DAMAGES {
        let it = setup("delete").start().await;
        it.write("abcdefgh").await;
        let it = it.restart_after_kill(damage);
        let repairer = it.node.replicas.repairer.clone();
        it.node.env.tasks.spawn_data(repairer.run(Box::new(|_| unreachable!("it has no peer"))));
        assert_eq!(it.read(0).await, "abcdefgh");
    }
}

#[tokio::test(start_paused = true)]
async fn a_crashed_follower_that_is_now_the_sole_replica_gets_what_its_leader_has_uploaded() {
    let leader = setup("delete").start().await;
    leader.write("abcde").await;
    let mut follower = setup("delete").start().await;
    for broker_id in [1, 2] {
        follower
            .setup
            .records
            .push(RegisterBrokerRecord { broker_id, ..Default::default() }.into());
    }
    follower.store = leader.store.clone();
    drop(leader);
    assert_eq!(follower.restart_after_kill(|_| {}).read(0).await, "abcde");
}

#[tokio::test(start_paused = true)]
async fn a_second_crash_does_not_hide_that_a_recovery_has_cut_uploaded_records() {
    let it = setup("delete").start().await;
    it.write("abcdefgh").await;
    let it = it.restart_after_kill(DAMAGES[0]).restart_after_kill(|_| {});
    assert_eq!(it.read(0).await, "abcdefgh");
}

#[tokio::test(start_paused = true)]
async fn a_sole_replica_repairs_a_corrupt_or_missing_segment_from_its_backup() {
    for damage in DAMAGES {
        let it = setup("delete").start().await;
        it.write("abcdefgh").await;
        let it = it.restart(damage).await;
        let (repairer, tasks) = (&it.node.replicas.repairer, &it.node.env.tasks);
        tasks.spawn_data(repairer.clone().run(Box::new(|_| unreachable!("it has no peer"))));
        tasks.spawn_data(repairer.clone().run_scan(1 << 20, Duration::from_secs(3_600)));
        it.settle().await;
        assert!(it.node.partition(0).corrupt_segments().is_empty());
        assert_eq!(it.read(0).await, "abcdefgh");
    }
}

#[tokio::test(start_paused = true)]
async fn the_chunks_that_a_tiered_log_has_outlived_do_not_win_either() {
    let mut it = with_diverged_backup().await;
    it.configure("remote.storage.enable", "true");
    it.node.partition(0).await_bucket();
    assert_eq!(it.read(0).await, "abcvwxyz");
}

#[tokio::test(start_paused = true)]
async fn a_compacted_log_that_loses_its_first_segment_keeps_a_start_below_its_first_batch() {
    let it = setup("compact").start().await;
    it.write("aabcdefghijk").await;
    it.compact().await;
    let epochs = Path::new("/data/t-0/leader-epoch-checkpoint");
    let it = it.restart(|files| files.remove_file(epochs).unwrap()).await;
    it.write("l").await;
    let it = it.restart(lose_segment(0)).await;
    assert_eq!(it.settle().await[0], 0);
    assert!(it.read(0).await.ends_with("abcdefghijkl"));
}
