//! The suites there are and how each is run against one kind of broker.

use crate::broker::control::ControlServer;
use crate::broker::{Broker, BrokerKind};
use crate::folder::SuiteDir;
use crate::folder::script::Script;
use crate::places::RunContext;
use crate::verdict::TestResult;
use crate::{
    alone, compaction, containers, differential, faults, formats, from_kafka, hostile, jbod,
    kafka_tests, metrics, restart, retention, tables, tools, torture,
};
use std::path::Path;
use std::time::Duration;

/// Which run a suite belongs to; a bigger one includes the smaller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    Ci,
    All,
    Long,
}

/// What a suite consists of.
#[derive(Debug, Clone, Copy)]
pub enum SuiteKind {
    /// Needs no broker; what it compares with, or the rules it has, are right.
    Standalone(StandaloneFn),
    /// Kafka and Ottla side by side.
    Differential,
    /// Written here, Kafka and Ottla side by side.
    SideBySide(SideBySideFn),
    /// Written here, run against one broker after the other.
    SingleBroker(SingleBrokerFn),
    /// By its script, against Kafka and then Ottla, both live.
    Probes,
    /// Kafka's tools and Ottla's, on Kafka and on Ottla.
    Tools,
    /// A foreign client, by its script.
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

/// A client folder's script may take this long; `limit` in the folder replaces it (seconds).
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(600);

pub fn all(places: &RunContext) -> Result<Vec<Suite>, String> {
    let own = |name: &str, body: SuiteKind| Suite {
        dir: SuiteDir::built_in(places, name),
        tier: Tier::Ci,
        kind: body,
    };
    let mut suites = vec![
        own("tables", SuiteKind::Standalone(tables::run)),
        own("differential", SuiteKind::Differential),
        own("probes", SuiteKind::Probes),
        own("tools", SuiteKind::Tools),
        own("retention", SuiteKind::SideBySide(retention::run)),
        own("hostile", SuiteKind::SingleBroker(hostile::run)),
        own("restart", SuiteKind::SingleBroker(restart::run)),
        own("compaction", SuiteKind::SingleBroker(compaction::run)),
        own("faults", SuiteKind::SingleBroker(faults::run)),
        own("torture", SuiteKind::SingleBroker(torture::run)),
        own("jbod", SuiteKind::SingleBroker(jbod::run)),
        own("from-kafka", SuiteKind::SingleBroker(from_kafka::run)),
    ];
    let alone = |name: &str, set: Tier, run: StandaloneFn| Suite {
        tier: set,
        ..own(name, SuiteKind::Standalone(run))
    };
    suites.extend([
        own("kafka-tests", SuiteKind::SingleBroker(kafka_tests::run)),
        Suite {
            tier: Tier::All,
            ..own("kafka-tests-more", SuiteKind::SingleBroker(kafka_tests::run))
        },
        Suite {
            tier: Tier::All,
            ..own("kafka-tests-admin", SuiteKind::SingleBroker(kafka_tests::run))
        },
        Suite {
            tier: Tier::All,
            ..own("kafka-tests-streams", SuiteKind::SingleBroker(kafka_tests::run))
        },
        Suite {
            tier: Tier::All,
            ..own("kafka-tests-connect", SuiteKind::SingleBroker(kafka_tests::run))
        },
        alone("formats", Tier::Ci, formats::run),
        alone("metrics", Tier::Ci, metrics::run),
        alone("tools-security", Tier::All, tools::run_with_security),
        alone("containers", Tier::Ci, containers::run),
        alone("containers-more", Tier::All, containers::run_more),
        alone("fuzz", Tier::All, alone::run_fuzz),
        alone("fuzz-long", Tier::Long, alone::run_long_fuzz),
        alone("simulation", Tier::Long, alone::run_simulation),
        alone("install", Tier::All, crate::install::run),
    ]);
    let clients = places.root_dir.join("clients");
    let entries = std::fs::read_dir(&clients).map_err(|e| format!("{clients:?}: {e}"))?;
    let mut names: Vec<String> =
        entries.flatten().map(|e| e.file_name().to_string_lossy().to_string()).collect();
    names.sort();
    for name in names {
        let folder = SuiteDir::for_client(places, &name);
        let set = match first_line(&folder.path.join("set")).as_deref() {
            None | Some("ci") => Tier::Ci,
            Some("all") => Tier::All,
            Some("long") => Tier::Long,
            Some(other) => return Err(format!("{name}/set: `{other}` is not ci, all or long")),
        };
        suites.push(Suite { dir: folder, tier: set, kind: SuiteKind::Client });
    }
    Ok(suites)
}

fn first_line(path: &Path) -> Option<String> {
    Some(std::fs::read_to_string(path).ok()?.lines().next()?.trim().to_string())
}

impl Suite {
    /// Runs against one broker; the differential suite compares it with a Kafka of its own.
    pub fn run(&self, places: &RunContext, kind: BrokerKind) -> Result<Vec<TestResult>, String> {
        match self.kind {
            SuiteKind::Standalone(run) => run(places),
            SuiteKind::SingleBroker(run) => run(places, &self.dir, kind),
            SuiteKind::Tools => tools::run(places, &self.dir, kind, &[]),
            SuiteKind::Differential => {
                let settings = differential::settings(&self.dir.path)?;
                let kafka =
                    Broker::start(BrokerKind::Kafka, places, "differential-oracle", &settings)?;
                let other = Broker::start(kind, places, "differential", &settings)?;
                differential::run(places, &kafka, &other)
            }
            SuiteKind::SideBySide(run) => {
                let (settings, name) = (self.dir.settings()?, &self.dir.name);
                let oracle = format!("{name}-oracle");
                let mut kafka = Broker::start(BrokerKind::Kafka, places, &oracle, &settings)?;
                let mut other = Broker::start(kind, places, name, &settings)?;
                run(places, &mut kafka, &mut other)
            }
            SuiteKind::Client | SuiteKind::Probes => self.run_script(places, kind, Vec::new()),
        }
    }

    /// Runs the folder's script against a broker of its own.
    pub fn run_script(
        &self,
        places: &RunContext,
        kind: BrokerKind,
        more: Vec<String>,
    ) -> Result<Vec<TestResult>, String> {
        let settings = self.dir.settings()?;
        let broker = Broker::start(kind, places, &self.dir.name, &settings)?;
        let bootstrap = broker.bootstrap();
        let control = ControlServer::serve(places, broker, settings)?;
        let script = Script {
            context: places,
            suite_dir: &self.dir,
            bootstrap,
            extra_args: more,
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
                let seconds = text.parse().map_err(|_| format!("limit: `{text}` is no number"))?;
                Ok(Duration::from_secs(seconds))
            }
        }
    }
}
