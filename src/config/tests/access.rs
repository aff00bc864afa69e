//! Tests of the rule that whatever narrows who gets in is honoured, or refused by its name.

use super::container_image::Pairs;
use super::security::{LISTENERS, MUTUAL, secured, values};
use super::startup::{environment, file};
use crate::startup::java_options::VARIABLES;
use crate::*;
use ottla_base::common::{Failure, Secret};
use ottla_base::env::Files;

const REVOCATION: &str = "-Dcom.sun.net.ssl.checkRevocation=true";
const MODULES: &str = "org.apache.kafka.common.security";

/// The settings of nodes with more and more to secure.
fn nodes() -> [(&'static str, String); 5] {
    let sasl =
        "listeners=PLAINTEXT://h:1,SASL_PLAINTEXT://h:2;sasl.enabled.mechanisms=PLAIN,OAUTHBEARER";
    let provider = format!(
        "{sasl};sasl.oauthbearer.jwks.endpoint.url=https://idp/keys;\
         listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class=\
         {MODULES}.oauthbearer.OAuthBearerValidatorCallbackHandler"
    );
    let tls = "listeners=PLAINTEXT://h:1,SSL://h:2";
    [
        ("plain", String::new()),
        ("sasl", sasl.to_owned()),
        ("provider", provider),
        ("tls", tls.to_owned()),
        ("mutual", format!("{tls};ssl.client.auth=required;ssl.truststore.location=/ca.pem")),
    ]
}

fn start(settings: &str, variables: Pairs<'_>, files: Pairs<'_>) -> Result<BrokerConfig, String> {
    let (variables, files) = (environment(variables).variables, Files::with_contents(files));
    let loaded = load(&StartupSources { variables, files, ..file(settings) });
    loaded.map(|(config, _)| config).map_err(|error| Failure::from(error).to_string())
}

/// The [`nodes`] that do not start with one more setting or option. Each must name it.
fn refusing_nodes(setting: &str, options: &str) -> String {
    let name = [setting, options.trim_start_matches("-D")].concat();
    let name = name.split('=').next().unwrap();
    let refuses = |(_, settings): &(&str, String)| {
        let started = start(&format!("{settings};{setting}"), &[("KAFKA_OPTS", options)], &[]);
        started
            .inspect_err(|error| assert!(error.contains(&format!("`{name}`")), "{error}"))
            .is_err()
    };
    nodes().into_iter().filter(refuses).map(|(node, _)| node).collect::<Vec<_>>().join(" ")
}

#[test]
fn an_option_of_the_jvm_stops_only_the_nodes_on_which_it_would_keep_somebody_out() {
    const PEERS: &str = "provider mutual";
    const TLS: &str = "provider tls mutual";
    const SECURED: &str = "sasl provider tls mutual";
    #[rustfmt::skip]
    let table = [
        (REVOCATION,                                                   PEERS),
        ("-Dcom.sun.net.ssl.checkRevocation=false",                    ""),
        ("-Dcom.sun.security.enableCRLDP=true",                        PEERS),
        ("-Docsp.enable=TRUE",                                         PEERS),
        // A listener that asks for certificates has a store of its own.
        ("-Djavax.net.ssl.trustStore=/missing",                        "provider"),
        ("-Djavax.net.ssl.trustStore=NONE",                            "provider"),
        ("-Djavax.net.ssl.trustStoreProvider=BCFIPS",                  PEERS),
        ("-Djavax.net.ssl.keyStore=/missing",                          ""),
        ("-Djdk.certpath.disabledAlgorithms=MD5,SHA256withRSA",        PEERS),
        ("-Djdk.certpath.disabledAlgorithms=MD5,DSA",                  ""),
        ("-Djdk.tls.maxCertificateChainLength=3",                      PEERS),
        ("-Djdk.tls.maxCertificateChainLength=15",                     ""),
        ("-Djdk.tls.disabledAlgorithms=SSLv3,TLSv1,RC4",               ""),
        ("-Djdk.tls.disabledAlgorithms=TLS_AES_128_GCM_SHA256",        TLS),
        ("-Djdk.tls.disabledAlgorithms=TLSv1.2,TLSv1.3",               "tls mutual"),
        ("-Djdk.tls.server.protocols=TLSv1.1",                         "tls mutual"),
        ("-Djdk.tls.namedGroups=secp384r1",                            TLS),
        ("-Djdk.tls.namedGroups=X25519,secp256r1,secp384r1,ffdhe2048", ""),
        ("-Djdk.tls.server.SignatureSchemes=ed25519",                  TLS),
        ("-Djdk.tls.allowLegacyMasterSecret=false",                    TLS),
        ("-Dsun.security.ssl.allowLegacyHelloMessages=false",          TLS),
        ("-Djdk.tls.ephemeralDHKeySize=2048",                          ""),
        ("-Djdk.tls.rejectClientInitiatedRenegotiation=true",          ""),
        ("-Dcom.redhat.fips=true",                                     SECURED),
        ("-Dcom.redhat.fips=false",                                    ""),
        ("-Dorg.bouncycastle.fips.approved_only=true",                 SECURED),
        ("-Djava.security.properties==/missing",                       SECURED),
        ("@/missing",                                                  SECURED),
        ("-Djdk.sasl.disabledMechanisms=PLAIN",                        "sasl provider"),
        ("-Djdk.sasl.disabledMechanisms=CRAM-MD5",                     ""),
        ("-Dorg.apache.kafka.allowed.login.modules=M.plain.PlainLoginModule",    "sasl provider"),
        ("-Dorg.apache.kafka.disallowed.login.modules=M.plain.PlainLoginModule", "sasl provider"),
        ("-Dorg.apache.kafka.disallowed.login.modules=M.scram.ScramLoginModule", ""),
        ("-Djava.security.manager",                                    "plain sasl provider tls mutual"),
        ("-Djava.security.manager=allow",                              ""),
        ("-javaagent:/exporter.jar=7071:/rules.yml",                   ""),
    ];
    for (option, nodes) in table {
        let option = option.replace("=M.", &format!("={MODULES}."));
        assert_eq!(refusing_nodes("", &option), nodes, "{option}");
    }
}

#[test]
fn a_setting_stops_only_the_nodes_on_which_it_would_keep_somebody_out() {
    #[rustfmt::skip]
    let table = [
        ("security.providers=io.example.FipsCreator",                  "sasl provider tls mutual"),
        ("ssl.provider=BCJSSE",                                        "tls mutual"),
        ("ssl.provider=SunJSSE",                                       ""),
        ("listener.name.ssl.ssl.trustmanager.algorithm=Spiffe",        "tls mutual"),
        ("ssl.trustmanager.algorithm=SunX509",                         ""),
        ("ssl.keymanager.algorithm=Spiffe",                            "tls mutual"),
        // Variables that no provider resolves.
        ("listener.name.ssl.ssl.key.password=${vault:keys:node}",      "tls mutual"),
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config=M user_a=\"${secrets:a/b:c}\"", "sasl provider"),
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config=M user_a=\"p${w}\" user_b=\"${:}\"", ""),
        ("listener.name.other.plain.sasl.jaas.config=${env:UNSET}",    ""),
        ("delegation.token.secret.key=${env:UNSET}",                   "sasl provider tls mutual"),
        ("ottla.scram.users=ann:${env:UNSET}",                         "sasl provider"),
        ("ottla.scram.users=ann:${ANN_PASSWORD}",                      "sasl provider"),
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config=M user_a=\"${PW1}\"", "sasl provider"),
        ("ssl.principal.mapping.rules=RULE:^CN=(?<CN>.*)$/${CN}/",     ""),
        ("ssl.key.password=${PW}",                                     ""),
        ("super.users=User:${env:UNSET}",                              ""),
        ("broker.rack=${env:UNSET}",                                   ""),
    ];
    for (setting, nodes) in table {
        assert_eq!(refusing_nodes(setting, ""), nodes, "{setting}");
    }
}

