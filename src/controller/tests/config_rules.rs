//! The controller with the real rules of the `config` crate.

use super::*;
use ottla_config::BrokerConfig;
use ottla_protocol::records::metadata::ConfigRecord;

const TAGS: &str = "streams.rack.aware.assignment.tags";

fn bootstrapped_fixture() -> ControllerFixture {
    let mut fixture = ControllerFixture::new(0);
    fixture.config = ControllerConfig::new(&BrokerConfig::default(), None);
    let broker = registration(fixture.node_id(), 1);
    fixture.replay(&bootstrap(Some(&broker), 1, &default_feature_levels(), &[]));
    fixture
}

impl ControllerFixture {
    fn node_id(&self) -> i32 {
        BrokerConfig::default().node.node_id
    }

    fn alter_config(
        &mut self,
        kind: i8,
        name: &str,
        key: &str,
        operation: i8,
        value: &str,
    ) -> (i16, String) {
        let edit = ConfigEdit { key: key.into(), operation, value: Some(value.into()) };
        let resources = vec![ConfigEdits { kind, name: name.into(), edits: vec![edit] }];
        let broker_id = BrokerId(self.node_id());
        let results = self.submit(AlterConfigsParams {
            recipient: Recipient::Broker(broker_id),
            resources,
            replaces_all: false,
            validate_only: false,
        });
        code_and_message(&results[0].result)
    }
}

#[test]
fn topic_and_broker_configs_are_validated_and_described() {
    let mut fixture = bootstrapped_fixture();
    let node = fixture.node_id().to_string();
    fixture.create_topic("t", 1, 1);
    #[rustfmt::skip] // columns
    let table = [
        (2, "t",   "retention.ms",      0, "100",  0,  ""),
        (2, "t",   "retention.ms",      0, "abc",  40, "Invalid value abc for configuration retention.ms: Not a number of type LONG"),
        (2, "t",   "foo",               0, "1",    40, "Unknown topic config name: foo"),
        (2, "t",   "segment.bytes",     0, "10",   40, "Invalid value 10 for configuration segment.bytes: Value must be at least 1048576"),
        (2, "t",   "cleanup.policy",    0, "zip",  40, "Invalid value zip for configuration cleanup.policy: String must be one of: compact, delete"),
        (2, "t",   "cleanup.policy",    2, "compact", 0, ""),
        (2, "t",   "retention.ms",      2, "1",    40, "Can't APPEND to key retention.ms because its type is not LIST."),
        (2, "t",   "remote.storage.enable", 0, "true", 40, "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage."),
        (4, &node, "log.retention.ms",  0, "abc",  42, "Invalid value abc for configuration log.retention.ms: Not a number of type LONG"),
        (4, &node, "num.partitions",    0, "5",    42, "Cannot update these configs dynamically: [num.partitions]"),
        (4, &node, "log.cleanup.policy", 2, "compact", 0, ""),
        (4, &node, "log.retention.ms",  2, "1",    40, "Config value append is not allowed for config key: log.retention.ms"),
        (4, &node, "foo",               0, "1",    0,  ""),
        (4, "",    "listeners",         0, "PLAINTEXT://:1", 42, "Cannot update these configs at default cluster level, broker id must be specified: [listeners]"),
        (4, "",    "message.max.bytes", 0, "2000000", 0, ""),
    ];
    for (kind, name, key, operation, value, code, message) in table {
        let actual = fixture.alter_config(kind, name, key, operation, value);
        assert_eq!(actual, (code, message.to_owned()), "{key} {operation} {value}");
    }
    let overrides = fixture.image().topic_configs("t").unwrap();
    assert_eq!(overrides.get("cleanup.policy").map(String::as_str), Some("delete,compact"));
    let topic = NewTopic {
        configs: vec![("segment.ms".into(), Some("7".into()))],
        ..NewTopic::with_defaults("u")
    };
    let created = fixture.submit(CreateTopicsParams {
        topics: vec![topic],
        validate_only: true,
        ..Default::default()
    });
    let configs = &created[0].result.as_ref().unwrap().configs;
    let row = |name: &str| {
        let row = configs.iter().find(|row| row.name == name).unwrap();
        (row.value.as_deref().unwrap(), row.source)
    };
    assert_eq!(configs.len(), 37);
    assert_eq!(row("segment.ms"), ("7", ConfigSource::DynamicTopic));
    assert_eq!(row("max.message.bytes"), ("2000000", ConfigSource::DynamicDefaultBroker));
    assert_eq!(row("cleanup.policy"), ("delete,compact", ConfigSource::DynamicBroker));
    assert_eq!(row("min.insync.replicas"), ("1", ConfigSource::DynamicDefaultBroker));
    assert_eq!(row("retention.bytes"), ("-1", ConfigSource::Default));
}

