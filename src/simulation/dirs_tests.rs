//! Startup on log directories that are new, known, missing, or belong to another node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::testing::{Ending, NOW_MS, Settings, TestHost, produce};
use ottla_base::common::Offset;
use ottla_base::env::FileOp;
use ottla_base::machine::Record;
use ottla_controller::UnregisterBrokerParams;
use ottla_node::Node;
use ottla_node::testing::{ClusterView, Health};
use ottla_protocol::batch::BatchBuilder;
use ottla_protocol::records::metadata::{FeatureLevelRecord, MetadataRecord};

const PARTITIONS: i32 = 4;
const OWN_METADATA: &str = "/a/__ottla_metadata";
/// The end offsets of topic `t`, with `None` for an offline partition.
type EndOffsets = [Option<Offset>; PARTITIONS as usize];

/// A change to the directories, the settings to start with, and a part of the expected error.
type RejectionCase<'a> = (&'a dyn Fn(&TestHost), Settings<'a>, &'a str);

impl TestHost {
    /// Starts the node, produces `count` records to each online partition, and stops it.
    fn produce_and_read_ends(&mut self, dirs: &str, count: usize) -> EndOffsets {
        let scenario = async |node: &Node| {
            let mut ends = EndOffsets::default();
            for partition in 0..PARTITIONS {
                if end_offset(node, partition).is_some() {
                    produce(node, partition, count).await;
                }
                ends[partition as usize] = end_offset(node, partition);
            }
            ends
        };
        self.start(&[("log.dirs", dirs)], scenario, Ending::Shutdown).expect("it starts")
    }

    /// A host whose directories `/a` and `/b` have three records in every partition.
    fn with_records(ending: Ending) -> Self {
        let mut host = Self::new();
        let scenario = async |node: &Node| {
            for partition in 0..PARTITIONS {
                produce(node, partition, 3).await;
            }
            // Wait until the directory assignments have reached the controller.
            node.context().env.clock.sleep(Duration::from_secs(2)).await;
        };
        host.start(&[("log.dirs", "/a,/b")], scenario, ending).expect("it starts");
        host
    }

    /// Like [`Self::with_records`], but with the metadata log in Kafka's format and location.
    fn written_by_kafka() -> Self {
        let mut host = Self::with_records(Ending::Kill);
        let scenario = async |node: &Node| {
            let mut log = BatchBuilder::new(0);
            for record in node.broker().image().to_records() {
                log.push(NOW_MS, None, Record::encode(&record).value.as_deref(), &[]);
            }
            log.build()
        };
        let log = host.start(&[("log.dirs", "/a,/b")], scenario, Ending::Kill).expect("it starts");
        let dir = Path::new("/a/__cluster_metadata-0");
        host.files.remove_dir_all(Path::new(OWN_METADATA)).unwrap();
        host.files.create_dir_all(dir).unwrap();
        host.files.write(&dir.join("00000000000000000000.log"), &log).unwrap();
        host
    }

    /// An independent host with the same files.
    fn copy(&self) -> Self {
        let host = Self::new();
        for (path, content) in self.file_tree() {
            match content {
                Some(content) => host.files.write(&path, &content).unwrap(),
                None => host.files.create_dir_all(&path).unwrap(),
            }
        }
        host
    }

    fn file_tree(&self) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
        let mut tree = BTreeMap::new();
        let mut dirs = vec![PathBuf::from("/")];
        while let Some(dir) = dirs.pop() {
            for entry in self.files.list(&dir).expect("listed") {
                let path = dir.join(entry.name);
                let content = (!entry.is_dir).then(|| self.files.read(&path).expect("read"));
                if entry.is_dir {
                    dirs.push(path.clone());
                }
                tree.insert(path, content);
            }
        }
        tree
    }

    fn rename(&self, from: &str, to: &str) {
        self.files.rename(from.as_ref(), to.as_ref()).expect("renamed");
    }
}

