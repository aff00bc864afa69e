//! Joins each suite's description to its code, and says what its results are compared with. A suite
//! in Rust begins at the `suite.rs` in its folder. `scripts` starts the others.

#[path = "../../storage/compaction/suite.rs"]
pub mod compaction;
#[path = "../../protocol/differential/suite.rs"]
pub mod differential;
#[path = "../../storage/faults/suite.rs"]
pub mod faults;
#[path = "../../storage/formats/suite.rs"]
pub mod formats;
#[path = "../../storage/from-kafka/suite.rs"]
mod from_kafka;
#[path = "../../protocol/fuzz/suite.rs"]
mod fuzz;
#[path = "../../protocol/hostile/suite.rs"]
pub mod hostile;
#[path = "../../storage/jbod/suite.rs"]
pub mod jbod;
#[path = "../../operations/metrics/suite.rs"]
pub mod metrics;
#[path = "../../storage/restart/suite.rs"]
pub mod restart;
#[path = "../../storage/retention/suite.rs"]
pub mod retention;
pub mod scripts;
#[path = "../../cluster/simulation/suite.rs"]
mod simulation;
#[path = "../../protocol/tables/suite.rs"]
pub mod tables;
#[path = "../../operations/tools/suite.rs"]
pub mod tools;
#[path = "../../storage/torture/suite.rs"]
pub mod torture;

use crate::broker::BrokerKind;
use crate::context::RunContext;
use crate::suite_dir::description::{self, Description, Kind};
use crate::suite_dir::oracle::Oracle;
use crate::suite_dir::{SuiteDir, test_list};
use crate::verdict::{TestResult, Verdict};
use std::collections::BTreeMap;

type Outcome = Result<Vec<TestResult>, String>;
/// Runs a suite on one kind of broker.
type RunFn = fn(&RunContext, &SuiteDir, BrokerKind) -> Outcome;

/// What a suite's results on Ottla are compared with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reference {
    /// Its results on Kafka, in `oracle.json`.
    Recording,
    /// It starts a Kafka beside the broker under test, and a difference fails a test.
    LiveKafka,
    /// Kafka takes no part, and every test must pass.
    OwnAssertions,
}

pub struct Suite {
    pub description: Description,
    pub reference: Reference,
    run: RunFn,
}

impl Suite {
    pub fn dir(&self) -> &SuiteDir {
        &self.description.dir
    }

    pub fn name(&self) -> &str {
        &self.dir().name
    }

    /// The tests that a run must report, each with its verdict on Kafka or in the suite's list.
    pub fn expected_tests(
        &self,
        context: &RunContext,
    ) -> Result<BTreeMap<String, Verdict>, String> {
        if self.reference == Reference::Recording {
            return Ok(Oracle::load_current(context, self.dir())?.tests);
        }
        let mut tests = test_list::load(self.dir())?;
        let word = differential::chosen_word();
        if let ("differential" | "differential-test", Some(word)) = (self.name(), word) {
            tests.retain(|name, _| name.contains(&word));
        }
        Ok(tests)
    }

    /// Builds what the first round of a long suite would, so that it does not use up the time.
    pub fn compile(&self, context: &RunContext) -> Result<(), String> {
        match self.name() {
            "fuzz-long" => fuzz::build_fuzzer(context).map(drop),
            "simulation" => simulation::compile(context),
            _ => Ok(()),
        }
    }

    pub fn run(&self, context: &RunContext, kind: BrokerKind) -> Outcome {
        (self.run)(context, self.dir(), kind)
    }
}

pub fn all(context: &RunContext) -> Result<Vec<Suite>, String> {
    let to_suite = |description: Description| {
        let (reference, run): (Reference, RunFn) = match description.kind {
            Kind::Client => (Reference::Recording, run_client),
            Kind::Nodes => (Reference::Recording, scripts::run_with_own_nodes),
            Kind::Junit => (Reference::Recording, scripts::run_junit),
            Kind::OttlaOnly => (Reference::OwnAssertions, scripts::run_with_own_nodes),
            Kind::BuiltIn => built_in(&description.dir.name)?,
        };
        Ok(Suite { description, reference, run })
    };
    description::load_all(context)?.into_iter().map(to_suite).collect()
}

fn built_in(name: &str) -> Result<(Reference, RunFn), String> {
    use Reference::{LiveKafka, OwnAssertions, Recording};
    let entry: (Reference, RunFn) = match name {
        "compaction" => (Recording, compaction::run),
        "differential" | "differential-test" => (LiveKafka, differential::run),
        "faults" | "faults-long" => (OwnAssertions, |context, dir, _| faults::run(context, dir)),
        "formats" => (OwnAssertions, |context, _, _| formats::run(context)),
        "from-kafka" => (Recording, from_kafka::run),
        "fuzz" | "fuzz-long" => (OwnAssertions, |context, _, _| fuzz::run(context)),
        "hostile" => (Recording, hostile::run),
        "jbod" => (Recording, jbod::run),
        "metrics" => (OwnAssertions, |context, _, _| metrics::run(context)),
        "metrics-cluster" => (OwnAssertions, |context, _, _| metrics::cluster::run(context)),
        "probes" => (Recording, run_client),
        "restart" => (Recording, restart::run),
        "retention" => (LiveKafka, retention::run),
        "simulation" => (OwnAssertions, |context, _, _| simulation::run(context)),
        "simulation-scenarios" => {
            (OwnAssertions, |context, _, _| simulation::run_scenarios(context))
        }
        "tables" => (OwnAssertions, |context, _, _| tables::run(context)),
        "tools" => (LiveKafka, |context, dir, kind| tools::run(context, dir, kind, &[])),
        "tools-security" => (LiveKafka, tools::run_with_security),
        "torture" | "torture-long" => (Recording, torture::run),
        _ => return Err(format!("`{name}` is not built in: add it to harness/suites/mod.rs")),
    };
    Ok(entry)
}

fn run_client(context: &RunContext, suite_dir: &SuiteDir, kind: BrokerKind) -> Outcome {
    scripts::run_on_broker(context, suite_dir, kind, Vec::new())
}
