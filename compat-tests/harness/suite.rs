//! The list of suites, and how each kind of suite is run.

use crate::broker::control::ControlServer;
use crate::broker::{Broker, BrokerKind};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::suite_dir::script::Script;
use crate::verdict::TestResult;
use crate::{
    cluster, compaction, containers, differential, faults, formats, from_kafka, fuzz, hostile,
    install, jbod, kafka_tests, metrics, restart, retention, simulation, tables, tools, torture,
};
use std::path::Path;
use std::time::Duration;

/// Selects the suites of a run. Each tier includes the lower ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    Ci,
    All,
    Long,
}

/// How a suite is run and what its results are compared with.
#[derive(Debug, Clone, Copy)]
pub enum SuiteKind {
    /// Starts its own brokers, if any. Every test must pass.
    Standalone(StandaloneFn),
    /// Sends the same frames to a live Kafka and to the broker under test.
    Differential,
    /// Rust code that drives a live Kafka and the broker under test together.
    SideBySide(SideBySideFn),
    /// Rust code that runs on one kind of broker. Compared with `oracle.json`.
    SingleBroker(SingleBrokerFn),
    /// A script that runs on Ottla and then on a live Kafka.
    Probes,
    /// Runs Kafka's and Ottla's tools on both brokers.
    Tools,
    /// A script that drives a third-party client. Compared with `oracle.json`.
    Client,
}

type SideBySideFn = fn(&RunContext, &mut Broker, &mut Broker) -> Result<Vec<TestResult>, String>;
type StandaloneFn = fn(&RunContext) -> Result<Vec<TestResult>, String>;
type SingleBrokerFn = fn(&RunContext, &SuiteDir, BrokerKind) -> Result<Vec<TestResult>, String>;

pub struct Suite {
    pub dir: SuiteDir,
    pub tier: Tier,
    pub kind: SuiteKind,
}

/// The time limit of a suite's script. A `limit` file in its directory overrides it, in seconds.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(600);

/// With `--long`, the faults of `replication` alone take an hour.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(3 * 3600);

/// The name, tier and kind of every suite outside `clients/`, in the order in which they start.
const BUILT_IN: &[(&str, Tier, SuiteKind)] = &[
    ("tables", Tier::Ci, SuiteKind::Standalone(tables::run)),
    ("differential", Tier::Ci, SuiteKind::Differential),
    ("probes", Tier::Ci, SuiteKind::Probes),
    ("tools", Tier::Ci, SuiteKind::Tools),
    ("retention", Tier::Ci, SuiteKind::SideBySide(retention::run)),
    ("hostile", Tier::Ci, SuiteKind::SingleBroker(hostile::run)),
    ("restart", Tier::Ci, SuiteKind::SingleBroker(restart::run)),
    ("compaction", Tier::Ci, SuiteKind::SingleBroker(compaction::run)),
    ("faults", Tier::Ci, SuiteKind::SingleBroker(faults::run)),
    ("torture", Tier::Ci, SuiteKind::SingleBroker(torture::run)),
    ("jbod", Tier::Ci, SuiteKind::SingleBroker(jbod::run)),
    ("cluster", Tier::Ci, SuiteKind::SingleBroker(cluster::run)),
    ("cluster-more", Tier::All, SuiteKind::SingleBroker(cluster::run)),
    ("security", Tier::Ci, SuiteKind::SingleBroker(cluster::run)),
    ("security-more", Tier::All, SuiteKind::SingleBroker(cluster::run)),
    ("replication", Tier::Ci, SuiteKind::Standalone(|it| run_replicated(it, "replication"))),
    ("upgrade", Tier::All, SuiteKind::Standalone(|it| run_replicated(it, "upgrade"))),
    ("failover", Tier::All, SuiteKind::SingleBroker(cluster::run)),
    ("librdkafka-cluster", Tier::All, SuiteKind::SingleBroker(cluster::run)),
    ("franz-go-cluster", Tier::All, SuiteKind::SingleBroker(cluster::run)),
    ("sarama-cluster", Tier::All, SuiteKind::SingleBroker(cluster::run)),
    ("from-kafka", Tier::Ci, SuiteKind::SingleBroker(from_kafka::run)),
    ("kafka-tests", Tier::Ci, SuiteKind::SingleBroker(kafka_tests::run)),
    ("kafka-tests-more", Tier::All, SuiteKind::SingleBroker(kafka_tests::run)),
    ("kafka-tests-admin", Tier::All, SuiteKind::SingleBroker(kafka_tests::run)),
    ("kafka-tests-streams", Tier::All, SuiteKind::SingleBroker(kafka_tests::run)),
    ("kafka-tests-connect", Tier::All, SuiteKind::SingleBroker(kafka_tests::run)),
    ("kafka-tests-cluster", Tier::All, SuiteKind::SingleBroker(kafka_tests::run)),
    ("kafka-tests-replication", Tier::All, SuiteKind::SingleBroker(kafka_tests::run)),
    ("kafka-tests-security", Tier::All, SuiteKind::SingleBroker(kafka_tests::run)),
    ("formats", Tier::Ci, SuiteKind::Standalone(formats::run)),
    ("metrics", Tier::Ci, SuiteKind::Standalone(metrics::run)),
    ("tools-security", Tier::All, SuiteKind::Standalone(tools::run_with_security)),
    ("containers", Tier::Ci, SuiteKind::Standalone(containers::run)),
    ("containers-more", Tier::All, SuiteKind::Standalone(containers::run_more)),
    ("fuzz", Tier::All, SuiteKind::Standalone(fuzz::run)),
    ("fuzz-long", Tier::Long, SuiteKind::Standalone(fuzz::run_long)),
    ("simulation", Tier::Long, SuiteKind::Standalone(simulation::run)),
    ("install", Tier::All, SuiteKind::Standalone(install::run)),
];

