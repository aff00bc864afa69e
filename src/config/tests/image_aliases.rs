//! Tests of wurstmeister's variables, and of Bitnami's aliases and files, in the container image.

use super::container_image::{Pairs, load_in_image};
use crate::accounts::Account;
use crate::{BrokerConfig, ClientAuth, ConfigWarnings};

const TLS: Pairs<'_> = &[("KAFKA_LISTENERS", "PLAINTEXT://:9092,SSL://:9094")];

/// Loads settings that must cause no warning.
fn start(variables: Pairs<'_>, files: Pairs<'_>) -> BrokerConfig {
    let (config, warnings) = load_in_image(variables, files).unwrap();
    assert_eq!(warnings, ConfigWarnings::default(), "{variables:?}");
    config
}

fn error(variables: Pairs<'_>) -> String {
    format!("{:?}", load_in_image(variables, &[]).unwrap_err())
}

#[test]
fn the_old_keys_and_commands_give_the_address() {
    const HOST: &str = "KAFKA_ADVERTISED_HOST_NAME";
    const PORT: &str = "KAFKA_ADVERTISED_PORT";
    #[rustfmt::skip]
    let table: [(Pairs<'_>, &str, &str); 11] = [
        // variables                                              bound             advertised
        (&[(HOST, "192.0.2.1")],                                  ":9092",          "192.0.2.1:9092"),
        (&[(HOST, "\"::1\""), (PORT, "29092")],                   ":9092",          "[::1]:29092"),
        (&[(PORT, "29092")],                                      ":9092",          ":29092"),
        (&[(HOST, "0.0.0.0")],                                    ":9092",          ":9092"),
        (&[(HOST, "k"), ("KAFKA_PORT", "9093")],                  ":9093",          "k:9093"),
        (&[(HOST, "k"), ("KAFKA_PORT", "tcp://192.0.2.1:9092")],  ":9092",          "k:9092"),
        (&[("KAFKA_HOST_NAME", "127.0.0.1")],                     "127.0.0.1:9092", "127.0.0.1:9092"),
        (&[(HOST, "k"), ("KAFKA_LISTENERS", "PLAINTEXT://0.0.0.0:7")], ":7",        "k:7"),
        (&[("HOSTNAME_VALUE", "out")],                            ":9092",          "out:9092"),
        (&[("HOSTNAME_VALUE", "out"), (HOST, "k")],               ":9092",          "k:9092"),
        (&[("HOSTNAME_VALUE", "out"), ("PORT_VALUE", "7"), ("KAFKA_LISTENERS", "PLAINTEXT://:9092"),
           ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://_{HOSTNAME_COMMAND}:_{PORT_COMMAND}")], ":9092", "out:7"),
    ];
    for (variables, bound, advertised) in table {
        let listeners = start(variables, &[]).listeners;
        let actual = [&listeners.client[0], &listeners.advertised[0]].map(ToString::to_string);
        assert_eq!(
            actual,
            [bound, advertised].map(|it| format!("PLAINTEXT://{it}")),
            "{variables:?}"
        );
    }
    assert!(error(&[(HOST, "_{HOSTNAME_COMMAND}")]).contains("set HOSTNAME_COMMAND"));
}

#[test]
fn an_unusable_leftover_is_named_and_changes_nothing() {
    let plain = start(&[], &[]);
    for variable @ (name, _) in [
        ("KAFKA_PORT", "9092:9092"),
        ("KAFKA_ADVERTISED_PORT", "${PORT}"),
        ("KAFKA_ADVERTISED_HOST_NAME", "${DOCKER_IP}"),
        ("KAFKA_ADVERTISED_HOST_NAME", "localhost:9092"),
        ("HOSTNAME_VALUE", "192.0.2.1\n192.0.2.2"),
        ("KAFKA_MAX_MESSAGE_BYTES", "10MB"),
        ("KAFKA_SEGMENT_BYTES", "1024"),
    ] {
        let (config, warnings) = load_in_image(&[variable], &[]).unwrap();
        assert_eq!(config.static_properties(), plain.static_properties(), "{variable:?}");
        assert!(warnings.container[0].contains(&name.replace("VALUE", "COMMAND")), "{warnings:?}");
    }
}

#[test]
fn the_variables_of_links_to_other_containers_change_no_listener() {
    let links = [
        ("KAFKA_PORT", "udp://192.0.2.1:7"),
        ("KAFKA_PORT_7_UDP_PORT", "7"),
        ("KAFKA_SERVICE_HOST", "192.0.2.1"),
        ("KAFKA_1_ENV_KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://_{HOSTNAME_COMMAND}:1"),
    ];
    assert_eq!(load_in_image(&links, &[]).unwrap().0.listeners, start(&[], &[]).listeners);
}

#[test]
fn advertised_listeners_override_the_old_keys_which_are_then_named() {
    let variables =
        [("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://a:1"), ("KAFKA_ADVERTISED_HOST_NAME", "b")];
    let (config, warnings) = load_in_image(&variables, &[]).unwrap();
    assert_eq!(config.listeners.advertised[0].host, "a");
    assert_eq!(warnings.unknown[0].0, "advertised.host.name");
}

#[test]
fn an_alias_of_bitnamis_counts_unless_its_variable_is_set() {
    for (alias, key, value) in [
        ("KAFKA_LOGS_DIRS", "log.dirs", "/own"),
        ("KAFKA_SEGMENT_BYTES", "log.segment.bytes", "2000000"),
        ("KAFKA_MAX_MESSAGE_BYTES", "message.max.bytes", "2000000"),
        ("KAFKA_LOG_RETENTION_CHECK_INTERVALS_MS", "log.retention.check.interval.ms", "7"),
    ] {
        assert_eq!(start(&[(alias, value)], &[]).raw_value(key), Some(value));
        for prefix in ["KAFKA_", "KAFKA_CFG_"] {
            let name = format!("{prefix}{}", key.to_uppercase().replace('.', "_"));
            let config = start(&[(&name, "3000000"), (alias, value)], &[]);
            assert_eq!(config.raw_value(key), Some("3000000"), "{name}");
        }
    }
    let users = [
        ("KAFKA_CFG_LISTENERS", "PLAINTEXT://:9092,SASL_PLAINTEXT://:9094"),
        ("KAFKA_BROKER_USER", "shop"),
        ("KAFKA_BROKER_PASSWORD", "a1"),
        ("KAFKA_CLIENT_LISTENER", "SASL_PLAINTEXT"),
    ];
    assert_eq!(Account::format_list(&start(&users, &[]).scram_accounts()), "shop:a1");
}

#[test]
fn an_alias_does_not_move_a_node_away_from_its_data() {
    let formatted = [("/var/lib/kafka/data/meta.properties", "")];
    let error = load_in_image(&[("KAFKA_LOGS_DIRS", "/own")], &formatted).unwrap_err().to_string();
    assert!(error.contains("`/var/lib/kafka/data` has a node's data"), "{error}");
    assert!(load_in_image(&[("KAFKA_LOGS_DIRS", "/var/lib/kafka/data")], &formatted).is_ok());
}

#[test]
fn a_file_overrides_the_variable_that_it_stands_for() {
    let variables = [
        ("KAFKA_OPTS_FILE", "/options"),
        ("KAFKA_OPTS", "-Da=variable"),
        ("KAFKA_CFG_SASL_ENABLED_MECHANISMS_FILE", "/mechanisms"),
    ];
    let config = start(&variables, &[("/options", "-Da=file\n"), ("/mechanisms", "PLAIN\r\n")]);
    assert_eq!(config.java_property("a"), Some("file"));
    assert_eq!(config.sasl.enabled_mechanisms, ["PLAIN"]);
    assert!(error(&variables).contains("KAFKA_OPTS_FILE"));
}

#[test]
fn bitnamis_checks_of_clients_hold_without_its_key_store() {
    let checks = [("KAFKA_TLS_TRUSTSTORE_FILE", "/trust.jks")];
    for demand in [
        ("KAFKA_TLS_CLIENT_AUTH", "required"),
        ("KAFKA_TLS_CLIENT_AUTH_FILE", "/demand"),
        ("KAFKA_TLS_SSL_CLIENT_AUTH", "required"),
    ] {
        let config = start(&[TLS, &checks, &[demand]].concat(), &[("/demand", "required\n")]);
        let keys = config.listener_ssl("SSL");
        assert_eq!(keys.client_auth, ClientAuth::Required, "{demand:?}");
        assert_eq!(keys.truststore_location.as_deref(), Some("/trust.jks"));
    }
}

#[test]
fn as_in_the_vendors_images_client_certificates_need_a_trust_store() {
    for name in ["KAFKA_SSL_CLIENT_AUTH", "KAFKA_TLS_CLIENT_AUTH"] {
        assert!(error(&[TLS, &[(name, "required")]].concat()).contains(name));
        start(&[TLS, &[(name, "none")]].concat(), &[]);
    }
}

#[test]
fn bitnamis_stores_are_found_in_the_folder_that_is_named() {
    let files = [("/own/certs/kafka.keystore.jks", ""), ("/own/certs/kafka.truststore.jks", "")];
    let config = start(&[TLS, &[("KAFKA_MOUNTED_CONF_DIR", "/own")]].concat(), &files);
    assert_eq!(config.listener_ssl("SSL").truststore_location.as_deref(), Some(files[1].0));
}

#[test]
fn a_node_that_may_not_be_plaintext_needs_a_secured_listener() {
    let forbidden = [("ALLOW_PLAINTEXT_LISTENER", "no")];
    assert!(error(&forbidden).contains("`ALLOW_PLAINTEXT_LISTENER` cannot be honoured"));
    start(&[TLS, &forbidden].concat(), &[]);
}

#[test]
fn a_listeners_name_may_have_a_hyphen_in_a_variable() {
    for (listener, variable) in [
        ("MY-TLS", "KAFKA_LISTENER_NAME_MY-TLS_SSL_CLIENT_AUTH"),
        ("MY-TLS", "KAFKA_listener.name.my-tls.ssl.client.auth"),
    ] {
        let listeners = format!("PLAINTEXT://:9092,{listener}://:9094");
        let map = format!("PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,{listener}:SSL");
        let variables = [
            ("KAFKA_LISTENERS", &*listeners),
            ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", &map),
            (variable, "required"),
            ("KAFKA_SSL_TRUSTSTORE_LOCATION", "/ca.pem"),
        ];
        assert_eq!(start(&variables, &[]).listener_ssl(listener).client_auth, ClientAuth::Required);
    }
}
