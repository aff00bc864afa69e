//! Starts of a node on log directories that are new, known, missing, or somebody else's.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::super::Node;
use crate::common::Offset;
use crate::controller::UnregisterBrokerParams;
use crate::env::FileOp;
use crate::machine::Record;
use crate::node::testing::{NOW_MS, Settings, TestHost, produce};
use crate::protocol::batch::BatchBuilder;
use crate::protocol::records::metadata::{FeatureLevelRecord, MetadataRecord};

const PARTITIONS: i32 = 4;
const OWN_METADATA: &str = "/a/__ottla_metadata";
/// Of the topic `t`; `None`: offline.
type EndOffsets = [Option<Offset>; PARTITIONS as usize];

/// What was done to the directories, how they are opened, and what is said of it.
type RejectionCase<'a> = (&'a dyn Fn(&TestHost), Settings<'a>, &'a str);

impl TestHost {
    /// Of topic `t`, after `count` records more in each partition that is online.
    fn produce_and_read_ends(&mut self, dirs: &str, count: usize) -> EndOffsets {
        let live = async |node: &Node| {
            let mut ends = EndOffsets::default();
            for partition in 0..PARTITIONS {
                if end_offset(node, partition).is_some() {
                    produce(node, partition, count).await;
                }
                ends[partition as usize] = end_offset(node, partition);
            }
            ends
        };
        self.start(&[("log.dirs", dirs)], live, false).expect("it starts")
    }

    /// With `/a` and `/b`, and records in all partitions.
    fn with_records(is_killed: bool) -> Self {
        let mut lab = Self::new();
        let live = async |node: &Node| {
            for partition in 0..PARTITIONS {
                produce(node, partition, 3).await;
            }
            // The controller is told where each of them is.
            node.env.clock.sleep(Duration::from_secs(2)).await;
        };
        lab.start(&[("log.dirs", "/a,/b")], live, is_killed).expect("it starts");
        lab
    }

    /// With the same logs, and the metadata as Kafka would have left it.
    fn written_by_kafka() -> Self {
        let mut lab = Self::with_records(true);
        let live = async |node: &Node| {
            let mut log = BatchBuilder::new(0);
            for record in node.broker.image().to_records() {
                log.push(NOW_MS, None, Record::encode(&record).value.as_deref(), &[]);
            }
            log.build()
        };
        let log = lab.start(&[("log.dirs", "/a,/b")], live, true).expect("it starts");
        let dir = Path::new("/a/__cluster_metadata-0");
        lab.files.remove_dir_all(Path::new(OWN_METADATA)).unwrap();
        lab.files.create_dir_all(dir).unwrap();
        lab.files.write(&dir.join("00000000000000000000.log"), &log).unwrap();
        lab
    }

    /// A lab of its own, with the same content.
    fn copy(&self) -> Self {
        let lab = Self::new();
        for (path, content) in self.file_tree() {
            match content {
                Some(content) => lab.files.write(&path, &content).unwrap(),
                None => lab.files.create_dir_all(&path).unwrap(),
            }
        }
        lab
    }

    fn file_tree(&self) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
        let (mut tree, mut dirs) = (BTreeMap::new(), vec![PathBuf::from("/")]);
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
    let partition = node.broker.replicas.partition("t", partition)?;
    partition.offsets().ok().map(|offsets| offsets.log_end)
}

