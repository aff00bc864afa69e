//! Tests of the services of a compose file that was written for ZooKeeper.

use super::container_image::{Pairs, load_in_image};
use super::startup::environment;
use crate::{BrokerConfig, StartupSources, load};
use ottla_base::env::Files;

const CONNECT: (&str, &str) = ("KAFKA_ZOOKEEPER_CONNECT", "zk-1:22181, zk-2/kafka");
const IDENTITY: &str = "/var/lib/kafka/data/meta.properties";

fn sources(variables: Pairs<'_>, files: Pairs<'_>, seed: Option<u64>) -> StartupSources {
    let sources = environment(&[variables, &[("OTTLA_IMAGE", "1"), CONNECT]].concat());
    StartupSources { files: Files::with_contents(files), zookeeper_seed: seed, ..sources }
}

/// The node id, the advertised controller listeners and the voters.
fn summary(config: &BrokerConfig) -> String {
    let listeners = config.listeners.controller_advertised.iter().map(ToString::to_string);
    let voters = config.node.controller_quorum_voters.iter().cloned();
    let words = [config.node.node_id.to_string()].into_iter().chain(listeners).chain(voters);
    words.collect::<Vec<_>>().join(" ")
}

/// The settings as the start in two steps gets them, through a file.
fn reloaded(config: &BrokerConfig) -> BrokerConfig {
    let file = Some(("kafka.properties".to_owned(), config.static_properties().into_bytes()));
    let sources = environment(&[("OTTLA_IMAGE", "1")]);
    load(&StartupSources { file, is_kafka_script: true, ..sources }).unwrap().0
}

