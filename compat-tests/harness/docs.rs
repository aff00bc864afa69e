//! Tests that keep the generated sections of [`PAGE`] and [`OTHER_SUITES_PAGE`] current. Run them
//! with `UPDATE_DOCS=1` to rewrite the sections.

use crate::context::{RunContext, Tier};
use crate::results::Results;
use crate::suite_dir::description::Kind;
use crate::suite_dir::oracle::Oracle;
use crate::suites::{self, Reference, Suite};
use crate::verdict::Verdict;
use ottla_base::env::generated_docs::assert_current;
use ottla_protocol::api::{ApiKey, ListenerScope, supported_apis};
use std::collections::BTreeMap;

const PAGE: &str = "docs/reference/compatibility.md";
const OTHER_SUITES_PAGE: &str = "compat-tests/results.md";
const RESULT_COLUMNS: &str = "Suite | Runs in | Passed on Kafka | On Ottla | Commit";

/// A row of a table: a suite and the software that it tests.
struct Subject {
    suite: &'static str,
    /// `{NAME}` is replaced with that entry of the `versions` file.
    label: &'static str,
}

const fn subject(suite: &'static str, label: &'static str) -> Subject {
    Subject { suite, label }
}

const CLIENTS: &[Subject] = &[
    subject("java-4.4.0", "Java client {JAVA_CLIENT_NEW}"),
    subject("share", "Java client {JAVA_CLIENT_NEW}: share consumer"),
    subject("java-4.0.2", "Java client {JAVA_CLIENT_4_0}"),
    subject("java-3.9.2", "Java client {JAVA_CLIENT_3_9}"),
    subject("java-3.4.1", "Java client {JAVA_CLIENT_3_4}"),
    subject("java-3.0.2", "Java client {JAVA_CLIENT_3_0}"),
    subject("java-2.8.2", "Java client {JAVA_CLIENT_OLD}"),
    subject("librdkafka", "librdkafka {RDKAFKA_SYS} †"),
    subject("librdkafka-kip848", "librdkafka {RDKAFKA_SYS}, KIP-848 groups †"),
    subject("librdkafka-groups-admin", "librdkafka {RDKAFKA_SYS}: groups, transactions, admin †"),
    subject("librdkafka-cluster", "librdkafka {RDKAFKA_SYS}, three brokers in racks †"),
    subject("librdkafka-share", "librdkafka {RDKAFKA_SYS_SHARE}, share groups †"),
    subject("confluent-kafka-python", "confluent-kafka-python {CONFLUENT_KAFKA}"),
    subject("kafka-python", "kafka-python {KAFKA_PYTHON} †"),
    subject("aiokafka", "aiokafka {AIOKAFKA}"),
    subject("franz-go", "franz-go {FRANZ_GO}, kadm {FRANZ_GO_KADM}"),
    subject("franz-go-kgo", "franz-go {FRANZ_GO} †"),
    subject("franz-go-cluster", "franz-go {FRANZ_GO}, three replicas †"),
    subject("sarama", "sarama {SARAMA} †"),
    subject("sarama-cluster", "sarama {SARAMA}, five brokers that stop and start †"),
    subject("kafka-go", "kafka-go {KAFKA_GO} †"),
    subject("confluent-kafka-go", "confluent-kafka-go {CONFLUENT_KAFKA_GO} †"),
    subject("kafkajs", "kafkajs {KAFKAJS}"),
    subject("node-rdkafka", "node-rdkafka {NODE_RDKAFKA} †"),
    subject("rust-rdkafka", "rust-rdkafka {RUST_RDKAFKA} †"),
    subject("rskafka", "rskafka {RSKAFKA} †"),
    subject("with-security", "librdkafka, kafka-python and three Go clients: ACLs, SASL, TLS †"),
];

const FRAMEWORKS_AND_TOOLS: &[Subject] = &[
    subject("streams", "Kafka Streams {KAFKA_STREAMS}"),
    subject("connect", "Kafka Connect {KAFKA_CONNECT}"),
    subject("flink", "Flink {FLINK}, connector {FLINK_CONNECTOR_KAFKA}"),
    subject("flink-soak", "Flink {FLINK}, with workers and broker killed"),
    subject("failover", "Kafka Streams {KAFKA_STREAMS} and Flink {FLINK}, over a failover"),
    subject("spark", "Spark {SPARK}"),
    subject("storm", "Storm {STORM}"),
    subject("kafka-transactions", "kafka-transactions {KAFKA}"),
    subject("kcat", "kcat (Debian's package)"),
    subject("collectd", "collectd with write_kafka (Debian's package)"),
    subject("rsyslog", "rsyslog with omkafka (Debian's package)"),
];

