//! Tests that topic, group and dynamic broker values are validated with Kafka's rules and messages.

use crate::*;

const OK: &str = "ok";

type Pairs<'a> = &'a [(&'a str, &'a str)];

fn message(result: Result<(), ConfigError>) -> String {
    result.map_or_else(|error| error.to_string(), |()| OK.to_owned())
}

#[test]
fn topic_value_validation_matches_kafka() {
    let throttled = "leader.replication.throttled.replicas must be the literal '*' or a list of \
                     replicas in the following format: \
                     [partitionId]:[brokerId],[partitionId]:[brokerId],...";
    #[rustfmt::skip]
    let table = [
        // key                       value          reason, or `=` and the full message
        ("foo.bar",                  "1",           "=Unknown topic config name: foo.bar"),
        ("message.format.version",   "3.0",         "=Unknown topic config name: message.format.version"),
        ("cleanup.policy",           "zip",         "String must be one of: compact, delete"),
        ("cleanup.policy",           "delete,",     "=Configuration 'cleanup.policy' values must not be empty."),
        ("cleanup.policy",           "delete,delete", OK),
        ("cleanup.policy",           "",            OK),
        ("cleanup.policy",           " compact , delete ", OK),
        ("retention.ms",             "abc",         "Not a number of type LONG"),
        ("retention.ms",             "",            "Not a number of type LONG"),
        ("retention.ms",             " 5 ",         OK),
        ("retention.ms",             "-2",          "Value must be at least -1"),
        ("retention.ms",             "99999999999999999999", "Not a number of type LONG"),
        ("segment.bytes",            "14",          "Value must be at least 1048576"),
        ("segment.bytes",            "99999999999", "Not a number of type INT"),
        ("internal.segment.bytes",   "1000",        OK),
        ("preallocate",              "yes",         "Expected value to be either true or false"),
        ("preallocate",              "TRUE",        OK),
        ("min.cleanable.dirty.ratio", "2.0",        "Value must be no more than 1"),
        ("min.cleanable.dirty.ratio", "-1.0",       "Value must be at least 0"),
        ("min.cleanable.dirty.ratio", "x",          "Not a number of type DOUBLE"),
        ("compression.type",         "zip",         "String must be one of: uncompressed, zstd, lz4, snappy, gzip, producer"),
        ("compression.type",         "",            "String must be one of: uncompressed, zstd, lz4, snappy, gzip, producer"),
        ("compression.gzip.level",   "0",           "Value must be between 1 and 9 or equal to -1"),
        ("compression.gzip.level",   "-1",          OK),
        ("compression.lz4.level",    "18",          "Value must be no more than 17"),
        ("compression.zstd.level",   "23",          "Value must be no more than 22"),
        ("message.timestamp.type",   "x",           "String must be one of: CreateTime, LogAppendTime"),
        ("leader.replication.throttled.replicas", "*", OK),
        ("leader.replication.throttled.replicas", "",  OK),
        ("leader.replication.throttled.replicas", "1:1,1:1", OK),
        ("min.insync.replicas",      "0",           "Value must be at least 1"),
        ("max.message.bytes",        "-1",          "Value must be at least 0"),
        ("max.decompressed.message.bytes", "2147483640", "Value must be no more than 2147483639"),
        ("remote.copy.lag.ms",       "-2",          "Value must be at least -1"),
        ("flush.messages",           "0",           "Value must be at least 1"),
    ];
    for (name, value, reason) in table {
        let expected = match reason.strip_prefix('=') {
            Some(whole) => whole.to_owned(),
            None if reason == OK => OK.to_owned(),
            None => format!("Invalid value {value} for configuration {name}: {reason}"),
        };
        assert_eq!(message(topic::validate(name, value)), expected, "{name}={value}");
    }
    let name = "leader.replication.throttled.replicas";
    let expected = format!("Invalid value [1:2, *] for configuration {name}: {throttled}");
    assert_eq!(message(topic::validate(name, "1:2,*")), expected);
}

#[test]
fn conflicting_topic_values_are_rejected() {
    #[rustfmt::skip]
    let table: [(Pairs, &str); 3] = [
        (&[("min.compaction.lag.ms", "10"), ("max.compaction.lag.ms", "5")],
         "conflict topic config setting min.compaction.lag.ms (10) > max.compaction.lag.ms (5)"),
        (&[("remote.storage.enable", "true")],
         "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with \
          remote log storage."),
        (&[("retention.bytes", "10"), ("local.retention.bytes", "100")], OK),
    ];
    for (values, expected) in table {
        let result = TopicConfig::default().with_overrides(values.iter().copied());
        assert_eq!(message(result.map(|_| ())), expected, "{values:?}");
    }
}

