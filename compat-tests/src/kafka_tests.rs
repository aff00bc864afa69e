//! Kafka's own integration tests, out of its published test jars: each starts clusters of its own, here of
//! real Kafka or of Ottla. Lives here: which of them. The lists, and how they are run: the folders
//! `kafka-tests*/`.

use crate::broker::BrokerKind;
use crate::folder::SuiteDir;
use crate::folder::script::Script;
use crate::places::RunContext;
use crate::verdict::TestResult;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(7200);

pub fn run(
    places: &RunContext,
    folder: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let label = kind.to_string().to_lowercase();
    let more = match kind {
        BrokerKind::Kafka => Vec::new(),
        BrokerKind::Ottla => vec![places.ottla_binary().display().to_string()],
    };
    let script = Script {
        context: places,
        suite_dir: folder,
        bootstrap: label.clone(),
        extra_args: more,
        broker_ctl: "false".into(),
        label: label.clone(),
        timeout: TIMEOUT,
    };
    let tests = script.run(|_| false)?;
    // Counts and seconds of each class.
    let seconds = places.scratch_dir(&format!("{}-{label}", folder.name))?.join("seconds");
    print!("{}", std::fs::read_to_string(seconds).unwrap_or_default());
    Ok(tests)
}
