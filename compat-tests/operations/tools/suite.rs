//! The `tools` suites, which compare `ottla tools` with Kafka's tools on both brokers. This module
//! starts the brokers; `compare.py` plays the cases.

use crate::broker::settings::Settings;
use crate::broker::{Broker, BrokerKind, ports};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::suite_dir::script::Script;
use crate::verdict::TestResult;
use std::process::Command;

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
        let binary = &context.binary;
        extra_args.extend(["--binary".to_string(), binary.display().to_string()]);
    }
    extra_args.extend(options.iter().map(|option| option.to_string()));
    let target = ottla.as_ref().map_or_else(|| "-".to_string(), broker_arg);
    Script { extra_args, ..Script::new(context, suite_dir, "cases", target) }.run(|_| false)
}

/// The same with TLS and SASL listeners and an authorizer.
pub fn run_with_security(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let start = |kind| start_secured(context, suite_dir, kind);
    let (_kafka, kafka_arg) = start(BrokerKind::Kafka)?;
    let ottla = (kind == BrokerKind::Ottla).then(|| start(kind)).transpose()?;
    let mut extra_args = vec![format!("--kafka={kafka_arg}")];
    if ottla.is_some() {
        extra_args.push(format!("--binary={}", context.binary.display()));
    }
    for name in ["security", "delegation-tokens", "acls"] {
        extra_args.push(suite_dir.path.join(format!("security/{name}.toml")).display().to_string());
    }
    let target = ottla.as_ref().map_or("-", |(_, ottla_arg)| ottla_arg).to_string();
    Script { extra_args, ..Script::new(context, suite_dir, "cases", target) }.run(|_| false)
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