fn end_offset(node: &Node, partition: i32) -> Option<Offset> {
    let partition = node.broker().replicas.topics.partition("t", partition)?;
    partition.offsets().ok().map(|offsets| offsets.log_end)
}

#[test]
fn a_refused_start_changes_nothing() {
    const BOTH: Settings<'_> = &[("log.dirs", "/a,/b")];
    const ALSO_NEW: Settings<'_> = &[("log.dirs", "/a,/b,/new")];
    let path = |text: &'static str| Path::new(text);
    let none = |_: &TestHost| {};
    let empty_b = |host: &TestHost| {
        host.rename("/b", "/away");
        host.files.create_dir_all(path("/b")).unwrap();
    };
    let no_b = |host: &TestHost| host.rename("/b", "/away");
    let no_a = |host: &TestHost| host.rename("/a", "/away");
    let foreign = |host: &TestHost| {
        host.files.create_dir_all(path("/new")).unwrap();
        host.files.write(path("/new/thesis.tex"), b"years of work").unwrap();
    };
    let unreadable = |host: &TestHost| host.files.write(path("/b/meta.properties"), b"x").unwrap();
    let copied = |host: &TestHost| {
        let meta = host.files.read(path("/a/meta.properties")).unwrap();
        host.files.write(path("/b/meta.properties"), &meta).unwrap();
    };
    let log = path("/a/__ottla_metadata/quorum.log");
    let corrupt = |host: &TestHost| {
        let mut content = host.files.read(log).unwrap();
        content[100] ^= 1;
        host.files.write(log, &content).unwrap();
    };
    let no_log = |host: &TestHost| host.files.remove_file(log).unwrap();
    let only_b = |host: &TestHost| {
        // `kafka-storage format` leaves the initial feature levels in every directory.
        let level = FeatureLevelRecord { name: "metadata.version".into(), feature_level: 30 };
        let value = Record::encode(&MetadataRecord::from(level)).value;
        let mut snapshot = BatchBuilder::new(0);
        snapshot.push(0, None, value.as_deref(), &[]);
        host.files.write(path("/b/bootstrap.checkpoint"), &snapshot.build()).unwrap();
    };
    let no_disk = |host: &TestHost| host.files.write(path("/new"), b"").unwrap();
    #[rustfmt::skip] // columns
    let table: [RejectionCase<'_>; 15] = [
        (&none,       &[("log.dirs", "/a,/b"), ("ottla.cluster.id", "other")], "`/a` belongs to cluster"),
        (&none,       &[("log.dirs", "/a,/b"), ("node.id", "2")],              "`/a` belongs to node 1"),
        (&none,       &[("log.dirs", "/b,/a")],                                "is not in `/b`"),
        (&none,       &[("log.dirs", "/b")],                                   "no metadata"),
        (&none,       &[("log.dirs", "/a"), ("metadata.log.dir", "/m")],       "is not in `/m`"),
        (&empty_b,    BOTH,                                                    "`/b` is empty"),
        (&no_b,       BOTH,                                                    "`/b` is empty"),
        (&no_a,       BOTH,                                                    "is not in `/a`"),
        (&foreign,    ALSO_NEW,                                                "thesis.tex"),
        (&unreadable, ALSO_NEW,                                                "`/b/meta.properties`"),
        (&copied,     ALSO_NEW,                                                "the same id"),
        (&corrupt,     ALSO_NEW,                                                "quorum.log` is corrupt"),
        (&only_b,     &[("log.dirs", "/b")],                                   "is not in `/b`"),
        (&no_disk,    &[("log.dirs", "/new"), ("metadata.log.dir", "/m")],     "`/new`"),
        (&no_log,     ALSO_NEW,                                                "no metadata"),
    ];
    for ending in [Ending::Shutdown, Ending::Kill] {
        let used = TestHost::with_records(ending);
        for (change, settings, expected) in &table {
            let mut host = used.copy();
            change(&host);
            let before = host.file_tree();
            let message = host.startup_error(settings);
            assert!(message.contains(expected), "{settings:?}: {message}");
            assert!(host.file_tree() == before, "{settings:?}, {ending:?}: {message}");
        }
    }
}

