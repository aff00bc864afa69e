//! The `metrics` suite: compares Ottla's `/metrics` with a recorded scrape of Kafka through the
//! Prometheus JMX exporter. Both are taken after running the suite's `load.py`. `cluster` does
//! the same for three nodes.

#[path = "cluster/suite.rs"]
pub mod cluster;
mod compare;
mod table;

use crate::broker::ottla::{http_address, http_get};
use crate::broker::settings::Settings;
use crate::broker::{Broker, BrokerKind, ports};
use crate::context::RunContext;
use crate::support::{client, mirror};
use crate::verdict::{TestResult, Verdict};
use crate::wire::codec::to_hex;
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use std::process::Command;

const FOLDER: &str = "operations/metrics";
const DIFFERENCES_FILE: &str = "operations/metrics/differences";
const LOAD_SCRIPT: &str = "operations/metrics/load.py";
/// Kafka updates its group metrics once a minute.
const KAFKA_PAUSE_SECONDS: u32 = 65;

pub fn run(context: &RunContext) -> Result<Vec<TestResult>, String> {
    let page = scrape_ottla(context)?;
    let mut tests = compare_with_kafka(context, &page)?;
    let pages =
        page + &scrape_ottla_with_tls_and_bucket(context)? + &scrape_ottla_with_mirror(context)?;
    for file in ["deploy/grafana/ottla.json", "deploy/prometheus/alerts.yml"] {
        let queries = read(&context.repository_dir().join(file))?;
        tests.push(TestResult::new(
            format!("the metrics of {file} exist"),
            check_queried_metrics_exist(&pages, &queries),
        ));
    }
    Ok(tests)
}

/// Every query starts its selector with the job label, so metric names are found before `{job=`.
fn check_queried_metrics_exist(page: &str, queries: &str) -> Result<(), String> {
    let (selectors, _) = queries.rsplit_once("{job=").ok_or("there is no query")?;
    let is_boundary = |c: char| !c.is_alphanumeric() && c != '_';
    let mut names = selectors.split("{job=").filter_map(|text| text.rsplit(is_boundary).next());
    // Prometheus generates `up` itself.
    match names.find(|name| *name != "up" && !page.contains(&format!("# TYPE {name} "))) {
        Some(name) => Err(format!("Ottla has no metric `{name}`")),
        None => Ok(()),
    }
}

