//! The `cluster` suites, which run several nodes in network namespaces and inject real faults. This
//! module only invokes the scripts in `cluster/` and `cluster-more/`, which start the nodes.
//! The `security` suites start their own nodes too, and are invoked in the same way.

use crate::broker::BrokerKind;
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::suite_dir::script::Script;
use crate::verdict::TestResult;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(3600);

pub fn run(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let label = kind.to_string().to_lowercase();
    let tests = run_script(context, suite_dir, kind, &label, Vec::new())?;
    // No test asserts a duration, so they are printed for the reader to judge.
    let seconds = context.scratch_dir(&format!("{}-{label}", suite_dir.name))?.join("seconds");
    print!("{}", std::fs::read_to_string(seconds).unwrap_or_default());
    Ok(tests)
}

/// Loses data and splits a cluster on purpose, which the suite's checks must detect.
pub fn self_check(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    run_script(context, suite_dir, kind, "self-check", vec!["--self-check".into()])
}

fn run_script(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
    label: &str,
    extra_args: Vec<String>,
) -> Result<Vec<TestResult>, String> {
    let binary = std::path::absolute(context.ottla_binary()).map_err(|e| e.to_string())?;
    let subject = match kind {
        BrokerKind::Kafka => "kafka".into(),
        BrokerKind::Ottla => binary.display().to_string(),
    };
    let script = Script {
        context,
        suite_dir,
        bootstrap: subject,
        extra_args,
        broker_ctl: "false".into(),
        label: label.into(),
        timeout: TIMEOUT,
    };
    script.run(|_| false)
}
