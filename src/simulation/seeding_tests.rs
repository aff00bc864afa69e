//! Seeding and `advance` on a simulated node, judged by what its logs hold.

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;

use crate::testing::{NOW_MS, Settings, node_options};
use ottla_base::env::{Env, Files, Random, Tasks};
use ottla_node::{
    AdvanceParams, Node, NodeError, PauseParams, Record, ResetParams, SnapshotParams, TestControl,
    TestError, TopicList,
};
use ottla_protocol::batch::{self, batches, records};

const TEST_DIR: &str = "/data/.ottla-test";
const DAY_MS: u64 = 86_400_000;

async fn try_start(files: Files, topics: &str, settings: Settings<'_>) -> Result<Node, NodeError> {
    let mut options = node_options(&[&[("ottla.test", "true")], settings].concat(), "unused");
    options.topics = topics.parse::<TopicList>().unwrap().0;
    let tasks = Tasks::simulated(Random::seeded(1));
    Node::start(options, Env { files, tasks, ..Env::simulated(NOW_MS) }).await
}

async fn start(topics: &str) -> Node {
    try_start(Files::with_contents(&[]), topics, &[]).await.unwrap()
}

fn control(node: &Node) -> &TestControl {
    node.test_control().unwrap()
}

async fn seed_text(
    node: &Node,
    text: impl AsRef<[u8]>,
    chunk_bytes: usize,
) -> Result<u64, TestError> {
    let chunks = text.as_ref().chunks(chunk_bytes).map(Bytes::copy_from_slice);
    let chunks = stream::iter(chunks.map(Ok::<_, io::Error>));
    control(node).seed_lines(chunks, Default::default()).await.map(|result| result.count)
}

/// Returns the number of deleted segments.
async fn advance(node: &Node, ms: u64) -> usize {
    control(node).advance(AdvanceParams { ms, sessions: false }).await.unwrap().deleted_segments
}

fn read(node: &Node, topic: &str, index: i32) -> Vec<batch::Record> {
    let partition = node.broker().replicas.topics.partition(topic, index).unwrap();
    let read_all = |log: &ottla_storage::Log| {
        let (mut all, mut next) = (Vec::new(), log.start_offset());
        while next < log.end_offset() {
            let bytes = log.read(next, log.end_offset(), 1 << 20, true).unwrap().read().unwrap();
            for (header, batch) in batches(&bytes).map(Result::unwrap) {
                next = header.next_offset();
                all.extend(records(&batch).map(Result::unwrap));
            }
        }
        all
    };
    partition.with_log(read_all).unwrap()
}

/// Each record as `key=value`, with `-` for null.
fn summary(node: &Node, topic: &str, index: i32) -> String {
    let text =
        |field: Option<Bytes>| String::from_utf8(field.unwrap_or("-".into()).into()).unwrap();
    let show = |record: batch::Record| format!("{}={}", text(record.key), text(record.value));
    Vec::from_iter(read(node, topic, index).into_iter().map(show)).join(" ")
}

#[tokio::test(start_paused = true)]
async fn records_arrive_whole_and_in_order_however_the_text_is_chunked() {
    let text = "\u{feff}{\"topic\":\"t\",\"partition\":1,\"key\":\"é\",\"value\":[1],\"timestamp\":5,\
                \"headers\":[[\"h\",\"v\"]]}\r\n\r\n{\"topic\":\"new\",\"key\":\"k\"}\n\
                {\"topic\":\"t\",\"partition\":1,\"value\":\"last\"}";
    for chunk_bytes in [1, 7, 1000] {
        let node = start("t:2").await;
        assert_eq!(seed_text(&node, text, chunk_bytes).await.unwrap(), 3);
        assert_eq!([summary(&node, "t", 1), summary(&node, "new", 0)], ["é=[1] -=last", "k=-"]);
        let [first, last] = &read(&node, "t", 1)[..] else { panic!("two records") };
        assert_eq!(
            first.headers,
            [batch::RecordHeader { key: "h".into(), value: Some("v".into()) }]
        );
        assert!(first.timestamp == 5 && last.timestamp >= NOW_MS);
    }
}

