//! The `retention` suite: retention and segment rolling with small segments and short intervals. A
//! live Kafka and the broker under test get the same load and must reach the same state, on the
//! wire and on disk.
//!
//! `scenarios` defines the loads, `inspector` reads the state and `offsets` covers offset expiry.
//! This file runs them, followed by Kafka's tools.

mod inspector;
mod offsets;
mod scenarios;

use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::support::commands::capture_stdout;
use crate::support::kafka_tools;
use crate::verdict::TestResult;
use inspector::Inspector;
use std::time::{Duration, Instant};

/// How long a broker may take to reach a state. Both run retention every 400 ms.
const TIMEOUT: Duration = Duration::from_secs(25);

pub fn run(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let settings = suite_dir.settings()?;
    let kafka = Broker::start(BrokerKind::Kafka, context, "retention-oracle", &settings)?;
    let mut other = Broker::start(kind, context, "retention", &settings)?;
    let play = |broker: &Broker| -> Vec<(String, Result<(), String>)> {
        let scenarios = scenarios::SCENARIOS;
        let mut inspector = match Inspector::new(context, broker) {
            Ok(inspector) => inspector,
            Err(reason) => return vec![("a connection".into(), Err(reason))],
        };
        let results = scenarios
            .iter()
            .map(|scenario| (scenario.name.to_string(), scenario.play(&mut inspector)));
        results.chain(offsets::play(context, broker)).collect()
    };
    let oracle = &kafka;
    let subject = &other;
    let (kafka_results, other_results) = std::thread::scope(|scope| {
        let other_results = scope.spawn(|| play(subject));
        (play(oracle), other_results.join())
    });
    let other_results =
        other_results.map_err(|_| "the thread for the broker under test panicked")?;
    let mut tests = Vec::new();
    for ((name, kafka), (_, other)) in kafka_results.into_iter().zip(other_results) {
        let both = kafka.map_err(|reason| format!("Kafka: {reason}")).and(other);
        tests.push(TestResult::new(name, both));
    }
    for (broker, label) in [(oracle, "Kafka"), (subject, "the other")] {
        for (name, result) in check_shell_tools(context, broker) {
            tests.push(TestResult::new(format!("{name}, {label}"), result));
        }
    }
    other.stop(StopSignal::Term)?;
    tests.extend(kafka_tools::check_dump_log(context, &other));
    Ok(tests)
}

/// Runs only the scenario that has this name, and only on Ottla.
pub fn run_scenario(
    context: &RunContext,
    suite_dir: &SuiteDir,
    name: &str,
) -> Result<Vec<TestResult>, String> {
    let broker = Broker::start(BrokerKind::Ottla, context, "retention", &suite_dir.settings()?)?;
    let mut inspector = Inspector::new(context, &broker)?;
    let chosen = scenarios::SCENARIOS.iter().filter(|scenario| scenario.name == name);
    Ok(chosen.map(|scenario| TestResult::new(name, scenario.play(&mut inspector))).collect())
}

/// Runs `kafka-get-offsets`, `kafka-delete-records` and `kafka-configs` on a dedicated topic.
fn check_shell_tools(
    context: &RunContext,
    broker: &Broker,
) -> Vec<(&'static str, Result<(), String>)> {
    let bootstrap = broker.bootstrap();
    let setup = Inspector::new(context, broker).and_then(|mut inspector| {
        inspector.create_topic("tools", scenarios::UNLIMITED_RETENTION)?;
        (0..5).try_for_each(|_| inspector.produce("tools", &["v"], None).map(|_| ()))
    });
    if let Err(reason) = setup {
        return vec![("tools", Err(reason))];
    }
    let offsets = |time: &str, expected: &str| -> Result<(), String> {
        let mut tool = kafka_tools::tool_command(context, "org.apache.kafka.tools.GetOffsetShell")?;
        tool.args(["--bootstrap-server", &bootstrap, "--topic", "tools", "--time", time]);
        expect_line(&capture_stdout(tool)?, expected)
    };
    let delete = || -> Result<(), String> {
        let file = context.scratch_dir("tools")?.join("offsets.json");
        let text = r#"{"partitions":[{"topic":"tools","partition":0,"offset":3}],"version":1}"#;
        std::fs::write(&file, text).map_err(|e| e.to_string())?;
        let mut tool =
            kafka_tools::tool_command(context, "org.apache.kafka.tools.DeleteRecordsCommand")?;
        tool.args(["--bootstrap-server", &bootstrap, "--offset-json-file"]).arg(&file);
        expect_line(&capture_stdout(tool)?, "partition: tools-0\tlow_watermark: 3")
    };
    let configs = |args: &[&str], expected: &str| -> Result<(), String> {
        let mut tool = kafka_tools::tool_command(context, "org.apache.kafka.tools.ConfigCommand")?;
        tool.args(["--bootstrap-server", &bootstrap, "--entity-type", "topics"]);
        tool.args(["--entity-name", "tools"]).args(args);
        expect_line(&capture_stdout(tool)?, expected)
    };
    let args = ["--alter", "--add-config", "retention.bytes=4321"];
    vec![
        ("kafka-get-offsets", offsets("latest", "tools:0:5")),
        ("kafka-delete-records", delete()),
        ("kafka-get-offsets after it", offsets("earliest", "tools:0:3")),
        ("kafka-configs sets", configs(&args, "Completed updating config for topic tools.")),
        ("kafka-configs shows", configs(&["--describe"], "retention.bytes=4321")),
    ]
}

fn expect_line(printed: &str, expected: &str) -> Result<(), String> {
    let has_line = printed.lines().any(|line| line.contains(expected));
    if has_line { Ok(()) } else { Err(format!("no line with `{expected}` in `{printed}`")) }
}

/// Polls `check` until it succeeds. An inner error is retried until the timeout; an outer error is
/// returned at once.
fn poll_until(mut check: impl FnMut() -> Result<Result<(), String>, String>) -> Result<(), String> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match check()? {
            Ok(()) => return Ok(()),
            Err(reason) if Instant::now() > deadline => return Err(reason),
            Err(_) => std::thread::sleep(Duration::from_millis(50)),
        }
    }
}