#[test]
fn group_configs_are_validated() {
    let mut fixture = bootstrapped_fixture();
    #[rustfmt::skip] // columns
    let table = [
        ("consumer.session.timeout.ms", 0, "50000", 0, ""),
        ("consumer.session.timeout.ms", 0, "44999", 40, "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive."),
        ("foo",                         0, "1",     40, "Unknown group config name: foo"),
        (TAGS,                          2, "a",     40, "Can't APPEND to key streams.rack.aware.assignment.tags because its type is not LIST."),
        (TAGS,                          0, "a,b",   0, ""),
    ];
    for (key, operation, value, code, message) in table {
        let actual = fixture.alter_config(32, "g", key, operation, value);
        assert_eq!(actual, (code, message.to_owned()), "{key} {operation} {value}");
    }
    let overrides = fixture.image().configs(&ConfigResource::group("g")).unwrap();
    let overrides: Vec<_> = overrides.iter().map(|(key, value)| format!("{key}={value}")).collect();
    assert_eq!(overrides, ["consumer.session.timeout.ms=50000", &format!("{TAGS}=a,b")]);
}

/// Resource type and name, the stored settings, and the key and value to set.
type StoredConfigCase<'a> = (i8, &'a str, &'a [(&'a str, &'a str)], &'a str, &'a str);

/// Another version may have stored settings that this one rejects.
#[test]
fn invalid_stored_settings_do_not_block_other_changes() {
    let mut fixture = bootstrapped_fixture();
    fixture.create_topic("t", 1, 1);
    #[rustfmt::skip] // columns
    let table: [StoredConfigCase<'_>; 4] = [
        (2,  "t", &[("message.format.version", "3.0"), ("segment.bytes", "14"), ("remote.storage.enable", "true")], "retention.ms", "5"),
        (4,  "",  &[("num.partitions", "3"), ("log.retention.ms", "soon")],   "message.max.bytes", "5000"),
        (4,  "1", &[("num.partitions", "3"), ("log.retention.ms", "soon")],   "message.max.bytes", "5000"),
        (32, "g", &[("consumer.colour", "red"), ("share.isolation.level", "x")], "consumer.session.timeout.ms", "50000"),
    ];
    for (kind, name, stored, key, value) in table {
        let record = |(key, value): &(&str, &str)| {
            MetadataRecord::Config(ConfigRecord {
                resource_type: kind,
                resource_name: name.into(),
                name: (*key).into(),
                value: Some((*value).into()),
                ..Default::default()
            })
        };
        fixture.replay(&stored.iter().map(record).collect::<Vec<_>>());
        assert_eq!(
            fixture.alter_config(kind, name, key, 0, value),
            (0, String::new()),
            "{name} {key}"
        );
        // Setting such a value again does validate it.
        let (key, value) = stored[1];
        assert_ne!(fixture.alter_config(kind, name, key, 0, value).0, 0, "{name} {key}");
    }
}

