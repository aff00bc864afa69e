//! CreateTopics, CreatePartitions and DeleteTopics, compared with the responses of Kafka 4.4.0.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::*;
use ottla_base::common::{TopicId, format_uuid};

fn topic(name: &str, partitions: i32, replication_factor: i16) -> NewTopic {
    NewTopic { partitions, replication_factor, ..NewTopic::with_defaults(name) }
}

fn with_configs(name: &str, configs: &[(&str, Option<&str>)]) -> NewTopic {
    let to_owned =
        |(key, value): &(&str, Option<&str>)| ((*key).to_owned(), value.map(str::to_owned));
    NewTopic { configs: configs.iter().map(to_owned).collect(), ..topic(name, 1, 1) }
}

fn with_assignments(name: &str, assignments: &[(i32, &[i32])]) -> NewTopic {
    let assignment =
        |(index, ids): &(i32, &[i32])| (*index, ids.iter().copied().map(BrokerId).collect());
    NewTopic {
        assignments: assignments.iter().map(assignment).collect(),
        ..NewTopic::with_defaults(name)
    }
}

const INVALID: &str = "Topic name is invalid: ";
const CHARACTERS: &str =
    "contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'";
const TOO_FEW: &str = "cannot be reached because only 1 broker(s) are registered or some brokers \
                       have all their log directories cordoned.";
const MANUAL: &str = "The manual partition assignment includes ";

/// Topics to create next to an existing `old_topic`, with Kafka's error code and message for each.
fn create_topic_cases() -> Vec<(NewTopic, i16, String)> {
    let long = "x".repeat(250);
    #[rustfmt::skip] // columns
    let table = [
        (topic("good", 3, 1),       0,  String::new()),
        (topic("defaults", -1, -1), 0,  String::new()),
        (topic("none", 0, 1),       37, "Number of partitions was set to an invalid non-positive value.".into()),
        (topic("minus", -2, 1),     37, "Number of partitions was set to an invalid non-positive value.".into()),
        (topic("rf0", 1, 0),        38, "Replication factor must be larger than 0, or -1 to use the default value.".into()),
        (topic("rf-2", 1, -2),      38, "Replication factor must be larger than 0, or -1 to use the default value.".into()),
        (topic("both", 0, 0),       38, "Replication factor must be larger than 0, or -1 to use the default value.".into()),
        (topic("rf2p0", 0, 2),      37, "Number of partitions was set to an invalid non-positive value.".into()),
        (topic("rf2", 1, 2),        38, format!("Unable to replicate the partition 2 time(s): The target replication factor of 2 {TOO_FEW}")),
        (topic("", 1, 1),           17, format!("{INVALID}the empty string is not allowed")),
        (topic(".", 1, 1),          17, format!("{INVALID}'.' is not allowed")),
        (topic("..", 1, 1),         17, format!("{INVALID}'..' is not allowed")),
        (topic("a b", 0, 0),        17, format!("{INVALID}'a b' {CHARACTERS}")),
        (topic("é", 1, 1),          17, format!("{INVALID}'é' {CHARACTERS}")),
        (topic(&long, 1, 1),        17, format!("{INVALID}the length of '{long}' is longer than the max allowed length 249")),
        (topic(&long[1..], 1, 1),   0,  String::new()),
        (topic("old_topic", 1, 1),  36, "Topic 'old_topic' already exists.".into()),
        (topic("old.topic", 0, 1),  17, "Topic 'old.topic' collides with existing topic: old_topic".into()),
        (topic("new.a", 1, 1),      0,  String::new()),
        (topic("new_a", 1, 1),      0,  String::new()), // Kafka looks at existing topics only
        (topic("__cluster_metadata", 1, 1), 42, "Creation of internal topic __cluster_metadata is prohibited.".into()),
        (NewTopic { replication_factor: 1, ..with_assignments("ar", &[(0, &[1])]) }, 42, "A manual partition assignment was specified, but replication factor was not set to -1.".into()),
        (NewTopic { partitions: 1, ..with_assignments("ap", &[(0, &[1])]) }, 42, "A manual partition assignment was specified, but numPartitions was not set to -1.".into()),
        (with_assignments("gap", &[(1, &[1])]),             39, "partitions should be a consecutive 0-based integer sequence".into()),
        (with_assignments("negative", &[(-1, &[1])]),       39, "partitions should be a consecutive 0-based integer sequence".into()),
        (with_assignments("twice", &[(0, &[1]), (0, &[1])]), 39, "Found multiple manual partition assignments for partition 0".into()),
        (with_assignments("same", &[(0, &[1, 1])]),         39, format!("{MANUAL}the broker 1 more than once.")),
        (with_assignments("empty", &[(0, &[])]),            39, format!("{MANUAL}an empty replica list.")),
        (with_assignments("unknown", &[(0, &[2])]),         39, format!("{MANUAL}broker 2, but no such broker is registered.")),
        (with_assignments("assigned", &[(1, &[1]), (0, &[1])]), 0, String::new()),
        (with_configs("config", &[("retention.ms", Some("1"))]), 0, String::new()),
        (with_configs("bad", &[("retention.ms", Some("abc"))]),  40, "Invalid value abc for configuration retention.ms".into()),
        (with_configs("foo", &[("foo", Some("1"))]),             40, "Unknown topic config name: foo".into()),
        (with_configs("null", &[("retention.ms", None)]),        40, "Null value not supported for topic configs: retention.ms".into()),
        (with_configs("last", &[("retention.ms", Some("1")), ("retention.ms", Some("2"))]), 0, String::new()),
        (NewTopic { partitions: 0, ..with_configs("order", &[("foo", Some("1"))]) }, 40, "Unknown topic config name: foo".into()),
    ];
    table.into()
}

