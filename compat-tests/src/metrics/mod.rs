//! Ottla's `/metrics` against a recorded scrape of Kafka under Prometheus' JMX exporter, both after
//! the load of `metrics/load.py`.

mod compare;

use crate::broker::settings::Settings;
use crate::broker::{Broker, BrokerKind, ports};
use crate::places::RunContext;
use crate::verdict::{TestResult, Verdict};
use crate::wire::codec::to_hex;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::path::Path;
use std::process::Command;

const KAFKA_SCRAPE_FILE: &str = "metrics/kafka.txt";
const LOAD_SCRIPT: &str = "metrics/load.py";
/// Kafka counts its groups once a minute.
const KAFKA_PAUSE_SECONDS: u32 = 65;

pub fn run(places: &RunContext) -> Result<Vec<TestResult>, String> {
    let page = scrape_ottla(places)?;
    let mut tests = compare_with_kafka(places, &page)?;
    for file in ["deploy/grafana/ottla.json", "deploy/prometheus/alerts.yml"] {
        let queries = read(&places.root_dir.join("..").join(file))?;
        tests.push(TestResult::from_result(
            format!("the metrics of {file} exist"),
            check_queried_metrics_exist(&page, &queries),
        ));
    }
    Ok(tests)
}

/// Every query selects its job first, so the name of a metric is what stands before `{job=`.
fn check_queried_metrics_exist(page: &str, queries: &str) -> Result<(), String> {
    let (selectors, _) = queries.rsplit_once("{job=").ok_or("there is no query")?;
    let is_boundary = |c: char| !c.is_alphanumeric() && c != '_';
    let mut names = selectors.split("{job=").filter_map(|text| text.rsplit(is_boundary).next());
    // Prometheus makes `up` itself.
    match names.find(|name| *name != "up" && !page.contains(&format!("# TYPE {name} "))) {
        Some(name) => Err(format!("Ottla has no metric `{name}`")),
        None => Ok(()),
    }
}

/// The real page passes, and each way of spoiling it is noticed.
pub fn self_check(places: &RunContext) -> Result<Vec<TestResult>, String> {
    let page = scrape_ottla(places)?;
    let passes = |page: &str| {
        compare_with_kafka(places, page)
            .is_ok_and(|tests| tests.iter().all(|t| t.verdict == Verdict::Pass))
    };
    if !passes(&page) {
        return Err("the page fails before it is spoiled".into());
    }
    let total = "\nkafka_server_brokertopicmetrics_bytesin_total ";
    let spoiled = [
        ("an empty page", String::new()),
        ("a page twice", page.repeat(2)),
        ("another name", page.replace("_leadercount", "_leader_count")),
        ("another type", page.replace("_leadercount gauge", "_leadercount counter")),
        ("another label", page.replace("networkProcessor=", "thread=")),
        ("another quantile", page.replace("\"0.50\"", "\"0.5\"")),
        ("another value", page.replace("_numgroups 2", "_numgroups 3")),
        ("a lost total", page.replace(total, "\n# ")),
        ("a total that stays zero", page.replace(total, &format!("{total}0\n# "))),
        ("a lost alias", page.replace("kafka_server_brokermetadatametrics", "ottla")),
    ];
    let test = |(name, page): (&str, String)| match passes(&page) {
        true => TestResult::fail(name, "no test fails"),
        false => TestResult::pass(name),
    };
    Ok(spoiled.map(test).into())
}

