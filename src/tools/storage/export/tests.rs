//! Tests of what an export writes and refuses. The compat suite `from-kafka` starts Kafka on it.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use uuid::Uuid;

use super::*;
use crate::storage::directory::read_meta_properties;
use ottla_base::common::BrokerId;
use ottla_base::env::SimFiles;
use ottla_controller::encode_metadata_batch;
use ottla_protocol::batch;
use ottla_protocol::records::control::{self, VotersRecord};
use ottla_protocol::records::metadata::*;
use ottla_protocol::wire::MessageCodec;
use ottla_quorum::{ReplicaKey, StoredLog};
use ottla_storage::MetaProperties;

const BROKER_EPOCH: i64 = 1;

fn directory_id(number: i32) -> Uuid {
    Uuid::from_u128(1000 + number as u128)
}

fn key(node_id: i32) -> ReplicaKey {
    ReplicaKey { node_id, directory_id: directory_id(node_id) }
}

/// The metadata of broker 1 with the numbered `log_dirs`, and one partition for each of `topics`.
fn metadata(level: i16, log_dirs: &[i32], topics: &[&str]) -> Vec<MetadataRecord> {
    let broker = RegisterBrokerRecord {
        broker_id: 1,
        broker_epoch: BROKER_EPOCH,
        fenced: false,
        log_dirs: log_dirs.iter().copied().map(directory_id).collect(),
        cordoned_log_dirs: Some(Vec::new()),
        ..Default::default()
    };
    let feature = FeatureLevelRecord { name: "metadata.version".into(), feature_level: level };
    let mut records = vec![feature.into(), broker.into()];
    for (number, name) in (1..).zip(topics) {
        let topic_id = Uuid::from_u128(number);
        records.push(TopicRecord { name: (*name).into(), topic_id, ..Default::default() }.into());
        let (replicas, directories) = (vec![1], vec![directory_id(log_dirs[0])]);
        let partition = PartitionRecord {
            topic_id,
            partition_id: 0,
            replicas,
            directories,
            ..Default::default()
        };
        records.push(partition.into());
    }
    records
}

struct Disk {
    sim: SimFiles,
    files: Files,
}

/// What Kafka will read from a directory.
#[derive(Debug, Default, PartialEq)]
struct Snapshot {
    voters: Vec<control::Voter>,
    records: Vec<MetadataRecord>,
}

impl Snapshot {
    fn topics(&self) -> Vec<&str> {
        let names = self.records.iter().filter_map(|record| match record {
            MetadataRecord::Topic(topic) => Some(&*topic.name),
            _ => None,
        });
        names.collect()
    }
}

impl Disk {
    fn new() -> Self {
        let sim = SimFiles::default();
        Self { files: Files::Sim(sim.clone()), sim }
    }

    /// A node that was shut down cleanly, in `/1`.
    fn with_single_node(level: i16) -> Self {
        let disk = Self::new();
        disk.format("/1", 1, 1);
        disk.add_partition("/1", BROKER_EPOCH);
        disk.add_log("/1", 1, &[1], &metadata(level, &[1], &["t"]));
        disk
    }

    /// Three voters in `/1` to `/3`. Only the second one has the latest topic, and only the first
    /// one has registered.
    fn with_cluster() -> Self {
        let disk = Self::new();
        for (id, topics) in [(1, &["t"][..]), (2, &["t", "u"]), (3, &["t"])] {
            let dir = format!("/{id}");
            disk.format(&dir, id, id);
            let mut records = metadata(33, &[1], topics);
            let (name, host) = ("QUORUM".into(), "registered".into());
            let end_points = vec![NodeEndpoint { name, host, ..Default::default() }];
            let controller =
                RegisterControllerRecord { controller_id: 1, end_points, ..Default::default() };
            records.insert(2, controller.into());
            disk.add_log(&dir, id, &[1, 2, 3], &records);
        }
        disk
    }

