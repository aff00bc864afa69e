//! Tests of the settings of a node among several.

use super::startup::file;
use crate::*;

const VOTERS: &str = "controller.quorum.voters=1@a:1,2@b:2,3@c:3";

fn load_text(text: &str) -> Result<(BrokerConfig, ConfigWarnings), ConfigError> {
    let text = text
        .replace("VOTERS", VOTERS)
        .replace("SERVERS", "controller.quorum.bootstrap.servers")
        .replace("BROKER", "process.roles=broker;node.id=4")
        .replace("ALONE", "process.roles=controller");
    load(&file(&text))
}

pub(super) fn format_listeners(config: &BrokerConfig) -> String {
    let all = config.listeners.client.iter().chain(&config.listeners.controller);
    all.map(ToString::to_string).collect::<Vec<_>>().join(",")
}

#[test]
fn the_default_listeners_follow_the_roles() {
    #[rustfmt::skip]
    let table = [
        ("controller.quorum.voters=1@a:1",    "PLAINTEXT://localhost:9092"),
        ("VOTERS;node.id=2",                  "PLAINTEXT://localhost:9092,CONTROLLER://b:2"),
        ("VOTERS;BROKER",                     "PLAINTEXT://localhost:9092"),
        ("SERVERS=a:1;BROKER",                "PLAINTEXT://localhost:9092"),
        ("VOTERS;ALONE",                      "CONTROLLER://a:1"),
        ("ALONE",                             "CONTROLLER://localhost:9093"),
        ("ALONE;controller.listener.names=Q", "Q://localhost:9093"),
    ];
    for (text, expected) in table {
        let (config, warnings) = load_text(text).unwrap();
        assert_eq!(format_listeners(&config), expected, "{text}");
        assert_eq!(warnings, ConfigWarnings::default(), "{text}");
    }
}

#[test]
fn each_role_has_kafkas_rules() {
    #[rustfmt::skip]
    let table = [
        ("BROKER",                                               "either controller.quorum.bootstrap.servers must contain"),
        ("VOTERS;process.roles=broker",                          "just the 'broker' role, the node id 1 must not be included in the set of voters controller.quorum.voters=Set(1, 2, 3)"),
        ("VOTERS;BROKER;listeners=PLAINTEXT://:1,CONTROLLER://:2", "must not contain a value appearing in the 'listeners'"),
        ("VOTERS;BROKER;controller.quorum.auto.join.enable=true", "is only supported when process.roles contains the 'controller' role"),
        ("VOTERS;BROKER;listener.security.protocol.map=PLAINTEXT:PLAINTEXT", "Controller listener with name CONTROLLER defined in controller.listener.names not found"),
        ("VOTERS;ALONE;node.id=4",                               "the 'controller' role, the node id 4 must be included"),
        ("VOTERS;ALONE;listeners=PLAINTEXT://:1,CONTROLLER://:2", "must only contain KRaft controller listeners"),
        ("VOTERS;ALONE;inter.broker.listener.name=CONTROLLER",   "must not contain an explicitly set inter.broker.listener.name"),
        ("VOTERS;listeners=PLAINTEXT://:1",                      "must contain at least one value appearing in the 'listeners'"),
        ("SERVERS=a:1,b:2",                                      "must contain at least one value appearing in the 'listeners'"),
        ("VOTERS;controller.listener.names=CONTROLLER,OTHER",    "must only contain values appearing in the 'listeners'"),
        ("VOTERS;ALONE;advertised.listeners=CONTROLLER://0.0.0.0:1", "cannot use the nonroutable meta-address 0.0.0.0"),
        ("BROKER;SERVERS=a",                                     "Failed to parse host name from a for"),
        ("BROKER;controller.quorum.voters=a:1",                  "Invalid configuration value for controller.quorum.voters"),
        ("BROKER;controller.quorum.voters=x@a:1",                "Failed to parse voter ID as an integer from x"),
        ("BROKER;controller.quorum.voters=1@a b:1",              "Failed to parse host name from entry 1@a b:1"),
        ("BROKER;controller.quorum.voters=1@0.0.0.0:1",          "Host string (0.0.0.0) is not routeable"),
        ("BROKER;controller.quorum.voters=1@a:0",                "has the port 0 for voter 1"),
        ("controller.quorum.voters=1@a:1 2@b:2",                 "has several voters in the entry `1@a:1 2@b:2`"),
        ("controller.quorum.voters=1@a:1,1@b:1",                 "has the id 1 twice"),
        ("controller.quorum.voters=1@a:1,2@a:1",                 "has the address a:1 twice"),
    ];
    for (text, expected) in table {
        let error = load_text(text).expect_err(text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn addresses_of_controllers_are_ready_for_a_connection() {
    let text = "BROKER;controller.quorum.voters=1@CONTROLLER://a:1, 2@::1:2;SERVERS=Q://[::1]:1";
    let node = load_text(text).unwrap().0.node;
    let voter = |id, address: &str| Voter { id, address: address.to_owned() };
    assert_eq!(node.voters(), [voter(1, "a:1"), voter(2, "[::1]:2")]);
    assert_eq!(node.controller_quorum_bootstrap_servers, ["[::1]:1"]);
}

#[test]
fn a_voter_that_listens_everywhere_advertises_its_address_among_the_voters() {
    #[rustfmt::skip]
    let table = [
        ("VOTERS;ALONE;listeners=CONTROLLER://:9",                                       "a:1"),
        ("VOTERS;ALONE;listeners=CONTROLLER://0.0.0.0:9",                                "a:1"),
        ("VOTERS;ALONE;listeners=CONTROLLER://h:9",                                      "h:9"),
        ("VOTERS;ALONE;listeners=CONTROLLER://:9;advertised.listeners=CONTROLLER://x:8", "x:8"),
        ("SERVERS=a:1;ALONE;listeners=CONTROLLER://0.0.0.0:9",                           "machine:9"),
        ("controller.quorum.voters=1@a:1;listeners=PLAINTEXT://:8,CONTROLLER://:9",      "machine:9"),
    ];
    for (text, expected) in table {
        let listeners = load_text(text).unwrap().0.listeners;
        let (host, port) = listeners.advertised_for("CONTROLLER", 9, "machine").unwrap();
        assert_eq!(format!("{host}:{port}"), expected, "{text}");
    }
}

#[test]
fn a_single_node_may_name_any_address_for_itself_but_needs_a_listener_for_bootstrap_servers() {
    let (_, warnings) = load(&file("controller.quorum.voters=1@0.0.0.0:0")).unwrap();
    assert_eq!(warnings.cluster, [""; 0]);
    let error = load(&file("controller.quorum.bootstrap.servers=localhost:9093")).unwrap_err();
    assert!(error.to_string().contains("controller.listener.names must contain"), "{error}");
}

#[test]
fn a_cluster_is_warned_of_rare_heartbeats() {
    let text = "VOTERS;broker.session.timeout.ms=3000";
    let warnings = load_text(text).unwrap().1.cluster;
    assert!(warnings[0].starts_with("broker.heartbeat.interval.ms (2000 ms)"), "{warnings:?}");
}

#[test]
fn a_controller_listener_has_only_its_own_connection_limit() {
    let counts = |text: &str| {
        let (config, _) = load_text(text).unwrap();
        config.listener_limits().map(|(_, [count, _])| count).collect::<Vec<_>>()
    };
    assert_eq!(counts("VOTERS;max.connections=5"), [5, i64::from(i32::MAX)]);
    let both = "VOTERS;max.connections=5;listener.name.controller.max.connections=7";
    assert_eq!(counts(both), [5, 7]);
}
