//! Tests of the settings that apply in the container image.

use super::startup::environment;
use crate::{BrokerConfig, ConfigError, ConfigWarnings, StartupSources, load};
use ottla_base::env::Files;

pub(super) type Pairs<'a> = &'a [(&'a str, &'a str)];

pub(super) fn load_in_image(
    variables: Pairs<'_>,
    files: Pairs<'_>,
) -> Result<(BrokerConfig, ConfigWarnings), ConfigError> {
    let sources = environment(&[variables, &[("OTTLA_IMAGE", "1")]].concat());
    load(&StartupSources { files: Files::with_contents(files), ..sources })
}

#[test]
fn data_dir_prefers_existing_data_then_a_mounted_volume() {
    #[rustfmt::skip]
    let table = [
        // mounted          formatted                   chosen                      warnings
        ("/",               "/none",                    "/var/lib/kafka/data",      0),
        ("/tmp",            "/none",                    "/var/lib/kafka/data",      0),
        ("/tmp",            "/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs", 0),
        ("/tmp/kafka-logs", "/none",                    "/tmp/kafka-logs",          0),
        ("/bitnami",        "/none",                    "/bitnami/kafka/data",      0),
        ("/bitnami/kafka",  "/var/lib/kafka/data",      "/var/lib/kafka/data",      1),
        ("/bitnami/kafka/config", "/none",              "/var/lib/kafka/data",      0),
    ];
    for (mount, formatted, chosen, warning_count) in table {
        let mounts = format!("disk {mount} ext4");
        let identity = format!("{formatted}/meta.properties");
        let (config, warnings) =
            load_in_image(&[], &[("/proc/self/mounts", &mounts), (&identity, "")]).unwrap();
        assert_eq!(config.log.directories(), [chosen], "{mount} {formatted}");
        assert_eq!(warnings.container.len(), warning_count, "{mount} {formatted}");
    }
}

#[test]
fn two_formatted_directories_require_an_explicit_choice() {
    let files =
        [("/var/lib/kafka/data/meta.properties", ""), ("/bitnami/kafka/data/meta.properties", "")];
    let error = load_in_image(&[], &files).unwrap_err().to_string();
    assert!(error.contains("/var/lib/kafka/data, /bitnami/kafka/data"), "{error}");
    let (config, _) = load_in_image(&[("KAFKA_LOG_DIRS", "/bitnami/kafka/data")], &files).unwrap();
    assert_eq!(config.log.directories(), ["/bitnami/kafka/data"]);
}

#[test]
fn a_cluster_id_is_for_a_new_directory_only() {
    let variables = [("KAFKA_KRAFT_CLUSTER_ID", "new")];
    assert_eq!(load_in_image(&variables, &[]).unwrap().0.ottla.cluster_id.as_deref(), Some("new"));
    let formatted = [("/var/lib/kafka/data/meta.properties", "cluster.id=old")];
    let (config, warnings) = load_in_image(&variables, &formatted).unwrap();
    assert_eq!((config.ottla.cluster_id, warnings.container.len()), (None, 1));
}

#[test]
fn a_host_is_chosen_per_client_only_where_none_is_advertised() {
    #[rustfmt::skip]
    let table = [
        ("KAFKA_LISTENERS",                "",                         true),
        ("KAFKA_LISTENERS",                "PLAINTEXT://0.0.0.0:9092", true),
        ("KAFKA_CFG_ADVERTISED_LISTENERS", "PLAINTEXT://:9092",        true),
        ("KAFKA_LISTENERS",                "PLAINTEXT://kafka:9092",   false),
        ("KAFKA_ADVERTISED_LISTENERS",     "PLAINTEXT://kafka:9092,",  false),
    ];
    for (name, value, has_no_host) in table {
        let (config, _) = load_in_image(&[(name, value)], &[]).unwrap();
        assert!(config.ottla.advertise_per_client);
        assert_eq!(config.listeners.advertises_no_host("PLAINTEXT"), has_no_host, "{name}={value}");
    }
    assert!(!BrokerConfig::default().ottla.advertise_per_client);
}