#[test]
fn a_refused_start_changes_nothing() {
    const BOTH: Settings<'_> = &[("log.dirs", "/a,/b")];
    const ALSO_NEW: Settings<'_> = &[("log.dirs", "/a,/b,/new")];
    let path = |text: &'static str| Path::new(text);
    let none = |_: &TestHost| {};
    let empty_b = |lab: &TestHost| {
        lab.rename("/b", "/away");
        lab.files.create_dir_all(path("/b")).unwrap();
    };
    let no_b = |lab: &TestHost| lab.rename("/b", "/away");
    let no_a = |lab: &TestHost| lab.rename("/a", "/away");
    let foreign = |lab: &TestHost| {
        lab.files.create_dir_all(path("/new")).unwrap();
        lab.files.write(path("/new/thesis.tex"), b"years of work").unwrap();
    };
    let unreadable = |lab: &TestHost| lab.files.write(path("/b/meta.properties"), b"x").unwrap();
    let copied = |lab: &TestHost| {
        let meta = lab.files.read(path("/a/meta.properties")).unwrap();
        lab.files.write(path("/b/meta.properties"), &meta).unwrap();
    };
    let log = path("/a/__ottla_metadata/quorum.log");
    let spoilt = |lab: &TestHost| {
        let mut content = lab.files.read(log).unwrap();
        content[100] ^= 1;
        lab.files.write(log, &content).unwrap();
    };
    let no_log = |lab: &TestHost| lab.files.remove_file(log).unwrap();
    let only_b = |lab: &TestHost| {
        // What Kafka's tool leaves in every directory: the features of a cluster that is to begin.
        let level = FeatureLevelRecord { name: "metadata.version".into(), feature_level: 30 };
        let value = Record::encode(&MetadataRecord::from(level)).value;
        let mut snapshot = BatchBuilder::new(0);
        snapshot.push(0, None, value.as_deref(), &[]);
        lab.files.write(path("/b/bootstrap.checkpoint"), &snapshot.build()).unwrap();
    };
    let no_disk = |lab: &TestHost| lab.files.write(path("/new"), b"").unwrap();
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
        (&spoilt,     ALSO_NEW,                                                "quorum.log` is damaged"),
        (&only_b,     &[("log.dirs", "/b")],                                   "is not in `/b`"),
        (&no_disk,    &[("log.dirs", "/new"), ("metadata.log.dir", "/m")],     "`/new`"),
        (&no_log,     ALSO_NEW,                                                "no metadata"),
    ];
    for is_killed in [false, true] {
        let used = TestHost::with_records(is_killed);
        for (change, settings, why) in &table {
            let mut lab = used.copy();
            change(&lab);
            let before = lab.file_tree();
            let said = lab.startup_error(settings);
            assert!(said.contains(why), "{settings:?}: {said}");
            assert!(lab.file_tree() == before, "{settings:?}, killed: {is_killed}: {said}");
        }
    }
}

#[test]
fn a_directory_that_is_in_use_is_refused_and_not_touched() {
    for held in ["/a/.lock", "/b/.lock", "/a/__ottla_metadata/.lock"] {
        let mut lab = TestHost::with_records(false);
        let other = lab.files.lock(held.as_ref()).unwrap();
        let before = lab.file_tree();
        let said = lab.startup_error(&[("log.dirs", "/a,/b")]);
        assert!(said.contains("use"), "{held}: {said}");
        assert!(lab.file_tree() == before, "{held}");
        drop(other);
    }
}

#[test]
fn invalid_initial_topics_are_rejected_before_anything_changes() {
    for topic in ["a b", "u:1:3", ".."] {
        let mut lab = TestHost::with_records(false);
        lab.topic = topic;
        let before = lab.file_tree();
        let said = lab.startup_error(&[("log.dirs", "/a,/b")]);
        assert!(said.starts_with("cannot create topic"), "{topic}: {said}");
        assert!(lab.file_tree() == before, "{topic}");
    }
}

#[test]
fn partitions_of_a_missing_directory_are_offline_and_return_intact() {
    for is_killed in [false, true] {
        let mut lab = TestHost::with_records(is_killed);
        for more in 0..3 {
            let ends = lab.produce_and_read_ends("/a", 1);
            let here = Some(4 + more);
            assert_eq!(ends, [here, None, here, None], "killed: {is_killed}");
        }
        assert_eq!(lab.produce_and_read_ends("/a,/b", 0), [Some(6), Some(3), Some(6), Some(3)]);
    }
}

#[test]
fn a_new_directory_is_accepted_unless_a_known_one_is_missing() {
    let mut lab = TestHost::with_records(false);
    assert_eq!(lab.produce_and_read_ends("/a,/b,/c,/a/", 0), [Some(3); 4]);
    assert!(lab.files.exists(Path::new("/c/meta.properties")));
    lab.rename("/c", "/away");
    assert!(lab.startup_error(&[("log.dirs", "/a,/b,/c")]).contains("`/c` is empty"));
    // The way out: once without it, then it is a new one.
    lab.produce_and_read_ends("/a,/b", 0);
    assert_eq!(lab.produce_and_read_ends("/a,/b,/c", 0), [Some(3); 4]);
}