#[test]
fn the_directory_of_a_later_release_is_refused_with_the_reason_and_not_touched() {
    // An intact frame of an unknown kind. Releases without clusters refuse a voter's log this way.
    let frame = [&1u32.to_le_bytes()[..], &crc32c::crc32c(&[255]).to_le_bytes(), &[255]].concat();
    let log = Path::new(OWN_METADATA).join("quorum.log");
    for ending in [Ending::Shutdown, Ending::Kill] {
        let mut host = TestHost::with_records(ending);
        host.files.write(&log, &[host.files.read(&log).unwrap(), frame.clone()].concat()).unwrap();
        let before = host.file_tree();
        let message = host.startup_error(&[("log.dirs", "/a,/b,/new")]);
        assert!(message.contains("written by a later version of Ottla"), "{message}");
        assert!(host.file_tree() == before);
    }
}

#[test]
fn a_directory_that_is_in_use_is_refused_and_not_touched() {
    for lock_file in ["/a/.lock", "/b/.lock", "/a/__ottla_metadata/.lock"] {
        let mut host = TestHost::with_records(Ending::Shutdown);
        let other = host.files.lock(lock_file.as_ref()).unwrap();
        let before = host.file_tree();
        let message = host.startup_error(&[("log.dirs", "/a,/b")]);
        assert!(message.contains("use"), "{lock_file}: {message}");
        assert!(host.file_tree() == before, "{lock_file}");
        drop(other);
    }
}

#[test]
fn invalid_initial_topics_are_rejected_before_anything_changes() {
    for topic in ["a b", "u:1:3", ".."] {
        let mut host = TestHost::with_records(Ending::Shutdown);
        host.topic = topic;
        let before = host.file_tree();
        let message = host.startup_error(&[("log.dirs", "/a,/b")]);
        assert!(message.starts_with("cannot create topic"), "{topic}: {message}");
        assert!(host.file_tree() == before, "{topic}");
    }
}

#[test]
fn partitions_of_a_missing_directory_are_offline_and_return_intact() {
    for ending in [Ending::Shutdown, Ending::Kill] {
        let mut host = TestHost::with_records(ending);
        for more in 0..3 {
            let ends = host.produce_and_read_ends("/a", 1);
            let here = Some(4 + more);
            assert_eq!(ends, [here, None, here, None], "{ending:?}");
        }
        assert_eq!(host.produce_and_read_ends("/a,/b", 0), [Some(6), Some(3), Some(6), Some(3)]);
    }
}

#[test]
fn a_new_directory_is_accepted_unless_a_known_one_is_missing() {
    let mut host = TestHost::with_records(Ending::Shutdown);
    assert_eq!(host.produce_and_read_ends("/a,/b,/c,/a/", 0), [Some(3); 4]);
    assert!(host.files.try_exists(Path::new("/c/meta.properties")).unwrap());
    host.rename("/c", "/away");
    assert!(host.startup_error(&[("log.dirs", "/a,/b,/c")]).contains("`/c` is empty"));
    // As the hint says: after one startup without it, the directory counts as new.
    host.produce_and_read_ends("/a,/b", 0);
    assert_eq!(host.produce_and_read_ends("/a,/b,/c", 0), [Some(3); 4]);
}

#[test]
fn a_first_startup_killed_at_any_call_can_be_resumed() {
    for settings in [
        &[("log.dirs", "/a,/b,/c")][..],
        &[("log.dirs", "/a,/b"), ("metadata.log.dir", "/b")],
        &[("log.dirs", "/a,/b"), ("metadata.log.dir", "/m")],
    ] {
        for (calls, power_loss) in (0..40).flat_map(|calls| [(calls, false), (calls, true)]) {
            let mut host = TestHost::new();
            for dir in ["/a", "/b", "/c", "/m"] {
                host.files.create_dir_all(Path::new(dir)).unwrap();
            }
            host.files.sync_dir(Path::new("/")).unwrap();
            host.disk.lose_power_after(calls);
            let _ = host.start(settings, async |_| (), Ending::Kill);
            if power_loss {
                host.disk.crash(calls);
            }
            let started = host.start(settings, async |_| (), Ending::Shutdown);
            assert_eq!(started, Ok(()), "{settings:?}, call {calls}, power loss: {power_loss}");
        }
    }
}

