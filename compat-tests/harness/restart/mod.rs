//! The `restart` suite: after SIGTERM or SIGKILL, no acknowledged record is lost, groups resume,
//! and the files are in Kafka's format.
//!
//! `load` drives a real producer and `history` checks its records. `state` covers topics, configs
//! and commits, `tools` runs Kafka's tools on the result, and `sync_calls` counts fsyncs at
//! startup. Other suites reuse these helpers.

pub mod history;
pub mod load;
pub mod state;
mod sync_calls;
pub mod tools;

use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::verdict::TestResult;
use load::{Load, script_command};
use std::path::PathBuf;
use std::process::Command;

/// How often the broker is killed under load.
const KILLS: usize = 5;

pub fn run(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let mut tests =
        vec![TestResult::new("the checker names planted anomalies", history::self_check())];
    let mut broker = Broker::start(kind, context, "restart", &suite_dir.settings()?)?;
    tests.push(TestResult::new(
        "idempotent load through kill -9",
        check_load_survives_kills(context, &mut broker),
    ));
    for (signal, name) in [(StopSignal::Term, "SIGTERM"), (StopSignal::Kill, "kill -9")] {
        tests.push(TestResult::new(
            format!("a group resumes after {name}"),
            check_group_resumes(context, &mut broker, signal, name),
        ));
        tests.push(TestResult::new(
            format!("state after {name}"),
            state::check_survives_restart(context, &mut broker, signal),
        ));
    }
    tests.extend(tools::check_console_consumer(context, &broker));
    let code = broker.stop(StopSignal::Term);
    let exit_result = code.and_then(|code| match (kind, code) {
        // The JVM exits with 128 plus the signal number.
        (BrokerKind::Kafka, Some(0 | 143)) | (BrokerKind::Ottla, Some(0)) => Ok(()),
        (_, code) => Err(format!("exit code {code:?}")),
    });
    tests.push(TestResult::new("SIGTERM ends well", exit_result));
    tests.extend(tools::check_dump_log(context, &broker));
    drop(broker);
    tests.extend(sync_calls::run(context, suite_dir, kind));
    Ok(tests)
}

/// Verifies that the history checker detects injected anomalies.
pub fn self_check() -> Result<(), String> {
    history::self_check()
}

pub fn find_python(context: &RunContext) -> Result<PathBuf, String> {
    let venv = format!("confluent-kafka-{}", context.pin("CONFLUENT_KAFKA")?);
    let python = context.cache_dir.join(venv).join("bin/python");
    if python.exists() { Ok(python) } else { Err(format!("{python:?} is missing: run setup")) }
}

fn check_load_survives_kills(context: &RunContext, broker: &mut Broker) -> Result<(), String> {
    state::create_topic(context, &broker.bootstrap(), "load", 4)?;
    let load = Load {
        name: "load",
        outages: KILLS,
        records_between_outages: 400,
        records_per_second: 2000,
    };
    load.run(context, broker, |broker, _| broker.restart(StopSignal::Kill)).map(|_| ())
}

fn check_group_resumes(
    context: &RunContext,
    broker: &mut Broker,
    signal: StopSignal,
    name: &str,
) -> Result<(), String> {
    let topic = format!("group-{}", name.replace(' ', ""));
    let bootstrap = broker.bootstrap();
    state::create_topic(context, &bootstrap, &topic, 1)?;
    state::produce(context, &bootstrap, &topic, &["a", "b", "c"])?;
    let read = |count: &str| {
        capture_stdout(script_command(
            context,
            "group.py",
            &[&bootstrap, &topic, &format!("g-{topic}"), count],
        )?)
    };
    let before = read("2")?;
    broker.restart(signal)?;
    let after = read("1")?;
    match (before.trim(), after.trim()) {
        ("a b", "c") => Ok(()),
        pair => Err(format!("expected `a b`, then `c`, but read {pair:?}")),
    }
}

/// Runs a command and returns its stdout. On failure, the error holds the end of its stderr.
pub fn capture_stdout(mut command: Command) -> Result<String, String> {
    let output = command.output().map_err(|e| format!("{command:?}: {e}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).to_string();
    if output.status.success() {
        return Ok(text(&output.stdout));
    }
    let stderr = text(&output.stderr);
    let lines: Vec<&str> = stderr.lines().filter(|l| !l.starts_with("SLF4J")).collect();
    Err(lines[lines.len().saturating_sub(5)..].join(" | "))
}
