//! IncrementalAlterConfigs and AlterConfigs, compared with the responses of Kafka 4.4.0.

use super::*;

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

type EditRow = (&'static str, i8, Option<&'static str>);

fn edits(kind: i8, name: &str, edits: &[EditRow]) -> ConfigEdits {
    let edit = |(key, operation, value): &EditRow| ConfigEdit {
        key: (*key).to_owned(),
        operation: *operation,
        value: value.map(str::to_owned),
    };
    ConfigEdits { kind, name: name.to_owned(), edits: edits.iter().map(edit).collect() }
}

fn alter(
    fixture: &mut ControllerFixture,
    resources: Vec<ConfigEdits>,
    validate_only: bool,
) -> Vec<(i16, String)> {
    let results = fixture.submit(AlterConfigsParams {
        recipient: Recipient::Broker(BrokerId(1)),
        resources,
        replaces_all: false,
        validate_only,
    });
    results.iter().map(|result| code_and_message(&result.result)).collect()
}

fn settings(fixture: &ControllerFixture, resource: &ConfigResource) -> String {
    let pair = |(key, value): (&String, &String)| format!("{key}={value}");
    let overrides = fixture.image().configs(resource);
    overrides
        .map_or(String::new(), |overrides| overrides.iter().map(pair).collect::<Vec<_>>().join(" "))
}

fn status(code: i16, message: &str) -> (i16, String) {
    (code, message.to_owned())
}

#[test]
fn incremental_alter_validates_each_resource_as_kafka_does() {
    let big: &'static str = Box::leak("x".repeat(32_768).into_boxed_str());
    #[rustfmt::skip] // columns
    let table = [
        (edits(TOPIC, "t", &[("retention.ms", SET, Some("1")), ("min.insync.replicas", SET, Some("abc"))]), 40, "Invalid value abc for configuration min.insync.replicas"),
        (edits(TOPIC, "t", &[("retention.ms", SET, Some("1")), ("retention.ms", DELETE, None)]), 42, "Error due to duplicate config keys"),
        (edits(TOPIC, "t", &[("retention.ms", SET, None), ("foo", APPEND, None)]), 42, "Null value not supported for : retention.ms, foo"),
        (edits(TOPIC, "t", &[("retention.ms", APPEND, Some("1"))]), 40, "Can't APPEND to key retention.ms because its type is not LIST."),
        (edits(TOPIC, "t", &[("retention.ms", SUBTRACT, Some("1"))]), 40, "Can't SUBTRACT to key retention.ms because its type is not LIST."),
        (edits(TOPIC, "t", &[("foo", SET, Some("1"))]), 40, "Unknown topic config name: foo"),
        (edits(TOPIC, "t", &[("foo", DELETE, None)]), 0, ""),
        (edits(TOPIC, "t", &[("retention.ms", 7, Some("1"))]), 42, "Unknown config operation 7"),
        (edits(TOPIC, "t", &[("cleanup.policy", SET, Some(big))]), 40, "The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes."),
        (edits(TOPIC, "ghost", &[("retention.ms", SET, Some("1"))]), 3, "The topic 'ghost' does not exist."),
        (edits(TOPIC, "ghost", &[("foo", SET, Some("1"))]), 40, "Unknown topic config name: foo"),
        (edits(TOPIC, "", &[("retention.ms", SET, Some("1"))]), 42, "Default topic resources are not allowed."),
        (edits(TOPIC, "a b", &[("foo", SET, Some("1"))]), 17, "Topic name is invalid: 'a b' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"),
        (edits(TOPIC, "a b", &[("foo", APPEND, Some("1"))]), 40, "Can't APPEND to key foo because its type is not LIST."),
        (edits(0, "x", &[("a", SET, Some("1"))]), 42, "Unknown resource type 0"),
        (edits(7, "x", &[("a", SET, Some("1"))]), 42, "Unknown resource type 7"),
        (edits(32, "", &[("a", SET, Some("1"))]), 42, "Default group resources are not allowed."),
        (edits(16, "", &[("a", SET, Some("1"))]), 42, "Subscription name can't be empty"),
        (edits(8, "1", &[("ottla", SET, Some("WARN"))]), 42, "Unknown resource type 8"),
        (edits(BROKER, "2", &[("log.retention.ms", SET, Some("1"))]), 42, "Unexpected broker id, expected 1, but received 2"),
        (edits(BROKER, "-1", &[("log.retention.ms", SET, Some("1"))]), 42, "Unexpected broker id, expected 1, but received -1"),
        (edits(BROKER, "x", &[("log.retention.ms", SET, Some("1"))]), 42, "Node id must be an integer, but it is: x"),
        (edits(BROKER, "1", &[("log.retention.ms", SET, Some("abc"))]), 42, "Invalid value abc for configuration log.retention.ms"),
        (edits(BROKER, "1", &[("log.retention.ms", APPEND, Some("1"))]), 40, "Config value append is not allowed for config key: log.retention.ms"),
        (edits(BROKER, "1", &[("min.insync.replicas", SET, Some("2"))]), 40, "Broker-level min.insync.replicas cannot be altered while ELR is enabled."),
        (edits(BROKER, "1", &[("min.insync.replicas", DELETE, None)]), 40, "Broker-level min.insync.replicas cannot be altered while ELR is enabled."),
        (edits(BROKER, "", &[("min.insync.replicas", DELETE, None)]), 40, "Cluster-level min.insync.replicas cannot be removed while ELR is enabled."),
        (edits(BROKER, "", &[("min.insync.replicas", SET, Some("2"))]), 0, ""),
    ];
    let mut fixture = ControllerFixture::with_elr(1);
    fixture.create_topic("t", 1, 1);
    for (resource, code, message) in table {
        let case = format!("{resource:?}");
        let case = &case[..case.len().min(200)];
        let before = fixture.end_offset();
        assert_eq!(alter(&mut fixture, vec![resource], false), [status(code, message)], "{case}");
        assert!(code == 0 || fixture.end_offset() == before, "{case} wrote a record");
    }
    assert_eq!(settings(&fixture, &ConfigResource::topic("t")), "");
}

