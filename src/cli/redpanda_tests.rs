//! Which settings Redpanda's command lines and files come to, and which of them are refused.

use std::ffi::OsString;
use std::path::Path;

use crate::cli::{Command, ProcessContext, parse};

const NODE_FILE: &str = "/etc/redpanda/redpanda.yaml";
const CLUSTER_FILE: &str = "/etc/redpanda/.bootstrap.yaml";

/// The printed settings, or the failure. Each of `inputs` is a file or a variable.
fn outcome(line: &str, inputs: &[(&str, &str)]) -> String {
    let files = ottla_config::StartupSources::default().files;
    let mut variables = vec![("OTTLA_IMAGE".into(), "1".into())];
    for (name, text) in inputs {
        if name.starts_with('/') {
            files.create_dir_all(Path::new(name).parent().unwrap()).unwrap();
            files.write(name.as_ref(), text.as_bytes()).unwrap();
        } else {
            variables.push((name.into(), text.into()));
        }
    }
    let context = ProcessContext { variables, files, ephemeral_dir: String::new() };
    let words = line.split_whitespace().chain(["--print-config"]).map(OsString::from);
    match parse(words, &context) {
        Ok(Command::Show(text)) => text.replace('\\', ""),
        Ok(other) => panic!("{other:?}"),
        Err(failure) => failure.to_string(),
    }
}

#[track_caller]
fn check(options: &str, inputs: &[(&str, &str)], expected: &str) {
    let text = outcome(&format!("rpk redpanda start {options}"), inputs);
    for line in expected.lines().map(str::trim) {
        assert!(text.lines().any(|it| it == line), "no `{line}` in\n{text}");
    }
}

#[track_caller]
fn check_refusal(options: &str, inputs: &[(&str, &str)], part: &str) {
    let text = outcome(&format!("rpk redpanda start {options}"), inputs);
    assert!(text.starts_with("error: ") && text.contains(part), "{options}: {text}");
}

#[test]
fn every_spelling_of_the_command_starts_a_broker_with_a_registry() {
    let expected = "listeners=PLAINTEXT://:9092\nnode.id=0\nottla.registry=true
                    group.initial.rebalance.delay.ms=0\nlog.dirs=/var/lib/kafka/data";
    check("", &[], expected);
    for line in [
        "redpanda start --overprovisioned --smp 1 --reserve-memory 0M --check=false",
        "/usr/bin/rpk start --mode=dev-container --check false",
        "ottla tools rpk -v redpanda start",
    ] {
        assert_eq!(outcome(line, &[]), outcome("rpk redpanda start", &[]), "{line}");
    }
}

#[test]
fn the_schemas_topic_is_protected_unless_the_list_of_such_topics_lacks_it() {
    let key = "ottla.registry.delete.topic.enable";
    let list = "--set redpanda.kafka_nodelete_topics";
    check("", &[], &format!("{key}=false"));
    check(&format!("{list}=[_redpanda.audit_log,_schemas]"), &[], &format!("{key}=false"));
    check(&format!("{list}=[]"), &[], &format!("{key}=true"));
    check_refusal(&format!("{list}=[orders]"), &[], "cannot protect the topic \"orders\"");
}

#[test]
fn named_addresses_become_listeners() {
    check(
        "--kafka-addr outside://0.0.0.0:19092,in.side://[::]:9092 --kafka-addr own://127.0.0.1:9 \
         --advertise-kafka-addr=in.side://kafka,outside://localhost:29092,outside://other:1 \
         --schema-registry-addr a://127.0.0.1:8081,b://kafka:18081 --memory 1.5GiB",
        &[("REDPANDA_KAFKA_ADDRESS", "unused:1")],
        "listeners=OUTSIDE://:19092,IN_SIDE://:9092,OWN://127.0.0.1:9
         advertised.listeners=OUTSIDE://localhost:29092,IN_SIDE://kafka:9092,OWN://127.0.0.1:9
         inter.broker.listener.name=IN_SIDE
         ottla.registry.host=kafka\nottla.registry.port=18081\nottla.memory.max.bytes=1610612736",
    );
    let variable = [("REDPANDA_ADVERTISE_KAFKA_ADDRESS", "[::1]")];
    check("", &variable, "advertised.listeners=PLAINTEXT://[::1]:9092");
}

#[test]
fn later_sources_override_and_what_has_no_effect_is_named() {
    let inputs = [
        (NODE_FILE, "redpanda: {rack: a, default_topic_partitions: 2}\nrpk: {tune_cpu: true}"),
        (CLUSTER_FILE, "default_topic_partitions: 3\nlog_retention_ms: 7\naudit_enabled: false"),
        ("KAFKA_NUM_PARTITIONS", "9"),
        ("OTTLA_REGISTRY", "false"),
    ];
    check(
        "--set redpanda.log_retention_ms=8 --override offsets.topic.num.partitions=4",
        &inputs,
        "broker.rack=a\nnum.partitions=3\nlog.retention.ms=8\noffsets.topic.num.partitions=4
         ottla.registry=false
         # warning: these have no effect under `redpanda start`: KAFKA_NUM_PARTITIONS, redpanda.audit_enabled",
    );
}

