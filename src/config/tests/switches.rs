//! Tests of the settings that `--sasl` and `--tls auto` stand for.

use super::local_cluster::nodes_of;
use super::startup::{environment, file};
use crate::SecurityProtocol::{SaslPlaintext, SaslSsl, Ssl};
use crate::*;

fn protocols(config: &BrokerConfig) -> Vec<SecurityProtocol> {
    config.listeners.in_use().map(|(_, protocol)| protocol).collect()
}

#[test]
fn a_switch_secures_every_listener_of_the_image() {
    let (sasl, tls) = (("OTTLA_SASL", "ann:a"), ("OTTLA_TLS", "auto"));
    for (switches, protocol) in
        [(&[sasl][..], SaslPlaintext), (&[tls], Ssl), (&[sasl, tls], SaslSsl)]
    {
        let variables = [switches, &[("OTTLA_IMAGE", "1")]].concat();
        let (config, warnings) = load(&environment(&variables)).unwrap();
        assert_eq!(protocols(&config), [protocol; 2]);
        assert_eq!(warnings, ConfigWarnings::default());
    }
}

#[test]
fn the_first_user_is_the_nodes_own_and_a_super_user() {
    let variables = [("OTTLA_SASL", r"ann:a:1, b@c:x\,y"), ("KAFKA_SUPER_USERS", "User:root")];
    let (config, _) = load(&environment(&variables)).unwrap();
    let keys = config.listener_sasl("PLAINTEXT", Some("PLAIN"));
    assert_eq!(keys.enabled_mechanisms, ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]);
    assert_eq!(
        keys.jaas_config.unwrap().expose(),
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"ann\" \
         password=\"a:1\" \"user_ann\"=\"a:1\" \"user_b@c\"=\"x,y\";"
    );
    assert_eq!(config.scram_accounts(), config.switch_accounts());
    assert!(config.security.super_users().eq(["User:ann", "User:root"]));
}

#[test]
fn nodes_log_in_with_the_first_mechanism_that_is_enabled() {
    let text = "ottla.sasl=ann:a;sasl.enabled.mechanisms=SCRAM-SHA-512";
    let (config, _) = load(&file(text)).unwrap();
    assert_eq!(config.sasl.mechanism_inter_broker_protocol, "SCRAM-SHA-512");
}

#[test]
fn written_settings_start_the_same_node() {
    let (config, _) = load(&file("ottla.sasl=ann:a,bob:b;ottla.tls=auto")).unwrap();
    let text = config.static_properties();
    let file = Some(("kafka.properties".to_owned(), text.clone().into_bytes()));
    let (reloaded, warnings) = load(&StartupSources { file, ..StartupSources::default() }).unwrap();
    assert_eq!((reloaded.static_properties(), warnings), (text, ConfigWarnings::default()));
}

#[test]
fn the_nodes_of_a_local_cluster_are_secured_among_themselves_and_share_the_certificates() {
    for node in nodes_of(&file("ottla.brokers=4;log.dirs=/d;ottla.sasl=ann:a;ottla.tls=auto")) {
        assert_eq!(protocols(&node), [SaslSsl; 3]);
        assert_eq!(node.switch_dir(), None);
        for listener in ["PEERS", "CONTROLLER"] {
            assert!(node.listener_sasl(listener, Some("PLAIN")).jaas_config.is_some());
            let store = node.listener_ssl(listener).keystore_location;
            assert_eq!(store.as_deref(), Some("/d/.ottla-security/server.pem"));
        }
    }
}

#[test]
fn a_mistake_is_named_without_the_password() {
    #[rustfmt::skip]
    let table = [
        ("ottla.sasl=hunter2",                 "entry 1 of `ottla.sasl` is not of the form"),
        ("ottla.sasl=a:hunter2,:hunter2",      "entry 2 of `ottla.sasl` is not of the form"),
        ("ottla.sasl=a:hunter2,a:b",           "entry 2 of `ottla.sasl` repeats a user"),
        ("ottla.sasl=",                        "entry 1 of `ottla.sasl` is not of the form"),
        ("ottla.scram.users=a:hunter2\\nb",    "entry 1 of `ottla.scram.users` has a control"),
        ("ottla.tls=auto;controller.quorum.voters=1@a:1,2@b:1", "a cluster of several processes"),
    ];
    for (text, reason) in table {
        let error = format!("{:?}", load(&file(text)).unwrap_err());
        assert!(error.contains(reason) && !error.contains("hunter2"), "{error}");
    }
}