#[test]
fn resources_are_independent_and_duplicates_are_rejected() {
    let mut fixture = ControllerFixture::new(1);
    fixture.create_topic("a", 1, 1);
    fixture.create_topic("b", 1, 1);
    let set = |name: &str, value| edits(TOPIC, name, &[("retention.ms", SET, Some(value))]);
    let requested = vec![set("a", "1"), set("b", "x"), set("c", "1"), set("c", "2")];
    let actual = alter(&mut fixture, requested, false);
    let duplicate = status(42, "Each resource must appear at most once.");
    let bad = status(40, "Invalid value x for configuration retention.ms");
    assert_eq!(actual, [status(0, ""), bad, duplicate.clone(), duplicate]);
    assert_eq!(settings(&fixture, &ConfigResource::topic("a")), "retention.ms=1");
}

#[test]
fn append_and_subtract_compare_list_entries_verbatim() {
    let key = "cleanup.policy";
    let mut fixture = ControllerFixture::new(1);
    fixture.create_topic("t", 1, 1);
    #[rustfmt::skip] // columns
    let table = [
        (APPEND,   "compact",          "cleanup.policy=delete,compact"), // the default first
        (APPEND,   "compact",          "cleanup.policy=delete,compact"),
        (SUBTRACT, "delete",           "cleanup.policy=compact"),
        (SUBTRACT, "delete,foo",       "cleanup.policy=compact"),
        (APPEND,   "delete, compact",  "cleanup.policy=compact,delete, compact"), // spaces count
        (SET,      "",                 "cleanup.policy="),
        (APPEND,   "delete",           "cleanup.policy=delete"),
        (APPEND,   "",                 "cleanup.policy=delete,"),
        (SUBTRACT, "delete",           "cleanup.policy="), // a trailing comma is lost
        (SET,      ",delete",          "cleanup.policy=,delete"),
        (APPEND,   "compact",          "cleanup.policy=delete,compact"),
        (SET,      "delete,compact,delete,delete", "cleanup.policy=delete,compact,delete,delete"),
        (SUBTRACT, "delete",           "cleanup.policy=compact,delete,delete"), // only the first
        (SUBTRACT, "delete,delete",    "cleanup.policy=compact"),
        (DELETE,   "whatever",         ""),
    ];
    for (operation, value, expected) in table {
        let edit = edits(TOPIC, "t", &[(key, operation, Some(value))]);
        assert_eq!(alter(&mut fixture, vec![edit], false), [status(0, "")], "{value:?}");
        assert_eq!(
            settings(&fixture, &ConfigResource::topic("t")),
            expected,
            "{operation} {value:?}"
        );
    }
}