#[test]
fn a_first_startup_killed_at_any_call_can_be_resumed() {
    for settings in [
        &[("log.dirs", "/a,/b,/c")][..],
        &[("log.dirs", "/a,/b"), ("metadata.log.dir", "/b")],
        &[("log.dirs", "/a,/b"), ("metadata.log.dir", "/m")],
    ] {
        for (calls, power_loss) in (0..40).flat_map(|calls| [(calls, false), (calls, true)]) {
            let mut lab = TestHost::new();
            for dir in ["/a", "/b", "/c", "/m"] {
                lab.files.create_dir_all(Path::new(dir)).unwrap();
            }
            lab.files.sync_dir(Path::new("/")).unwrap();
            lab.disk.lose_power_after(calls);
            let _ = lab.start(settings, async |_| (), true);
            if power_loss {
                lab.disk.crash(calls);
            }
            let started = lab.start(settings, async |_| (), false);
            assert_eq!(started, Ok(()), "{settings:?}, call {calls}, power loss: {power_loss}");
        }
    }
}

#[test]
fn an_import_from_kafka_killed_at_any_call_can_be_resumed() {
    let kafkas = TestHost::written_by_kafka();
    for calls in 0.. {
        let mut lab = kafkas.copy();
        lab.disk.lose_power_after(calls);
        let is_whole = lab.start(&[("log.dirs", "/a,/b")], async |_| (), true).is_ok();
        assert_eq!(lab.produce_and_read_ends("/a,/b", 0), [Some(3); 4], "call {calls}");
        if is_whole {
            break;
        }
    }
}

#[test]
fn an_unregistered_broker_keeps_its_data_and_registers_again() {
    let mut lab = TestHost::written_by_kafka();
    let take_out = async |node: &Node| {
        let ask = UnregisterBrokerParams { id: node.broker.id };
        node.broker.controller.submit(ask).await.expect("answered").expect("taken out");
    };
    lab.start(&[("log.dirs", "/a,/b")], take_out, false).expect("it starts");
    assert_eq!(lab.produce_and_read_ends("/a,/b", 0), [Some(3); 4]);
}

/// Kafka does not start beside a directory that it does not know.
#[test]
fn a_first_start_that_fails_leaves_directories_that_kafka_starts_from() {
    const FULL: i32 = 28;
    let kafkas = TestHost::written_by_kafka();
    for (on, most) in [(FileOp::Write, 40), (FileOp::DirChange, 40), (FileOp::Open, 200)] {
        let mut refused = 0;
        for calls in 0..most {
            let mut lab = kafkas.copy();
            lab.disk.inject_fault(on, calls, FULL);
            if let Err(said) = lab.start(&[("log.dirs", "/a,/b")], async |_| (), true) {
                refused += 1;
                let is_left = lab.files.exists(Path::new(OWN_METADATA));
                assert!(!is_left, "{on:?}, call {calls}: {said}");
            }
        }
        assert!(refused > 0, "{on:?}");
    }
}

/// The member of the quorum is known by the disk that its log is on.
#[test]
fn the_metadata_outlives_the_first_log_directory() {
    for metadata in ["/b", "/m"] {
        let mut lab = TestHost::new();
        let settings = [("log.dirs", "/a,/b"), ("metadata.log.dir", metadata)];
        lab.start(&settings, async |node| produce(node, 1, 3).await, false).expect("it starts");
        // Nothing can be made where a file is.
        lab.rename("/a", "/away");
        lab.files.write(Path::new("/a"), b"").unwrap();
        let end = lab.start(&settings, async |node| end_offset(node, 1), false);
        assert_eq!(end, Ok(Some(3)), "{metadata}");
    }
}