#[test]
fn an_unresolved_variable_is_no_password_whatever_became_of_its_provider() {
    let package = "org.apache.kafka.common.config.provider";
    for class in ["io.strimzi.Secrets".to_owned(), format!("{package}.EnvVarConfigProvider")] {
        let settings = format!("config.providers=p;config.providers.p.class={class}");
        let error = start(&settings, &[("OTTLA_SASL", "a:hunter2,b:${p:KEY}")], &[]).unwrap_err();
        assert!(error.contains("OTTLA_SASL") && !error.contains("hunter2"), "{error}");
        let option = "-Dorg.apache.kafka.automatic.config.providers=none";
        assert!(start(&settings, &[("KAFKA_OPTS", option)], &[]).unwrap_err().contains(&class));
    }
    let name = "listener.name.new.plain.sasl.jaas.config";
    let change = values(&[(name, "M user_a=\"${file:/secrets:a}\";")]);
    let error = secured("").check_dynamic(DynamicScope::Broker, &change).unwrap_err();
    assert!(error.to_string().contains(name), "{error}");
}

#[test]
fn an_option_counts_in_every_variable_and_file_that_the_jvm_reads() {
    let [.., (_, mutual)] = nodes();
    let files = [
        (
            "/options",
            "# -Djava.security.manager\r\n-Xmx1g \"-Dcom.sun.net.ssl.checkRevocation=true\"\r\n",
        ),
        ("/java.security", "networkaddress.cache.ttl=5\nocsp.enable=true\n"),
    ];
    let mut cases: Vec<_> = VARIABLES.iter().map(|name| (*name, REVOCATION)).collect();
    cases.extend([
        ("JAVA_TOOL_OPTIONS", "'-Dname=a b' \"-Dcom.sun.net.ssl.checkRevocation=true\""),
        ("KAFKA_OPTS", "\"-Xmx1g\n-Dcom.sun.net.ssl.checkRevocation=true\""),
        ("JDK_JAVA_OPTIONS", "@/options"),
        ("KAFKA_OPTS", "-XX:VMOptionsFile=/options"),
        ("KAFKA_OPTS", "-Djava.security.properties=/java.security"),
        ("KAFKA_OPTS", "-Djava.security.properties==file:///java.security"),
    ]);
    for (name, value) in cases {
        let error = start(&mutual, &[(name, value)], &files).unwrap_err();
        assert!(error.contains(name) || error.contains("/java.security, line 2"), "{error}");
        assert!(error.contains("ottla.ssl.crl.location"), "{error}");
    }
}

