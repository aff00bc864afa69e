//! `--self-check` verifies that the suites can fail. `clients` gives a suite silence, a dead port
//! and corrupted responses. `defects` gives it a broken broker, which `stand_in` builds. The other
//! suites plant anomalies for their own checkers.

mod clients;
mod defects;
mod stand_in;

use crate::broker::BrokerKind;
use crate::context::RunContext;
use crate::suite_dir::description::Kind;
use crate::suites::{
    Suite, compaction, differential, formats, metrics, restart, scripts, tables, tools, torture,
};
use crate::verdict::TestResult;
use defects::BROKEN_BROKERS;

type Outcome = Result<Vec<TestResult>, String>;
type SelfCheck = fn(&RunContext, &Suite, BrokerKind) -> Outcome;

const PLANTED_TEST: &str = "planted anomalies are named";

pub fn run(context: &RunContext, suite: &Suite, kind: BrokerKind) -> Outcome {
    match find(suite, kind) {
        Some(self_check) => self_check(context, suite, kind),
        None => Ok(vec![TestResult::skip("self-check", "it has no self-check")]),
    }
}

fn find(suite: &Suite, kind: BrokerKind) -> Option<SelfCheck> {
    let is_ottla = kind == BrokerKind::Ottla;
    Some(match (suite.description.kind, suite.name()) {
        _ if suite.description.has_self_check => {
            |context, suite, kind| scripts::self_check(context, suite.dir(), kind)
        }
        // Given an address, Kafka's own tests use that broker instead of starting a cluster.
        (Kind::Client | Kind::Junit, _) => clients::check,
        (_, name) if is_ottla && BROKEN_BROKERS.iter().any(|broker| broker.suite == name) => {
            |context, suite, _| defects::check(context, suite.dir())
        }
        // The probes corrupt their own responses.
        (_, "probes") => |context, suite, kind| {
            scripts::run_on_broker(context, suite.dir(), kind, vec!["--self-check".into()])
        },
        // Injecting differences requires both sets of tools and both brokers.
        (_, "tools") if is_ottla => {
            |context, suite, kind| tools::run(context, suite.dir(), kind, &["--self-check"])
        }
        (_, "differential") => {
            |context, _, _| single("differences are found", differential::self_check(context))
        }
        (_, "restart") => |_, _, _| single(PLANTED_TEST, restart::self_check()),
        (_, "torture") => |_, _, _| single(PLANTED_TEST, torture::self_check()),
        (_, "compaction") => |_, _, _| single(PLANTED_TEST, compaction::self_check()),
        (_, "formats") => {
            |context, _, _| single("what is not as it was is told", formats::self_check(context))
        }
        (_, "metrics") => |context, _, _| metrics::self_check(context),
        (_, "tables") => |context, _, _| tables::self_check(context),
        _ => return None,
    })
}

fn single(name: &str, result: Result<(), String>) -> Outcome {
    Ok(vec![TestResult::new(name, result)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::Tier;
    use crate::suites::{self, Reference};

    #[test]
    fn each_suite_of_ci_that_runs_only_on_ottla_has_a_self_check() {
        for suite in suites::all(&RunContext::from_env().unwrap()).unwrap() {
            if suite.description.tier == Tier::Ci && suite.reference == Reference::OwnAssertions {
                let self_check = find(&suite, BrokerKind::Ottla);
                assert!(self_check.is_some(), "add `{}` to self_check/defects.rs", suite.name());
            }
        }
    }
}
