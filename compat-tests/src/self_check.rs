//! Checks the checks: against a dead port no test of a folder may pass, behind a proxy that spoils answers
//! some test must fail. A folder that does not notice fails the run.

use crate::broker::settings::Settings;
use crate::broker::{Broker, BrokerKind, ports};
use crate::folder::judge::Comparison;
use crate::folder::script::Script;
use crate::places::RunContext;
use crate::proxy::Proxy;
use crate::report::ReportRow;
use crate::suite::{Suite, SuiteKind};
use crate::verdict::{TestResult, Verdict};
use crate::wire::connection::{Connection, Response};
use crate::wire::schema::Schemas;
use crate::{
    compaction, containers, differential, formats, metrics, restart, retention, tools, torture,
};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// A folder behind the proxy that shows no failure within this has not noticed.
const CORRUPTED_RUN_TIMEOUT: Duration = Duration::from_secs(180);
/// A folder at a dead port is not waited for to the end: what it passed until then is too much.
const DEAD_PORT_TIMEOUT: Duration = Duration::from_secs(20);

/// The names of API keys and finalized features that Ottla serves; what `expect.toml` may wait for.
pub fn fetch_capabilities(places: &RunContext) -> Result<Vec<String>, String> {
    let schemas = Schemas::load(&places.schemas_dir())?;
    let broker = Broker::start(BrokerKind::Ottla, places, "served", &Settings::base())?;
    let address = broker.bootstrap();
    let mut names: Vec<String> =
        differential::fetch_api_versions(&schemas, &address)?.into_keys().collect();
    let mut connection = Connection::open(&address, Duration::from_secs(15))?;
    let asked = json!({ "clientSoftwareName": "compat", "clientSoftwareVersion": "1" });
    if let Response::Body(answer) = connection.call(&schemas, "ApiVersions", 3, &asked)? {
        let features = answer["finalizedFeatures"].as_array().cloned().unwrap_or_default();
        let on = features.iter().filter(|f| f["maxVersionLevel"].as_i64() > Some(0));
        names.extend(on.filter_map(|f| f["name"].as_str().map(String::from)));
    }
    Ok(names)
}

pub fn run(places: &RunContext, suite: &Suite, kind: BrokerKind) -> Result<ReportRow, String> {
    let tests = match suite.kind {
        SuiteKind::Client => check_client_suite(places, suite, kind)?,
        // They spoil answers by themselves, each in the way that it has to notice.
        SuiteKind::Probes => suite.run_script(places, kind, vec!["--self-check".into()])?,
        // Differences can only be planted where there are two tools and two brokers.
        SuiteKind::Tools if kind == BrokerKind::Kafka => Vec::new(),
        SuiteKind::Tools => tools::run(places, &suite.dir, kind, &["--self-check"])?,
        SuiteKind::Differential => {
            vec![TestResult::from_result("differences are found", differential::self_check(places))]
        }
        SuiteKind::SideBySide(_) => {
            vec![TestResult::from_result("other states are told apart", retention::self_check())]
        }
        // Given the address of a broker, they run on it.
        SuiteKind::SingleBroker(_) if suite.dir.name.starts_with("kafka-tests") => {
            check_client_suite(places, suite, kind)?
        }
        SuiteKind::SingleBroker(_) if suite.dir.name == "restart" => {
            vec![TestResult::from_result("planted anomalies are named", restart::self_check())]
        }
        SuiteKind::SingleBroker(_) if suite.dir.name == "torture" => {
            vec![TestResult::from_result("planted anomalies are named", torture::self_check())]
        }
        SuiteKind::SingleBroker(_) if suite.dir.name == "compaction" => {
            vec![TestResult::from_result("planted anomalies are named", compaction::self_check())]
        }
        SuiteKind::Standalone(_) if suite.dir.name == "formats" => {
            vec![TestResult::from_result(
                "what is not as it was is told",
                formats::self_check(places),
            )]
        }
        SuiteKind::Standalone(_) if suite.dir.name == "metrics" => metrics::self_check(places)?,
        SuiteKind::Standalone(_) if suite.dir.name.starts_with("containers") => {
            containers::self_check(places, &suite.dir)?
        }
        SuiteKind::SingleBroker(_) | SuiteKind::Standalone(_) => Vec::new(),
    };
    let failed = tests.iter().filter(|t| t.verdict == Verdict::Fail);
    let problems: Vec<String> = failed.map(|t| format!("{}: {}", t.name, t.detail)).collect();
    let judgement = Comparison { passed: tests.len() - problems.len(), problems, allowed: 0 };
    Ok(ReportRow {
        suite: String::new(),
        kafka: None,
        ottla: None,
        comparison: judgement,
        elapsed: Default::default(),
    })
}

fn check_client_suite(
    places: &RunContext,
    suite: &Suite,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let script = |bootstrap: String, label: &str, limit: Duration| Script {
        context: places,
        suite_dir: &suite.dir,
        bootstrap,
        extra_args: Vec::new(),
        broker_ctl: "false".into(),
        label: label.into(),
        timeout: limit,
    };
    let dead = script(format!("127.0.0.1:{}", ports::find_free()?), "dead", DEAD_PORT_TIMEOUT)
        .run(is_pass)?;
    let spoiled = {
        let schemas = Arc::new(Schemas::load(&places.schemas_dir())?);
        let settings = suite.dir.settings()?;
        let broker =
            Broker::start(kind, places, &format!("{}-spoiled", suite.dir.name), &settings)?;
        let proxy = Proxy::serve_corrupting(schemas, broker.port)?;
        script(format!("127.0.0.1:{}", proxy.port), "spoiled", CORRUPTED_RUN_TIMEOUT)
            .run(is_fail)?
    };
    let noticed =
        |name: &str, bad: Option<String>| TestResult::from_result(name, bad.map_or(Ok(()), Err));
    let passed = dead.iter().find(|t| is_pass(t)).map(|t| format!("`{}` passes", t.name));
    let unnoticed = (!spoiled.iter().any(|t| is_fail(t) && t.name != "run.sh"))
        .then(|| "no test fails".to_string());
    Ok(vec![noticed("a dead port", passed), noticed("spoiled answers", unnoticed)])
}

fn is_pass(test: &TestResult) -> bool {
    test.verdict == Verdict::Pass
}

fn is_fail(test: &TestResult) -> bool {
    test.verdict == Verdict::Fail
}

/// A value changed in one place, for checks of comparisons.
pub fn mutations(value: &Value) -> Vec<Value> {
    match value {
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, inner)| {
                mutations(inner).into_iter().map(move |inner| {
                    let mut fields = fields.clone();
                    fields.insert(name.clone(), inner);
                    Value::Object(fields)
                })
            })
            .collect(),
        Value::Array(elements) => {
            let mut all = vec![Value::Array([elements.as_slice(), &[Value::Null]].concat())];
            if let Some(first) = elements.first() {
                let rest = &elements[1..];
                all.extend(
                    mutations(first).into_iter().map(|c| Value::Array([&[c], rest].concat())),
                );
            }
            all
        }
        Value::Null => vec![json!("not null")],
        Value::Bool(flag) => vec![json!(!flag), Value::Null],
        Value::Number(_) => vec![json!(987_654), Value::Null],
        Value::String(_) => vec![json!("changed"), Value::Null],
    }
}