#[test]
fn create_topics_validates_each_topic_as_kafka_does() {
    let table = create_topic_cases();
    let topics: Vec<_> = table.iter().map(|row| row.0.clone()).collect();
    let mut fixture = ControllerFixture::new(1);
    fixture.create_topic("old_topic", 1, 1);
    let before = fixture.image().clone();
    let validated = fixture.submit(CreateTopicsParams {
        topics: topics.clone(),
        validate_only: true,
        ..Default::default()
    });
    assert_eq!(*fixture.image(), before, "validate_only writes nothing");
    let created = fixture.submit(CreateTopicsParams { topics, ..Default::default() });
    for (((requested, code, message), created), validated) in
        table.iter().zip(&created).zip(&validated)
    {
        assert_eq!(created.name, requested.name);
        assert_eq!(code_and_message(&created.result), (*code, message.clone()), "{requested:?}");
        assert_eq!(
            code_and_message(&validated.result),
            (*code, message.clone()),
            "validate_only: {requested:?}"
        );
        let created = created
            .result
            .as_ref()
            .ok()
            .map(|created| (created.partitions, created.configs.clone()));
        let validated =
            validated.result.as_ref().ok().map(|entry| (entry.partitions, entry.configs.clone()));
        assert_eq!(created, validated, "{requested:?}");
        let exists = fixture.image().topic(&requested.name).is_some();
        assert_eq!(exists, *code == 0 || *code == 36, "{requested:?}");
    }
    let names = fixture.image().topics().names().map(|name| name.to_string()).collect::<Vec<_>>();
    assert_eq!(names.len(), 9, "{names:?}");
}

#[test]
fn a_duplicate_topic_is_rejected_once_and_not_created() {
    let mut fixture = ControllerFixture::new(1);
    let topics = ["twice", "once", "twice"].map(|name| topic(name, 1, 1)).to_vec();
    let created = fixture.submit(CreateTopicsParams { topics, ..Default::default() });
    let actual: Vec<_> =
        created.iter().map(|entry| (&*entry.name, code_and_message(&entry.result))).collect();
    let duplicate = (42, "Duplicate topic name.".to_owned());
    assert_eq!(actual, [("twice", duplicate), ("once", (0, String::new()))]);
    assert!(fixture.image().topic("twice").is_none());
}