#[test]
fn variables_of_other_images_and_kubernetes_do_not_fail_startup() {
    let variables = [
        ("KAFKA_ZOOKEEPER_CONNECT", "localhost:2181"),
        ("KAFKA_ENABLE_KRAFT", "yes"),
        ("KAFKA_TOOLS_LOG4J_LOGLEVEL", "ERROR"),
        ("KAFKA_BROKER_ID", "-1"),
        ("KAFKA_OTTLA_SERVICE_HOST", "192.0.2.1"),
        ("KAFKA_SERVICE_PORT_CLIENT", "9092"),
        ("KAFKA_PORT_9092_TCP_PROTO", "tcp"),
        ("OTTLA_SERVICE_HOST", "192.0.2.1"),
        ("OTTLA_HTTP_PORT", "tcp://192.0.2.1:9664"),
    ];
    let (_, warnings) = load_in_image(&variables, &[]).unwrap();
    let reported: Vec<_> = warnings.no_effect.into_values().flatten().collect();
    assert_eq!(reported, ["enable.kraft", "zookeeper.connect"]);
    assert_eq!(warnings.unknown, []);
}

#[test]
fn bitnamis_initial_controllers_make_a_node_one_of_several() {
    let load_with = |list| load_in_image(&[("KAFKA_INITIAL_CONTROLLERS", list)], &[]);
    let (config, warnings) = load_with("1@a:19093:JEXY6aqzQY-32P5TStzaFg, 2@[::1]:9093").unwrap();
    let voters = config.node.initial_voters().into_iter().map(|it| (it.id, it.address));
    assert_eq!(voters.collect::<Vec<_>>(), [(1, "a:19093".into()), (2, "[::1]:9093".into())]);
    assert_eq!(config.listeners.controller_advertised[0].to_string(), "CONTROLLER://a:19093");
    assert_eq!((warnings.unknown.len(), config.ottla.advertise_per_client), (0, false));
    assert_eq!(load_with("").unwrap().0.node.initial_voters(), []);
    for list in ["a:9093", "1@a", "1@a:9093,1@b:9093"] {
        assert!(load_with(list).unwrap_err().to_string().contains("id@host:port"), "{list}");
    }
}

#[test]
fn printed_settings_round_trip() {
    let variables = [
        ("KAFKA_BROKER_RACK", "a\\\\b\nnode.id=9 é\r#😀"),
        ("KAFKA_SSL_KEYSTORE_FILENAME", "kafka.p12"),
        ("KAFKA_SSL_KEY_CREDENTIALS", "key"),
    ];
    let (config, _) =
        load_in_image(&variables, &[("/etc/kafka/secrets/key", "secret\r\n")]).unwrap();
    let text = config.static_properties();
    assert!(text.contains("\nssl.key.password=secret\n"), "{text}");
    assert!(text.contains("\nssl.keystore.location=/etc/kafka/secrets/kafka.p12\n"), "{text}");
    let file = Some(("kafka.properties".to_owned(), text.clone().into_bytes()));
    let (reloaded, _) = load(&StartupSources { file, ..StartupSources::default() }).unwrap();
    assert_eq!((reloaded.static_properties(), reloaded.node.node_id), (text, 1));
}

#[test]
fn quotes_from_an_env_file_are_stripped() {
    let variables =
        [("KAFKA_LOG_DIRS", "\"/data\" "), ("CLUSTER_ID", "'id'"), ("KAFKA_NODE_ID", "\"\"")];
    let (config, _) = load_in_image(&variables, &[]).unwrap();
    assert_eq!(config.log.directories(), ["/data"]);
    assert_eq!((config.ottla.cluster_id.as_deref(), config.node.node_id), (Some("id"), 1));
}

#[test]
fn the_authorizer_of_zookeeper_mode_becomes_the_standard_one() {
    let load_with = |class| load_in_image(&[("KAFKA_AUTHORIZER_CLASS_NAME", class)], &[]);
    for class in
        ["kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"]
    {
        assert!(load_with(class).unwrap().0.security.has_authorizer(), "{class}");
    }
    let error = load_with("com.example.Own").unwrap_err().to_string();
    assert!(error.contains("`authorizer.class.name` cannot be honoured"), "{error}");
}

