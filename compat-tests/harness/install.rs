//! The `install` suite: runs `install/run.sh`, which tries each way to install Ottla.

use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::suite_dir::script::Script;
use crate::verdict::TestResult;
use std::time::Duration;

/// The first run compiles Ottla three times, OpenSSL and librdkafka twice.
const TIMEOUT: Duration = Duration::from_secs(2 * 3600);

pub fn run(context: &RunContext) -> Result<Vec<TestResult>, String> {
    let script = Script {
        context,
        suite_dir: &SuiteDir::built_in(context, "install"),
        // The script starts its own brokers, so it takes the binary in the place of an address.
        bootstrap: context.ottla_binary().display().to_string(),
        extra_args: Vec::new(),
        broker_ctl: String::new(),
        label: "ottla".into(),
        timeout: TIMEOUT,
    };
    script.run(|_| false)
}