const KAFKA_TESTS: &[Subject] = &[
    subject("kafka-tests-groups", "Kafka {KAFKA_TESTS}: group APIs"),
    subject("kafka-tests-apis", "Kafka {KAFKA_TESTS}: other APIs, clients, transactions"),
    subject("kafka-tests-admin", "Kafka {KAFKA_TESTS}: admin client and tools"),
    subject("kafka-tests-streams", "Kafka {KAFKA_TESTS}: Streams"),
    subject("kafka-tests-streams-groups", "Kafka {KAFKA_TESTS}: Streams with streams groups"),
    subject("kafka-tests-share", "Kafka {KAFKA_TESTS}: share consumers"),
    subject("kafka-tests-group-admin", "Kafka {KAFKA_TESTS}: managing share and streams groups"),
    subject("kafka-tests-group-acls", "Kafka {KAFKA_TESTS}: ACLs of share and streams groups"),
    subject("kafka-tests-group-requests", "Kafka {KAFKA_TESTS}: share and streams APIs"),
    subject("kafka-tests-connect", "Kafka {KAFKA_TESTS}: Connect"),
    subject("kafka-tests-cluster", "Kafka {KAFKA_TESTS}: several brokers and controllers"),
    subject("kafka-tests-replication", "Kafka {KAFKA_TESTS}: replication"),
    subject("kafka-tests-security", "Kafka {KAFKA_TESTS}: ACLs, SASL, tokens, quotas and TLS"),
];

const TOOLS_AND_CONTAINERS: &[Subject] = &[
    subject("tools", "Kafka's command-line tools {KAFKA}"),
    subject(
        "containers",
        "Testcontainers for Java {TESTCONTAINERS_JAVA}, Go {TESTCONTAINERS_GO} and Python \
         {TESTCONTAINERS_PYTHON}",
    ),
    subject(
        "containers-vendors",
        "Testcontainers for Node {TESTCONTAINERS_NODE}, testcontainers-modules for Rust \
         {TESTCONTAINERS_RUST}, Quarkus Dev Services {QUARKUS}",
    ),
];

/// All suites, with access to their recordings.
struct Catalog {
    context: RunContext,
    suites: Vec<Suite>,
    results: Results,
}

impl Catalog {
    fn load() -> Catalog {
        let context = RunContext::from_env().unwrap();
        let suites = suites::all(&context).unwrap();
        let results = Results::load(&context.root_dir).unwrap();
        Catalog { context, suites, results }
    }

    fn suite(&self, name: &str) -> &Suite {
        let suite = self.suites.iter().find(|suite| suite.name() == name);
        suite.unwrap_or_else(|| panic!("unknown suite `{name}`; remove its row from docs.rs"))
    }

    /// Rejects a stale recording, so the page never shows a version that was not recorded.
    fn oracle(&self, suite: &Suite) -> Oracle {
        Oracle::load_current(&self.context, suite.dir())
            .unwrap_or_else(|error| panic!("{}: {error}", suite.name()))
    }

    fn label(&self, subject: &Subject) -> String {
        let mut label = subject.label.to_owned();
        for (name, pin) in self.context.pins() {
            // The version of rdkafka-sys carries librdkafka's after a `+`.
            let version = pin.split_once('+').map_or(pin.as_str(), |(_, bundled)| bundled);
            label = label.replace(&format!("{{{name}}}"), version.trim_start_matches('v'));
        }
        assert!(!label.contains('{'), "`{label}` names a version that is not pinned");
        label
    }

    /// Formats the cells of [`RESULT_COLUMNS`].
    fn result_cells(&self, suite: &Suite) -> String {
        let tier = match suite.description.tier {
            Tier::Ci => "CI",
            Tier::All => "`--all`",
            Tier::Long => "`--long`",
        };
        let on_kafka = match suite.reference {
            Reference::Recording => {
                let tests = self.oracle(suite).tests;
                let passed = tests.values().filter(|verdict| **verdict == Verdict::Pass).count();
                format!("{passed} of {}", tests.len())
            }
            Reference::LiveKafka => "compared live".into(),
            Reference::OwnAssertions => "–".into(),
        };
        format!("`{}` | {tier} | {on_kafka} | {}", suite.name(), self.ottla_cells(suite))
    }

    fn ottla_cells(&self, suite: &Suite) -> String {
        let Some(result) = self.results.0.get(suite.name()) else {
            return "no result | –".into();
        };
        let mut counts = format!("{} passed", result.passed);
        let others = [
            (result.failed, "**failed**"),
            (result.skipped.total(), "skipped"),
            (result.excused.total(), "excused"),
        ];
        for (count, word) in others.into_iter().filter(|(count, _)| *count > 0) {
            counts += &format!(", {count} {word}");
        }
        format!("{counts} | {}", result.build.commit)
    }

