//! Decides which suites run, and names those that do not.

use crate::broker::BrokerKind;
use crate::cli::Options;
use crate::suites::{Reference, Suite};

pub struct Selection<'a> {
    pub suites: Vec<&'a Suite>,
    /// The suites that `--only` leaves out, then those that cannot run, each with the reason.
    pub not_run: Vec<String>,
}

impl<'a> Selection<'a> {
    /// # Errors
    /// A name is unknown, or none of the wanted suites can run.
    pub fn new(
        all: &'a [Suite],
        options: &Options,
        is_root: bool,
    ) -> Result<Selection<'a>, String> {
        let names: Vec<&str> = all.iter().map(Suite::name).collect();
        if let Some(name) = options.only.iter().find(|name| !names.contains(&name.as_str())) {
            return Err(format!("unknown suite `{name}`; choose from {}", names.join(", ")));
        }
        let (mut suites, mut not_run, mut impossible) = (Vec::new(), Vec::new(), Vec::new());
        for suite in all {
            if options.only.is_empty() && suite.description.tier > options.tier() {
                continue;
            }
            if !options.only.is_empty() && !options.only.iter().any(|name| name == suite.name()) {
                not_run.push(suite.name().to_owned());
            } else if let Some(reason) = obstacle(suite, options.broker_kind(), is_root) {
                impossible.push(format!("{} ({reason})", suite.name()));
            } else {
                suites.push(suite);
            }
        }
        if suites.is_empty() {
            return Err(format!("no suite can run: {}", impossible.join(", ")));
        }
        not_run.extend(impossible);
        Ok(Selection { suites, not_run })
    }
}

fn obstacle(suite: &Suite, kind: BrokerKind, is_root: bool) -> Option<&'static str> {
    if kind == BrokerKind::Kafka && suite.reference == Reference::OwnAssertions {
        return Some("never runs on Kafka");
    }
    (suite.description.needs_root && !is_root).then_some("needs root")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use crate::context::RunContext;
    use clap::Parser;

    /// Returns the number of suites that run, and the others.
    fn select(command: &str, is_root: bool) -> Result<(usize, Vec<String>), String> {
        let all = crate::suites::all(&RunContext::from_env()?)?;
        let options = Cli::parse_from(command.split(' ')).options;
        Selection::new(&all, &options, is_root).map(|it| (it.suites.len(), it.not_run))
    }

    #[test]
    fn root_runs_every_suite_and_a_user_is_told_which_are_left_out() {
        let (as_root, not_run) = select("run", true).unwrap();
        assert_eq!(not_run, [""; 0]);
        let (as_user, not_run) = select("run", false).unwrap();
        assert!(not_run.contains(&"faults (needs root)".to_owned()), "{not_run:?}");
        assert_eq!(as_user + not_run.len(), as_root);
    }

    #[test]
    fn a_run_without_a_suite_is_an_error() {
        let error = select("run --oracle --only containers,jbod", false).unwrap_err();
        assert_eq!(error, "no suite can run: containers (never runs on Kafka), jbod (needs root)");
        assert!(select("run --only kcat,kact", true).unwrap_err().contains("unknown suite `kact`"));
    }
}