/// Verifies that the real page passes and that each corruption of it is detected.
pub fn self_check(context: &RunContext) -> Result<Vec<TestResult>, String> {
    let page = scrape_ottla(context)?;
    let passes = |page: &str| {
        compare_with_kafka(context, page)
            .is_ok_and(|tests| tests.iter().all(|t| t.verdict == Verdict::Pass))
    };
    if !passes(&page) {
        return Err("the unmodified page already fails".into());
    }
    let total = "\nkafka_server_brokertopicmetrics_bytesin_total ";
    let corruptions = [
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
    Ok(corruptions.map(test).into())
}

/// Records a new scrape of Kafka. `rules` is the path of the exporter's `kafka-kraft-3_0_0.yml`.
pub fn record(context: &RunContext, rules: &str, is_cluster: bool) -> Result<(), String> {
    let exporter = Exporter::install(context, rules)?;
    match is_cluster {
        true => cluster::record(context, &exporter)?,
        false => record_one_node(context, &exporter)?,
    }
    let _ = std::fs::remove_dir_all(&context.work_dir);
    Ok(())
}

fn record_one_node(context: &RunContext, exporter: &Exporter) -> Result<(), String> {
    let (http, wrapper) = exporter.attach()?;
    let kafka =
        Broker::start_wrapped(BrokerKind::Kafka, context, "metrics", &Settings::base(), wrapper)?;
    let page = run_load_and_scrape(context, &kafka, &http, KAFKA_PAUSE_SECONDS)?;
    Recording::new(context, FOLDER)?.save(exporter, &trim_kafka_page(&page, &kafka))
}

/// The Prometheus JMX exporter, as an agent of Kafka's JVM.
pub struct Exporter {
    jar: String,
    rules: String,
    rules_hash: String,
}

impl Exporter {
    fn install(context: &RunContext, rules: &str) -> Result<Exporter, String> {
        let rules_hash = hash(&read(rules.as_ref())?);
        let version = context.pin("JMX_EXPORTER")?;
        let plugin = context.pin("MAVEN_DEPENDENCY_PLUGIN")?;
        let work_dir = context.scratch_dir("exporter")?.display().to_string();
        capture_stdout(Command::new("mvn").args(["-q", "-B"]).args([
            format!("org.apache.maven.plugins:maven-dependency-plugin:{plugin}:copy"),
            format!("-Dartifact=io.prometheus.jmx:jmx_prometheus_javaagent:{version}"),
            format!("-DoutputDirectory={work_dir}"),
        ]))?;
        let jar = format!("{work_dir}/jmx_prometheus_javaagent-{version}.jar");
        Ok(Exporter { jar, rules: rules.into(), rules_hash })
    }

    /// Returns a new HTTP address, and the wrapper of a broker that serves its page there.
    fn attach(&self) -> Result<(String, Vec<String>), String> {
        let http = format!("127.0.0.1:{}", ports::find_free()?);
        let option = format!("JAVA_TOOL_OPTIONS=-javaagent:{}={http}:{}", self.jar, self.rules);
        Ok((http, vec!["env".into(), option]))
    }
}

/// The `kafka.txt` beside a `load.py`.
struct Recording {
    path: PathBuf,
    /// The first line, which identifies the inputs that the recording depends on.
    fingerprint: String,
}

impl Recording {
    fn new(context: &RunContext, folder: &str) -> Result<Recording, String> {
        let folder = context.root_dir.join(folder);
        let [kafka, exporter, client] =
            ["KAFKA", "JMX_EXPORTER", "CONFLUENT_KAFKA"].map(|name| context.pin(name));
        let settings = Settings::from_dir(&folder)?.to_properties();
        let load = hash(&(read(&folder.join("load.py"))? + &settings));
        let fingerprint = format!(
            "# Kafka {}, JMX exporter {}, client {}, load {load}",
            kafka?, exporter?, client?
        );
        Ok(Recording { path: folder.join("kafka.txt"), fingerprint })
    }

    fn save(&self, exporter: &Exporter, page: &str) -> Result<(), String> {
        let text =
            format!("{}\n# rules {}\n{}\n", self.fingerprint, exporter.rules_hash, page.trim());
        std::fs::write(&self.path, text).map_err(|e| format!("{:?}: {e}", self.path))
    }

    fn load(&self) -> Result<String, String> {
        let text = read(&self.path)?;
        match text.lines().next() == Some(&self.fingerprint) {
            true => Ok(text),
            false => Err(format!(
                "{:?} is stale: see `compat-tests/run record-metrics --help`",
                self.path
            )),
        }
    }
}

fn trim_kafka_page(page: &str, kafka: &Broker) -> String {
    let page = page.replace(&kafka.work_dir.display().to_string(), "");
    page.lines().filter(|line| should_record(line)).flat_map(|line| ["\n", line]).collect()
}

/// Filters out most of Kafka's page: JVM metrics, and requests that were never sent.
fn should_record(line: &str) -> bool {
    let name = line.trim_start_matches("# TYPE ");
    let is_unused =
        line.contains("request=") && !line.contains("\"Produce\"") && line.ends_with(" 0.0");
    !is_unused && (name.starts_with("kafka_") || name.starts_with("process_"))
}

fn compare_with_kafka(context: &RunContext, page: &str) -> Result<Vec<TestResult>, String> {
    let kafka = Recording::new(context, FOLDER)?.load()?;
    compare::compare_pages(&kafka, page, &read(&context.root_dir.join(DIFFERENCES_FILE))?, "")
}

fn scrape_ottla(context: &RunContext) -> Result<String, String> {
    let ottla = Broker::start(BrokerKind::Ottla, context, "metrics", &Settings::base())?;
    let page = run_load_and_scrape(context, &ottla, &http_address(&ottla.work_dir)?, 0)?;
    std::fs::write(ottla.work_dir.join("page"), &page).map_err(|e| e.to_string())?;
    Ok(page)
}

/// Only such a broker has the metrics of certificates and tiering. Returns the whole HTTP response.
fn scrape_ottla_with_tls_and_bucket(context: &RunContext) -> Result<String, String> {
    let wrapper = vec!["env".into(), "OTTLA_TLS=auto".into()];
    let mut settings = Settings::base();
    let url = format!("file://{}", context.scratch_dir("metrics-bucket")?.display());
    settings.properties.insert("ottla.remote.url".into(), url);
    let ottla = Broker::start_wrapped(BrokerKind::Ottla, context, "tls", &settings, wrapper)?;
    http_get(&ottla.work_dir, "/metrics")
}

fn scrape_ottla_with_mirror(context: &RunContext) -> Result<String, String> {
    let start = |name| Broker::start(BrokerKind::Ottla, context, name, &Settings::base());
    let (source, target) = (start("metrics-source")?, start("metrics-mirror")?);
    client::create_topic(context, &source.bootstrap(), "orders", 1)?;
    mirror::catch_up(context, &source, &target)?;
    http_get(&target.work_dir, "/metrics")
}

fn run_load_and_scrape(
    context: &RunContext,
    broker: &Broker,
    http: &str,
    pause_seconds: u32,
) -> Result<String, String> {
    let args = [broker.bootstrap(), format!("http://{http}/metrics"), pause_seconds.to_string()];
    capture_stdout(python(context)?.arg(context.root_dir.join(LOAD_SCRIPT)).args(args))
}

fn python(context: &RunContext) -> Result<Command, String> {
    let path = format!("confluent-kafka-{}/bin/python", context.pin("CONFLUENT_KAFKA")?);
    Ok(Command::new(context.cache_dir.join(path)))
}

fn capture_stdout(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|e| format!("{command:?}: {e}"))?;
    let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    if output.status.success() { Ok(out.into()) } else { Err(format!("{command:?}: {out}{err}")) }
}

fn read(path: &Path) -> Result<String, String> {
    std::fs::read_to_string(path).map_err(|e| format!("{path:?}: {e}"))
}

fn hash(text: &str) -> String {
    to_hex(&Sha256::digest(text))[..16].to_string()
}