#[test]
fn legacy_message_formats_are_rejected_and_not_truncated() {
    let message = crate::storage::legacy_message;
    let mut batch = BatchBuilder::new(3);
    batch.push(NOW_MS, None, Some(b"v"), &[]);
    let behind_a_batch = [batch.build().to_vec(), message(1, 22)].concat();
    let kafkas = TestHost::written_by_kafka();
    for segment in ["/a/t-0/00000000000000000000.log", "/b/t-3/00000000000000000003.log"] {
        for content in [message(0, 14), behind_a_batch.clone(), message(1, 200).repeat(3)] {
            let mut lab = kafkas.copy();
            lab.files.write(segment.as_ref(), &content).unwrap();
            let before = lab.file_tree();
            let said = lab.startup_error(&[("log.dirs", "/a,/b")]);
            assert!(said.contains(segment) && said.contains("before Kafka 0.11"), "{said}");
            assert!(lab.file_tree() == before, "{segment}");
        }
    }
    // A segment that Kafka had preallocated when it was killed.
    let mut lab = kafkas.copy();
    lab.files.write("/b/t-3/00000000000000000003.log".as_ref(), &[0; 4096]).unwrap();
    assert_eq!(lab.produce_and_read_ends("/a,/b", 0), [Some(3); 4]);
}

#[test]
fn a_shortage_at_any_call_of_a_start_leaves_no_directory_offline() {
    const EMFILE: i32 = 24;
    let used = TestHost::with_records(false);
    for calls in 0.. {
        let mut lab = used.copy();
        let disk = lab.disk.clone();
        disk.inject_fault(FileOp::Open, calls, EMFILE);
        let live =
            async |node: &Node| ([end_offset(node, 0), end_offset(node, 1)], disk.faults_hit());
        let Ok((ends, hit)) = lab.start(&[("log.dirs", "/a,/b")], live, true) else { continue };
        assert_eq!(ends, [Some(3); 2], "call {calls}");
        if hit == 0 {
            break;
        }
    }
}

#[test]
fn the_metadata_of_another_cluster_is_refused_and_nothing_is_touched() {
    let with = |dirs, metadata| [("log.dirs", dirs), ("metadata.log.dir", metadata)];
    for is_killed in [false, true] {
        let mut lab = TestHost::new();
        for settings in [with("/a,/b", "/m"), with("/c", "/n")] {
            let live = async |node: &Node| {
                produce(node, 0, 3).await;
                node.env.clock.sleep(Duration::from_secs(2)).await;
            };
            lab.start(&settings, live, is_killed).expect("it starts");
        }
        let before = lab.file_tree();
        for settings in [with("/a,/b", "/n"), with("/b", "/n"), with("/c", "/m")] {
            let said = lab.startup_error(&settings);
            assert!(said.contains("another cluster"), "{settings:?}: {said}");
            assert!(lab.file_tree() == before, "{settings:?}");
        }
        // A directory that was away at the last start is still known by its replicas.
        for (dirs, expected) in [("/b", None), ("/a", Some(3))] {
            let found = lab.start(&with(dirs, "/m"), async |node| end_offset(node, 0), false);
            assert_eq!(found, Ok(expected), "{dirs}");
        }
    }
}

#[test]
fn an_import_logs_how_to_undo_it_before_it_creates_anything() {
    use std::io::{Read, Seek};
    let kafkas = TestHost::written_by_kafka();
    // With a single subscriber, the threads of other tests would decide which lines are wanted.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    for calls in 0.. {
        let (mut lab, file) = (kafkas.copy(), std::sync::Arc::new(tempfile::tempfile().unwrap()));
        lab.disk.lose_power_after(calls);
        let log = tracing_subscriber::fmt().with_writer(file.clone()).finish();
        let start = || lab.start(&[("log.dirs", "/a,/b")], async |_| (), true);
        assert!(tracing::subscriber::with_default(log, start).is_err());
        if lab.files.exists(Path::new(OWN_METADATA)) {
            let mut said = String::new();
            (&*file).rewind().and_then(|()| (&*file).read_to_string(&mut said)).unwrap();
            let tells = |line: &str| line.contains(OWN_METADATA) && line.contains("back to Kafka");
            assert!(said.lines().any(tells), "{said}");
            break;
        }
    }
}