#[test]
fn the_advertised_port_is_listened_on_for_confluent_but_not_for_bitnami() {
    for (name, port) in
        [("KAFKA_ADVERTISED_LISTENERS", 29092), ("KAFKA_CFG_ADVERTISED_LISTENERS", 9092)]
    {
        let (config, _) = load_in_image(&[(name, "PLAINTEXT://localhost:29092")], &[]).unwrap();
        assert_eq!(config.listeners.client[0].port, port, "{name}");
    }
}

#[test]
fn default_controller_listener_avoids_the_client_port() {
    let sources = StartupSources { port: Some(9093), ..environment(&[("OTTLA_IMAGE", "1")]) };
    assert_eq!(load(&sources).unwrap().0.listeners.client[0].port, 9093);
}

#[test]
fn the_nodes_of_the_vendors_three_node_files_start() {
    let map = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT";
    let voters = "1@k1:9093,2@k2:29093,3@k3:9093";
    #[rustfmt::skip]
    let table: [(Pairs<'_>, &str); 7] = [
        (&[("KAFKA_NODE_ID", "2"), ("KAFKA_PROCESS_ROLES", "broker,controller"), ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", map),
           ("KAFKA_LISTENERS", "PLAINTEXT://:19092,CONTROLLER://:29093,PLAINTEXT_HOST://:9092"),
           ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://k2:19092,PLAINTEXT_HOST://localhost:39092")],
         "PLAINTEXT://:19092,PLAINTEXT_HOST://:9092,CONTROLLER://:29093"),
        (&[("KAFKA_NODE_ID", "2"), ("KAFKA_PROCESS_ROLES", "controller"), ("KAFKA_LISTENERS", "CONTROLLER://0.0.0.0:29093"),
           ("KAFKA_INTER_BROKER_LISTENER_NAME", "PLAINTEXT")],
         "CONTROLLER://:29093"),
        (&[("KAFKA_NODE_ID", "4"), ("KAFKA_PROCESS_ROLES", "broker"), ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", map),
           ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://k4:19092,PLAINTEXT_HOST://localhost:9092")],
         "PLAINTEXT://0.0.0.0:19092,PLAINTEXT_HOST://0.0.0.0:9092"),
        (&[("KAFKA_CFG_NODE_ID", "2"), ("KAFKA_CFG_PROCESS_ROLES", "controller,broker"), ("KAFKA_CFG_ADVERTISED_LISTENERS", "PLAINTEXT://:9092")],
         "PLAINTEXT://:9092,CONTROLLER://:29093"),
        (&[("KAFKA_NODE_ID", "2"), ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://k2:19092")],
         "PLAINTEXT://0.0.0.0:19092,CONTROLLER://:29093"),
        (&[("KAFKA_CFG_NODE_ID", "2"), ("KAFKA_CFG_PROCESS_ROLES", "controller")],
         "CONTROLLER://:29093"),
        (&[("KAFKA_CFG_NODE_ID", "4"), ("KAFKA_CFG_PROCESS_ROLES", "broker")],
         "PLAINTEXT://:9092"),
    ];
    for (variables, listeners) in table {
        let variables = [variables, &[("KAFKA_CONTROLLER_QUORUM_VOTERS", voters)]].concat();
        let (config, warnings) = load_in_image(&variables, &[]).unwrap();
        assert_eq!(super::roles::format_listeners(&config), listeners, "{variables:?}");
        assert_eq!(warnings, ConfigWarnings::default(), "{variables:?}");
        let controller = config.listeners.advertised_for("CONTROLLER", 29093, "machine");
        assert_eq!(controller, config.node.has_controller_role().then(|| ("k2".into(), 29093)));
    }
}

#[test]
fn a_node_among_other_containers_does_not_choose_its_host_per_client() {
    for (voters, is_per_client) in [("1@a:9093", true), ("1@a:9093,2@b:9093,3@c:9093", false)] {
        let variables = [
            ("KAFKA_CFG_NODE_ID", "1"),
            ("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS", voters),
            ("KAFKA_CFG_LISTENERS", "PLAINTEXT://:9092,CONTROLLER://:9093"),
            ("KAFKA_CFG_ADVERTISED_LISTENERS", "PLAINTEXT://:9092"),
        ];
        let (config, _) = load_in_image(&variables, &[]).unwrap();
        assert_eq!(config.ottla.advertise_per_client, is_per_client, "{voters}");
    }
}
