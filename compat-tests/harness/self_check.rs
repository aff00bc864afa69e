//! `--self-check` verifies that the suites can fail. Against a dead port no test may pass, and
//! behind a proxy that corrupts responses at least one must fail.

use crate::broker::settings::Settings;
use crate::broker::{Broker, BrokerKind, ports};
use crate::context::RunContext;
use crate::proxy::Proxy;
use crate::suite_dir::description::Kind;
use crate::suite_dir::script::Script;
use crate::suites::{
    Suite, compaction, differential, formats, metrics, restart, retention, scripts, tools, torture,
};
use crate::verdict::{TestResult, Verdict};
use crate::wire::connection::{Connection, Response};
use crate::wire::schema::Schemas;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

/// A suite that reports no failure within this time has missed the corruption.
const CORRUPTED_RUN_TIMEOUT: Duration = Duration::from_secs(180);
/// A suite is stopped after this long on a dead port; it must not have passed any test by then.
const DEAD_PORT_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the names of the APIs and finalized features that Ottla serves, for checking `waits_for`
/// in `expect.toml`.
pub fn fetch_capabilities(context: &RunContext) -> Result<Vec<String>, String> {
    let schemas = Schemas::load(&context.schemas_dir())?;
    let broker = Broker::start(BrokerKind::Ottla, context, "served", &Settings::base())?;
    let address = broker.bootstrap();
    let mut names: Vec<String> =
        differential::fetch_api_versions(&schemas, &address)?.into_keys().collect();
    let mut connection = Connection::open(&address, Duration::from_secs(15))?;
    let request = json!({ "clientSoftwareName": "compat", "clientSoftwareVersion": "1" });
    if let Response::Body(response) = connection.call(&schemas, "ApiVersions", 3, &request)? {
        let features = response["finalizedFeatures"].as_array().cloned().unwrap_or_default();
        let enabled = features.iter().filter(|f| f["maxVersionLevel"].as_i64() > Some(0));
        names.extend(enabled.filter_map(|f| f["name"].as_str().map(String::from)));
    }
    Ok(names)
}

pub fn run(
    context: &RunContext,
    suite: &Suite,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let dir = suite.dir();
    let single = |name: &str, result| vec![TestResult::new(name, result)];
    let planted = |result| single("planted anomalies are named", result);
    let tests = match (suite.description.kind, suite.name()) {
        _ if suite.description.has_self_check => scripts::self_check(context, dir, kind)?,
        // Given an address, Kafka's own tests use that broker instead of starting a cluster.
        (Kind::Client | Kind::Junit, _) => check_client_suite(context, suite, kind)?,
        // The probes corrupt their own responses.
        (_, "probes") => scripts::run_on_broker(context, dir, kind, vec!["--self-check".into()])?,
        // Injecting differences requires both sets of tools and both brokers.
        (_, "tools") if kind == BrokerKind::Ottla => {
            tools::run(context, dir, kind, &["--self-check"])?
        }
        (_, "differential") => single("differences are found", differential::self_check(context)),
        (_, "retention") => single("other states are told apart", retention::self_check()),
        (_, "restart") => planted(restart::self_check()),
        (_, "torture") => planted(torture::self_check()),
        (_, "compaction") => planted(compaction::self_check()),
        (_, "formats") => single("what is not as it was is told", formats::self_check(context)),
        (_, "metrics") => metrics::self_check(context)?,
        _ => vec![TestResult::skip("self-check", "it has no self-check")],
    };
    Ok(tests)
}

fn check_client_suite(
    context: &RunContext,
    suite: &Suite,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let script = |bootstrap: String, label: &str, timeout: Duration| Script {
        timeout,
        ..Script::new(context, suite.dir(), label, bootstrap)
    };
    let dead_port_results =
        script(format!("127.0.0.1:{}", ports::find_free()?), "dead", DEAD_PORT_TIMEOUT)
            .run(is_pass)?;
    let corrupted_results = {
        let schemas = Arc::new(Schemas::load(&context.schemas_dir())?);
        let settings = suite.dir().settings()?;
        let broker =
            Broker::start(kind, context, &format!("{}-corrupted", suite.name()), &settings)?;
        let proxy = Proxy::serve_corrupting(schemas, broker.port)?;
        script(format!("127.0.0.1:{}", proxy.port), "corrupted", CORRUPTED_RUN_TIMEOUT)
            .run(is_fail)?
    };
    let to_result =
        |name: &str, problem: Option<String>| TestResult::new(name, problem.map_or(Ok(()), Err));
    let passed =
        dead_port_results.iter().find(|t| is_pass(t)).map(|t| format!("`{}` passes", t.name));
    let undetected = (!corrupted_results.iter().any(|t| is_fail(t) && t.name != "run.sh"))
        .then(|| "no test fails".to_string());
    Ok(vec![to_result("a dead port", passed), to_result("spoiled answers", undetected)])
}

fn is_pass(test: &TestResult) -> bool {
    test.verdict == Verdict::Pass
}

fn is_fail(test: &TestResult) -> bool {
    test.verdict == Verdict::Fail
}