#[test]
fn the_result_describes_the_created_topic() {
    let mut fixture = ControllerFixture::new(3);
    let topics = vec![
        NewTopic::with_defaults("default"),
        with_configs("own", &[("retention.ms", Some("7"))]),
    ];
    let (created, records) =
        fixture.submit_with_records(CreateTopicsParams { topics, ..Default::default() });
    let first = created[0].result.as_ref().unwrap();
    assert_eq!((first.partitions, first.replication_factor), (4, 1));
    let second = created[1].result.as_ref().unwrap();
    assert_eq!(
        (second.configs[0].name.as_str(), second.configs[0].value.as_deref()),
        ("retention.ms", Some("7"))
    );
    assert_eq!(fixture.image().topics().id("own"), Some(second.id));
    assert_eq!(second.id.0.get_version_num(), 4);
    let kinds: Vec<_> = records.iter().map(record_kind).collect();
    let expected = [
        "topic",
        "partition",
        "partition",
        "partition",
        "partition",
        "topic",
        "config",
        "partition",
    ];
    assert_eq!(kinds, expected);
    let partition = fixture.image().topic("own").unwrap().partition(0).unwrap();
    let leader = partition.replicas[0];
    assert_eq!((partition.leader, &partition.isr), (Some(leader), &partition.replicas));
    assert_eq!(partition.directories, [Uuid::from_u128(1_000 + leader.0 as u128)]);
}

fn record_kind(record: &MetadataRecord) -> &'static str {
    match record {
        MetadataRecord::Topic(_) => "topic",
        MetadataRecord::Partition(_) => "partition",
        MetadataRecord::Config(_) => "config",
        MetadataRecord::RemoveTopic(_) => "remove",
        _ => "other",
    }
}

#[test]
fn a_request_that_exceeds_one_batch_is_rejected_entirely() {
    #[rustfmt::skip] // columns
    let table = [
        (vec![10_000, 1], "Excessively large number of partitions per request."),
        (vec![9_998, 1],  "Unable to perform excessively large batch operation."),
        (vec![9_997, 1],  ""),
    ];
    for (counts, message) in table {
        let mut fixture = ControllerFixture::new(1);
        let topics = counts.iter().map(|count| topic(&format!("t{count}"), *count, 1)).collect();
        let (created, records) =
            fixture.submit_with_records(CreateTopicsParams { topics, ..Default::default() });
        let code = if message.is_empty() { 0 } else { 44 };
        for created in &created {
            assert_eq!(code_and_message(&created.result), (code, message.to_owned()), "{counts:?}");
        }
        assert_eq!(records.is_empty(), code != 0, "{counts:?}");
    }
    let mut fixture = ControllerFixture::new(1);
    fixture.batch_bytes_max = 1_000;
    let created = fixture
        .submit(CreateTopicsParams { topics: vec![topic("t", 100, 1)], ..Default::default() });
    assert_eq!(code_and_message(&created[0].result).0, 44, "by bytes");
}