#[test]
fn the_offsets_topic_is_created_with_its_own_settings() {
    let mut fixture = bootstrapped_fixture();
    let config = BrokerConfig::default();
    let topics = [CONSUMER_OFFSETS, "t"].map(|name| NewTopic {
        replication_factor: 1,
        ..NewTopic::for_auto_creation(name, &config)
    });
    let created =
        fixture.submit(CreateTopicsParams { topics: topics.to_vec(), ..Default::default() });
    assert!(created.iter().all(|created| created.result.is_ok()), "{created:?}");
    let topic = fixture.image().topic(CONSUMER_OFFSETS).unwrap();
    assert_eq!((topic.partition_count(), topic.is_internal()), (50, true));
    let overrides = fixture.image().topic_configs(CONSUMER_OFFSETS).unwrap();
    let overrides: Vec<_> = overrides.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let expected =
        ["cleanup.policy=compact", "compression.type=producer", "segment.bytes=104857600"];
    assert_eq!(overrides, expected);
    assert_eq!(fixture.image().topic("t").unwrap().partition_count(), 1);
}

const CONSUMER_OFFSETS: &str = "__consumer_offsets";

#[test]
fn a_brokers_settings_are_checked_against_its_own_configuration_only() {
    let mut fixture = bootstrapped_fixture();
    fixture.submit(registration(7, 1)).unwrap();
    let edits = |name: &str, key: &str, value: &str| ConfigEdits {
        kind: 4,
        name: name.into(),
        edits: vec![ConfigEdit { key: key.into(), operation: 0, value: Some(value.into()) }],
    };
    let own = fixture.node_id().to_string();
    let controller = Recipient::Controller(BrokerId(fixture.node_id()));
    let cordon = |name: &str| edits(name, "cordoned.log.dirs", "/only/on/7");
    #[rustfmt::skip] // columns
    let table = [
        (controller,           cordon("7"),                           40),
        (Recipient::Forwarded, cordon("7"),                           0),
        (Recipient::Forwarded, cordon("8"),                           102),
        (Recipient::Forwarded, edits("7", "log.retention.ms", "abc"), 42),
        (controller,           edits("7", "log.retention.ms", "1"),   0),
    ];
    for (recipient, edits, code) in table {
        let case = format!("{recipient:?} {edits:?}");
        let request = AlterConfigsParams {
            recipient,
            resources: vec![edits],
            replaces_all: false,
            validate_only: false,
        };
        assert_eq!(code_and_message(&fixture.submit(request)[0].result).0, code, "{case}");
    }
    let on_broker = |edits: ConfigEdits| {
        code_and_message(&edits.check_on_broker(false, fixture.image(), &BrokerConfig::default())).0
    };
    assert_eq!(on_broker(cordon(&own)), 42, "this broker has no such directory");
    assert_eq!(on_broker(edits("7", "log.retention.ms", "1")), 42, "another broker");
    assert_eq!(on_broker(edits(&own, "log.retention.ms", "1")), 0);
}

#[test]
fn a_request_straight_to_a_controller_cannot_weaken_another_brokers_listener() {
    const MODULE: &str = "listener.name.app.plain.sasl.jaas.config";
    const LISTENERS: &str = "PLAINTEXT://:9092,APP://:9094";
    let mut fixture = bootstrapped_fixture();
    fixture.submit(registration(7, 1)).unwrap();
    let direct = Recipient::Controller(BrokerId(fixture.node_id()));
    let mut replace = |recipient, configs: &[(&str, &str)]| {
        let edits = configs.iter().map(|(key, value)| ConfigEdit {
            key: (*key).into(),
            operation: 0,
            value: Some((*value).into()),
        });
        let resources = vec![ConfigEdits { kind: 4, name: "7".into(), edits: edits.collect() }];
        let request =
            AlterConfigsParams { recipient, resources, replaces_all: true, validate_only: false };
        code_and_message(&fixture.submit(request)[0].result)
    };
    assert_eq!(replace(direct, &[("listeners", LISTENERS), (MODULE, "a")]).0, 0);
    let (code, message) = replace(direct, &[("listeners", LISTENERS)]);
    assert!(code == 42 && message.contains(MODULE), "{code} {message}");
    assert_eq!(replace(direct, &[("listeners", LISTENERS), (MODULE, "b")]).0, 42);
    // The broker has found that the listener is not open.
    assert_eq!(replace(Recipient::Forwarded, &[("listeners", LISTENERS), (MODULE, "b")]).0, 0);
    assert_eq!(replace(direct, &[]).0, 0, "the listener goes with its settings");
}
