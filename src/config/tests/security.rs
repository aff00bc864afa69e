//! Tests of the settings of TLS, SASL and the authorizer.

use super::startup::{environment, file};
use crate::*;

/// A node with one listener for each protocol. Nodes reach each other without security.
pub(super) const LISTENERS: &str = "listeners=PLAINTEXT://h:1,SSL://h:2,APP://h:3,SASL_SSL://h:4;\
    listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,APP:SASL_PLAINTEXT,\
    SASL_SSL:SASL_SSL,NEW:SASL_SSL;sasl.enabled.mechanisms=PLAIN,OAUTHBEARER";

pub(super) const MUTUAL: &str = "ssl.client.auth=required;ssl.truststore.location=/ca.pem";

pub(super) fn secured(settings: &str) -> BrokerConfig {
    load(&file(&format!("{LISTENERS};{settings}"))).unwrap().0
}

pub(super) fn values(pairs: &[(&str, &str)]) -> ConfigMap {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[test]
fn a_listener_overrides_the_plain_key_and_a_mechanism_overrides_both() {
    let config = secured(
        "ssl.keystore.location=/all;listener.name.sasl_ssl.ssl.keystore.location=/own;\
         connections.max.reauth.ms=1;listener.name.app.connections.max.reauth.ms=2;\
         listener.name.app.plain.connections.max.reauth.ms=3",
    );
    let store = |listener| config.listener_ssl(listener).keystore_location.unwrap();
    assert_eq!([store("SSL"), store("SASL_SSL")], ["/all", "/own"]);
    #[rustfmt::skip]
    let table = [
        ("SASL_SSL", Some("PLAIN"),       1),
        ("APP",      None,                2),
        ("APP",      Some("OAUTHBEARER"), 2),
        ("APP",      Some("PLAIN"),       3),
    ];
    for (listener, mechanism, expected) in table {
        let actual = config.listener_sasl(listener, mechanism).connections_max_reauth_ms;
        assert_eq!(actual, expected, "{listener} {mechanism:?}");
    }
}

#[test]
fn a_login_module_counts_only_with_both_prefixes() {
    let text = "sasl.jaas.config=a;listener.name.app.sasl.jaas.config=b;\
                listener.name.sasl_ssl.plain.sasl.jaas.config=c";
    let (config, warnings) = load(&file(&format!("{LISTENERS};{text}"))).unwrap();
    let module = |listener| config.listener_sasl(listener, Some("PLAIN")).jaas_config;
    assert_eq!(module("APP"), None);
    assert_eq!(module("SASL_SSL").unwrap().expose(), "c");
    let reported: Vec<_> = warnings.no_effect.into_values().flatten().collect();
    assert_eq!(reported, ["listener.name.app.sasl.jaas.config", "sasl.jaas.config"]);
}

#[test]
fn only_an_ssl_listener_inherits_the_demand_for_a_certificate() {
    let config = secured(MUTUAL);
    let demands = ["SSL", "SASL_SSL", HTTP_LISTENER].map(|it| config.listener_ssl(it).client_auth);
    assert_eq!(demands, [ClientAuth::Required, ClientAuth::None, ClientAuth::None]);
    let config = secured(&format!("{MUTUAL};listener.name.sasl_ssl.ssl.client.auth=requested"));
    assert_eq!(config.listener_ssl("SASL_SSL").client_auth, ClientAuth::Requested);
}

#[test]
fn a_plaintext_node_starts_whatever_it_says_about_listeners_that_it_does_not_have() {
    let text = "sasl.enabled.mechanisms=GSSAPI;ssl.engine.factory.class=com.example.Own;\
                listener.name.app.plain.sasl.server.callback.handler.class=com.example.Own;\
                listener.name.app.oauthbearer.sasl.oauthbearer.assertion.algorithm=;\
                super.users=admin;allow.everyone.if.no.acl.found=yes";
    let (config, _) = load(&file(text)).unwrap();
    assert!(!config.security.allow_everyone_if_no_acl_found);
    assert!(!config.holds_secrets());
}

#[test]
fn what_needs_a_jvm_or_kerberos_is_refused_by_the_name_of_its_key() {
    let kafka = "org.apache.kafka.common.security";
    let validator = format!("{kafka}.oauthbearer.OAuthBearerValidatorCallbackHandler");
    let standard = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    #[rustfmt::skip]
    let table = [
        ("sasl.enabled.mechanisms=PLAIN,GSSAPI",                         "`sasl.enabled.mechanisms` cannot"),
        ("listener.name.app.sasl.enabled.mechanisms=plain",              "`listener.name.app.sasl.enabled.mechanisms` cannot"),
        ("inter.broker.listener.name=APP",                               "sasl.mechanism.inter.broker.protocol must be included"),
        ("inter.broker.listener.name=APP;sasl.mechanism.inter.broker.protocol=PLAIN", "ok"),
        ("ssl.engine.factory.class=a.B",                                 "`ssl.engine.factory.class` cannot"),
        ("listener.name.app.plain.sasl.server.callback.handler.class=a.B", "`listener.name.app.plain.sasl.server.callback.handler.class` cannot"),
        ("listener.name.app.plain.sasl.login.class=a.B",                 "`listener.name.app.plain.sasl.login.class` cannot"),
        ("sasl.oauthbearer.jwt.validator.class=a.B",                     "`sasl.oauthbearer.jwt.validator.class` cannot"),
        ("listener.name.app.principal.builder.class=a.B",                "`listener.name.app.principal.builder.class` cannot"),
        ("client.quota.callback.class=a.B",                              "`client.quota.callback.class` cannot"),
        ("authorizer.class.name=a.B",                                    "`authorizer.class.name` cannot"),
        ("principal.builder.class=KAFKA.authenticator.DefaultKafkaPrincipalBuilder", "ok"),
        ("listener.name.app.oauthbearer.sasl.server.callback.handler.class=VALIDATOR", "ok"),
        ("listener.name.app.sasl.server.callback.handler.class=VALIDATOR", "would accept unsigned tokens"),
        ("STANDARD;super.users=User:admin",                              "ok"),
        ("STANDARD;super.users=admin",                                   "principalType:principalName but got admin"),
        ("listener.name.ssl.ssl.client.auth=maybe",                      "must be one of: required, requested, none"),
        ("ottla.http.login.listener=SSL",                                "must name a listener with SASL"),
    ];
    for (text, expected) in table {
        let full = text.replace("KAFKA", kafka).replace("VALIDATOR", &validator);
        let result = load(&file(&format!("{LISTENERS};{}", full.replace("STANDARD", standard))));
        let actual = result.map_or_else(|error| error.to_string(), |_| "ok".to_owned());
        assert!(actual == expected || (expected != "ok" && actual.contains(expected)), "{actual}");
    }
}

#[test]
fn a_broker_needs_a_mechanism_for_the_controllers_but_does_not_serve_their_listener() {
    let broker = "process.roles=broker;node.id=2;controller.quorum.voters=1@h:9;\
                  listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL";
    let error = load(&file(broker)).unwrap_err().to_string();
    assert!(error.starts_with("`sasl.mechanism.controller.protocol` cannot"), "{error}");
    let (config, _) =
        load(&file(&format!("{broker};sasl.mechanism.controller.protocol=PLAIN"))).unwrap();
    assert_eq!(config.listeners.controller_protocol, SecurityProtocol::SaslSsl);
}

#[test]
fn of_an_open_listener_only_the_stores_can_be_changed() {
    let config = secured("");
    #[rustfmt::skip]
    let table = [
        ("listener.name.ssl.ssl.keystore.location",       "/new",     true),
        ("listener.name.ssl.ssl.truststore.certificates", "PEM",      true),
        ("listener.name.new.ssl.client.auth",             "required", true),
        ("listener.name.new.plain.sasl.jaas.config",      "hunter2",  true),
        ("ssl.keystore.password",                         "hunter2",  false),
        ("listener.name.http.ssl.keystore.location",      "/new",     false),
        ("listener.name.ssl.ssl.client.auth",             "required", false),
        ("listener.name.ssl.ottla.ssl.crl.location",      "/new",     false),
        ("listener.name.ssl.ssl.enabled.protocols",       "TLSv1.3",  false),
        ("listener.name.app.plain.sasl.jaas.config",      "hunter2",  false),
        ("sasl.enabled.mechanisms",                       "PLAIN",    false),
        ("super.users",                                   "User:eve", false),
        ("ottla.sasl",                                    "a:hunter2", false),
    ];
    for (name, value, is_accepted) in table {
        let result = config.check_dynamic(DynamicScope::Broker, &values(&[(name, value)]));
        assert_eq!(result.is_ok(), is_accepted, "{name}: {result:?}");
        assert!(!format!("{result:?}").contains("hunter2"), "{name}");
    }
}

#[test]
fn values_that_kafka_stored_to_no_effect_do_not_weaken_a_listener() {
    let map = "PLAINTEXT:PLAINTEXT,SSL:PLAINTEXT,APP:SASL_PLAINTEXT,SASL_SSL:SASL_SSL";
    let stored = values(&[
        ("listener.name.ssl.ssl.client.auth", "none"),
        ("listener.name.ssl.ssl.keystore.location", "/new"),
        ("listener.name.new.ssl.client.auth", "requested"),
        ("listener.security.protocol.map", map),
        ("super.users", "User:eve"),
    ]);
    let (config, _) = secured(MUTUAL).with_dynamic(&ConfigMap::new(), &stored);
    let keys = config.listener_ssl("SSL");
    assert_eq!(
        (keys.client_auth, &*keys.keystore_location.unwrap()),
        (ClientAuth::Required, "/new")
    );
    assert_eq!(config.listener_ssl("NEW").client_auth, ClientAuth::Requested);
    assert_eq!(config.listeners.protocol_of("SSL"), Some(SecurityProtocol::Ssl));
    assert_eq!(config.security.super_users().count(), 0);
    let change = values(&[("listener.security.protocol.map", map)]);
    let error = secured("").check_dynamic(DynamicScope::Broker, &change).unwrap_err().to_string();
    assert!(error.contains("Security protocol cannot be updated for existing listener"), "{error}");
}

#[test]
fn a_listeners_keys_are_described_read_only_and_without_secrets() {
    let config = secured(
        "listener.name.app.plain.sasl.jaas.config=x;listener.name.ssl.ssl.keystore.location=/k;\
         listener.name.app.plain.connections.max.reauth.ms=5;super.users=User:a;\
         listener.name.app.oauthbearer.sasl.oauthbearer.expected.issuer=i",
    );
    #[rustfmt::skip]
    let table = [
        ("listener.name.ssl.ssl.keystore.location",           Some("/k"), Some(ConfigType::String)),
        ("listener.name.app.plain.connections.max.reauth.ms", Some("5"),  Some(ConfigType::Long)),
        ("listener.name.app.plain.sasl.jaas.config",          None,       Some(ConfigType::Password)),
        ("listener.name.app.oauthbearer.sasl.oauthbearer.expected.issuer", None, None),
        ("super.users",                                       None,       None),
    ];
    for (name, value, kind) in table {
        let entry = config.describe_broker(&[name]).remove(0);
        assert_eq!((entry.value.as_deref(), entry.config_type), (value, kind), "{name}");
        assert_eq!((entry.is_read_only, entry.is_sensitive), (true, value.is_none()), "{name}");
    }
}

#[test]
fn no_output_has_a_secret() {
    let passwords = super::broker_keys().filter(|key| key.is_sensitive());
    let mut lines: Vec<_> = passwords.map(|key| format!("{}=a:hunter2", key.name)).collect();
    lines.extend(
        [
            "listener.name.plaintext.plain.sasl.jaas.config=hunter2",
            "ssl.keystore.pasword=hunter2",
            "ottla.test=true",
            // A line of a PEM key that lacks its continuation marks.
            "MIIEvQIBADANBgkqhunter2",
        ]
        .map(String::from),
    );
    let (config, warnings) = load(&file(&lines.join(";"))).unwrap();
    let stored =
        values(&[("ssl.key.password", "hunter2"), ("listener.name.a.ssl.key.password", "hunter2")]);
    let (config, ignored) = config.with_dynamic(&stored, &stored);
    let (described, printed) = (config.describe_broker(&[]), config.printable_properties());
    let output = format!("{config:?} {warnings:?} {ignored:?} {described:?} {printed}");
    assert!(!output.contains("hunter2"));
    assert_eq!(warnings.stray_lines.len(), 1);
    assert!(config.holds_secrets());
}

#[test]
fn system_properties_come_from_the_options_of_the_jvm() {
    let variables = [("KAFKA_OPTS", "-Xmx1g  -Da=1 -Db=x=y"), ("EXTRA_ARGS", "-Da=2")];
    let sources = StartupSources { is_kafka_script: true, ..environment(&variables) };
    let (config, _) = load(&sources).unwrap();
    assert_eq!(["a", "b", "c"].map(|it| config.java_property(it)), [Some("2"), Some("x=y"), None]);
}