#[test]
fn create_partitions_returns_a_result_per_topic() {
    let grow = |name: &str, count, assignments: Option<&[&[i32]]>| NewPartitions {
        name: name.into(),
        count,
        assignments: assignments
            .map(|all| all.iter().map(|ids| ids.iter().copied().map(BrokerId).collect()).collect()),
    };
    let no_increase = |name: &str, current, requested| {
        format!(
            "The topic {name} currently has {current} partition(s); {requested} would not be an \
             increase."
        )
    };
    let count = |requested, given| {
        format!(
            "Attempted to add {requested} additional partition(s), but only {given} assignment(s) \
             were specified."
        )
    };
    #[rustfmt::skip] // columns
    let table = [
        (grow("a", 5, None),                  0,  String::new(), 5),
        (grow("b", 3, None),                  37, "Topic already has 3 partition(s).".into(), 3),
        (grow("c", 2, None),                  37, no_increase("c", 3, 2), 3),
        (grow("d", 0, None),                  37, no_increase("d", 3, 0), 3),
        (grow("e", -1, None),                 37, no_increase("e", 3, -1), 3),
        (grow("f", 5, Some(&[&[1]])),         39, count(2, 1), 3),
        (grow("g", 4, Some(&[&[1], &[1]])),   39, count(1, 2), 3),
        (grow("h", 4, Some(&[])),             39, count(1, 0), 3),
        (grow("i", 4, Some(&[&[2]])),         39, format!("{MANUAL}broker 2, but no such broker is registered."), 3),
        (grow("j", 4, Some(&[&[1, 1]])),      39, format!("{MANUAL}the broker 1 more than once."), 3),
        (grow("k", 4, Some(&[&[]])),          39, format!("{MANUAL}an empty replica list."), 3),
        (grow("l", 4, Some(&[&[1]])),         0,  String::new(), 4),
        (grow("m", 3, Some(&[&[1]])),         37, "Topic already has 3 partition(s).".into(), 3),
        (grow("ghost", 3, None),              3,  "This server does not host this topic-partition.".into(), 0),
    ];
    let mut fixture = ControllerFixture::new(1);
    for name in "abcdefghijklm".chars() {
        fixture.create_topic(&name.to_string(), 3, 1);
    }
    let mut topics: Vec<_> = table.iter().map(|row| row.0.clone()).collect();
    topics.extend([grow("twice", 1, None), grow("twice", 2, None)]);
    for validate_only in [true, false] {
        let before = fixture.image().clone();
        let topics = topics.clone();
        let params = CreatePartitionsParams { topics, validate_only, ..Default::default() };
        let results = fixture.submit(params);
        assert_eq!(results.len(), table.len() + 1, "one per distinct name");
        for ((requested, code, message, current), result) in table.iter().zip(&results) {
            assert_eq!(code_and_message(&result.result), (*code, message.clone()), "{requested:?}");
            let actual =
                fixture.image().topic(&requested.name).map_or(0, |topic| topic.partition_count());
            let current = if validate_only && *current > 0 { 3 } else { *current };
            assert_eq!(actual, current, "{requested:?}");
        }
        assert_eq!(
            code_and_message(&results[table.len()].result),
            (42, "Duplicate topic name.".into())
        );
        assert_eq!(*fixture.image() == before, validate_only);
    }
    let topics = vec![grow("a", 9_000, None), grow("b", 9_000, None)];
    let params = CreatePartitionsParams { topics, validate_only: true, ..Default::default() };
    let results = fixture.submit(params);
    let message = "Excessively large number of additional partitions per request.";
    assert_eq!(code_and_message(&results[1].result), (44, message.into()));
}

#[test]
fn delete_topics_by_name_and_id() {
    let mut fixture = ControllerFixture::new(1);
    for name in ["one", "two", "three", "four", "five"] {
        fixture.create_topic(name, 2, 1);
    }
    let id = |name: &str| fixture.image().topics().id(name).unwrap();
    let ghost = TopicId(Uuid::from_u128(77));
    let none = TopicId::NONE;
    let two = id("two");
    let three = id("three");
    let four = id("four");
    let one = id("one");
    let reference = |name: Option<&str>, id| TopicReference { name: name.map(Into::into), id };
    #[rustfmt::skip] // columns
    let requested = [
        reference(Some("one"), none),
        reference(None, two),
        reference(Some("three"), none), reference(None, three),                    // a name and its id
        reference(Some("five"), none), reference(Some("five"), none),
        reference(None, four), reference(None, four),
        reference(Some("ghost"), none),
        reference(None, ghost),
        reference(Some("x"), ghost),
        reference(None, none), reference(None, none),
        reference(Some("a b"), none),
        reference(Some("__cluster_metadata"), none),
    ];
    #[rustfmt::skip] // columns
    let expected = [
        (Some("one"),   one,   0,   ""),
        (Some("two"),   two,   0,   ""),
        (Some("three"), three, 42,  "The provided topic name maps to an ID that was already supplied."),
        (Some("five"),  none,  42,  "Duplicate topic name."),
        (None,          four,  42,  "Duplicate topic id."),
        (Some("ghost"), none,  3,   "This server does not host this topic-partition."),
        (None,          ghost, 100, "This server does not host this topic ID."),
        (Some("x"),     ghost, 42,  "You may not specify both topic name and topic id."),
        (None,          none,  42,  "Neither topic name nor id were specified."),
        (None,          none,  42,  "Neither topic name nor id were specified."),
        (Some("a b"),   none,  3,   "This server does not host this topic-partition."),
        (Some("__cluster_metadata"), none, 3, "This server does not host this topic-partition."),
    ];
    let results =
        fixture.submit(DeleteTopicsParams { topics: requested.to_vec(), ..Default::default() });
    let actual: Vec<_> = results
        .iter()
        .map(|entry| (entry.name.as_deref(), entry.id, code_and_message(&entry.result)))
        .collect();
    let expected: Vec<_> =
        expected.map(|(name, id, code, message)| (name, id, (code, message.to_owned()))).into();
    assert_eq!(actual, expected);
    let remaining: Vec<_> = fixture.image().topics().names().map(|name| &**name).collect();
    assert_eq!(remaining, ["five", "four", "three"]);
}