#[test]
fn an_import_from_kafka_killed_at_any_call_can_be_resumed() {
    let kafka_host = TestHost::written_by_kafka();
    for calls in 0.. {
        let mut host = kafka_host.copy();
        host.disk.lose_power_after(calls);
        let is_complete = host.start(&[("log.dirs", "/a,/b")], async |_| (), Ending::Kill).is_ok();
        assert_eq!(host.produce_and_read_ends("/a,/b", 0), [Some(3); 4], "call {calls}");
        if is_complete {
            break;
        }
    }
}

#[test]
fn an_unregistered_broker_is_unhealthy_keeps_its_data_and_registers_again() {
    let mut host = TestHost::written_by_kafka();
    let unregister = async |node: &Node| {
        let view = ClusterView::new(node.servers());
        assert_eq!(view.health(), Health::Running);
        let request = UnregisterBrokerParams { id: node.broker().id };
        node.controller_apis().handle.submit(request).await.expect("answered").expect("taken out");
        assert_eq!(view.health(), Health::Unregistered);
    };
    host.start(&[("log.dirs", "/a,/b")], unregister, Ending::Shutdown).expect("it starts");
    assert_eq!(host.produce_and_read_ends("/a,/b", 0), [Some(3); 4]);
}

/// Kafka refuses to start if a log directory has a subdirectory that it does not know.
#[test]
fn a_first_start_that_fails_leaves_directories_that_kafka_starts_from() {
    const FULL: i32 = 28;
    let kafka_host = TestHost::written_by_kafka();
    for (on, calls_max) in [(FileOp::Write, 40), (FileOp::DirChange, 40), (FileOp::Open, 200)] {
        let mut rejections = 0;
        for calls in 0..calls_max {
            let mut host = kafka_host.copy();
            host.disk.inject_fault(on, calls, FULL);
            if let Err(message) = host.start(&[("log.dirs", "/a,/b")], async |_| (), Ending::Kill) {
                rejections += 1;
                let remains = host.files.try_exists(Path::new(OWN_METADATA)).unwrap();
                assert!(!remains, "{on:?}, call {calls}: {message}");
            }
        }
        assert!(rejections > 0, "{on:?}");
    }
}

/// A voter is identified by the directory of its metadata log, not by the first log directory.
#[test]
fn the_metadata_outlives_the_first_log_directory() {
    for metadata in ["/b", "/m"] {
        let mut host = TestHost::new();
        let settings = [("log.dirs", "/a,/b"), ("metadata.log.dir", metadata)];
        host.start(&settings, async |node| produce(node, 1, 3).await, Ending::Shutdown)
            .expect("it starts");
        // A file in the directory's place makes it fail to open.
        host.rename("/a", "/away");
        host.files.write(Path::new("/a"), b"").unwrap();
        let end = host.start(&settings, async |node| end_offset(node, 1), Ending::Shutdown);
        assert_eq!(end, Ok(Some(3)), "{metadata}");
    }
}

