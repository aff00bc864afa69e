//! Tests of the ways in which users of the vendors' images turn on SASL and TLS.

use super::container_image::{Pairs, load_in_image};
use crate::accounts::Account;
use crate::{BrokerConfig, ClientAuth, ConfigWarnings, SecurityProtocol};
use ottla_base::common::Secret;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

const STORE_VARIABLES: Pairs<'_> = &[
    ("KAFKA_SSL_KEYSTORE_FILENAME", "node.p12"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "pw"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "pw"),
];
const STORE_FILES: Pairs<'_> = &[("/etc/kafka/secrets/pw", "s3\n")];

const BITNAMI_VARIABLES: Pairs<'_> = &[
    ("KAFKA_CFG_LISTENERS", "SASL_SSL://:9092,INTERNAL://:9094,CONTROLLER://:9093"),
    (
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP",
        "SASL_SSL:SASL_SSL,INTERNAL:SSL,CONTROLLER:SASL_PLAINTEXT",
    ),
    ("KAFKA_CFG_INTER_BROKER_LISTENER_NAME", "INTERNAL"),
    ("KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL", "PLAIN"),
    ("KAFKA_CONTROLLER_USER", "boss"),
    ("KAFKA_CONTROLLER_PASSWORD", "d,4"),
    ("KAFKA_CLIENT_LISTENER_NAME", "SASL_SSL"),
    ("KAFKA_CLIENT_USERS", "shop,audit"),
    ("KAFKA_CLIENT_PASSWORDS", "a1,b2"),
    ("KAFKA_CERTIFICATE_PASSWORD", "c3"),
];

const BITNAMI_SASL_LISTENERS: Pairs<'_> = &[
    ("KAFKA_CFG_LISTENERS", "CLIENT://:9092,INTERNAL://:9094,CONTROLLER://:9093"),
    (
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP",
        "CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    ),
    ("KAFKA_CFG_INTER_BROKER_LISTENER_NAME", "INTERNAL"),
];