    fn results_table(&self, subjects: &[Subject]) -> String {
        let rows = subjects.iter().map(|subject| {
            format!("{} | {}", self.label(subject), self.result_cells(self.suite(subject.suite)))
        });
        table(&format!("Software | {RESULT_COLUMNS}"), rows)
    }

    fn other_suites_table(&self) -> String {
        let suites = self.suites.iter().filter(|suite| !has_subject(suite));
        table(RESULT_COLUMNS, suites.map(|suite| self.result_cells(suite)))
    }

    fn excuses_table(&self) -> String {
        let rows = self.results.0.iter().flat_map(|(suite, result)| {
            let reasons = result.excused.0.iter();
            reasons.map(move |(reason, count)| format!("`{suite}` | {count} | {reason}"))
        });
        table("Suite | Excused tests | Reason", rows)
    }
}

fn has_subject(suite: &Suite) -> bool {
    let tables = [CLIENTS, FRAMEWORKS_AND_TOOLS, TOOLS_AND_CONTAINERS, KAFKA_TESTS];
    tables.into_iter().flatten().any(|subject| subject.suite == suite.name())
}

/// Formats a Markdown table. Cells in `header` and `rows` are separated by ` | `.
fn table(header: &str, rows: impl Iterator<Item = String>) -> String {
    let rule = "---|".repeat(header.split('|').count());
    let body: String = rows.map(|row| format!("| {row} |\n")).collect();
    format!("| {header} |\n|{rule}\n{body}")
}

fn supported_apis_table() -> String {
    let rows = supported_apis().map(|api| {
        let versions = if api.min_version == api.max_version {
            api.min_version.to_string()
        } else {
            format!("{}–{}", api.min_version, api.max_version)
        };
        let listeners = match api.scope {
            ListenerScope::Broker => "broker",
            ListenerScope::Controller => "controller",
            ListenerScope::Both => "broker, controller",
        };
        format!("{} | {} | {versions} | {listeners}", api.key as i16, api.key)
    });
    let table = table("Key | API | Versions | Listeners", rows);
    let supported = supported_apis().count();
    format!("Ottla serves {supported} of Kafka's {} API keys.\n\n{table}", ApiKey::ALL.len())
}

fn unsupported_apis_table() -> String {
    let mut by_area: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for &key in ApiKey::ALL.iter().filter(|&&key| supported_apis().all(|api| api.key != key)) {
        by_area.entry(feature_area(key)).or_default().push(format!("{key} ({})", key as i16));
    }
    let rows = by_area.iter().map(|(area, apis)| format!("{area} | {}", apis.join(", ")));
    table("Area | APIs and keys", rows)
}

/// The heading under which an unsupported API is listed.
fn feature_area(key: ApiKey) -> &'static str {
    match key as i16 {
        4..=7 => "ZooKeeper mode (removed in Kafka 4.0)",
        52..=54 => "KRaft's elections (Ottla's controllers use a protocol of their own)",
        _ => "Other",
    }
}

// One test covers all sections, because parallel tests would race to rewrite the page.
#[test]
fn compatibility_page_is_current() {
    let catalog = Catalog::load();
    assert_current(PAGE, "supported-apis", &supported_apis_table());
    assert_current(PAGE, "unsupported-apis", &unsupported_apis_table());
    assert_current(PAGE, "clients", &catalog.results_table(CLIENTS));
    assert_current(PAGE, "frameworks", &catalog.results_table(FRAMEWORKS_AND_TOOLS));
    assert_current(PAGE, "tools", &catalog.results_table(TOOLS_AND_CONTAINERS));
    assert_current(PAGE, "kafka-tests", &catalog.results_table(KAFKA_TESTS));
    assert_current(OTHER_SUITES_PAGE, "other-suites", &catalog.other_suites_table());
    assert_current(PAGE, "excuses", &catalog.excuses_table());
}

#[test]
fn no_suite_with_a_result_has_vanished() {
    let catalog = Catalog::load();
    for name in catalog.results.0.keys() {
        let exists = catalog.suites.iter().any(|suite| suite.name() == name);
        assert!(
            exists,
            "the suite `{name}` is gone; if that is meant, remove it from results.json"
        );
    }
}

#[test]
fn every_third_party_suite_is_on_the_compatibility_page() {
    for suite in Catalog::load().suites {
        let name = suite.name();
        if matches!(suite.description.kind, Kind::Client | Kind::Junit) {
            assert!(has_subject(&suite), "add a row for `{name}` to compat-tests/harness/docs.rs");
        }
    }
}
