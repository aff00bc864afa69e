//! The self-check of suites that are given an address. No test may pass before a broker has
//! answered, or on a dead port. Behind a proxy that corrupts responses, a test must fail that
//! passes otherwise.

use super::Outcome;
use crate::broker::control::ControlServer;
use crate::broker::{Broker, BrokerKind, ports};
use crate::context::RunContext;
use crate::proxy::Proxy;
use crate::suite_dir::script::Script;
use crate::suite_dir::{SuiteDir, expect};
use crate::suites::Suite;
use crate::verdict::{TestResult, Verdict};
use crate::wire::schema::Schemas;
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Once};
use std::time::Duration;

/// How long the broker's first answer is held back, so that a test that needs none ends before it.
const SILENCE: Duration = Duration::from_secs(1);
const DEAD_PORT_TIMEOUT: Duration = Duration::from_secs(20);
/// The suites that use these would report nothing within that time, because their clients retry.
const PATIENT_CLIENTS: [&str; 3] = ["support/java", "support/kafka-junit", "support/librdkafka"];

pub fn check(context: &RunContext, suite: &Suite, kind: BrokerKind) -> Outcome {
    let mut checks =
        vec![TestResult::new("spoiled answers", check_behind_proxy(context, suite, kind))];
    let uses = |shared: &str| suite.dir().uses.contains(&context.root_dir.join(shared));
    if !PATIENT_CLIENTS.into_iter().any(uses) {
        checks.push(check_dead_port(context, suite.dir())?);
    }
    Ok(checks)
}

fn check_behind_proxy(context: &RunContext, suite: &Suite, kind: BrokerKind) -> Result<(), String> {
    let dir = suite.dir();
    let on_kafka = suite.expected_tests(context)?;
    let excuses = expect::load(context, dir)?;
    let fails_anyway = |test: &TestResult| {
        on_kafka.get(&test.name) == Some(&Verdict::Fail)
            || excuses.iter().any(|excuse| excuse.covers(&test.name))
    };
    let schemas = Arc::new(Schemas::load(&context.schemas_dir())?);
    let settings = dir.settings()?;
    let broker = Broker::start(kind, context, &format!("{}-corrupted", dir.name), &settings)?;
    let corrupter = Proxy::serve_corrupting(schemas, broker.port)?;
    let silence = Arc::new(Once::new());
    let entrance = serve_after_silence(corrupter.port, silence.clone())?;
    // Without this, a test that restarts the broker would fail whatever the answers are.
    let control = ControlServer::serve(context, broker, settings)?;
    let mut script = Script::new(context, dir, "corrupted", format!("127.0.0.1:{}", entrance.port));
    script.broker_ctl = control.command();

    let mut unanswered = Vec::new();
    let mut is_noticed = false;
    let results = script.run(|test| {
        if silence.is_completed() {
            is_noticed = is_test_failure(test) && !fails_anyway(test);
        } else {
            unanswered.push(test.clone());
        }
        is_noticed
    })?;
    check_none_passes(&unanswered).map_err(|pass| format!("{pass} before the first answer"))?;
    match is_noticed {
        true => Ok(()),
        false => Err(format!("no test notices them; the last result is {:?}", results.last())),
    }
}

/// Relays connections to `port`. The first answer begins the `silence`, and all wait for its end.
fn serve_after_silence(port: u16, silence: Arc<Once>) -> Result<Proxy, String> {
    Proxy::serve(port, move |client, broker| {
        let request_source = client.try_clone()?;
        let request_sink = broker.try_clone()?;
        std::thread::spawn(move || relay(request_source, request_sink));
        let silence = silence.clone();
        std::thread::spawn(move || {
            if matches!(broker.peek(&mut [0]), Ok(1)) {
                silence.call_once(|| std::thread::sleep(SILENCE));
            }
            relay(broker, client);
        });
        Ok(())
    })
}

fn relay(mut source: TcpStream, mut sink: TcpStream) {
    let _ = std::io::copy(&mut source, &mut sink);
    let _ = sink.shutdown(Shutdown::Both);
}

fn check_dead_port(context: &RunContext, dir: &SuiteDir) -> Result<TestResult, String> {
    let address = format!("127.0.0.1:{}", ports::find_free()?);
    let mut script = Script::new(context, dir, "dead", address);
    script.timeout = DEAD_PORT_TIMEOUT;
    Ok(judge_dead_port(&script.run(|test| test.verdict == Verdict::Pass)?))
}

fn judge_dead_port(results: &[TestResult]) -> TestResult {
    let name = "a dead port";
    match check_none_passes(results) {
        Ok(()) if !results.iter().any(is_test_failure) => {
            TestResult::skip(name, "none of its tests ended on the dead port")
        }
        result => TestResult::new(name, result),
    }
}

fn check_none_passes(results: &[TestResult]) -> Result<(), String> {
    let pass = results.iter().find(|test| test.verdict == Verdict::Pass);
    pass.map_or(Ok(()), |test| Err(format!("`{}` passes", test.name)))
}

fn is_test_failure(test: &TestResult) -> bool {
    test.verdict == Verdict::Fail && !test.is_script_failure()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_port_shows_something_only_if_a_test_has_ended() {
        let failure = |name| TestResult::fail(name, "");
        let table = [
            (vec![], Verdict::Skip),
            (vec![failure("setup")], Verdict::Skip),
            (vec![failure("run.sh")], Verdict::Skip),
            (vec![failure("produce"), failure("run.sh")], Verdict::Pass),
            (vec![failure("produce"), TestResult::pass("consume")], Verdict::Fail),
        ];
        for (results, verdict) in table {
            assert_eq!(judge_dead_port(&results).verdict, verdict, "{results:?}");
        }
    }
}