#[tokio::test(start_paused = true)]
async fn utf16_needs_its_mark_and_an_error_names_the_encoding() {
    let node = start("t:1").await;
    let line = "{\"topic\":\"t\",\"value\":\"é\"}\r\n";
    let utf16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let marked = utf16(&format!("\u{feff}{line}"));
    // These lines are more than the reader gets at a time.
    let many = line.repeat(10_000);
    for (bytes, start) in [
        (utf16(line), "line 1 "),
        ([many.as_bytes(), b"\n\"\xe9\"\n"].concat(), "line 10002 "),
        (marked[..marked.len() - 1].to_vec(), "line 1 "),
        ([&marked[..], b"{}"].concat(), "line 2: "),
    ] {
        let error = seed_text(&node, bytes, 1000).await.unwrap_err().to_string();
        assert!(error.starts_with(start) && error.contains("encoding"), "{error}");
    }
    assert_eq!(seed_text(&node, marked, 3).await.unwrap(), 1);
    assert_eq!(summary(&node, "t", 0), "-=é");
}

#[tokio::test(start_paused = true)]
async fn a_bad_line_is_named_and_changes_nothing() {
    let node = start(
        "t:2; a.b:1; users:1:cleanup.policy=compact; small:1:max.message.bytes=100; \
         stamped:1:message.timestamp.type=LogAppendTime; recent:1:message.timestamp.before.max.ms=9",
    )
    .await;
    let large = format!(r#"{{"topic":"small","value":"{}"}}"#, "v".repeat(33));
    #[rustfmt::skip]
    let table = [
        (r#"{"topic":"t","vaule":1}"#,                      "unknown field \"vaule\""),
        (r#"{"topic":"a b"}"#,                              "\"a b\" is no valid topic name"),
        (r#"{"topic":"__consumer_offsets"}"#,               "topic `__consumer_offsets` is internal"),
        (r#"{"topic":"a_b"}"#,                              "topic `a_b` cannot be created beside `a.b`"),
        (r#"{"topic":"new_one"}"#,                          "topic `new_one` cannot be created beside `new.one`"),
        (r#"{"topic":"t","partition":2}"#,                  "topic `t` has no partition 2"),
        (r#"{"topic":"new.one","partition":-1}"#,           "topic `new.one` has no partition -1"),
        (r#"{"topic":"users","value":1}"#,                  "topic `users` is compacted"),
        (&large,                                            "the record needs 101 bytes"),
        (r#"{"topic":"t","timestamp":-1}"#,                 "it is negative"),
        (r#"{"topic":"t","timestamp":1700000000000000}"#,   "message.timestamp.after.max.ms"),
        (r#"{"topic":"recent","timestamp":1700000000}"#,    "message.timestamp.before.max.ms"),
        (r#"{"topic":"stamped","timestamp":1}"#,            "LogAppendTime"),
    ];
    for (line, cause) in table {
        let text = format!("{{\"topic\":\"t\"}}\n\n{{\"topic\":\"new.one\"}}\r\n{line}\nnot JSON");
        let Err(TestError::Invalid(error)) = seed_text(&node, &text, 50).await else {
            panic!("{line}")
        };
        assert!(error.starts_with("line 4: ") && error.contains(cause), "{error}");
        assert!(node.broker().image().topic("new.one").is_none() && read(&node, "t", 0).is_empty());
    }
    let records = vec![Record::new("t", "v"), Record::new("users", "v")];
    let error = control(&node).seed(records).await.unwrap_err().to_string();
    assert!(error.starts_with("record 2: topic `users` is compacted"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn batches_fit_a_topic_with_a_low_limit_even_if_compression_enlarges_them() {
    let node =
        start("plain:1:max.message.bytes=100; gzip:1:max.message.bytes=300:compression.type=gzip")
            .await;
    let random = &node.broker().env.random;
    for (topic, value_bytes) in [("plain", 32), ("gzip", 8), ("gzip", 160)] {
        let noise = || Vec::from_iter((0..value_bytes).map(|_| random.next_u64() as u8));
        let seeded = Vec::from_iter((0..50).map(|_| Record::new(topic, noise())));
        control(&node).seed(seeded.clone()).await.unwrap();
        let values = read(&node, topic, 0).into_iter().map(|it| it.value.map(Vec::from));
        assert!(values.rev().take(50).eq(seeded.into_iter().rev().map(|it| it.value)), "{topic}");
    }
}

#[tokio::test(start_paused = true)]
async fn more_than_fits_in_memory_is_spread_over_the_partitions_and_leaves_no_file() {
    let node = start("t:3").await;
    let line = |n| format!("{{\"topic\":\"t\",\"value\":\"{n:05}{}\"}}\n", "v".repeat(5000));
    let text: String = (0..2400).map(line).collect();
    let error = seed_text(&node, &format!("{text}]"), 100_000).await.unwrap_err();
    assert!(error.to_string().starts_with("line 2401: "), "{error}");
    assert_eq!(seed_text(&node, &text, 100_000).await.unwrap(), 2400);
    let number = |it: batch::Record| {
        str::from_utf8(&it.value.unwrap()[..5]).unwrap().parse::<u32>().unwrap()
    };
    let numbers =
        [0, 1, 2].map(|index| Vec::from_iter(read(&node, "t", index).into_iter().map(number)));
    assert!(
        numbers.iter().all(|it| it.is_sorted() && it.len() > 700)
            && numbers[0].starts_with(&[0, 1, 2])
    );
    let mut all = numbers.concat();
    all.sort_unstable();
    assert!(all.into_iter().eq(0..2400));
    let entries = node.broker().env.files.list(TEST_DIR.as_ref()).unwrap();
    assert!(!entries.iter().any(|it| it.name.ends_with(".spool")));
}

#[tokio::test(start_paused = true)]
async fn a_seed_file_is_applied_once_per_data_directory() {
    let files = Files::with_contents(&[("/seeds/s", "{\"topic\":\"t\"}\n{\"topik\":\"t\"}")]);
    let start = async || try_start(files.clone(), "t:1", &[("ottla.test.seed", "/seeds/s")]).await;
    let restart = async || {
        let Files::Sim(disk) = &files else { unreachable!() };
        disk.kill();
        start().await
    };
    let error = start().await.err().unwrap().to_string();
    assert!(error.contains("seed file /seeds/s: line 2: unknown field \"topik\""), "{error}");
    files.write("/seeds/s".as_ref(), br#"{"topic":"t","value":1}"#).unwrap();
    for _ in 0..2 {
        let node = restart().await.unwrap();
        assert_eq!(summary(&node, "t", 0), "-=1");
        node.shut_down(Duration::from_secs(5)).await.unwrap();
    }
    let dir = Path::new(TEST_DIR);
    files.rename(&dir.join("seed.done"), &dir.join("seed.begun")).unwrap();
    let error = restart().await.err().unwrap().to_string();
    assert!(error.contains("seeded this data directory only in part"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_fork_that_ended_before_its_first_snapshot_keeps_its_seeded_records() {
    let empty = r#"{"format":1,"folder":"0","node_count":1,"next_producer_id":0,"topics":[]}"#;
    let files = Files::with_contents(&[
        ("/in/s", r#"{"topic":"t","value":1}"#),
        ("/in/snapshot.json", empty),
    ]);
    let settings = [("ottla.test.seed", "/in/s"), ("ottla.test.from", "/in")];
    for _ in 0..2 {
        let node = try_start(files.clone(), "t:1", &settings).await.unwrap();
        assert_eq!(summary(&node, "t", 0), "-=1");
        files.remove_dir_all(&Path::new(TEST_DIR).join("start")).unwrap();
        node.shut_down(Duration::from_secs(5)).await.unwrap();
        let Files::Sim(disk) = &files else { unreachable!() };
        disk.kill();
    }
}

#[tokio::test(start_paused = true)]
async fn retention_looks_ahead_but_calls_do_not_add_up_and_later_records_are_new() {
    let node = start("t:1; forever:1:retention.ms=-1").await;
    let old = Record::new("t", "old").timestamp(NOW_MS - 8 * DAY_MS as i64);
    control(&node)
        .seed(vec![old, Record::new("t", "new"), Record::new("forever", "v")])
        .await
        .unwrap();
    assert_eq!([advance(&node, 6 * DAY_MS).await, advance(&node, 6 * DAY_MS).await], [1, 0]);
    assert_eq!(summary(&node, "t", 0), "-=new");
    assert_eq!(advance(&node, u64::MAX).await, 1);
    control(&node).seed(vec![Record::new("t", "later")]).await.unwrap();
    assert_eq!(advance(&node, 0).await, 0);
    assert_eq!([summary(&node, "t", 0), summary(&node, "forever", 0)], ["-=later", "-=v"]);
}

#[tokio::test(start_paused = true)]
async fn compaction_takes_the_steps_that_are_due_by_then() {
    const ALL: &str = "a=1 b=1 a=2 b=-";
    #[rustfmt::skip]
    let table = [
        // settings                                             days, and what is left after each call
        ("",                                                    [(6, ALL),       (8, "a=2")]),
        (":segment.ms=1000:delete.retention.ms=200000000",      [(2, "a=2 b=-"), (3, "a=2")]),
        (":segment.ms=1000:min.compaction.lag.ms=200000000",    [(2, ALL),       (3, "a=2")]),
        (",delete",                                             [(6, ALL),       (8, "")]),
        (":max.compaction.lag.ms=200000000",                    [(2, ALL),       (3, "a=2")]),
    ];
    for (settings, steps) in table {
        let node = start(&format!("t:1:cleanup.policy=compact{settings}")).await;
        let set = |key, value| Record::new("t", value).key(key);
        let records =
            vec![set("a", "1"), set("b", "1"), set("a", "2"), Record::tombstone("t", "b")];
        control(&node).seed(records).await.unwrap();
        for (days, expected) in steps {
            advance(&node, days * DAY_MS).await;
            assert_eq!(summary(&node, "t", 0), expected, "{settings} after {days} days");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_little_dirt_is_compacted_too_unless_the_cleaner_is_off() {
    for (is_enabled, count) in [("true", 100), ("false", 101)] {
        let settings = [("log.cleaner.enable", is_enabled)];
        let node = try_start(Files::with_contents(&[]), "t:1:cleanup.policy=compact", &settings)
            .await
            .unwrap();
        for keys in [0..100, 0..1] {
            control(&node)
                .seed(keys.map(|key| Record::new("t", "v").key([key])).collect())
                .await
                .unwrap();
            advance(&node, 8 * DAY_MS).await;
        }
        assert_eq!(read(&node, "t", 0).len(), count);
    }
}

#[tokio::test(start_paused = true)]
async fn dated_records_stay_until_time_is_advanced_or_the_check_is_configured() {
    let interval = [("log.retention.check.interval.ms", "1000")];
    for (settings, left) in [(&[][..], "-=old"), (&interval, "")] {
        let topics = "t:1; brief:1:retention.ms=9000";
        let node = try_start(Files::with_contents(&[]), topics, settings).await.unwrap();
        let records = ["t", "brief"].map(|topic| Record::new(topic, "old").timestamp(5));
        control(&node).seed(records.to_vec()).await.unwrap();
        node.broker().env.clock.sleep(Duration::from_secs(60)).await;
        assert_eq!([summary(&node, "t", 0), summary(&node, "brief", 0)], [left, ""]);
        advance(&node, 0).await;
        assert_eq!(summary(&node, "t", 0), "");
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_gets_only_a_topic_compacted_whose_segments_are_due() {
    let node =
        start("t:1:cleanup.policy=compact; due:1:cleanup.policy=compact:segment.ms=9000").await;
    for topic in ["t", "due"] {
        let records = ["1", "2"].map(|value| Record::new(topic, value).key("k"));
        control(&node).seed(records.to_vec()).await.unwrap();
    }
    control(&node).snapshot(SnapshotParams { name: "s".to_owned() }).await.unwrap();
    node.broker().env.clock.sleep(Duration::from_secs(90)).await;
    assert_eq!([summary(&node, "t", 0), summary(&node, "due", 0)], ["k=1 k=2", "k=2"]);
}

#[tokio::test(start_paused = true)]
async fn a_paused_node_refuses_calls_until_a_reset_and_can_be_shut_down() {
    let node = start("t:1").await;
    let control = control(&node);
    let unknown = control.pause(PauseParams { node: Some(2) }).await;
    assert!(matches!(unknown, Err(TestError::Invalid(_))));
    control.pause(PauseParams::default()).await.unwrap();
    let error = control.seed(vec![Record::new("t", "v")]).await.unwrap_err();
    assert_eq!(error.to_string(), "node 1 is paused; resume it first");
    control.reset(ResetParams::default()).await.unwrap();
    control.seed(vec![Record::new("t", "v")]).await.unwrap();
    control.pause(PauseParams { node: Some(1) }).await.unwrap();
    node.shut_down(Duration::from_secs(5)).await.unwrap();
}

const BUCKET: (&str, &str) = ("ottla.remote.url", "file:///bucket");

async fn start_tiered() -> Node {
    let files = Files::with_contents(&[]);
    files.create_dir_all("/bucket".as_ref()).unwrap();
    let topic = "t:1:remote.storage.enable=true:local.retention.ms=3600000";
    try_start(files, topic, &[BUCKET]).await.unwrap()
}

fn metric(node: &Node, suffix: &str) -> u64 {
    let page = node.broker().metrics.render();
    page.lines().find_map(|it| it.split_once(suffix)?.1.trim().parse().ok()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn advance_evicts_and_then_deletes_tiered_records_and_a_reset_deletes_them_too() {
    let node = start_tiered().await;
    let partition = node.broker().replicas.topics.partition("t", 0).unwrap();
    let evicted =
        || partition.with_log(|log| log.start_offset()..log.local_start_offset()).unwrap();
    for (offset, is_reset) in [(0, false), (1, true), (2, false)] {
        control(&node).seed(vec![Record::new("t", "v")]).await.unwrap();
        advance(&node, DAY_MS).await;
        assert_eq!(evicted(), offset..offset + 1);
        assert!(metric(&node, "remotelogsizebytes") > 0);
        if is_reset {
            control(&node).reset(ResetParams::default()).await.unwrap();
        }
        advance(&node, if is_reset { 0 } else { 8 * DAY_MS }).await;
        assert_eq!((evicted().start, metric(&node, "remotelogsizebytes")), (offset + 1, 0));
    }
    let counts = ["copy", "delete"].map(|it| metric(&node, &format!("remote{it}requests_total")));
    assert_eq!(counts, [3, 3]);
}

#[tokio::test(start_paused = true)]
async fn the_remote_lag_grows_while_the_bucket_is_not_this_clusters() {
    assert!(!start("t:1").await.broker().metrics.render().contains("ottla_remote"));
    let node = start_tiered().await;
    let Env { files, clock, .. } = &node.broker().env;
    advance(&node, 0).await;
    for (from, to, lags) in
        [("/bucket/cluster", "/bucket/x", 119..130), ("/bucket/x", "/bucket/cluster", 0..2)]
    {
        files.rename(from.as_ref(), to.as_ref()).unwrap();
        clock.sleep(Duration::from_secs(2)).await;
        control(&node).seed(vec![Record::new("t", "v")]).await.unwrap();
        clock.sleep(Duration::from_secs(120)).await;
        assert!(lags.contains(&metric(&node, "ottla_remote_lag_seconds")));
    }
    assert!(metric(&node, "remotecopyerrors_total") > 0);
}

#[tokio::test(start_paused = true)]
async fn with_a_bucket_nothing_takes_offsets_back() {
    let (node, name) = (start_tiered().await, SnapshotParams { name: "start".to_owned() });
    let fork =
        try_start(Files::with_contents(&[]), "t:1", &[BUCKET, ("ottla.test.from", "/s")]).await;
    let errors = [
        control(&node).snapshot(name.clone()).await.unwrap_err().to_string(),
        control(&node).restore(name).await.unwrap_err().to_string(),
        fork.err().unwrap().to_string(),
    ];
    assert!(errors.iter().all(|it| it.contains("take back offsets")), "{errors:?}");
}
