//! The suites that consist of a `run.sh`, and how each kind of them is told what to test.

use crate::broker::control::ControlServer;
use crate::broker::{Broker, BrokerKind, diagnosis};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::suite_dir::script::Script;
use crate::verdict::TestResult;

/// Starts a broker, and gives the script its address.
pub fn run_on_broker(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
    extra_args: Vec<String>,
) -> Result<Vec<TestResult>, String> {
    let settings = suite_dir.settings()?;
    let broker = Broker::start(kind, context, &suite_dir.name, &settings)?;
    let label = format!("{kind}-client").to_lowercase();
    let script = Script::new(context, suite_dir, &label, broker.bootstrap());
    let work_dir = broker.work_dir.clone();
    let is_diagnosed = kind == BrokerKind::Ottla && extra_args.is_empty();
    let control = ControlServer::serve(context, broker, settings)?;
    let mut tests =
        Script { extra_args, broker_ctl: control.command(), ..script }.run(|_| false)?;
    if is_diagnosed
        && let Some(provoked) = &suite_dir.findings
        && let Err(alarms) = diagnosis::check(&work_dir, provoked)
    {
        tests.push(TestResult::fail("diagnosis", alarms));
    }
    Ok(tests)
}

/// The script starts its own nodes, so it gets `kafka` or Ottla's binary in place of an address.
pub fn run_with_own_nodes(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let label = kind.to_string().to_lowercase();
    run_and_print_durations(&Script::new(context, suite_dir, &label, subject(context, kind)))
}

/// Such a script plants defects, which its checks must detect.
pub fn self_check(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let script = Script::new(context, suite_dir, "self-check", subject(context, kind));
    Script { extra_args: vec!["--self-check".into()], ..script }.run(|_| false)
}

/// Runs Kafka's own tests, each of which starts a cluster of Kafka or of Ottla.
pub fn run_junit(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let label = kind.to_string().to_lowercase();
    let mut script = Script::new(context, suite_dir, &label, label.clone());
    if kind == BrokerKind::Ottla {
        script.extra_args.push(subject(context, kind));
    }
    run_and_print_durations(&script)
}

fn subject(context: &RunContext, kind: BrokerKind) -> String {
    match kind {
        BrokerKind::Kafka => "kafka".into(),
        BrokerKind::Ottla => context.binary.display().to_string(),
    }
}

/// No test asserts a duration, so those that a script noted are printed for the reader to judge.
fn run_and_print_durations(script: &Script) -> Result<Vec<TestResult>, String> {
    let tests = script.run(|_| false)?;
    print!(
        "{}",
        std::fs::read_to_string(script.scratch_dir()?.join("seconds")).unwrap_or_default()
    );
    Ok(tests)
}