#[test]
fn the_variables_of_the_zookeeper_images_make_a_controller() {
    let ensemble = "1000002 ZOOKEEPER://b:2182 QUORUM://b:2889 1000001@a:2888 1000002@b:2889";
    #[rustfmt::skip]
    let table: &[(Pairs<'_>, &str)] = &[
        (&[("ZOOKEEPER_CLIENT_PORT", "'32181'"), ("KAFKA_JMX_OPTS", "-Dcom.sun.management.jmxremote.authenticate=false")], "1000001 ZOOKEEPER://:32181"),
        (&[("ALLOW_ANONYMOUS_LOGIN", "yes"), ("ZOO_ENABLE_AUTH", "no")], "1000001 ZOOKEEPER://:2181"),
        (&[("ZOO_MY_ID", "3"), ("ZOO_SERVERS", "server.3=0.0.0.0:2888:3888;0.0.0.0:2183")], "1000003 ZOOKEEPER://:2183"),
        (&[("ZOOKEEPER_SERVER_ID", "2"), ("ZOOKEEPER_CLIENT_PORT", "2182"), ("ZOOKEEPER_SERVERS", "a:2888:3888;b:2889:3889;")], ensemble),
        (&[("ZOO_SERVER_ID", "2"), ("ZOO_PORT_NUMBER", "2182"), ("HOSTNAME", "b"), ("ZOO_SERVERS", "a:2888:3888,0.0.0.0:2889:3889")], ensemble),
        (&[("ZOO_SERVER_ID", "2"), ("ZOO_PORT_NUMBER", "2182"), ("ZOO_SERVERS", "a:2888:3888::1 b:2889:3889:observer::2")], ensemble),
        (&[("ZOO_MY_ID", "2"), ("ZOO_SERVERS", "server.1=a:2888:3888;2181\nserver.2=b:2889:3889;2182")], ensemble),
    ];
    for (variables, expected) in table {
        let (config, _) = load_in_image(variables, &[]).unwrap();
        assert!(!config.node.has_broker_role() && config.node.replaces_zookeeper());
        assert_eq!(summary(&config), *expected);
        assert_eq!(summary(&reloaded(&config)), *expected);
    }
}

#[test]
fn the_start_in_two_steps_fixes_only_the_internal_replicas_that_were_set() {
    let variables = [("KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR", "1")];
    let config = reloaded(&load(&sources(&variables, &[], Some(0))).unwrap().0);
    assert!(config.is_explicit("transaction.state.log.replication.factor"));
    assert!(!config.is_explicit("transaction.state.log.min.isr"));
    assert!(!config.is_explicit("offsets.topic.replication.factor"));
}

#[test]
fn a_broker_with_such_variables_stays_a_broker() {
    let port = ("ZOOKEEPER_CLIENT_PORT", "2181");
    for variables in [
        &[port, CONNECT][..],
        &[("ALLOW_ANONYMOUS_LOGIN", "yes"), ("KAFKA_CFG_NODE_ID", "0")],
        &[("ZOOKEEPER_CLIENT_PORT", "tcp://192.0.2.1:2181")],
    ] {
        assert!(load_in_image(variables, &[]).unwrap().0.node.has_broker_role(), "{variables:?}");
    }
}

#[test]
fn a_service_that_is_secured_or_mistyped_does_not_start() {
    for (name, value, reason) in [
        ("ALLOW_ANONYMOUS_LOGIN", "no", "cannot be honoured"),
        ("ZOO_ENABLE_AUTH", "yes", "cannot be honoured"),
        ("ZOOKEEPER_AUTH_PROVIDER_SASL", "a.Provider", "cannot be honoured"),
        ("KAFKA_OPTS", "-DrequireClientAuthScheme=sasl", "cannot be honoured"),
        ("ZOO_MY_ID", "one", "Not a number"),
        ("ZOO_SERVERS", "a,b", "HOST:PORT:PORT"),
        ("ZOO_SERVERS", "server.2=a:1:2 server.3=b:1:2", "no server 1"),
    ] {
        let error = load_in_image(&[("ZOO_PORT", "2181"), (name, value)], &[]).unwrap_err();
        assert!(error.to_string().contains(reason), "{name}: {error}");
    }
}

#[test]
fn the_service_keeps_its_data_on_the_volume_that_was_zookeepers() {
    for (mount, dir, warning_count) in [
        ("/var/lib/zookeeper/data", "/var/lib/zookeeper/data/.controller", 0),
        ("/bitnami", "/bitnami/zookeeper/.controller", 0),
        ("/", "/var/lib/kafka/data/.controller", 1),
    ] {
        let files = [("/proc/self/mounts", &*format!("disk {mount} ext4"))];
        let (config, warnings) = load_in_image(&[("ZOO_PORT", "2181")], &files).unwrap();
        assert_eq!(config.log.directories(), [dir]);
        assert_eq!(warnings.container.len(), warning_count, "{mount}");
    }
}

#[test]
fn only_an_empty_broker_without_settings_for_kraft_asks() {
    let joined = [(IDENTITY, "node.id=7")];
    let alone = [joined[0], ("/var/lib/kafka/data/__ottla_metadata/log", "")];
    #[rustfmt::skip]
    let table: &[(Pairs<'_>, Pairs<'_>, bool, &str)] = &[
        // variables, files, whether it asks, its id and roles
        (&[], &[],                          true,  "1 broker,controller"),
        (&[], &joined,                      false, "7 broker"),
        (&[], &alone,                       false, "1 broker,controller"),
        (&[], &[(IDENTITY, "broker.id=7")], false, "1 broker,controller"),
        (&[("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@localhost:9093")], &[], false, "1 broker,controller"),
    ];
    for (variables, files, asks, expected) in table {
        let sources = sources(variables, files, None);
        let (config, _) = load(&sources).unwrap();
        assert_eq!(config.undecided_zookeeper(&sources).is_some(), *asks, "{files:?}");
        let node = &config.node;
        assert_eq!(format!("{} {}", node.node_id, node.process_roles.join(",")), *expected);
    }
}

#[test]
fn a_broker_that_joins_keeps_its_listeners_and_gets_an_id_if_it_has_none() {
    let advertised = ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://a:9092,PLAINTEXT_HOST://b:29092");
    let map =
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT");
    #[rustfmt::skip]
    let table: &[(Pairs<'_>, i32, usize)] = &[
        (&[("KAFKA_BROKER_ID", "-1"), ("CLUSTER_ID", "leftover")], 1006, 1),
        (&[("KAFKA_BROKER_ID", "0"), advertised],                  0,    2),
        (&[("KAFKA_BROKER_ID", "2"), advertised, map],             2,    2),
    ];
    for (variables, id, listener_count) in table {
        let (config, warnings) = load(&sources(variables, &[], Some(5))).unwrap();
        assert!(warnings.no_effect.is_empty() && warnings.container[0].contains("path"));
        for config in [reloaded(&config), config] {
            assert_eq!(
                config.node.controller_quorum_bootstrap_servers,
                ["zk-1:22181", "zk-2:2181"]
            );
            assert_eq!(
                (config.node.node_id, config.listeners.client.len()),
                (*id, *listener_count)
            );
            assert_eq!((config.node.has_controller_role(), config.ottla.cluster_id), (false, None));
        }
    }
}

#[test]
fn a_broker_with_an_authorizer_does_not_join_an_open_controller() {
    let authorizer = ("KAFKA_AUTHORIZER_CLASS_NAME", "kafka.security.authorizer.AclAuthorizer");
    let error = load(&sources(&[authorizer], &[], Some(5))).unwrap_err().to_string();
    assert!(error.contains("`authorizer.class.name` cannot be honoured"), "{error}");
}