#[test]
fn validate_only_and_unchanged_values_write_no_records() {
    let mut fixture = ControllerFixture::new(1);
    fixture.create_topic("t", 1, 1);
    let set = || vec![edits(TOPIC, "t", &[("retention.ms", SET, Some("1"))])];
    let end = fixture.end_offset();
    assert_eq!(alter(&mut fixture, set(), true), [status(0, "")]);
    assert_eq!(fixture.end_offset(), end);
    alter(&mut fixture, set(), false);
    assert_eq!(fixture.end_offset(), end + 1);
    alter(&mut fixture, set(), false);
    assert_eq!(fixture.end_offset(), end + 1);
}

#[test]
fn per_broker_and_cluster_wide_configs_are_separate() {
    let mut fixture = ControllerFixture::new(1);
    let set = |name: &str, value| edits(BROKER, name, &[("log.retention.ms", SET, Some(value))]);
    alter(&mut fixture, vec![set("", "2"), set("1", "1")], false);
    assert_eq!(settings(&fixture, &ConfigResource::all_brokers()), "log.retention.ms=2");
    assert_eq!(settings(&fixture, &ConfigResource::broker(BrokerId(1))), "log.retention.ms=1");
}

#[test]
fn legacy_alter_replaces_all_settings() {
    type ResourceRow = (i8, &'static str, Vec<(&'static str, Option<&'static str>)>);
    let replace = |fixture: &mut ControllerFixture, requested: Vec<ResourceRow>, validate_only| {
        let resources = requested.into_iter().map(|(kind, name, configs)| {
            let rows: Vec<_> = configs.iter().map(|(key, value)| (*key, 0, *value)).collect();
            edits(kind, name, &rows)
        });
        let request = AlterConfigsParams {
            recipient: Recipient::Broker(BrokerId(1)),
            resources: resources.collect(),
            replaces_all: true,
            validate_only,
        };
        fixture
            .submit(request)
            .iter()
            .map(|entry| code_and_message(&entry.result))
            .collect::<Vec<_>>()
    };
    let mut fixture = ControllerFixture::with_elr(1);
    fixture.create_topic("t", 1, 1);
    let both = [("retention.ms", SET, Some("1")), ("cleanup.policy", SET, Some("compact"))];
    alter(&mut fixture, vec![edits(TOPIC, "t", &both)], false);
    #[rustfmt::skip] // columns
    let table: Vec<(ResourceRow, bool, i16, &str, &str)> = vec![
        ((TOPIC, "t", vec![]), true,  0,  "", "cleanup.policy=compact retention.ms=1"),
        ((TOPIC, "t", vec![("retention.ms", Some("x"))]), false, 40, "Invalid value x for configuration retention.ms", "cleanup.policy=compact retention.ms=1"),
        ((TOPIC, "t", vec![("retention.ms", None)]), false, 42, "Null value not supported for : retention.ms", "cleanup.policy=compact retention.ms=1"),
        ((TOPIC, "t", vec![("retention.ms", Some("1")), ("retention.ms", Some("1"))]), false, 42, "Error due to duplicate config keys", "cleanup.policy=compact retention.ms=1"),
        ((TOPIC, "t", vec![("retention.ms", Some("2"))]), false, 0, "", "retention.ms=2"),
        ((TOPIC, "ghost", vec![("retention.ms", Some("2"))]), false, 3, "The topic 'ghost' does not exist.", "retention.ms=2"),
        ((TOPIC, "", vec![("retention.ms", Some("2"))]), false, 42, "Default topic resources are not allowed.", "retention.ms=2"),
        ((8, "1", vec![("kafka", Some("WARN"))]), false, 42, "Unknown resource type 8", "retention.ms=2"),
        ((0, "1", vec![("kafka", Some("WARN"))]), false, 42, "Unknown resource type 0", "retention.ms=2"),
        ((BROKER, "2", vec![]), false, 42, "Unexpected broker id, expected 1, but received 2", "retention.ms=2"),
        ((BROKER, "", vec![("min.insync.replicas", Some("1"))]), false, 0, "", "retention.ms=2"),
        ((BROKER, "", vec![]), false, 40, "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.", "retention.ms=2"),
        ((TOPIC, "t", vec![]), false, 0, "", ""),
    ];
    for (requested, validate_only, code, message, expected) in table {
        let case = format!("{requested:?}");
        assert_eq!(
            replace(&mut fixture, vec![requested], validate_only),
            [status(code, message)],
            "{case}"
        );
        assert_eq!(settings(&fixture, &ConfigResource::topic("t")), expected, "{case}");
    }
    let duplicate = vec![(TOPIC, "t", vec![]), (TOPIC, "t", vec![])];
    let actual = replace(&mut fixture, duplicate, false);
    assert_eq!(actual, vec![status(42, "Each resource must appear at most once."); 2]);
}
