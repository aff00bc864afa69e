//! The `tools` suites, which compare `ottla tools` with Kafka's tools on both brokers. This module
//! starts the brokers; the cases and their runner are in the `tools/` directory.

use crate::broker::settings::Settings;
use crate::broker::{Broker, BrokerKind, ports};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::suite_dir::script::Script;
use crate::verdict::TestResult;
use std::process::Command;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(900);

/// Runs the cases. If `kind` is Kafka, only Kafka's tools run, which validates the cases'
/// expectations.
pub fn run(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
    options: &[&str],
) -> Result<Vec<TestResult>, String> {
    let settings = suite_dir.settings()?;
    let start = |kind| Broker::start(kind, context, &suite_dir.name, &settings);
    let broker_arg =
        |broker: &Broker| format!("{}={}", broker.bootstrap(), broker.data_dir().display());
    let kafka = start(BrokerKind::Kafka)?;
    let ottla = (kind == BrokerKind::Ottla).then(|| start(kind)).transpose()?;
    let mut extra_args = vec!["--kafka".to_string(), broker_arg(&kafka)];
    if ottla.is_some() {
        let binary = std::path::absolute(context.ottla_binary()).map_err(|e| e.to_string())?;
        extra_args.extend(["--binary".to_string(), binary.display().to_string()]);
    }
    extra_args.extend(options.iter().map(|option| option.to_string()));
    let script = Script {
        context,
        suite_dir,
        bootstrap: ottla.as_ref().map_or_else(|| "-".to_string(), broker_arg),
        extra_args,
        broker_ctl: "false".into(),
        label: "cases".into(),
        timeout: TIMEOUT,
    };
    script.run(|_| false)
}

/// Runs both sets of tools on both brokers, with TLS and SASL listeners and an authorizer.
pub fn run_with_security(context: &RunContext) -> Result<Vec<TestResult>, String> {
    let suite_dir = &SuiteDir::built_in(context, "tools");
    let (_kafka, kafka_arg) = start_secured(context, suite_dir, BrokerKind::Kafka)?;
    let (_ottla, ottla_arg) = start_secured(context, suite_dir, BrokerKind::Ottla)?;
    let binary = std::path::absolute(context.ottla_binary()).map_err(|e| e.to_string())?;
    let mut extra_args =
        vec![format!("--kafka={kafka_arg}"), format!("--binary={}", binary.display())];
    for name in ["security", "delegation-tokens", "acls"] {
        extra_args.push(suite_dir.path.join(format!("security/{name}.toml")).display().to_string());
    }
    let script = Script {
        context,
        suite_dir,
        bootstrap: ottla_arg,
        extra_args,
        broker_ctl: "false".into(),
        label: "security-cases".into(),
        timeout: TIMEOUT,
    };
    script.run(|_| false)
}

/// Returns the broker, and its address and the directory of its stores as `run.sh` takes them.
fn start_secured(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<(Broker, String), String> {
    let stores = context.scratch_dir(&format!("tools-security-stores-{kind}"))?;
    let ports =
        [ports::find_free()?, ports::find_free()?, ports::find_free()?, ports::find_free()?];
    let preparation = Command::new(suite_dir.path.join("security/prepare.sh"))
        .arg(&stores)
        .args(ports.map(|port| port.to_string()))
        .output()
        .map_err(|e| format!("prepare.sh: {e}"))?;
    if !preparation.status.success() {
        return Err(format!("prepare.sh: {}", String::from_utf8_lossy(&preparation.stderr)));
    }
    let broker = Broker::start(kind, context, "tools-security", &Settings::from_dir(&stores)?)?;
    Ok((broker, format!("127.0.0.1:{}={}", ports[0], stores.display())))
}