#[test]
fn legacy_message_formats_are_rejected_and_not_truncated() {
    let message = ottla_storage::legacy_message;
    let mut batch = BatchBuilder::new(3);
    batch.push(NOW_MS, None, Some(b"v"), &[]);
    let behind_a_batch = [batch.build().to_vec(), message(1, 22)].concat();
    let kafka_host = TestHost::written_by_kafka();
    for segment in ["/a/t-0/00000000000000000000.log", "/b/t-3/00000000000000000003.log"] {
        for content in [message(0, 14), behind_a_batch.clone(), message(1, 200).repeat(3)] {
            let mut host = kafka_host.copy();
            host.files.write(segment.as_ref(), &content).unwrap();
            let before = host.file_tree();
            let error = host.startup_error(&[("log.dirs", "/a,/b")]);
            assert!(error.contains(segment) && error.contains("before Kafka 0.11"), "{error}");
            assert!(host.file_tree() == before, "{segment}");
        }
    }
    // A segment that Kafka had preallocated when it was killed.
    let mut host = kafka_host.copy();
    host.files.write("/b/t-3/00000000000000000003.log".as_ref(), &[0; 4096]).unwrap();
    assert_eq!(host.produce_and_read_ends("/a,/b", 0), [Some(3); 4]);
}

#[test]
fn a_shortage_at_any_call_of_a_start_leaves_no_directory_offline() {
    const EMFILE: i32 = 24;
    let used = TestHost::with_records(Ending::Shutdown);
    for calls in 0.. {
        let mut host = used.copy();
        let disk = host.disk.clone();
        disk.inject_fault(FileOp::Open, calls, EMFILE);
        let scenario =
            async |node: &Node| ([end_offset(node, 0), end_offset(node, 1)], disk.faults_hit());
        let Ok((ends, hit)) = host.start(&[("log.dirs", "/a,/b")], scenario, Ending::Kill) else {
            continue;
        };
        assert_eq!(ends, [Some(3); 2], "call {calls}");
        if hit == 0 {
            break;
        }
    }
}

#[test]
fn the_metadata_of_another_cluster_is_refused_and_nothing_is_touched() {
    let with = |dirs, metadata| [("log.dirs", dirs), ("metadata.log.dir", metadata)];
    for ending in [Ending::Shutdown, Ending::Kill] {
        let mut host = TestHost::new();
        for settings in [with("/a,/b", "/m"), with("/c", "/n")] {
            let scenario = async |node: &Node| {
                produce(node, 0, 3).await;
                node.context().env.clock.sleep(Duration::from_secs(2)).await;
            };
            host.start(&settings, scenario, ending).expect("it starts");
        }
        let before = host.file_tree();
        for settings in [with("/a,/b", "/n"), with("/b", "/n"), with("/c", "/m")] {
            let message = host.startup_error(&settings);
            assert!(message.contains("another cluster"), "{settings:?}: {message}");
            assert!(host.file_tree() == before, "{settings:?}");
        }
        // A directory that was absent at the last startup is still recognised by its replicas.
        for (dirs, expected) in [("/b", None), ("/a", Some(3))] {
            let actual =
                host.start(&with(dirs, "/m"), async |node| end_offset(node, 0), Ending::Shutdown);
            assert_eq!(actual, Ok(expected), "{dirs}");
        }
    }
}

#[test]
fn an_import_logs_how_to_undo_it_before_it_creates_anything() {
    use std::io::{Read, Seek};
    let kafka_host = TestHost::written_by_kafka();
    // With a single subscriber, the threads of other tests would decide which lines are wanted.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    for calls in 0.. {
        let mut host = kafka_host.copy();
        let file = std::sync::Arc::new(tempfile::tempfile().unwrap());
        host.disk.lose_power_after(calls);
        let log = tracing_subscriber::fmt().with_writer(file.clone()).finish();
        let start = || host.start(&[("log.dirs", "/a,/b")], async |_| (), Ending::Kill);
        assert!(tracing::subscriber::with_default(log, start).is_err());
        if host.files.try_exists(Path::new(OWN_METADATA)).unwrap() {
            let mut message = String::new();
            (&*file).rewind().and_then(|()| (&*file).read_to_string(&mut message)).unwrap();
            let is_undo_hint =
                |line: &str| line.contains(OWN_METADATA) && line.contains("back to Kafka");
            assert!(message.lines().any(is_undo_hint), "{message}");
            break;
        }
    }
}