#[test]
fn dynamic_broker_value_validation_matches_kafka() {
    use DynamicScope::{Broker, Cluster};
    let security = "These security configs can be dynamically updated only per-listener using \
                    the listener prefix: [ssl.keystore.type]";
    let per_broker = |name: &str| {
        format!(
            "Cannot update these configs at default cluster level, broker id must be specified: \
             [{name}]"
        )
    };
    let prefixed = "listener.name.plaintext.ssl.keystore.type";
    #[rustfmt::skip]
    let table: [(DynamicScope, Pairs, &str); 21] = [
        (Broker,  &[("num.io.threads", "abc")],  "Invalid value abc for configuration num.io.threads: Not a number of type INT"),
        (Broker,  &[("num.io.threads", "10")],   OK),
        (Broker,  &[("num.partitions", "10")],   "Cannot update these configs dynamically: [num.partitions]"),
        (Cluster, &[("num.partitions", "10")],   "Cannot update these configs dynamically: [num.partitions]"),
        (Broker,  &[("node.id", "2"), ("num.partitions", "3")], "Cannot update these configs dynamically: [node.id, num.partitions]"),
        (Cluster, &[("foo.bar", "10")],          OK),
        (Cluster, &[("ssl.keystore.type", "x")], security),
        (Broker,  &[("ssl.keystore.type", "x")], security),
        (Cluster, &[(prefixed, "x")],            &per_broker(prefixed)),
        (Broker,  &[(prefixed, "x")],            OK),
        (Cluster, &[("listeners", "PLAINTEXT://localhost:1")], &per_broker("listeners")),
        (Broker,  &[("message.max.bytes", "-1")], "Invalid value -1 for configuration message.max.bytes: Value must be at least 0"),
        (Cluster, &[("log.retention.ms", "0")],  "requirement failed: log.retention.ms must be unlimited (-1) or, greater than or equal to 1"),
        (Cluster, &[("log.retention.ms", "-5")], OK),
        (Cluster, &[("log.roll.ms", "0")],       "requirement failed: log.roll.ms must be greater than or equal to 1"),
        (Cluster, &[("log.cleanup.policy", "")], OK),
        (Cluster, &[("log.cleaner.threads", "2")], OK),
        (Cluster, &[("log.cleaner.threads", "3")], "Invalid value org.apache.kafka.common.config.ConfigException: Log cleaner threads cannot be increased to more than double the current value 1 for configuration Invalid dynamic configuration"),
        (Cluster, &[("log.cleaner.threads", "0")], "/ by zero"),
        (Cluster, &[("log.cleaner.dedupe.buffer.size", "1048576")], "requirement failed: log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread."),
        // Kafka accepts this value, but then rejects every change to any topic.
        (Cluster, &[("log.flush.interval.ms", "-4")], "requirement failed: log.flush.interval.ms must be greater than or equal to 0"),
    ];
    for (scope, values, expected) in table {
        let map = values.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned())).collect();
        let result = BrokerConfig::default().check_dynamic(scope, &map);
        assert_eq!(message(result), expected, "{scope:?} {values:?}");
    }
}

#[test]
fn precedence_is_per_broker_then_cluster_then_static() {
    let statics = |text: &str| {
        let file = Some(("p".to_owned(), text.into()));
        load(&StartupSources { file, ..StartupSources::default() }).unwrap().0
    };
    let values = |value: Option<&str>| -> ConfigMap {
        value.map(|value| ("message.max.bytes".to_owned(), value.to_owned())).into_iter().collect()
    };
    #[rustfmt::skip]
    let table = [
        // file                    cluster      per broker   expected
        ("",                       None,        None,        1_048_588),
        ("message.max.bytes=1",    None,        None,        1),
        ("message.max.bytes=1",    Some("2"),   None,        2),
        ("message.max.bytes=1",    Some("2"),   Some("3"),   3),
        ("message.max.bytes=1",    None,        Some("3"),   3),
        ("message.max.bytes=1",    Some("2"),   Some("bad"), 2),
    ];
    for (file, cluster, per_broker, expected) in table {
        let (config, rejected) = statics(file).with_dynamic(&values(cluster), &values(per_broker));
        let actual = config.topic_defaults.max_message_bytes;
        assert_eq!(actual, expected, "{file} {cluster:?} {per_broker:?}");
        assert_eq!(rejected.len(), usize::from(per_broker == Some("bad")));
    }
}

