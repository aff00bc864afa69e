//! Runs Kafka's own integration tests from its published test jars. Each test starts its own Kafka
//! or Ottla cluster. The class lists and the Java harness are in the `kafka-tests*/` directories.

use crate::broker::BrokerKind;
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::suite_dir::script::Script;
use crate::verdict::TestResult;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(7200);

pub fn run(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let label = kind.to_string().to_lowercase();
    let extra_args = match kind {
        BrokerKind::Kafka => Vec::new(),
        BrokerKind::Ottla => vec![context.ottla_binary().display().to_string()],
    };
    let script = Script {
        context,
        suite_dir,
        bootstrap: label.clone(),
        extra_args,
        broker_ctl: "false".into(),
        label: label.clone(),
        timeout: TIMEOUT,
    };
    let tests = script.run(|_| false)?;
    // Print the test counts and duration of each class.
    let seconds = context.scratch_dir(&format!("{}-{label}", suite_dir.name))?.join("seconds");
    print!("{}", std::fs::read_to_string(seconds).unwrap_or_default());
    Ok(tests)
}
