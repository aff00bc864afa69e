//! Tests of the settings of `--test`.

use super::startup::{environment, file};
use crate::*;

#[test]
fn waits_are_shortened_unless_a_setting_says_otherwise() {
    #[rustfmt::skip]
    let table = [
        // settings                                                       delay  heartbeat
        ("ottla.test=false",                                              3000,  5000),
        ("ottla.test=true",                                               0,     100),
        ("ottla.test=true;group.initial.rebalance.delay.ms=7",            7,     100),
        ("ottla.test=true;group.consumer.heartbeat.interval.ms=2000",     0,     2000),
        ("ottla.test=true;group.consumer.min.heartbeat.interval.ms=4000", 0,     5000),
    ];
    for (settings, delay, heartbeat) in table {
        let BrokerConfig { group, .. } = load(&file(settings)).unwrap().0;
        let waits = (group.initial_rebalance_delay_ms, group.consumer_heartbeat_interval_ms);
        assert_eq!(waits, (delay, heartbeat), "{settings}");
    }
}

#[test]
fn internal_topics_are_small_unless_a_setting_says_otherwise() {
    for (settings, partitions) in [
        ("ottla.test=false", 50),
        ("ottla.test=true", 5),
        ("ottla.test=true;offsets.topic.num.partitions=50", 50),
    ] {
        let BrokerConfig { group, .. } = load(&file(settings)).unwrap().0;
        assert_eq!(group.offsets_topic_num_partitions, partitions, "{settings}");
    }
}

#[test]
fn the_variable_may_be_a_word_or_a_digit() {
    for (value, expected) in [("true", true), ("1", true), ("0", false), ("", false)] {
        let (config, _) = load(&environment(&[("OTTLA_TEST", value)])).unwrap();
        assert_eq!(config.ottla.test, expected, "{value}");
    }
}

#[test]
fn what_cannot_take_effect_is_refused() {
    let voters = "controller.quorum.voters=1@a:1,2@b:1,3@c:1";
    for (settings, cause) in [
        ("ottla.test.seed=records.jsonl", "is for tests only"),
        (&format!("ottla.test=true;{voters}"), "controls one process"),
    ] {
        let error = load(&file(settings)).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[test]
fn kafka_3_takes_late_timestamps_small_segments_and_its_own_keys() {
    for (release, is_taken) in [("3.9", true), ("4.0", false)] {
        let settings = format!("ottla.test=true;ottla.test.as.kafka={release}");
        let config = load(&file(&settings)).unwrap().0;
        assert_eq!(config.ottla.removed_api_versions, is_taken);
        assert_eq!(config.topic_defaults.timestamp_after_max_ms() == i64::MAX, is_taken);
        for setting in [("segment.bytes", "14"), ("message.format.version", "2.8")] {
            assert_eq!(config.topic_defaults.with_overrides([setting]).is_ok(), is_taken);
        }
        assert_eq!(load(&file(&format!("{settings};log.segment.bytes=100"))).is_ok(), is_taken);
    }
}

#[test]
fn given_settings_win_over_those_of_kafka_3() {
    let settings = "ottla.test=true;ottla.test.as.kafka=3.6;ottla.removed.api.versions=false;\
        log.message.timestamp.after.max.ms=5;log.message.timestamp.difference.max.ms=7";
    let BrokerConfig { ottla, topic_defaults: topic, .. } = load(&file(settings)).unwrap().0;
    assert!(!ottla.removed_api_versions);
    assert_eq!((topic.timestamp_after_max_ms(), topic.timestamp_before_max_ms()), (5, 7));
}

#[test]
fn a_fork_keeps_its_parents_settings_but_for_ports_and_identity() {
    let parent = file(
        "ottla.test=true;num.partitions=7;ottla.test.seed=orders.jsonl;metadata.log.dir=/m;\
         listeners=PLAINTEXT://[::1]:9092,CONTROLLER://localhost:9093;ottla.registry.port=-1;\
         advertised.listeners=PLAINTEXT://kafka:9092;controller.quorum.voters=1@localhost:9093",
    );
    let BrokerConfig { listeners, ottla, node, topics, .. } =
        load(&StartupSources { is_fork: true, ..parent }).unwrap().0;
    let endpoints = [&listeners.client[0], &listeners.controller[0], &listeners.advertised[0]];
    assert_eq!(endpoints.map(|it| it.port), [0; 3]);
    assert_eq!((ottla.http_port, ottla.registry_port, topics.num_partitions), (0, -1, 7));
    assert_eq!((ottla.test_seed, node.metadata_log_dir), (None, None));
}

#[test]
fn a_containers_variable_among_the_settings_is_named_with_its_key() {
    let (_, warnings) = load(&file("KAFKA_NUM_PARTITIONS=3")).unwrap();
    assert_eq!(warnings.unknown, [("KAFKA_NUM_PARTITIONS".to_owned(), Some("num.partitions"))]);
}

#[test]
fn a_broker_is_throwaway_under_test_or_on_the_mark_of_a_testcontainers_module() {
    let script = "/tmp/testcontainers_start.sh";
    let (test, image) = (("OTTLA_TEST", "1"), ("OTTLA_IMAGE", "1"));
    #[rustfmt::skip]
    let table = [
        (test,                script,      Some(ThrowawayReason::Test)),
        (image,               script,      Some(ThrowawayReason::Testcontainers { script })),
        (image,               "/start.sh", None),
        (("OTTLA_TEST", "0"), script,      None),
    ];
    for (variable, path, reason) in table {
        let files = ottla_base::env::Files::with_contents(&[(path, "")]);
        let config = load(&StartupSources { files, ..environment(&[variable]) }).unwrap().0;
        assert_eq!(config.throwaway(), reason, "{variable:?} {path}");
        assert_eq!(config.ottla.registry_delete_topic_enable, reason.is_some());
    }
}
