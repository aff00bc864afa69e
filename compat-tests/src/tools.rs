//! `ottla tools` beside Kafka's own tools, on both brokers. The cases and their harness are in the
//! folder `tools`; this starts the brokers for them.

use crate::broker::settings::Settings;
use crate::broker::{Broker, BrokerKind, ports};
use crate::folder::SuiteDir;
use crate::folder::script::Script;
use crate::places::RunContext;
use crate::verdict::TestResult;
use std::process::Command;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(900);

/// On Kafka alone, only Kafka's tools run: that shows whether the cases expect the right things.
pub fn run(
    places: &RunContext,
    folder: &SuiteDir,
    kind: BrokerKind,
    options: &[&str],
) -> Result<Vec<TestResult>, String> {
    let settings = folder.settings()?;
    let start = |kind| Broker::start(kind, places, &folder.name, &settings);
    let place = |broker: &Broker| format!("{}={}", broker.bootstrap(), broker.data_dir().display());
    let kafka = start(BrokerKind::Kafka)?;
    let ottla = (kind == BrokerKind::Ottla).then(|| start(kind)).transpose()?;
    let mut more = vec!["--kafka".to_string(), place(&kafka)];
    if ottla.is_some() {
        let binary = std::path::absolute(places.ottla_binary()).map_err(|e| e.to_string())?;
        more.extend(["--binary".to_string(), binary.display().to_string()]);
    }
    more.extend(options.iter().map(|option| option.to_string()));
    let script = Script {
        context: places,
        suite_dir: folder,
        bootstrap: ottla.as_ref().map_or_else(|| "-".to_string(), place),
        extra_args: more,
        broker_ctl: "false".into(),
        label: "cases".into(),
        timeout: TIMEOUT,
    };
    script.run(|_| false)
}

/// Both sets of tools on a Kafka that has listeners with TLS and SASL.
pub fn run_with_security(places: &RunContext) -> Result<Vec<TestResult>, String> {
    let folder = &SuiteDir::built_in(places, "tools");
    let stores = places.scratch_dir("tools-security-stores")?;
    let ports =
        [ports::find_free()?, ports::find_free()?, ports::find_free()?, ports::find_free()?];
    let preparation = Command::new(folder.path.join("security/prepare.sh"))
        .arg(&stores)
        .args(ports.map(|port| port.to_string()))
        .output()
        .map_err(|e| format!("prepare.sh: {e}"))?;
    if !preparation.status.success() {
        return Err(format!("prepare.sh: {}", String::from_utf8_lossy(&preparation.stderr)));
    }
    let settings = Settings::from_dir(&stores)?;
    let _kafka = Broker::start(BrokerKind::Kafka, places, "tools-security", &settings)?;
    let binary = std::path::absolute(places.ottla_binary()).map_err(|e| e.to_string())?;
    let script = Script {
        context: places,
        suite_dir: folder,
        bootstrap: "-".into(),
        extra_args: vec![
            format!("--kafka=127.0.0.1:{}={}", ports[0], stores.display()),
            format!("--binary={}", binary.display()),
            folder.path.join("security/security.toml").display().to_string(),
        ],
        broker_ctl: "false".into(),
        label: "security-cases".into(),
        timeout: TIMEOUT,
    };
    script.run(|_| false)
}