#[test]
fn a_recreated_topic_has_a_new_id_and_no_old_configs() {
    let mut fixture = ControllerFixture::new(1);
    fixture.submit(CreateTopicsParams {
        topics: vec![with_configs("t", &[("retention.ms", Some("1"))])],
        ..Default::default()
    });
    let old = fixture.image().topics().id("t");
    let name = TopicReference { name: Some("t".into()), id: TopicId::NONE };
    fixture.submit(DeleteTopicsParams { topics: vec![name.clone()], ..Default::default() });
    fixture.create_topic("t", 5, 1);
    let topic = fixture.image().topic("t").unwrap();
    assert_ne!(Some(topic.id), old);
    assert_eq!((topic.partition_count(), fixture.image().topic_configs("t")), (5, None));
    fixture.config.is_deletion_enabled = false;
    let results = fixture.submit(DeleteTopicsParams { topics: vec![name], ..Default::default() });
    assert_eq!(code_and_message(&results[0].result), (73, "Topic deletion is disabled.".into()));
}

#[test]
fn topic_ids_never_start_with_a_dash() {
    let mut fixture = ControllerFixture::new(1);
    for number in 0..300 {
        fixture.create_topic(&format!("t{number}"), 1, 1);
    }
    let ids: BTreeSet<_> =
        fixture.image().topics().iter().map(|topic| format_uuid(topic.id.0)).collect();
    assert_eq!(ids.len(), 300);
    assert!(ids.iter().all(|id| !id.starts_with('-')), "{ids:?}");
}

#[test]
fn fenced_brokers_hold_replicas_but_do_not_lead() {
    let mut fixture = ControllerFixture::new(3);
    fixture.submit(RegisterBrokerParams { is_caught_up: false, ..registration(4, 1) }).unwrap();
    let all = with_assignments("all", &[(0, &[4, 2, 1])]);
    let only = with_assignments("only", &[(0, &[4])]);
    let uneven = with_assignments("uneven", &[(0, &[1]), (1, &[1, 2])]);
    let created = fixture
        .submit(CreateTopicsParams { topics: vec![all, only, uneven], ..Default::default() });
    assert_eq!(fixture.partition_summary("all", 0), "isr 21 elr  leader 2 epoch 0");
    let message = "All brokers specified in the manual partition assignment for partition 0 are \
                fenced or in controlled shutdown.";
    assert_eq!(code_and_message(&created[1].result), (39, message.into()));
    let message = format!(
        "{MANUAL}a partition with 2 replica(s), but this is not consistent with \
                        previous partitions, which have 1 replica(s)."
    );
    assert_eq!(code_and_message(&created[2].result), (39, message));
}

#[test]
fn one_scan_finds_the_collision_of_each_name() {
    let mut fixture = ControllerFixture::new(1);
    for name in ["a.b_c", "d_e", "f-g"] {
        fixture.create_topic(name, 1, 1);
    }
    let topics = ["a_b.c", "a.b.c", "d.e", "d.f", "f.g"].map(|name| topic(name, 1, 1)).to_vec();
    let results = fixture.submit(CreateTopicsParams { topics, ..Default::default() });
    let messages: Vec<_> = results.iter().map(|it| code_and_message(&it.result).1).collect();
    let existing = messages.iter().map(|text| text.rsplit(' ').next().unwrap_or_default());
    assert_eq!(existing.collect::<Vec<_>>(), ["a.b_c", "a.b_c", "d_e", "", ""]);
}
