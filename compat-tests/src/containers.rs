//! The image, built around the binary under test and started as its users start it. Lives here: the call
//! of the scripts. The tests are in the folders `containers/` and `containers-more/`.

use crate::folder::SuiteDir;
use crate::folder::script::Script;
use crate::places::RunContext;
use crate::verdict::TestResult;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(1800);

pub fn run(places: &RunContext) -> Result<Vec<TestResult>, String> {
    run_script(places, &SuiteDir::built_in(places, "containers"), Vec::new())
}

pub fn run_more(places: &RunContext) -> Result<Vec<TestResult>, String> {
    run_script(places, &SuiteDir::built_in(places, "containers-more"), Vec::new())
}

/// Spoils the image in several ways, each of which a test of the folder has to name.
pub fn self_check(places: &RunContext, folder: &SuiteDir) -> Result<Vec<TestResult>, String> {
    run_script(places, folder, vec!["--self-check".into()])
}

fn run_script(
    places: &RunContext,
    folder: &SuiteDir,
    more: Vec<String>,
) -> Result<Vec<TestResult>, String> {
    let binary = std::path::absolute(places.ottla_binary()).map_err(|e| e.to_string())?;
    let script = Script {
        context: places,
        suite_dir: folder,
        // These scripts start their own brokers, so they get the binary in place of an address.
        bootstrap: binary.display().to_string(),
        extra_args: more,
        broker_ctl: "false".into(),
        label: "ottla".into(),
        timeout: TIMEOUT,
    };
    script.run(|_| false)
}
