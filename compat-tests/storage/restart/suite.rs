//! The `restart` suite: after SIGTERM or SIGKILL, no acknowledged record is lost, groups resume,
//! and the files are in Kafka's format.
//!
//! `state` covers topics, configs and commits, and `sync_calls` counts fsyncs at startup.

mod state;
mod sync_calls;

use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::support::commands::{RunningCommand, capture_stdout, script_command};
use crate::support::kafka_tools::{check_dump_log, tool_command};
use crate::support::load::Load;
use crate::support::{client, history};
use crate::verdict::TestResult;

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
    tests.extend(check_console_consumer(context, &broker));
    let code = broker.stop(StopSignal::Term);
    let exit_result = code.and_then(|code| match (kind, code) {
        // The JVM exits with 128 plus the signal number.
        (BrokerKind::Kafka, Some(0 | 143)) | (BrokerKind::Ottla, Some(0)) => Ok(()),
        (_, code) => Err(format!("exit code {code:?}")),
    });
    tests.push(TestResult::new("SIGTERM ends well", exit_result));
    tests.extend(check_dump_log(context, &broker));
    drop(broker);
    tests.extend(sync_calls::run(context, suite_dir, kind));
    Ok(tests)
}

/// Verifies that the history checker detects injected anomalies.
pub fn self_check() -> Result<(), String> {
    history::self_check()
}

fn check_load_survives_kills(context: &RunContext, broker: &mut Broker) -> Result<(), String> {
    client::create_topic(context, &broker.bootstrap(), "load", 4)?;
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
    client::create_topic(context, &bootstrap, &topic, 1)?;
    client::produce(context, &bootstrap, &topic, &["a", "b", "c"])?;
    let read = |count: &str| {
        capture_stdout(script_command(
            context,
            "storage/restart/group.py",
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

/// Reads `__consumer_offsets` with both formatters. The suite's groups must have committed and
/// left.
fn check_console_consumer(context: &RunContext, broker: &Broker) -> Vec<TestResult> {
    let read = |formatter: &str, expected: &[&str]| {
        let mut tool = tool_command(context, "org.apache.kafka.tools.consumer.ConsoleConsumer")?;
        tool.args(["--bootstrap-server", &broker.bootstrap(), "--topic", "__consumer_offsets"]);
        tool.arg("--from-beginning");
        tool.args(["--formatter", &format!("org.apache.kafka.tools.consumer.{formatter}")]);
        let output = context.scratch_dir("restart-console")?.join(formatter);
        RunningCommand::start(tool, output)?.wait_for(|printed| {
            let missing = expected.iter().find(|part| !printed.contains(**part));
            missing.map_or(Ok(()), |part| Err(format!("no line with {part} in {printed}")))
        })
    };
    let offsets =
        read("OffsetsMessageFormatter", &["\"group\":\"g-group-SIGTERM\"", "\"offset\":2"]);
    let groups = read(
        "GroupMetadataMessageFormatter",
        &["\"group\":\"g-group-SIGTERM\"", "\"generation\":1"],
    );
    vec![
        TestResult::new("console consumer reads offsets", offsets),
        TestResult::new("console consumer reads groups", groups),
    ]
}
