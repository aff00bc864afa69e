//! The container suites, which build the image around the binary under test and start it the way
//! users do. This module only invokes the scripts in `containers/` and `containers-more/`.

use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::suite_dir::script::Script;
use crate::verdict::TestResult;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(1800);

pub fn run(context: &RunContext) -> Result<Vec<TestResult>, String> {
    run_script(context, &SuiteDir::built_in(context, "containers"), Vec::new())
}

pub fn run_more(context: &RunContext) -> Result<Vec<TestResult>, String> {
    run_script(context, &SuiteDir::built_in(context, "containers-more"), Vec::new())
}

/// Breaks the image in several ways, each of which a test of the suite must detect.
pub fn self_check(context: &RunContext, suite_dir: &SuiteDir) -> Result<Vec<TestResult>, String> {
    run_script(context, suite_dir, vec!["--self-check".into()])
}

fn run_script(
    context: &RunContext,
    suite_dir: &SuiteDir,
    extra_args: Vec<String>,
) -> Result<Vec<TestResult>, String> {
    let binary = std::path::absolute(context.ottla_binary()).map_err(|e| e.to_string())?;
    let script = Script {
        context,
        suite_dir,
        // These scripts start their own brokers, so they get the binary in place of an address.
        bootstrap: binary.display().to_string(),
        extra_args,
        broker_ctl: "false".into(),
        label: "ottla".into(),
        timeout: TIMEOUT,
    };
    script.run(|_| false)
}