/// Returns the built-in suites, followed by one suite per directory in `clients/`.
pub fn all(context: &RunContext) -> Result<Vec<Suite>, String> {
    let mut suites: Vec<Suite> = BUILT_IN
        .iter()
        .map(|&(name, tier, kind)| Suite { dir: SuiteDir::built_in(context, name), tier, kind })
        .collect();
    let clients = context.root_dir.join("clients");
    let entries = std::fs::read_dir(&clients).map_err(|e| format!("{clients:?}: {e}"))?;
    let mut names: Vec<String> =
        entries.flatten().map(|e| e.file_name().to_string_lossy().to_string()).collect();
    names.sort();
    for name in names {
        let dir = SuiteDir::for_client(context, &name);
        let tier = match first_line(&dir.path.join("set")).as_deref() {
            None | Some("ci") => Tier::Ci,
            Some("all") => Tier::All,
            Some("long") => Tier::Long,
            Some(other) => return Err(format!("{name}/set: `{other}` is not ci, all or long")),
        };
        suites.push(Suite { dir, tier, kind: SuiteKind::Client });
    }
    Ok(suites)
}

/// The script starts its own nodes, so it gets the binary in place of an address.
fn run_replicated(context: &RunContext, name: &str) -> Result<Vec<TestResult>, String> {
    let binary = std::path::absolute(context.ottla_binary()).map_err(|e| e.to_string())?;
    let suite_dir = SuiteDir::built_in(context, name);
    let script = Script {
        context,
        suite_dir: &suite_dir,
        bootstrap: binary.display().to_string(),
        extra_args: if context.tier == Tier::Long { vec!["--long".into()] } else { Vec::new() },
        broker_ctl: "false".into(),
        label: "ottla".into(),
        timeout: REPLICATION_TIMEOUT,
    };
    let tests = script.run(|_| false)?;
    // No test asserts a duration, so they are printed for the reader to judge, with the counts.
    let seconds = context.scratch_dir(&format!("{name}-ottla"))?.join("seconds");
    print!("{}", std::fs::read_to_string(seconds).unwrap_or_default());
    Ok(tests)
}

fn first_line(path: &Path) -> Option<String> {
    Some(std::fs::read_to_string(path).ok()?.lines().next()?.trim().to_string())
}

impl Suite {
    /// Runs the suite on a broker of `kind`. Side-by-side suites also start a Kafka to compare
    /// with.
    pub fn run(&self, context: &RunContext, kind: BrokerKind) -> Result<Vec<TestResult>, String> {
        match self.kind {
            SuiteKind::Standalone(run) => run(context),
            SuiteKind::SingleBroker(run) => run(context, &self.dir, kind),
            SuiteKind::Tools => tools::run(context, &self.dir, kind, &[]),
            SuiteKind::Differential => {
                let settings = differential::settings(&self.dir.path)?;
                let kafka =
                    Broker::start(BrokerKind::Kafka, context, "differential-oracle", &settings)?;
                let other = Broker::start(kind, context, "differential", &settings)?;
                differential::run(context, &kafka, &other)
            }
            SuiteKind::SideBySide(run) => {
                let settings = self.dir.settings()?;
                let name = &self.dir.name;
                let oracle = format!("{name}-oracle");
                let mut kafka = Broker::start(BrokerKind::Kafka, context, &oracle, &settings)?;
                let mut other = Broker::start(kind, context, name, &settings)?;
                run(context, &mut kafka, &mut other)
            }
            SuiteKind::Client | SuiteKind::Probes => self.run_script(context, kind, Vec::new()),
        }
    }

    /// Starts a broker and runs the suite's `run.sh` against it.
    pub fn run_script(
        &self,
        context: &RunContext,
        kind: BrokerKind,
        extra_args: Vec<String>,
    ) -> Result<Vec<TestResult>, String> {
        let settings = self.dir.settings()?;
        let broker = Broker::start(kind, context, &self.dir.name, &settings)?;
        let bootstrap = broker.bootstrap();
        let control = ControlServer::serve(context, broker, settings)?;
        let script = Script {
            context,
            suite_dir: &self.dir,
            bootstrap,
            extra_args,
            broker_ctl: control.command()?,
            label: format!("{kind}-client").to_lowercase(),
            timeout: self.timeout()?,
        };
        script.run(|_| false)
    }

    fn timeout(&self) -> Result<Duration, String> {
        match first_line(&self.dir.path.join("limit")) {
            None => Ok(DEFAULT_TIMEOUT),
            Some(text) => {
                let seconds =
                    text.parse().map_err(|_| format!("limit: `{text}` is not a number"))?;
                Ok(Duration::from_secs(seconds))
            }
        }
    }
}