#[test]
fn quotes_and_blanks_hide_no_option() {
    #[rustfmt::skip]
    let table = [
        (r#""-Da=1" "-Db=2" "-Dc=3""#,  "a=1;b=2;c=3"),
        (r#""-Da=1 -Db=2""#,            "a=1;b=2"),
        (r#""-Da="1 2" -Db=2""#,        "a=1 2;b=2"),
        (r#"'-Da=1' -D"b"=2 '-Dc=3'"#,  "a=1;b=2;c=3"),
        (r#"-Da="x, y" -Db='z'"#,       "a=x, y;b=z"),
        ("-Da=x,  y,\n z, -Db=2\r\n",   "a=x,y,z,;b=2"),
        ("-Da=it's -Db=2 -Dc=it's",     "a=it's;b=2;c=it's"),
        ("-Da='x -Db=2 -Dc='é",         "a='x;b=2;c='é"),
        ("é -Da=1 \"",                  "a=1"),
    ];
    for ((text, expected), name) in table.into_iter().zip(VARIABLES) {
        let properties = environment(&[(name, text)]).java_properties();
        let pairs: Vec<_> =
            properties.iter().map(|(key, value)| format!("{key}={value}")).collect();
        assert_eq!(pairs.join(";"), expected, "{text}");
    }
}

#[test]
fn a_demand_that_misses_its_listener_is_refused_or_named() {
    let validator = format!("{MODULES}.oauthbearer.OAuthBearerValidatorCallbackHandler");
    let handler = "sasl.server.callback.handler.class";
    #[rustfmt::skip]
    let table = [
        ("SSL.ssl.client.auth",      "required", true),
        ("sasl.ssl.ssl.client.auth", "Required", true),
        ("sasl-ssl.ssl.client.auth", "required", true),
        ("SSL.ssl.client.auth",      "none",     false),
        ("former.ssl.client.auth",   "required", false),
        ("APP.oauthbearer.H",        &*validator, true),
        ("app.oauth.H",              &*validator, true),
        ("sasl.ssl.oauthbearer.H",   "io.example.OwnValidatorCallbackHandler", true),
        ("apq.oauthbearer.H",        &*validator, true),
        ("apq.plain.H",              "io.example.Ldap", false),
    ];
    for (key, value, is_refused) in table {
        let name = format!("listener.name.{}", key.replace(".H", &format!(".{handler}")));
        let loaded = load(&file(&format!("{LISTENERS};{name}={value}")));
        assert_eq!(loaded.is_err(), is_refused, "{name}");
        let report = format!("{:?}", loaded.map(|(_, warnings)| warnings));
        assert!(report.contains(&name), "{report}");
    }
    // A listener that is yet to be added may have its settings, but they must not miss it either.
    secured(&format!("listener.name.new.oauthbearer.{handler}={validator}"));
    let change = with_new_listener(&[("listener.name.NEW.ssl.client.auth", "required")]);
    assert!(secured("").check_dynamic(DynamicScope::Broker, &change).is_err());
    secured(&format!("listener.name.SSL.ssl.client.auth=required;{MUTUAL}"));
}

#[test]
fn a_blank_or_a_byte_order_mark_in_a_variables_name_drops_no_demand() {
    for name in ["KAFKA_SSL_CLIENT_AUTH ", "\u{feff}KAFKA_CFG_SSL_CLIENT_AUTH"] {
        let settings = format!("{LISTENERS};ssl.truststore.location=/ca.pem");
        let config =
            start(&settings, &[(name, " required"), ("KAFKA_LOG_DIRS ", "/a")], &[]).unwrap();
        assert_eq!(config.listener_ssl("SSL").client_auth, ClientAuth::Required, "{name:?}");
        assert_eq!(config.log.directories(), ["data"]);
    }
}

#[test]
fn a_stored_trust_store_with_a_variable_does_not_yield_to_the_static_one() {
    let stored = values(&[("listener.name.ssl.ssl.truststore.location", "${file:/a:b}")]);
    let config = with_stored(&secured("ssl.truststore.location=/static"), &stored);
    assert_eq!(config.listener_ssl("SSL").truststore_location.unwrap(), "${file:/a:b}");
}

#[test]
fn a_file_of_security_properties_is_judged_entry_by_entry() {
    let [.., (_, mutual)] = nodes();
    #[rustfmt::skip]
    let table = [
        ("security.provider.1=SUN\nsecurity.provider.12=SunPKCS11\nocsp.enable=false",  ""),
        ("jdk.tls.disabledAlgorithms=SSLv3, TLSv1.1, DH keySize < 1024, EC keySize < 224, \\\n \
          3DES_EDE_CBC, anon, NULL, ECDH, TLS_RSA_*, include jdk.disabled.namedCurves",  ""),
        ("jdk.certpath.disabledAlgorithms=MD2, SHA1 jdkCA & usage TLSServer, RSA keySize < 1024", ""),
        ("jdk.certpath.disabledAlgorithms=MD2, RSA keySize < 3072",                     "`RSA keySize < 3072`"),
        ("jdk.tls.disabledAlgorithms=EC keySize <= 256",                                "`EC keySize <= 256`"),
        ("jdk.disabled.namedCurves=secp112r1, secp256r1",                               "`secp256r1`"),
        ("security.provider.1=org.bouncycastle.jcajce.provider.BouncyCastleFipsProvider", "`security.provider.1`"),
        ("security.provider.1=SunPKCS11 /etc/nss.fips.cfg",                             "`security.provider.1`"),
        ("ssl.TrustManagerFactory.algorithm=Spiffe",                                    "`ssl.TrustManagerFactory"),
        ("include /more",                                                               "`@/more`"),
    ];
    for (text, named) in table {
        let option = [("KAFKA_OPTS", "-Djava.security.properties=/s")];
        let error = start(&mutual, &option, &[("/s", text)]).err().unwrap_or_default();
        assert!(error.contains(named) && error.is_empty() == named.is_empty(), "{text}: {error}");
    }
}

#[test]
fn the_jvms_trust_store_protocols_and_suites_hold_where_the_settings_have_none() {
    let options = "-Djavax.net.ssl.trustStore=/jvm -Djavax.net.ssl.trustStorePassword=p \
                   -Djdk.tls.disabledAlgorithms=TLSv1.2 -Djdk.tls.server.cipherSuites=A,B \
                   -Djdk.tls.client.cipherSuites=C";
    let settings = format!(
        "{LISTENERS};ssl.client.auth=required;listener.name.sasl_ssl.ssl.client.auth=required;\
         listener.name.sasl_ssl.ssl.truststore.location=/own;\
         listener.name.sasl_ssl.ssl.cipher.suites=D"
    );
    let start = |settings| start(settings, &[("KAFKA_OPTS", options)], &[("/jvm", "")]);
    let config = start(&settings).unwrap();
    let mut provider = SslKeys::default();
    config.apply_jvm_to_provider(&mut provider);
    for (keys, store, suites) in [
        (config.listener_ssl("SSL"), "/jvm", "A,B"),
        (config.listener_ssl("SASL_SSL"), "/own", "D"),
        (provider, "/jvm", "C"),
    ] {
        assert_eq!(keys.truststore_location.as_deref(), Some(store));
        assert_eq!(keys.truststore_password, (store == "/jvm").then(|| Secret::new("p")));
        assert_eq!(keys.cipher_suites.join(","), suites);
        assert_eq!(keys.enabled_protocols, ["TLSv1.3"]);
    }
    let between_nodes = format!("{settings};inter.broker.listener.name=SSL");
    assert!(start(&between_nodes).unwrap_err().contains("`jdk.tls.client.cipherSuites`"));
}

/// The stored values with which `secured` has one more listener.
fn with_new_listener(more: Pairs<'_>) -> ConfigMap {
    let listeners = "PLAINTEXT://h:1,SSL://h:2,APP://h:3,SASL_SSL://h:4,NEW://h:5";
    values(&[&[("listeners", listeners)], more].concat())
}

fn with_stored(config: &BrokerConfig, stored: &ConfigMap) -> BrokerConfig {
    config.with_dynamic(&ConfigMap::new(), stored).0
}

#[test]
fn a_listener_that_is_added_later_meets_the_options_then() {
    let config = start(LISTENERS, &[("KAFKA_OPTS", REVOCATION)], &[]).unwrap();
    assert_eq!(config.check_dynamic(DynamicScope::Broker, &with_new_listener(&[])), Ok(()));
    let mutual = with_new_listener(&[("listener.name.new.ssl.client.auth", "required")]);
    let error = config.check_dynamic(DynamicScope::Broker, &mutual).unwrap_err();
    assert!(error.to_string().contains("checkRevocation"), "{error}");
    assert_eq!(with_stored(&config, &mutual).listeners.protocol_of("NEW"), None);
}

#[test]
fn a_security_setting_of_an_added_listener_is_deleted_only_while_that_is_not_open() {
    let validator = format!("{MODULES}.oauthbearer.OAuthBearerValidatorCallbackHandler");
    for setting @ (name, _) in [
        ("listener.name.new.oauthbearer.sasl.server.callback.handler.class", &*validator),
        ("listener.name.new.oauthbearer.sasl.oauthbearer.expected.audience", "kafka"),
        ("listener.name.new.plain.sasl.jaas.config", "M required;"),
        ("listener.name.new.sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.new.connections.max.reauth.ms", "1000"),
        ("listener.name.new.ssl.client.auth", "required"),
        ("listener.name.new.ssl.principal.mapping.rules", "RULE:^CN=a$/a/"),
        // Only Kafka stores this.
        ("ssl.enabled.protocols", "TLSv1.3"),
    ] {
        let (stored, without) = (with_new_listener(&[setting]), with_new_listener(&[]));
        let [before, after] = [&stored, &without].map(|it| with_stored(&secured(""), it));
        let error = before.check_added_listeners(&after, &["SSL", "NEW"]).unwrap_err();
        assert!(error.to_string().contains(name), "{error}");
        assert!(check_direct_change(&stored, &without, &["SSL"]).is_err(), "{name}");
        assert_eq!(before.check_dynamic(DynamicScope::Broker, &without), Ok(()));
        assert_eq!(before.check_added_listeners(&after, &["SSL"]), Ok(()), "{name}");
        assert_eq!(before.check_added_listeners(&secured(""), &["NEW"]), Ok(()), "{name}");
        assert_eq!(check_direct_change(&stored, &ConfigMap::new(), &["SSL"]), Ok(()));
    }
}

#[test]
fn a_stored_value_without_effect_can_be_deleted_but_not_set() {
    let (stored, none) = (values(&[("listener.name.ssl.ssl.client.auth", "none")]), values(&[]));
    assert_eq!(
        with_stored(&secured(""), &stored).check_dynamic(DynamicScope::Broker, &none),
        Ok(())
    );
    assert_eq!(check_direct_change(&stored, &none, &["SSL"]), Ok(()));
    assert!(check_direct_change(&none, &stored, &["SSL"]).is_err());
}

#[test]
fn a_listener_that_checks_certificates_keeps_a_trust_store() {
    let (stored, none) =
        (values(&[("listener.name.ssl.ssl.truststore.location", "/t")]), values(&[]));
    for (settings, may_delete) in [
        ("inter.broker.listener.name=SSL", false),
        ("ssl.client.auth=required;ssl.truststore.location=/static", true),
        ("", true),
    ] {
        let result =
            with_stored(&secured(settings), &stored).check_dynamic(DynamicScope::Broker, &none);
        assert_eq!(result.is_ok(), may_delete, "{settings}: {result:?}");
    }
    assert!(check_direct_change(&stored, &none, &["SSL"]).is_err());
}

#[test]
fn a_controller_does_not_change_the_protocol_of_an_added_listener() {
    let mapped = |map| with_new_listener(&[("listener.security.protocol.map", map)]);
    let check = |after: &ConfigMap| check_direct_change(&mapped("NEW:SASL_SSL"), after, &["SSL"]);
    assert!(check(&mapped("NEW:PLAINTEXT")).is_err() && check(&with_new_listener(&[])).is_err());
    assert_eq!(check(&mapped("NEW:SASL_SSL,NEXT:SSL")), Ok(()));
}

#[test]
fn an_added_listener_stays_closed_while_a_stored_setting_of_its_access_is_unusable() {
    for (setting, is_closed) in [
        (("listener.name.new.principal.builder.class", "com.example.Own"), true),
        (("listener.name.new.ssl.client.auth", "always"), true),
        (("listener.name.new.plain.sasl.jaas.config", "${vault:users}"), true),
        (("listener.name.new.plain.sasl.server.callback.handler.class", "com.example.Own"), true),
        (("listener.name.new.num.network.threads", "many"), false),
    ] {
        let (config, ignored) =
            secured("").with_dynamic(&ConfigMap::new(), &with_new_listener(&[setting]));
        assert_eq!(config.listeners.protocol_of("NEW").is_none(), is_closed, "{setting:?}");
        assert_eq!(ignored.len(), 1, "{setting:?}");
        assert_eq!(config.check_dynamic(DynamicScope::Broker, &with_new_listener(&[])), Ok(()));
    }
}

#[test]
fn a_demand_that_is_only_half_made_stops_the_start_and_names_the_remedy() {
    let (required, store) = ("ssl.client.auth=required", "ssl.truststore.location=/ca.pem");
    let ssl = "listeners=PLAINTEXT://h:1,SSL://h:2";
    let sasl_ssl = "listeners=PLAINTEXT://h:1,SASL_SSL://h:2;sasl.enabled.mechanisms=PLAIN";
    let both = "listeners=PLAINTEXT://h:1,SASL_SSL://h:2,SSL://h:3;sasl.enabled.mechanisms=PLAIN";
    let bearer = "listeners=PLAINTEXT://h:1,SASL_PLAINTEXT://h:2,SASL_SSL://h:3;\
                  sasl.enabled.mechanisms=OAUTHBEARER";
    let key_set = "sasl.oauthbearer.jwks.endpoint.url=file:/keys";
    let handler = "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class";
    let validator = format!("{handler}={MODULES}.oauthbearer.OAuthBearerValidatorCallbackHandler");
    let own_auth = "listener.name.sasl_ssl.ssl.client.auth";
    #[rustfmt::skip]
    let table = [
        (format!("{ssl};{required}"),                                      Some("`ssl.truststore.location`")),
        (format!("{ssl};ssl.client.auth=requested"),                       Some("`ssl.truststore.location`")),
        (format!("{ssl};{required};{store}"),                              None),
        (format!("{sasl_ssl};{required};{store}"),                         Some(own_auth)),
        (format!("{sasl_ssl};{required};{store};{own_auth}=none"),         None),
        (format!("{both};{required};{store}"),                             None),
        (bearer.to_owned(),                                                None),
        (format!("{bearer};{key_set}"),                                    Some(handler)),
        (format!("{bearer};listener.name.typo.{key_set}"),                 Some(handler)),
        (format!("{bearer};{key_set};{validator}"),                        None),
        (format!("{bearer};{key_set};{validator};listener.name.sasl_ssl.{key_set}"), Some("sasl_ssl.oauthbearer")),
    ];
    for (settings, remedy) in table {
        let error = start(&settings, &[], &[]).err();
        assert_eq!(error.is_some(), remedy.is_some(), "{settings}: {error:?}");
        assert!(error.iter().zip(remedy).all(|(text, it)| text.contains(it)), "{error:?}");
    }
}

#[test]
fn only_a_setting_that_is_empty_on_purpose_may_leave_acls_unenforced() {
    let variable = [("KAFKA_AUTHORIZER_CLASS_NAME", "")];
    assert!(start("", &[], &[]).unwrap().ignores_acls_unasked());
    assert!(start("", &variable, &[]).unwrap().ignores_acls_unasked());
    assert!(!start("authorizer.class.name=", &[], &[]).unwrap().ignores_acls_unasked());
}
