//! Tests of file encodings, environment variables, config providers and data that is left behind.

use std::path::Path;

use super::startup::{environment, file};
use crate::keys::known::broker_keys;
use crate::*;

fn raw_file(content: impl Into<Vec<u8>>) -> StartupSources {
    StartupSources {
        file: Some(("server.properties".to_owned(), content.into())),
        ..StartupSources::default()
    }
}

fn encode_utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(unit).collect()
}

fn write_file(sources: &StartupSources, path: &str, content: &str) {
    sources.files.create_dir_all(Path::new(path).parent().unwrap()).unwrap();
    sources.files.write(path.as_ref(), content.as_bytes()).unwrap();
}

fn load_error(sources: &StartupSources) -> String {
    load(sources).expect_err("loading fails").to_string()
}

#[test]
fn a_file_means_the_same_in_every_encoding_and_with_every_line_end() {
    let lines =
        ["node.id = 7", "# Größe", "log.dirs:/müll,\\", "   /b ", "\u{a0}num.partitions\t3"];
    for line_ending in ["\n", "\r\n", "\r"] {
        let text = lines.join(line_ending);
        let with_bom = format!("\u{feff}{text}{line_ending}");
        let contents = [
            text.chars().map(|c| c as u8).collect(),
            encode_utf16(&with_bom, u16::to_le_bytes),
            encode_utf16(&with_bom, u16::to_be_bytes),
            with_bom.into(),
            text.into(),
        ];
        for content in contents {
            let (config, warnings) = load(&raw_file(&*content)).unwrap();
            assert_eq!(warnings, ConfigWarnings::default(), "{content:?}");
            assert_eq!((config.node.node_id, config.topics.num_partitions), (7, 3));
            assert_eq!(config.log.directories(), ["/müll", "/b"]);
        }
    }
}

#[test]
fn a_file_that_would_lose_settings_to_its_encoding_is_refused() {
    let (first, second) = ("node.id=7\n", "ssl.client.auth=required\r\n");
    let wide = |text: &str| encode_utf16(&format!("\u{feff}{text}"), u16::to_le_bytes);
    let table = [
        (encode_utf16(second, u16::to_le_bytes), 1),
        (encode_utf16(second, u16::to_be_bytes), 1),
        ([first.into(), wide(second)].concat(), 2),
        ([wide(first), second.into()].concat(), 2),
        ([wide(first), second.into(), wide(first)].concat(), 2),
        ([wide(first), second[1..].into()].concat(), 2),
        (format!("{first}\u{200b}{second}").into(), 2),
        ([b"# \xe4\n", "\u{a0}".as_bytes(), second.as_bytes()].concat(), 2),
        (b"\xff\xfe\0\0n\0\0\0".to_vec(), 1),
        (b"{\\rtf1\\ansi\n\\f0 node.id=7}".to_vec(), 1),
        (b"PK\x03\x04\0\0".to_vec(), 1),
    ];
    for (content, line) in table {
        let message = load_error(&raw_file(content));
        for part in ["server.properties: ", &format!("line {line} "), "encoding may be the cause"] {
            assert!(message.contains(part), "{message}");
        }
    }
}

#[test]
fn empty_variables_never_fail_startup() {
    let names = broker_keys().map(|key| format!("KAFKA_{}", key.name.replace('.', "_")));
    for name in names.map(|name| name.to_uppercase()).chain(["CLUSTER_ID".to_owned()]) {
        load(&environment(&[(&name, "")])).unwrap_or_else(|error| panic!("{name}: {error}"));
    }
    let empty = environment(&[("KAFKA_NODE_ID", " "), ("KAFKA_CORDONED_LOG_DIRS", "")]).variables;
    let sources = StartupSources { variables: empty, ..file("node.id=7;cordoned.log.dirs=*") };
    let (config, _) = load(&sources).unwrap();
    assert_eq!(config.node.node_id, 7, "an empty node id is ignored");
    assert!(config.log.cordoned_directories().is_empty(), "an empty list is applied");
}

#[test]
fn bitnami_variables_apply_unless_the_plain_form_is_set() {
    let variables =
        [("KAFKA_NODE_ID", "2"), ("KAFKA_CFG_NODE_ID", "7"), ("KAFKA_CFG_NUM_PARTITIONS", "3")];
    let (config, _) = load(&environment(&variables)).unwrap();
    assert_eq!((config.node.node_id, config.topics.num_partitions), (2, 3));
}

#[test]
fn listeners_derive_from_the_advertised_variable_unless_configured() {
    let advertised = [("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://[fd00::1]:7, CONTROLLER://c:8")];
    let table = [
        (file(""), "PLAINTEXT://0.0.0.0:7,CONTROLLER://0.0.0.0:8"),
        (file("listeners=PLAINTEXT://h:1"), "PLAINTEXT://h:1"),
        (StartupSources { port: Some(2), ..file("") }, "PLAINTEXT://localhost:2"),
    ];
    for (sources, listeners) in table {
        let sources = StartupSources { variables: environment(&advertised).variables, ..sources };
        assert_eq!(load(&sources).unwrap().0.node.listeners.join(","), listeners);
    }
}

