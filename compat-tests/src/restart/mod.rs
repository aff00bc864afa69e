//! Restarts and kill -9: nothing acknowledged is lost, groups resume, the files on disk are Kafka's.
//! Real clients make the load (`restart/*.py`), Kafka's own tools read what is left.

pub mod history;
pub mod load;
pub mod state;
mod sync_calls;
pub mod tools;

use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::folder::SuiteDir;
use crate::places::RunContext;
use crate::verdict::TestResult;
use load::{Load, script_command};
use std::path::PathBuf;
use std::process::Command;

/// kill -9 under load, in one run of the suite.
const KILLS: usize = 5;

pub fn run(
    places: &RunContext,
    folder: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let mut tests =
        vec![TestResult::from_result("the checker names planted anomalies", history::self_check())];
    let scene = RestartScenario { context: places };
    let mut broker = Broker::start(kind, places, "restart", &folder.settings()?)?;
    tests.push(TestResult::from_result(
        "idempotent load through kill -9",
        check_load_survives_kills(places, &mut broker),
    ));
    for (how, name) in [(StopSignal::Term, "SIGTERM"), (StopSignal::Kill, "kill -9")] {
        tests.push(TestResult::from_result(
            format!("a group resumes after {name}"),
            scene.check_group_resumes(&mut broker, how, name),
        ));
        tests.push(TestResult::from_result(
            format!("state after {name}"),
            state::check_survives_restart(places, &mut broker, how),
        ));
    }
    tests.extend(tools::check_console_consumer(places, &broker));
    let code = broker.stop(StopSignal::Term);
    let clean = code.and_then(|code| match (kind, code) {
        // The JVM reports the signal that ended it.
        (BrokerKind::Kafka, Some(0 | 143)) | (BrokerKind::Ottla, Some(0)) => Ok(()),
        (_, code) => Err(format!("exit code {code:?}")),
    });
    tests.push(TestResult::from_result("SIGTERM ends well", clean));
    tests.extend(tools::check_dump_log(places, &broker));
    drop(broker);
    tests.extend(sync_calls::run(places, folder, kind));
    Ok(tests)
}

/// For the self-check: the checker of histories names what is planted.
pub fn self_check() -> Result<(), String> {
    history::self_check()
}

pub fn find_python(places: &RunContext) -> Result<PathBuf, String> {
    let room = format!("confluent-kafka-{}", places.pin("CONFLUENT_KAFKA")?);
    let python = places.cache_dir.join(room).join("bin/python");
    if python.exists() { Ok(python) } else { Err(format!("{python:?} is missing: run setup")) }
}

/// A producer writes through kills; then every acknowledged record is looked for.
fn check_load_survives_kills(places: &RunContext, broker: &mut Broker) -> Result<(), String> {
    state::create_topic(places, &broker.bootstrap(), "load", 4)?;
    let load = Load {
        name: "load",
        outages: KILLS,
        records_between_outages: 400,
        records_per_second: 2000,
    };
    load.run(places, broker, |broker, _| broker.restart(StopSignal::Kill)).map(|_| ())
}

struct RestartScenario<'a> {
    context: &'a RunContext,
}

impl RestartScenario<'_> {
    fn check_group_resumes(
        &self,
        broker: &mut Broker,
        how: StopSignal,
        name: &str,
    ) -> Result<(), String> {
        let topic = format!("group-{}", name.replace(' ', ""));
        let bootstrap = broker.bootstrap();
        state::create_topic(self.context, &bootstrap, &topic, 1)?;
        state::produce(self.context, &bootstrap, &topic, &["a", "b", "c"])?;
        let read = |count: &str| {
            capture_stdout(script_command(
                self.context,
                "group.py",
                &[&bootstrap, &topic, &format!("g-{topic}"), count],
            )?)
        };
        let before = read("2")?;
        broker.restart(how)?;
        let after = read("1")?;
        match (before.trim(), after.trim()) {
            ("a b", "c") => Ok(()),
            pair => Err(format!("read {pair:?}")),
        }
    }
}

/// What a program printed; an error if it failed.
pub fn capture_stdout(mut command: Command) -> Result<String, String> {
    let done = command.output().map_err(|e| format!("{command:?}: {e}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).to_string();
    if done.status.success() {
        return Ok(text(&done.stdout));
    }
    let said = text(&done.stderr);
    let lines: Vec<&str> = said.lines().filter(|l| !l.starts_with("SLF4J")).collect();
    Err(lines[lines.len().saturating_sub(5)..].join(" | "))
}