/// Writes the record anew.
/// - `rules`: the path of the exporter's `kafka-kraft-3_0_0.yml`.
pub fn record(places: &RunContext, rules: &str) -> Result<(), String> {
    let rules_hash = hash(&read(rules.as_ref())?);
    let (version, plugin) = (places.pin("JMX_EXPORTER")?, places.pin("MAVEN_DEPENDENCY_PLUGIN")?);
    let room = places.scratch_dir("exporter")?.display().to_string();
    capture_stdout(Command::new("mvn").args(["-q", "-B"]).args([
        format!("org.apache.maven.plugins:maven-dependency-plugin:{plugin}:copy"),
        format!("-Dartifact=io.prometheus.jmx:jmx_prometheus_javaagent:{version}"),
        format!("-DoutputDirectory={room}"),
    ]))?;
    let http = format!("127.0.0.1:{}", ports::find_free()?);
    let agent = format!("{room}/jmx_prometheus_javaagent-{version}.jar={http}:{rules}");
    let wrapper = vec!["env".into(), format!("JAVA_TOOL_OPTIONS=-javaagent:{agent}")];
    let kafka =
        Broker::start_wrapped(BrokerKind::Kafka, places, "metrics", &Settings::base(), wrapper)?;
    let page = run_load_and_scrape(places, &kafka, &http, KAFKA_PAUSE_SECONDS)?;
    let page = page.replace(&kafka.work_dir.display().to_string(), "");
    drop(kafka);
    let _ = std::fs::remove_dir_all(&places.work_dir);
    let lines: Vec<&str> = page.lines().filter(|line| should_record(line)).collect();
    let text =
        format!("{}\n# rules {rules_hash}\n{}\n", fingerprint_line(places)?, lines.join("\n"));
    std::fs::write(places.root_dir.join(KAFKA_SCRAPE_FILE), text)
        .map_err(|e| format!("{KAFKA_SCRAPE_FILE}: {e}"))
}

/// Most of Kafka's page is about its JVM and about requests that were never sent.
fn should_record(line: &str) -> bool {
    let name = line.trim_start_matches("# TYPE ");
    let is_unused =
        line.contains("request=") && !line.contains("\"Produce\"") && line.ends_with(" 0.0");
    !is_unused && (name.starts_with("kafka_") || name.starts_with("process_"))
}

/// The record's first line: what it depends on.
fn fingerprint_line(places: &RunContext) -> Result<String, String> {
    let [kafka, exporter, client] =
        ["KAFKA", "JMX_EXPORTER", "CONFLUENT_KAFKA"].map(|name| places.pin(name));
    let load =
        hash(&(read(&places.root_dir.join(LOAD_SCRIPT))? + &Settings::base().to_properties()));
    Ok(format!("# Kafka {}, JMX exporter {}, client {}, load {load}", kafka?, exporter?, client?))
}

fn compare_with_kafka(places: &RunContext, page: &str) -> Result<Vec<TestResult>, String> {
    let record = read(&places.root_dir.join(KAFKA_SCRAPE_FILE))?;
    if record.lines().next() != Some(&fingerprint_line(places)?) {
        return Err(format!(
            "{KAFKA_SCRAPE_FILE} is stale: run `compat-tests/run record-metrics RULES`"
        ));
    }
    compare::compare_pages(&record, page, &read(&places.root_dir.join("metrics/differences"))?)
}

fn scrape_ottla(places: &RunContext) -> Result<String, String> {
    let ottla = Broker::start(BrokerKind::Ottla, places, "metrics", &Settings::base())?;
    let log = ottla.log();
    let ready = log.lines().find_map(|line| line.strip_prefix("ottla ready ")).unwrap_or_default();
    let ready: Value = serde_json::from_str(ready).map_err(|e| format!("the ready line: {e}"))?;
    let http = ready["http"].as_str().and_then(|address| address.rsplit(':').next());
    let port = http.ok_or("the ready line names no HTTP port")?;
    let page = run_load_and_scrape(places, &ottla, &format!("127.0.0.1:{port}"), 0)?;
    std::fs::write(ottla.work_dir.join("page"), &page).map_err(|e| e.to_string())?;
    Ok(page)
}

/// The page at `http` after the load.
fn run_load_and_scrape(
    places: &RunContext,
    broker: &Broker,
    http: &str,
    pause: u32,
) -> Result<String, String> {
    let python = format!("confluent-kafka-{}/bin/python", places.pin("CONFLUENT_KAFKA")?);
    let words = [broker.bootstrap(), format!("http://{http}/metrics"), pause.to_string()];
    capture_stdout(
        Command::new(places.cache_dir.join(python))
            .arg(places.root_dir.join(LOAD_SCRIPT))
            .args(words),
    )
}

fn capture_stdout(command: &mut Command) -> Result<String, String> {
    let done = command.output().map_err(|e| format!("{command:?}: {e}"))?;
    let [out, err] = [&done.stdout, &done.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    if done.status.success() { Ok(out.into()) } else { Err(format!("{command:?}: {out}{err}")) }
}

fn read(path: &Path) -> Result<String, String> {
    std::fs::read_to_string(path).map_err(|e| format!("{path:?}: {e}"))
}

fn hash(text: &str) -> String {
    to_hex(&Sha256::digest(text))[..16].to_string()
}