fn with_providers(settings: &str) -> StartupSources {
    let package = "org.apache.kafka.common.config.provider";
    let mut sources = file(&format!(
        "config.providers=env, file,dir,vault;\
         config.providers.env.class={package}.EnvVarConfigProvider;\
         config.providers.env.param.allowlist.pattern=MY_.*;\
         config.providers.file.class={package}.FileConfigProvider;\
         config.providers.dir.class={package}.DirectoryConfigProvider;\
         config.providers.dir.param.allowed.paths=/secrets;\
         config.providers.vault.class=com.example.Vault;{settings}"
    ));
    let variables = [("MY_ZONE", "z"), ("MY_LOOP", "${env:MY_LOOP}"), ("NOT_MY_ZONE", "x")];
    sources.variables = environment(&variables).variables;
    write_file(&sources, "/secrets/rack", "from-dir\n");
    write_file(&sources, "/etc/other", "\u{feff}rack=old\r\nrack=from-file\r\n");
    sources
}

#[test]
fn providers_resolve_variables() {
    let table = [
        ("a-${env:MY_ZONE}-${env::MY_ZONE}", "a-z-z"),
        ("${file:/etc/other:rack}", "from-file"),
        ("${dir:/secrets:rack}", "from-dir"),
        ("${env:MY_LOOP}", "${env:MY_LOOP}"),
        ("${MY_ZONE}${other:x}${env:MY_ZONE", "${MY_ZONE}${other:x}${env:MY_ZONE"),
    ];
    for (placeholder, rack) in table {
        let (config, warnings) =
            load(&with_providers(&format!("broker.rack={placeholder}"))).unwrap();
        assert_eq!(
            (config.node.rack.as_deref(), warnings),
            (Some(rack), ConfigWarnings::default())
        );
    }
    assert!(load_error(&with_providers("a=${file:/gone:b}")).contains("from file /gone"));
    assert!(load_error(&with_providers("a=${env:path:b}")).contains("Path is not supported"));
}

#[test]
fn unresolved_variable_is_reported_and_rejected_in_a_log_dir() {
    for placeholder in [
        "${env:MY_DISK}",
        "${env:NOT_MY_ZONE}",
        "${file:/etc/other:disk}",
        "${dir:/secrets:disk}",
        "${dir:/secrets/../etc:other}",
        "${dir:/secrets:/etc/other}",
        "${vault:disk}",
    ] {
        let (config, warnings) =
            load(&with_providers(&format!("broker.rack={placeholder}"))).unwrap();
        assert_eq!(config.node.rack.as_deref(), Some(placeholder));
        assert_eq!(warnings.unresolved, ["broker.rack"]);
        assert!(
            load_error(&with_providers(&format!("log.dirs=/{placeholder}"))).contains(placeholder)
        );
    }
}

#[test]
fn a_node_does_not_start_empty_beside_data_that_a_misreading_has_put_elsewhere() {
    let variables = environment(&[("KAFKA_CFG_LOG_DIRS", "/a")]).variables;
    let table = [
        (raw_file(*b"log.dirs=/m\xfcll"), "/m\u{fffd}ll", "/müll"),
        (raw_file("log.dirs=/\\uD83D\\uDE00"), "/uD83DuDE00", "/\u{1f600}"),
        (raw_file("\u{feff}log.dirs=/a\nlog.dir=/b"), "/b", "/a"),
        (raw_file("log.dir=/b\n# data\rlog.dirs=/a\r"), "/b", "/a"),
        (with_providers("log.dirs=/${env:MY_ZONE}"), "/${env:MY_ZONE}", "/z"),
        (StartupSources { variables, ..file("log.dirs=/b") }, "/b", "/a"),
    ];
    for (sources, misread, intended) in table {
        let directories = || load(&sources).unwrap().0.log.directories().join(",");
        assert_eq!(directories(), intended);
        write_file(&sources, &format!("{misread}/{METADATA_DIR_NAME}/log"), "");
        let error = load_error(&sources);
        assert!(error.contains(&format!("`{misread}` has a node's data")), "{error}");
        write_file(&sources, &format!("{intended}/meta.properties"), "node.id=1");
        assert_eq!(load_error(&sources), error, "a formatted directory is still empty");
        write_file(&sources, &format!("{intended}/{METADATA_DIR_NAME}/log"), "");
        assert_eq!(directories(), intended);
    }
}

#[test]
fn one_byte_of_latin1_moves_no_node_away_from_its_data_however_it_is_started() {
    let file = || raw_file([b"# \xe4\n", "log.dirs=/müll".as_bytes()].concat());
    let variables = environment(&[("OTTLA_IMAGE", "1")]).variables;
    let script = StartupSources { is_kafka_script: true, ..file() };
    for sources in [file(), script, StartupSources { variables, ..file() }] {
        write_file(&sources, &format!("/müll/{METADATA_DIR_NAME}/log"), "");
        let error = load_error(&sources);
        assert!(error.contains("`/müll` has a node's data"), "{error}");
    }
}

#[test]
fn unusable_value_is_rejected_with_its_key_name() {
    let long = "x".repeat(32_768);
    for (name, value) in [
        ("connections.max.idle.ms", "0"),
        ("connections.max.idle.ms", "100"),
        ("replica.socket.timeout.ms", "499"),
        ("replica.lag.time.max.ms", "499"),
        ("log.flush.scheduler.interval.ms", "-1"),
        ("group.consumer.assignors", ""),
        ("share.coordinator.state.topic.compression.codec", "5"),
        ("max.connections.per.ip.overrides", "127.0.0.0/8:1"),
        ("log.cleaner.io.max.bytes.per.second", "inf"),
        ("log.cleaner.io.max.bytes.per.second", "nan"),
        ("broker.rack", &long),
        ("ottla.cluster.id", &long),
        ("advertised.listeners", &format!("PLAINTEXT://{long}:1")),
    ] {
        assert!(load_error(&file(&format!("{name}={value}"))).contains(name), "{name}");
    }
}