/// Loads settings that must cause no warning.
fn start(variables: &[Pairs<'_>], files: Pairs<'_>) -> BrokerConfig {
    let (config, warnings) = load_in_image(&variables.concat(), files).unwrap();
    assert_eq!(warnings, ConfigWarnings::default());
    config
}

fn login_module(config: &BrokerConfig, listener: &str, mechanism: &str) -> String {
    config.listener_sasl(listener, Some(mechanism)).jaas_config.unwrap().expose().to_owned()
}

fn scram_users(config: &BrokerConfig) -> String {
    Account::format_list(&config.scram_accounts())
}

#[test]
fn apaches_image_with_plain() {
    let module = format!(r#"{PLAIN} username="svc" password="s1" user_svc="s1" user_shop="s2";"#);
    let variables = [
        ("KAFKA_LISTENERS", "APP://:9092,CONTROLLER://:9093"),
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "APP:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ("KAFKA_INTER_BROKER_LISTENER_NAME", "APP"),
        ("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN"),
        ("KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL", "PLAIN"),
        ("KAFKA_LISTENER_NAME_APP_PLAIN_SASL_JAAS_CONFIG", &module),
    ];
    let config = start(&[&variables], &[]);
    assert_eq!(config.listeners.inter_broker_protocol, SecurityProtocol::SaslPlaintext);
    assert_eq!(login_module(&config, "APP", "PLAIN"), module);
}

#[test]
fn a_variable_has_the_escapes_and_continued_lines_of_a_properties_file() {
    for [written, meant] in [
        ["M required \\\n  a=\"1\" \\\r\n  b=\"2\";", r#"M required a="1" b="2";"#],
        ["M required\n a=\"1\";", "M required\n a=\"1\";"],
        [r#"M required \ a=\"p\\\\q\";"#, r#"M required  a="p\\q";"#],
    ] {
        let variables = [("KAFKA_LISTENER_NAME_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG", written)];
        let (config, _) = load_in_image(&variables, &[]).unwrap();
        assert_eq!(login_module(&config, "PLAINTEXT", "PLAIN"), meant);
    }
    let (config, _) = load_in_image(&[("OTTLA_SASL", r"ann:a\,b")], &[]).unwrap();
    assert_eq!(config.switch_accounts()[0].password, Secret::new("a,b"));
}

#[test]
fn confluents_image_with_a_login_file() {
    let variables = [
        ("KAFKA_ADVERTISED_LISTENERS", "SASL_PLAINTEXT://broker:9092"),
        ("KAFKA_SECURITY_INTER_BROKER_PROTOCOL", "SASL_PLAINTEXT"),
        ("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN"),
        ("KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL", "PLAIN"),
        ("KAFKA_OPTS", "\"-Djava.security.auth.login.config=/etc/kafka/secrets/login.conf\""),
    ];
    let config = start(&[&variables], &[]);
    assert_eq!(config.listeners.client[0].to_string(), "SASL_PLAINTEXT://0.0.0.0:9092");
    let path = config.java_property("java.security.auth.login.config");
    assert_eq!(path, Some("/etc/kafka/secrets/login.conf"));
}

#[test]
fn both_images_with_stores_and_their_passwords_in_files() {
    let variables = [
        ("KAFKA_ADVERTISED_LISTENERS", "SSL://broker:9092"),
        ("KAFKA_INTER_BROKER_LISTENER_NAME", "SSL"),
        ("KAFKA_SSL_CLIENT_AUTH", "required"),
        ("KAFKA_SSL_TRUSTSTORE_FILENAME", "trust.jks"),
        ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "pw"),
        ("KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM", " "),
    ];
    let keys = start(&[&variables, STORE_VARIABLES], STORE_FILES).listener_ssl("SSL");
    assert_eq!(keys.keystore_location.unwrap(), "/etc/kafka/secrets/node.p12");
    assert_eq!(keys.truststore_location.unwrap(), "/etc/kafka/secrets/trust.jks");
    let passwords = [keys.keystore_password, keys.key_password, keys.truststore_password];
    assert!(passwords.iter().all(|password| *password == Some(Secret::new("s3"))));
    assert_eq!(keys.client_auth, ClientAuth::Required);
    assert_eq!(keys.endpoint_identification_algorithm, "");
}

#[test]
fn both_images_with_scram_over_tls() {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
    let variables = [
        ("KAFKA_ADVERTISED_LISTENERS", "SASL_SSL://broker:9092,PLAINTEXT://broker:9094"),
        ("KAFKA_SASL_ENABLED_MECHANISMS", "SCRAM-SHA-512"),
        ("KAFKA_LISTENER_NAME_SASL__SSL_SCRAM___SHA___512_SASL_JAAS_CONFIG", module),
    ];
    let config = start(&[&variables, STORE_VARIABLES], STORE_FILES);
    assert_eq!(login_module(&config, "SASL_SSL", "SCRAM-SHA-512"), module);
    assert!(config.listener_ssl("SASL_SSL").keystore_location.is_some());
}

#[test]
fn bitnamis_image_with_users_and_java_stores() {
    let [keystore, truststore] = ["keystore", "truststore"]
        .map(|store| format!("/opt/bitnami/kafka/config/certs/kafka.{store}.jks"));
    let kind = [("KAFKA_TLS_TYPE", "JKS")];
    let config = start(&[BITNAMI_VARIABLES, &kind], &[(&keystore, ""), (&truststore, "")]);
    let keys = config.listener_ssl("INTERNAL");
    assert_eq!(
        (keys.keystore_location, keys.truststore_location),
        (Some(keystore), Some(truststore))
    );
    assert_eq!(keys.keystore_password, Some(Secret::new("c3")));
    assert_eq!(keys.client_auth, ClientAuth::Required);
    let clients = login_module(&config, "SASL_SSL", "PLAIN");
    assert!(clients.ends_with(r#" "user_shop"="a1" "user_audit"="b2";"#), "{clients}");
    let controllers = login_module(&config, "CONTROLLER", "PLAIN");
    assert_eq!(
        controllers,
        format!(r#"{PLAIN} username="boss" password="d,4" "user_boss"="d,4";"#)
    );
    assert_eq!(config.listener_sasl("CONTROLLER", None).enabled_mechanisms, ["PLAIN"]);
    assert_eq!(scram_users(&config), "shop:a1,audit:b2");
}

#[test]
fn bitnamis_controller_account_opens_no_other_listener() {
    let variables = [
        ("KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL", "PLAIN"),
        ("KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL", "PLAIN"),
        ("KAFKA_CONTROLLER_PASSWORD", "d4"),
    ];
    let config = start(&[BITNAMI_SASL_LISTENERS, &variables], &[]);
    assert!(login_module(&config, "CONTROLLER", "PLAIN").contains("user_controller_user"));
    assert!(!login_module(&config, "CLIENT", "PLAIN").contains("user_"));
    assert_eq!(config.listener_sasl("INTERNAL", Some("PLAIN")).jaas_config, None);
    assert_eq!(scram_users(&config), "");
}

#[test]
fn bitnamis_node_accounts_are_scram_users_only_if_they_log_in_with_scram() {
    #[rustfmt::skip]
    let table = [
        // between brokers  to controllers   SCRAM users
        ("PLAIN",           "PLAIN",         "user:a1"),
        ("PLAIN",           "SCRAM-SHA-512", "controller_user:d4,user:a1"),
        ("SCRAM-SHA-256",   "PLAIN",         "user:b2"),
    ];
    for (inter_broker, controller, users) in table {
        let variables = [
            ("KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL", inter_broker),
            ("KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL", controller),
            ("KAFKA_CLIENT_PASSWORDS", "a1"),
            ("KAFKA_INTER_BROKER_PASSWORD", "b2"),
            ("KAFKA_CONTROLLER_PASSWORD", "d4"),
        ];
        let config = start(&[BITNAMI_SASL_LISTENERS, &variables], &[]);
        assert_eq!(scram_users(&config), users, "{inter_broker} {controller}");
        assert!(login_module(&config, "CLIENT", "PLAIN").ends_with(r#" "user_user"="a1";"#));
        assert!(login_module(&config, "INTERNAL", "PLAIN").ends_with(r#" "user_user"="b2";"#));
    }
}

#[test]
fn a_password_in_place_of_its_files_name_is_not_repeated() {
    let listeners = [("KAFKA_ADVERTISED_LISTENERS", "SASL_SSL://b:9092,INTERNAL://b:9094")];
    for name in ["KAFKA_SSL_KEY_CREDENTIALS", "KAFKA_CONTROLLER_PASSWORD_FILE"] {
        let variables = [&BITNAMI_VARIABLES[..4], &listeners, &[(name, "hunter2")]].concat();
        let error = format!("{:?}", load_in_image(&variables, &[]).unwrap_err());
        assert!(error.contains(name) && !error.contains("hunter2"), "{error}");
    }
    let (_, warnings) = load_in_image(&[("KAFKA_SSL_KEY_CREDENTIALS", "hunter2")], &[]).unwrap();
    let [warning] = warnings.container.as_slice() else { panic!("{warnings:?}") };
    assert!(warning.contains("KEY_CREDENTIALS") && !warning.contains("hunter2"), "{warning}");
}

#[test]
fn an_unusable_trust_store_is_ignored_unless_clients_show_certificates() {
    const ALL: &str = "KAFKA_SSL_CLIENT_AUTH";
    const ONE: &str = "KAFKA_LISTENER_NAME_SSL_SSL_CLIENT_AUTH";
    #[rustfmt::skip]
    let table = [
        // client certificates  store     credentials  outcome
        (ALL, "none",           "pkcs12", "pw",        "used"),
        (ALL, "none",           "pkcs12", "missing",   "ignored"),
        (ALL, "none",           "pkcs12", "",          "ignored"),
        (ALL, "none",           "absent", "pw",        "ignored"),
        (ALL, "none",           "pem",    "missing",   "used"),
        (ALL, "requested",      "pkcs12", "missing",   "refused"),
        (ONE, "required",       "pkcs12", "missing",   "refused"),
        (ONE, "required",       "absent", "pw",        "used"), // and fails when it is opened
    ];
    let stores = [("/etc/kafka/secrets/pkcs12", "\x30"), ("/etc/kafka/secrets/pem", "-----")];
    for (variable, client_auth, store, credentials, expected) in table {
        let variables = [
            ("KAFKA_ADVERTISED_LISTENERS", "SSL://broker:9092,PLAINTEXT://broker:9094"),
            ("KAFKA_SSL_TRUSTSTORE_FILENAME", store),
            ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", credentials),
            (variable, client_auth),
        ];
        let files = [STORE_FILES, &stores].concat();
        let outcome = match load_in_image(&[STORE_VARIABLES, &variables].concat(), &files) {
            Ok((config, _)) if config.listener_ssl("SSL").truststore_location.is_some() => "used",
            Ok((_, warnings)) if warnings.container.is_empty() => "ignored in silence",
            Ok(_) => "ignored",
            Err(_) => "refused",
        };
        assert_eq!(outcome, expected, "{variable} {client_auth} {store} {credentials}");
    }
}

#[test]
fn bitnamis_image_with_pem_files_and_a_login_file() {
    let variables = [
        ("KAFKA_TLS_TYPE", "PEM"),
        ("KAFKA_TLS_CLIENT_AUTH", "none"),
        ("KAFKA_TLS_SASL_SSL_CLIENT_AUTH", "requested"),
        ("KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_ENABLED_PROTOCOLS", "TLSv1.3"),
    ];
    let files = [
        ("/bitnami/kafka/config/certs/kafka.keystore.pem", "chain"),
        ("/bitnami/kafka/config/certs/kafka.keystore.key", "key"),
        ("/bitnami/kafka/config/certs/kafka.truststore.pem", ""),
        ("/bitnami/kafka/config/kafka_jaas.conf", ""),
    ];
    let config = start(&[BITNAMI_VARIABLES, &variables], &files);
    let keys = config.listener_ssl("SASL_SSL");
    assert_eq!((keys.keystore_key, keys.keystore_password), (Some(Secret::new("key")), None));
    assert_eq!(keys.enabled_protocols, ["TLSv1.3"]);
    let demands = [keys.client_auth, config.listener_ssl("INTERNAL").client_auth];
    assert_eq!(demands, [ClientAuth::Requested, ClientAuth::None]);
    assert_eq!(config.listener_sasl("SASL_SSL", Some("PLAIN")).jaas_config, None);
    assert_eq!(config.java_property("java.security.auth.login.config"), Some(files[3].0));
}

#[test]
fn bitnamis_users_must_match_their_passwords_only_if_a_listener_needs_them() {
    let users = [("KAFKA_CLIENT_USERS", "a,b,c")];
    assert!(!start(&[&users], &[]).holds_secrets());
    let variables = [&BITNAMI_VARIABLES[..4], &users].concat();
    let error = load_in_image(&variables, &[]).unwrap_err().to_string();
    assert!(error.contains("as many passwords"), "{error}");
}
