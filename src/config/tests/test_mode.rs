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