    fn write(&self, path: &str, content: &str) {
        let path = Path::new(path);
        self.files.create_dir_all(path.parent().unwrap()).unwrap();
        self.files.write_atomic(path, content.as_bytes()).unwrap();
        path.ancestors().skip(1).for_each(|dir| self.files.sync_dir(dir).unwrap());
    }

    fn format(&self, dir: &str, node_id: i32, directory: i32) {
        let directory_id = Some(directory_id(directory));
        let meta =
            MetaProperties { cluster_id: "c".into(), node_id: BrokerId(node_id), directory_id };
        self.write(&format!("{dir}/meta.properties"), &meta.encode());
    }

    fn add_partition(&self, dir: &str, shutdown_epoch: i64) {
        self.write(&format!("{dir}/t-0/00000000000000000000.log"), "");
        let marker = format!(r#"{{"version":0,"brokerEpoch":{shutdown_epoch}}}"#);
        self.write(&format!("{dir}/.kafka_cleanshutdown"), &marker);
    }

    fn add_log(&self, dir: &str, node_id: i32, voters: &[i32], records: &[MetadataRecord]) {
        let voters = voters.iter().map(|id| (key(*id), format!("host{id}:9093"))).collect();
        let batches: Vec<_> = records.chunks(2).map(|it| encode_metadata_batch(it, 0)).collect();
        self.write(&format!("{dir}/__ottla_metadata/.lock"), "");
        let dir = Path::new(dir).join("__ottla_metadata");
        StoredLog::write_for_test(&self.files, &dir, key(node_id), &voters, &batches);
    }

    fn export(&self, arguments: &str) -> ToolResult {
        let (flags, dirs): (Vec<_>, _) = arguments.split(' ').partition(|it| *it == "--unclean");
        let directories = dirs.into_iter().map(PathBuf::from).collect();
        let options = ExportOptions { kafka: true, unclean: !flags.is_empty(), directories };
        run(&options, &self.files, &mut Output::stdout())
    }

    #[track_caller]
    fn assert_refuses_untouched(&self, arguments: &str, reason: &str) {
        let before = self.contents(Path::new("/"));
        let message = self.export(arguments).unwrap_err().to_string();
        assert!(message.contains(reason), "{message}");
        assert_eq!(self.contents(Path::new("/")), before);
    }

    fn contents(&self, dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        let mut contents = BTreeMap::new();
        for entry in self.files.list(dir).unwrap() {
            let path = dir.join(entry.name);
            match entry.is_dir {
                true => contents.extend(self.contents(&path)),
                false => drop(contents.insert(path.clone(), self.files.read(&path).unwrap())),
            }
        }
        contents
    }

    fn exists(&self, path: &str) -> bool {
        self.files.try_exists(Path::new(path)).unwrap()
    }

    fn snapshot(&self, dir: &str) -> Snapshot {
        let contents = self.contents(&Path::new(dir).join("__cluster_metadata-0"));
        assert_eq!(contents.len(), 1, "{:?}", contents.keys());
        let content = Bytes::from(contents.into_values().next().unwrap());
        let mut snapshot = Snapshot::default();
        for (_, bytes) in batch::batches(&content).map(Result::unwrap) {
            for record in batch::records(&bytes).map(Result::unwrap) {
                let mut value = record.value.unwrap();
                match record.key.as_deref().and_then(control::control_type) {
                    None => snapshot.records.push(MetadataRecord::decode(&value).unwrap()),
                    Some(control::KRAFT_VOTERS) => {
                        snapshot.voters = VotersRecord::decode(&mut value, 0).unwrap().voters;
                    }
                    Some(_) => {}
                }
            }
        }
        snapshot
    }
}

#[test]
fn the_snapshot_replaces_both_logs_and_they_are_kept() {
    let disk = Disk::with_single_node(33);
    disk.write("/1/__cluster_metadata-0/00000000000000000000.log", "before the import");
    disk.export("/1").unwrap();
    let snapshot = disk.snapshot("/1");
    assert_eq!(snapshot.topics(), ["t"]);
    assert_eq!(snapshot.voters[0].voter_directory_id, directory_id(1));
    assert!(matches!(&snapshot.records[1], MetadataRecord::RegisterBroker(it) if it.fenced));
    assert!(!disk.exists("/1/__ottla_metadata"));
    assert!(disk.exists("/1/__cluster_metadata-0.ottla-1-stray/quorum.log"));
    assert!(disk.exists("/1/__cluster_metadata-0.kafka-1-stray/00000000000000000000.log"));
}

#[test]
fn the_folder_of_cut_records_gets_a_name_that_kafka_passes_over() {
    let disk = Disk::with_single_node(33);
    disk.write("/1/__ottla_cut_records/t-0/records", "");
    disk.export("/1").unwrap();
    assert!(disk.exists("/1/__cluster_metadata-0.cut-records-1-stray/t-0/records"));
}

#[test]
fn a_repeated_export_leaves_alone_what_kafka_has_written_since() {
    let disk = Disk::with_single_node(33);
    disk.export("/1").unwrap();
    disk.write("/1/__cluster_metadata-0/00000000000000000004.log", "new topics");
    let before = disk.contents(Path::new("/"));
    disk.export("/1").unwrap();
    assert_eq!(disk.contents(Path::new("/")), before);
}

#[test]
fn an_export_after_a_return_to_ottla_keeps_the_earlier_backup() {
    let disk = Disk::with_single_node(33);
    disk.export("/1").unwrap();
    disk.add_log("/1", 1, &[1], &metadata(33, &[1], &["new"]));
    disk.export("/1").unwrap();
    assert_eq!(disk.snapshot("/1").topics(), ["new"]);
    assert!(disk.exists("/1/__cluster_metadata-0.ottla-1-stray/quorum.log"));
    assert!(disk.exists("/1/__cluster_metadata-0.ottla-2-stray/quorum.log"));
}

#[test]
fn an_old_metadata_version_gets_no_directory_ids() {
    let disk = Disk::with_single_node(14);
    disk.export("/1").unwrap();
    let [_, MetadataRecord::RegisterBroker(broker), _, MetadataRecord::Partition(partition)] =
        &disk.snapshot("/1").records[..]
    else {
        panic!("unexpected records")
    };
    assert!(broker.log_dirs.is_empty() && broker.cordoned_log_dirs.is_none());
    assert!(partition.directories.iter().all(Uuid::is_nil));
}

#[test]
fn a_running_node_is_refused() {
    for lock in ["/1/.lock", "/1/__ottla_metadata/.lock"] {
        let disk = Disk::with_single_node(33);
        let _lock = disk.files.lock(Path::new(lock)).unwrap();
        disk.assert_refuses_untouched("/1", "/1 is in use. Stop the node first.");
    }
}

#[test]
fn a_crashed_broker_is_exported_only_on_request_and_without_its_old_marker() {
    let disk = Disk::with_single_node(33);
    disk.add_partition("/1", BROKER_EPOCH - 1);
    disk.assert_refuses_untouched("/1", "not shut down cleanly");
    disk.export("--unclean /1").unwrap();
    assert!(!disk.exists("/1/.kafka_cleanshutdown"));
}

#[test]
fn a_separate_metadata_directory_is_formatted_once_all_directories_are_named() {
    let disk = Disk::new();
    disk.add_log("/m", 1, &[1], &metadata(33, &[7, 8], &["t"]));
    disk.format("/a", 1, 7);
    disk.format("/b", 1, 8);
    disk.write("/a/__cluster_metadata-0/00000000000000000000.log", "before the import");
    disk.write("/other/file", "");
    disk.assert_refuses_untouched("/m", "Name the node's log.dirs too");
    disk.assert_refuses_untouched("/a /b", "Name metadata.log.dir too");
    disk.assert_refuses_untouched("/a /m", "Name all of its log.dirs");
    disk.assert_refuses_untouched("/a /b /m /other", "neither a meta.properties nor");
    disk.export("/a /b /m").unwrap();
    let meta = read_meta_properties(&disk.files, Path::new("/m")).unwrap().unwrap();
    assert_eq!(meta.cluster_id, "c");
    assert_eq!(meta.directory_id, Some(disk.snapshot("/m").voters[0].voter_directory_id));
    assert!(!disk.exists("/a/__cluster_metadata-0"));
}

#[test]
fn a_cluster_needs_all_its_voters_and_no_strangers() {
    let disk = Disk::with_cluster();
    disk.assert_refuses_untouched("/1 /2", "the directory of controller 3 is missing");
    disk.add_log("/4", 4, &[4], &metadata(33, &[1], &[]));
    disk.assert_refuses_untouched("/1 /2 /3 /4", "it is no member of the quorum in /2");
    disk.write("/5/meta.properties", "cluster.id=other\nnode.id=5\n");
    disk.assert_refuses_untouched("/1 /2 /3 /5", "it belongs to another cluster than /1");
}

#[test]
fn an_unregistered_voter_gets_the_listener_name_of_the_others() {
    let disk = Disk::with_cluster();
    disk.export("/1 /2 /3").unwrap();
    let url = |it: &control::Voter| format!("{}://{}", it.endpoints[0].name, it.endpoints[0].host);
    let urls: Vec<_> = disk.snapshot("/3").voters.iter().map(url).collect();
    assert_eq!(urls, ["QUORUM://registered", "QUORUM://host2", "QUORUM://host3"]);
}

#[test]
fn a_quorum_whose_listener_name_is_unknown_becomes_a_static_one() {
    let disk = Disk::with_cluster();
    for id in 1..=3 {
        disk.add_log(&format!("/{id}"), id, &[1, 2, 3], &metadata(14, &[1], &["t"]));
    }
    disk.export("/1 /2 /3").unwrap();
    assert_eq!(disk.snapshot("/1").voters, []);
}

#[test]
fn a_half_exported_cluster_is_refused_once_kafka_has_run() {
    let disk = Disk::with_cluster();
    disk.export("/1 /2 /3").unwrap();
    disk.add_log("/3", 3, &[1, 2, 3], &metadata(33, &[1], &["t"]));
    disk.write("/1/__cluster_metadata-0/00000000000000000006.log", "new topics");
    disk.assert_refuses_untouched("/1 /2 /3", "Kafka has run on it");
}

#[test]
fn all_voters_get_the_newest_metadata_wherever_the_power_fails() {
    for calls in 0.. {
        let disk = Disk::with_cluster();
        disk.write("/1/__cluster_metadata-0/00000000000000000000.log", "before the import");
        disk.sim.lose_power_after(calls);
        let is_finished = disk.export("/1 /2 /3").is_ok();
        disk.sim.crash(calls);
        let dirs = ["/1", "/2", "/3"];
        let has_ottla_log = |dir: &&str| disk.exists(&format!("{dir}/__ottla_metadata/quorum.log"));
        if !dirs.iter().all(has_ottla_log) {
            dirs.iter().for_each(|dir| assert_eq!(disk.snapshot(dir).topics(), ["t", "u"]));
        }
        disk.export("/1 /2 /3").unwrap();
        let first = disk.snapshot("/1");
        assert_eq!(first.topics(), ["t", "u"], "after {calls} calls");
        assert!(dirs.iter().all(|dir| disk.snapshot(dir) == first && !has_ottla_log(dir)));
        if is_finished {
            break;
        }
    }
}

#[test]
fn kafka_gets_the_scram_users_but_not_the_level_that_announced_them() {
    let disk = Disk::new();
    disk.format("/1", 1, 1);
    disk.add_partition("/1", BROKER_EPOCH);
    let user = UserScramCredentialRecord { name: "ann".into(), mechanism: 1, ..Default::default() };
    let security = [ottla_controller::security::security_feature_record(), user.into()];
    disk.add_log("/1", 1, &[1], &[&metadata(33, &[1], &["t"])[..], &security].concat());
    disk.export("/1").unwrap();
    let records = disk.snapshot("/1").records;
    assert_eq!(security.map(|record| records.contains(&record)), [false, true]);
}

#[test]
fn tombstones_that_kafka_would_reject_refuse_the_export() {
    for (tombstones, is_rejected) in [([11, 12], true), ([12, 11], false)] {
        let disk = Disk::with_single_node(33);
        let dir = Path::new("/1/__consumer_offsets-7");
        disk.files.create_dir_all(dir).unwrap();
        for (base_offset, kinds, value) in [(0, [11, 12], Some(&b"v"[..])), (2, tombstones, None)] {
            let mut batch = batch::BatchBuilder::new(base_offset);
            kinds.iter().for_each(|kind| batch.push(0, Some(&[0, *kind, 0, 1, b'g']), value, &[]));
            disk.files.write(&dir.join(format!("{base_offset:020}.log")), &batch.build()).unwrap();
        }
        match is_rejected {
            true => disk.assert_refuses_untouched("/1", r#"share or streams group "g""#),
            false => disk.export("/1").unwrap(),
        }
    }
}

#[test]
fn a_closed_mirror_is_refused_and_an_opened_one_becomes_a_plain_topic() {
    let [closed, opened] = [-1, 1_001].map(|opening_epoch| {
        let (disk, mut records) = (Disk::new(), metadata(33, &[1], &["t"]));
        let Some(MetadataRecord::Partition(partition)) = records.last_mut() else { panic!() };
        partition.mirror = vec![PartitionMirror { opening_epoch, ..Default::default() }];
        let name = ottla_metadata::MIRROR_FEATURE.into();
        records.push(FeatureLevelRecord { name, feature_level: 1 }.into());
        disk.format("/1", 1, 1);
        disk.add_partition("/1", BROKER_EPOCH);
        disk.add_log("/1", 1, &[1], &records);
        disk
    });
    closed.assert_refuses_untouched("/1", "the topic t is a closed mirror");
    let plain = Disk::with_single_node(33);
    [&opened, &plain].iter().for_each(|disk| disk.export("/1").unwrap());
    assert_eq!(opened.snapshot("/1"), plain.snapshot("/1"));
}

#[test]
fn evicted_records_are_refused_and_a_whole_tiered_topic_becomes_a_plain_one() {
    let [evicted, whole] = [(7, "57504531"), (0, "c56eec0a")].map(|(end, crc)| {
        let (disk, mut records) = (Disk::new(), metadata(33, &[1], &["t"]));
        let name = ottla_metadata::REMOTE_FEATURE.into();
        records.push(FeatureLevelRecord { name, feature_level: 1 }.into());
        records.push(RemoteStateRecord { generation: 1, ..Default::default() }.into());
        let (name, value) = (ottla_metadata::REMOTE_STORAGE_KEY.into(), Some("true".into()));
        records.push(
            ConfigRecord {
                resource_type: 2,
                resource_name: "t".into(),
                name,
                value,
                ..Default::default()
            }
            .into(),
        );
        disk.format("/1", 1, 1);
        disk.add_partition("/1", BROKER_EPOCH);
        let head = "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ";
        let content =
            format!("{head}\ntiered: start=0 local_start={end} newest_ms=0 crc32c={crc}\n");
        disk.write("/1/t-0/partition.metadata", &content);
        disk.write("/1/.ottla-remote-cache/chunk", "");
        disk.add_log("/1", 1, &[1], &records);
        disk
    });
    evicted.assert_refuses_untouched("/1", "t-0 has evicted records");
    let plain = Disk::with_single_node(33);
    [&whole, &plain].iter().for_each(|disk| disk.export("/1").unwrap());
    assert_eq!(whole.snapshot("/1"), plain.snapshot("/1"));
    assert!(!whole.files.try_exists("/1/.ottla-remote-cache".as_ref()).unwrap());
}

#[test]
fn the_lists_of_segments_go_because_kafka_would_not_keep_them_true() {
    let disk = Disk::with_single_node(33);
    disk.write("/1/t-0/.ottla_segment_0_5_400.tmp", "");
    disk.export("/1").unwrap();
    assert!(!disk.exists("/1/t-0/.ottla_segment_0_5_400.tmp"));
    assert!(disk.exists("/1/t-0/00000000000000000000.log"));
}