#[test]
fn group_value_validation_matches_kafka() {
    let offset = "Invalid value x for configuration share.auto.offset.reset: Invalid value `x` for \
                  configuration share.auto.offset.reset. The value must be either 'earliest', \
                  'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'.";
    #[rustfmt::skip]
    let table: &[(Pairs<'_>, &str)] = &[
        (&[],                                                 OK),
        (&[("foo", "1")],                                     "Unknown group config name: foo"),
        (&[("consumer.session.timeout.ms", "abc")],           "Invalid value abc for configuration consumer.session.timeout.ms: Not a number of type INT"),
        (&[("consumer.session.timeout.ms", "0")],             "Invalid value 0 for configuration consumer.session.timeout.ms: Value must be at least 1"),
        (&[("consumer.session.timeout.ms", "44999")],         "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive."),
        (&[("consumer.session.timeout.ms", "60001")],         "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive."),
        (&[("consumer.session.timeout.ms", " 60000 ")],       OK),
        (&[("consumer.heartbeat.interval.ms", "4999")],       "consumer.heartbeat.interval.ms must be in the range 5000 to 15000 inclusive."),
        (&[("consumer.assignment.interval.ms", "-1")],        "Invalid value -1 for configuration consumer.assignment.interval.ms: Value must be at least 0"),
        (&[("consumer.assignment.interval.ms", "15001")],     "consumer.assignment.interval.ms must be in the range 0 to 15000 inclusive."),
        (&[("consumer.session.timeout.ms", "1"), ("consumer.heartbeat.interval.ms", "1")], "consumer.heartbeat.interval.ms must be in the range 5000 to 15000 inclusive."),
        (&[("share.session.timeout.ms", "x"), ("consumer.session.timeout.ms", "1")], "Invalid value x for configuration share.session.timeout.ms: Not a number of type INT"),
        (&[("consumer.assignor.offload.enable", "yes")],      "Invalid value yes for configuration consumer.assignor.offload.enable: Expected value to be either true or false"),
        (&[("share.record.lock.duration.ms", "14999")],       "share.record.lock.duration.ms must be in the range 15000 to 60000 inclusive."),
        (&[("share.delivery.count.limit", "11")],             "share.delivery.count.limit must be in the range 2 to 10 inclusive."),
        (&[("share.partition.max.record.locks", "4001")],     "share.partition.max.record.locks must be in the range 100 to 4000 inclusive."),
        (&[("share.auto.offset.reset", "x")],                 offset),
        (&[("share.auto.offset.reset", "by_duration:PT1H")],  OK),
        (&[("share.isolation.level", "x")],                   "Invalid value x for configuration share.isolation.level: String must be one of: read_committed, read_uncommitted"),
        (&[("streams.num.standby.replicas", "3")],            "streams.num.standby.replicas must be less than or equal to 2"),
        (&[("streams.task.offset.interval.ms", "14999")],     "streams.task.offset.interval.ms must be greater than or equal to 15000"),
        (&[("streams.num.warmup.replicas", "21")],            "streams.num.warmup.replicas must be less than or equal to 20"),
        (&[("streams.rack.aware.assignment.tags", "a, a")],   "streams.rack.aware.assignment.tags must not contain duplicate tag keys."),
        (&[("streams.rack.aware.assignment.tags", "a,,b")],   "Configuration 'streams.rack.aware.assignment.tags' values must not be empty."),
        (&[("streams.rack.aware.assignment.tags", "")],       OK),
        (&[("streams.assignor.name", "x")],                   "streams.assignor.name 'x' is not a registered task assignor. Registered assignors are: [sticky]."),
        (&[("streams.assignor.name", "sticky")],              OK),
        (&[("errors.deadletterqueue.topic.name", "__x")],     "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'"),
        (&[("errors.deadletterqueue.topic.name", "dlq")],     OK),
    ];
    for (pairs, expected) in table {
        let values = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let actual = BrokerConfig::default().check_group(&values.collect());
        assert_eq!(message(actual), *expected, "{pairs:?}");
    }
}

#[test]
fn group_session_timeout_must_exceed_the_heartbeat_interval() {
    // The rule can only be violated if the broker's bounds for the two keys overlap.
    let mut statics = StaticConfig::default();
    let suffixes = ["session.timeout.ms", "heartbeat.interval.ms"];
    for (name, value) in [("min.session.timeout.ms", "6000"), ("session.timeout.ms", "7000")] {
        for group_type in ["consumer", "share", "streams"] {
            statics.set(format!("group.{group_type}.{name}"), value, ConfigOrigin::OttlaDefault);
        }
    }
    statics.apply_ottla_defaults();
    let config = BrokerConfig::from_statics(statics).unwrap();
    for group_type in ["consumer", "share", "streams"] {
        let [session, heartbeat] = suffixes.map(|name| format!("{group_type}.{name}"));
        let rejected = format!("{session} must be greater than {heartbeat}");
        #[rustfmt::skip]
        let table: [(&[(&str, &str)], &str); 5] = [
            (&[(&session, "6000")],                        OK),
            (&[(&heartbeat, "6999")],                      OK),
            (&[(&heartbeat, "7000")],                      &rejected),
            (&[(&session, "8000"), (&heartbeat, "7000")],  OK),
            (&[(&session, "8000"), (&heartbeat, "8000")],  &rejected),
        ];
        for (pairs, expected) in table {
            let values = pairs.iter().map(|(name, value)| ((*name).into(), (*value).into()));
            assert_eq!(message(config.check_group(&values.collect())), expected, "{pairs:?}");
        }
    }
}

#[test]
fn broker_group_settings_must_be_consistent() {
    #[rustfmt::skip]
    let table = [
        ("group.consumer.session.timeout.ms",         "40000", "group.consumer.session.timeout.ms must be greater than or equal to group.consumer.min.session.timeout.ms"),
        ("group.consumer.session.timeout.ms",         "60001", "group.consumer.session.timeout.ms must be less than or equal to group.consumer.max.session.timeout.ms"),
        ("group.consumer.max.heartbeat.interval.ms",  "4000",  "group.consumer.max.heartbeat.interval.ms must be greater than or equal to group.consumer.min.heartbeat.interval.ms"),
        ("group.consumer.assignment.interval.ms",     "15001", "group.consumer.assignment.interval.ms must be less than or equal to group.consumer.max.assignment.interval.ms"),
        ("group.share.max.share.sessions",            "100",   "group.share.max.share.sessions must be greater than or equal to group.share.max.size"),
        ("group.streams.num.standby.replicas",        "3",     "group.streams.num.standby.replicas must be less than or equal to group.streams.max.standby.replicas"),
        ("group.consumer.migration.policy",           "Disabled", OK),
        ("group.consumer.session.timeout.ms",         "60000", OK),
    ];
    for (name, value, expected) in table {
        let mut statics = StaticConfig::default();
        statics.set(name, value, ConfigOrigin::OttlaDefault);
        statics.apply_ottla_defaults();
        assert_eq!(
            message(BrokerConfig::from_statics(statics).map(drop)),
            expected,
            "{name}={value}"
        );
    }
}

#[test]
fn invalid_stored_broker_value_does_not_affect_the_others() {
    let values = |pairs: Pairs| -> ConfigMap {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    };
    let max_bytes = ("message.max.bytes", "5");
    let retention = ("log.retention.ms", "-1");
    // The first value is valid only together with the second. The third is never valid.
    let cleaner = [
        ("log.cleaner.dedupe.buffer.size", "2000000"),
        ("log.cleaner.threads", "1"),
        ("log.flush.interval.ms", "-4"),
    ];
    #[rustfmt::skip]
    let table: &[(Pairs, Pairs, &[&str], bool)] = &[
        // cluster               per broker                         ignored                            retains all
        (&[max_bytes, retention],      &[],                               &[],                               false),
        (&[max_bytes, retention],      &cleaner[..2],                     &[],                               false),
        (&[max_bytes, retention],      &cleaner[..1],                     &["log.cleaner.dedupe.buffer.size"], false),
        (&[max_bytes, retention],      &cleaner,                          &["log.flush.interval.ms"],        false),
        (&[max_bytes, retention],      &[("num.partitions", "3")],        &["num.partitions"],               false),
        (&[max_bytes, retention],      &[("log.retention.ms", "soon")],   &["log.retention.ms"],             true),
        (&[max_bytes, ("log.retention.ms", "soon")], &[retention],        &["log.retention.ms"],             false),
        (&[max_bytes, retention, ("log.cleanup.policy", "zip")], &[],     &["log.cleanup.policy"],           true),
    ];
    let mut statics = StaticConfig::default();
    statics.set("log.cleaner.threads", "4", ConfigOrigin::OttlaDefault);
    statics.apply_ottla_defaults();
    let static_config = BrokerConfig::from_statics(statics).unwrap();
    for (cluster, per_broker, expected, retains_all) in table {
        let (config, ignored) = static_config.with_dynamic(&values(cluster), &values(per_broker));
        let names: Vec<_> = ignored.iter().map(|ignored| ignored.name.as_str()).collect();
        assert_eq!(names, *expected, "{cluster:?} {per_broker:?}");
        assert_eq!(config.topic_defaults.max_message_bytes, 5, "{per_broker:?}");
        assert_eq!(
            config.topic_defaults.retains_all_records(),
            *retains_all,
            "{cluster:?} {per_broker:?}"
        );
    }
}

#[test]
fn lists_and_doubles_are_read_as_in_java() {
    for (name, input, expected) in [
        ("cleanup.policy", "delete, compact,delete", "delete,compact"),
        ("leader.replication.throttled.replicas", "0:1,,0:1,", "0:1,,0:1,"),
        ("leader.replication.throttled.replicas", "*,", "*,"),
        ("min.cleanable.dirty.ratio", "0.5d", "0.5"),
        ("min.cleanable.dirty.ratio", ".25F", "0.25"),
    ] {
        assert_eq!(topic::key(name).unwrap().parse(input).unwrap().render(), expected);
    }
}

#[test]
fn running_broker_rejects_the_same_changes_as_kafka() {
    use DynamicScope::{Broker, Cluster};
    let (config, _) = load(&super::startup::file(
        "listeners=PLAINTEXT://:1,CONTROLLER://:2;log.retention.bytes=5",
    ))
    .unwrap();
    for (scope, name, value, reason) in [
        (Broker, "listeners", "PLAINTEXT://:1", Some("controller.listener.names must")),
        (Broker, "log.cleanup.policy", "delete,delete", Some("must not be duplicated")),
        (Broker, "principal.builder.class", "com.example.Own", Some("no Java classes")),
        (Broker, "remote.log.reader.threads", "21", Some("greater than double")),
        (Broker, "log.local.retention.ms", "-1", Some("must not be -1")),
        (Broker, "log.local.retention.bytes", "6", Some("must not be more than")),
        (Broker, "log.local.retention.bytes", "5", None),
        (Broker, "log.remote.copy.lag.bytes", "6", Some("(effective value: 5)")),
        (Broker, "ssl.cipher.suites", "x", Some("Cannot update these configs dynamically")),
        (Broker, "listener.name.a.connections.max.reauth.ms", "1", None),
        (Cluster, "listener.name.a.plain.sasl.jaas.config", "x", Some("broker id must")),
    ] {
        let actual = message(config.check_dynamic(scope, &[(name.into(), value.into())].into()));
        assert!(reason.map_or(actual == OK, |part| actual.contains(part)), "{name}: {actual}");
    }
}

#[test]
fn stored_connection_limit_of_zero_is_ignored() {
    let default = BrokerConfig::default();
    for prefix in ["", "listener.name.plaintext."] {
        for key in ["max.connections", "max.connection.creation.rate"] {
            let stored = ConfigMap::from([(format!("{prefix}{key}"), "0".to_owned())]);
            let (config, ignored) = default.with_dynamic(&stored, &stored);
            assert!(config.listener_limits().eq(default.listener_limits()), "{stored:?}");
            assert_eq!(ignored.len(), 2);
        }
    }
}

#[test]
fn a_static_value_that_a_different_stored_one_overrides_is_named_without_secrets() {
    const PASSWORD: &str = "listener.name.plaintext.ssl.key.password";
    let text = format!(
        "min.insync.replicas=2\nlog.retention.hours=1\nlog.cleaner.threads=02\n{PASSWORD}=old-secret"
    );
    let file = Some(("server.properties".to_owned(), text.into()));
    let (config, _) = load(&StartupSources { file, ..StartupSources::default() }).unwrap();
    let map = |values: &[(&str, &str)]| -> ConfigMap {
        values.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
    };
    let cluster =
        map(&[("min.insync.replicas", "1"), ("log.cleaner.threads", "2"), ("log.roll.ms", "9")]);
    let own = map(&[("log.retention.ms", "5"), (PASSWORD, "new-secret")]);
    let (config, _) = config.with_dynamic(&cluster, &own);
    let sentences = config.describe_overridden(None);
    assert_eq!(config.describe_overridden(Some("min.insync.replicas")), sentences[..2]);
    let expected = |setting: &str, stored: &str, entity: &str| {
        format!(
            "{setting} has no effect, because the cluster stores `{stored}`; change that with \
             `kafka-configs --entity-type brokers {entity} --alter`"
        )
    };
    #[rustfmt::skip]
    assert_eq!(sentences, [
        expected(&format!("`{PASSWORD}`"), &format!("{PASSWORD}=[hidden]"), "--entity-name 1"),
        expected("`log.retention.hours` (server.properties, line 2)", "log.retention.ms=5", "--entity-name 1"),
        expected("`min.insync.replicas` (server.properties, line 1)", "min.insync.replicas=1", "--entity-default"),
    ]);
}