#[test]
fn the_first_seed_is_the_controller_and_the_others_join_it() {
    let seeds = "--seeds node-0:33145,node-2:33145 --advertise-rpc-addr";
    let expected = "listeners=PLAINTEXT://:9092,REDPANDA_RPC://:33145\nnode.id=0";
    check(&format!("{seeds} node-0"), &[], expected);
    let expected =
        "process.roles=broker\ncontroller.quorum.bootstrap.servers=node-0:33145\nnode.id=2";
    check(&format!("{seeds} node-2"), &[], expected);
    check_refusal(&format!("{seeds} other"), &[], "add `--node-id`");
    check_refusal(&format!("{seeds} node-2 --set redpanda.enable_sasl=true"), &[], "cannot join");
}

#[test]
fn logins_close_the_listeners_the_registry_and_the_controllers_port() {
    let closed = "listener.security.protocol.map=A:SASL_PLAINTEXT,REDPANDA_RPC:PLAINTEXT
                  listeners=A://:9092\nottla.registry.listener=A";
    let start = "--advertise-rpc-addr kafka --kafka-addr a://0.0.0.0:9092";
    let file = [(NODE_FILE, "redpanda: {kafka_api: {name: a, authentication_method: sasl}}")];
    check(start, &file, closed);
    check_refusal("--kafka-addr b://:9092", &file, "a listener that has logins");
    let protocols = "--override listener.security.protocol.map=A:SSL,REDPANDA_RPC:PLAINTEXT";
    check_refusal(&format!("{start} {protocols}"), &[], "would stay open");
    check(&format!("{start}|sasl"), &[], closed);
    check(&format!("{start} --set redpanda.kafka_api[0].authentication_method=sasl"), &[], closed);
    check(
        &format!("{start} --set redpanda.superusers=[a,b] --set redpanda={{}}"),
        &[(CLUSTER_FILE, "enable_sasl: true")],
        &format!(
            "{closed}\nsuper.users=User:a;User:b
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
        ),
    );
}

#[test]
fn the_registry_alone_may_have_logins_or_be_closed() {
    check("--set schema_registry.schema_registry_api=[]", &[], "ottla.registry=false");
    check(
        "--schema-registry-addr 0.0.0.0:8081|http_basic",
        &[],
        "listeners=PLAINTEXT://:9092,REDPANDA_REGISTRY://127.0.0.1:0
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,REDPANDA_REGISTRY:SASL_PLAINTEXT,REDPANDA_RPC:PLAINTEXT
         ottla.registry.listener=REDPANDA_REGISTRY",
    );
}

#[test]
fn tls_is_honoured_in_full_or_refused() {
    let file = "redpanda: {kafka_api_tls: {enabled: true, key_file: /a/pem, cert_file: /a/pem, \
                truststore_file: /a/pem, require_client_auth: true}}";
    let inputs =
        [(NODE_FILE, file), ("/a/pem", "-----BEGIN PRIVATE KEY-----\n-----BEGIN CERTIFICATE-----")];
    check("", &inputs, "listener.name.plaintext.ssl.client.auth=required");
    check_refusal("--set redpanda.kafka_api_tls.crl_file=/a/pem", &inputs, "crl_file");
    check_refusal("--set redpanda.kafka_api_tls.truststore_file=", &inputs, "truststore_file");
    check_refusal("--kafka-addr other://:9092", &inputs, "has its name");
}

#[test]
fn a_restriction_without_an_equivalent_stops_the_start() {
    for assignment in [
        "redpanda.admin_api_require_auth=true",
        "redpanda.rpc_server_tls.enabled=true",
        "redpanda.kafka_api_tls.enable=true",
        "redpanda.kafka_noproduce_topics=[a]",
        "redpanda.enable_schema_id_validation=compat",
        "redpanda.schema_registry_enable_authorization=true",
        "redpanda.sasl_mechanisms=[GSSAPI]",
        "redpanda.enable_sasl=perhaps",
        "schema_registry.mode_mutability=false",
        "enable_sasl=true",
    ] {
        check_refusal(&format!("--set {assignment}"), &[], assignment.split('=').next().unwrap());
    }
    check_refusal("--kafka-addr :9092|mtls_identity", &[], "require_client_auth");
    check_refusal("--schema-registry-addr :8081|oidc", &[], "`oidc`");
}

#[test]
fn bad_input_is_refused_with_its_place() {
    for (options, part) in [
        ("--smp", "`--smp` needs a value"),
        ("--sasl-mechanism x", "`--sasl-mechanism`"),
        ("--mode production", "dev-container"),
        ("--memory much", "no size"),
        ("--kafka-addr host:port", "kafka_api[0]"),
        ("--set redpanda.kafka_api=127.0.0.1:9092", "kafka_api[0]"),
        ("--set redpanda.kafka_api[999999999].port=1", "shorter"),
        ("--config /missing.yaml", "/missing.yaml"),
    ] {
        check_refusal(options, &[], part);
    }
    for text in ["a: [", "text", "a: &a [1]\nb: *a", &"- ".repeat(9999), &"a: 1\n".repeat(9999)] {
        check_refusal("", &[(CLUSTER_FILE, text)], CLUSTER_FILE);
    }
    let data = [("/var/lib/redpanda/data/redpanda/controller/0_0", "")];
    check_refusal("", &data, "data that Redpanda has written");
}
