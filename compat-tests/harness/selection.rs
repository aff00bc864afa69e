//! Decides which suites run, and names those that cannot.

use crate::broker::BrokerKind;
use crate::cli::Options;
use crate::context::Tier;
use crate::results::{Build, Results};
use crate::schedule;
use crate::suites::{Reference, Suite};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum User {
    Root,
    Other,
}

pub struct Selection<'a> {
    pub suites: Vec<&'a Suite>,
    /// The wanted suites that cannot run, each with the reason.
    pub not_run: Vec<String>,
}

impl<'a> Selection<'a> {
    /// # Errors
    /// A name is unknown, or none of the wanted suites can run.
    pub fn new(
        all: &'a [Suite],
        options: &Options,
        results: &Results,
        user: User,
    ) -> Result<Selection<'a>, String> {
        let mut suites = Vec::new();
        let mut not_run = Vec::new();
        for suite in wanted(all, options)? {
            match obstacle(suite, options.broker_kind(), user) {
                Some(reason) => not_run.push(format!("{} ({reason})", suite.name())),
                None => suites.push(suite),
            }
        }
        if let Some(minutes) = options.oldest {
            suites.sort_by_key(|suite| results.pass_of(suite.name()).map(|pass| &pass.time));
            suites = schedule::fill(&suites, minutes);
        }
        if suites.is_empty() {
            return Err(format!("no suite can run: {}", not_run.join(", ")));
        }
        Ok(Selection { suites, not_run })
    }

    /// Leaves out the suites that have passed on a current build, and returns their number.
    pub fn resume(&mut self, results: &Results, is_current: impl Fn(&Build) -> bool) -> usize {
        let count = self.suites.len();
        self.suites.retain(|suite| {
            results.pass_of(suite.name()).is_none_or(|pass| !is_current(&pass.build))
        });
        count - self.suites.len()
    }
}

fn wanted<'a>(all: &'a [Suite], options: &Options) -> Result<Vec<&'a Suite>, String> {
    let names: Vec<&str> = all.iter().map(Suite::name).collect();
    if let Some(name) = options.only.iter().find(|name| !names.contains(&name.as_str())) {
        return Err(format!("unknown suite `{name}`; choose from {}", names.join(", ")));
    }
    let is_wanted = |suite: &&Suite| match options.tier() {
        _ if !options.only.is_empty() => options.only.iter().any(|name| name == suite.name()),
        Tier::Long => suite.description.tier == Tier::Long,
        tier => suite.description.tier <= tier,
    };
    let suites = Vec::from_iter(all.iter().filter(is_wanted));
    let seedless = suites.iter().find(|suite| suite.description.tier != Tier::Long);
    if let (Tier::Long, Some(suite)) = (options.tier(), seedless) {
        return Err(format!("`{}` takes no seeds; run it without --long", suite.name()));
    }
    match options.shard {
        Some(shard) => shard.of(&suites),
        None => Ok(suites),
    }
}

fn obstacle(suite: &Suite, kind: BrokerKind, user: User) -> Option<&'static str> {
    if kind == BrokerKind::Kafka && suite.reference == Reference::OwnAssertions {
        return Some("never runs on Kafka");
    }
    (suite.description.needs_root && user != User::Root).then_some("needs root")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use crate::context::RunContext;
    use crate::results::SuiteResult;
    use clap::Parser;
    use std::sync::LazyLock;

    /// The number of shards that the nightly workflow runs.
    const SHARD_COUNT: usize = 9;
    const SHARD_MINUTES_MAX: u64 = 40;

    static ALL: LazyLock<Vec<Suite>> =
        LazyLock::new(|| crate::suites::all(&RunContext::from_env().unwrap()).unwrap());

    fn select(command: &str, results: &Results, user: User) -> Result<Selection<'static>, String> {
        Selection::new(&ALL, &Cli::parse_from(command.split(' ')).options, results, user)
    }

    fn as_root(command: &str) -> Selection<'static> {
        select(command, &Results::default(), User::Root).unwrap()
    }

    fn names(suites: &[&'static Suite]) -> Vec<&'static str> {
        let mut names = Vec::from_iter(suites.iter().map(|suite| suite.name()));
        names.sort();
        names
    }

    /// Every suite has passed, but `kcat` has no result, `tables` has failed and `formats` is old.
    fn results() -> Results {
        let pass = SuiteResult { time: "2026-02".into(), ..SuiteResult::default() };
        let mut results = Results(ALL.iter().map(|it| (it.name().into(), pass.clone())).collect());
        results.0.remove("kcat");
        results.0.insert("tables".into(), SuiteResult { failed: 1, ..pass.clone() });
        let build = Build { commit: "old".into(), ..Build::default() };
        results.0.insert("formats".into(), SuiteResult { time: "2026-01".into(), build, ..pass });
        results
    }

    #[test]
    fn root_runs_every_suite_and_a_user_is_told_which_are_left_out() {
        let root = as_root("run");
        assert_eq!(root.not_run, [""; 0]);
        let user = select("run", &Results::default(), User::Other).unwrap();
        assert!(user.not_run.contains(&"cluster (needs root)".to_owned()), "{:?}", user.not_run);
        assert_eq!(user.suites.len() + user.not_run.len(), root.suites.len());
    }

    #[test]
    fn a_run_without_a_suite_is_an_error() {
        let error = |command| select(command, &Results::default(), User::Other).err().unwrap();
        assert_eq!(
            error("run --oracle --only containers,jbod"),
            "no suite can run: containers (never runs on Kafka), jbod (needs root)"
        );
        assert!(error("run --only kcat,kact").contains("unknown suite `kact`"));
    }

    #[test]
    fn the_shards_keep_their_time_and_with_the_long_tier_hold_each_suite_once() {
        let mut suites = as_root("run --long").suites;
        for number in 1..=SHARD_COUNT {
            let shard = as_root(&format!("run --all --shard {number}/{SHARD_COUNT}")).suites;
            let minutes = schedule::minutes(&shard);
            assert!(minutes <= SHARD_MINUTES_MAX, "{minutes} minutes: {:?}", names(&shard));
            suites.extend(shard);
        }
        assert_eq!(names(&suites), names(&Vec::from_iter(ALL.iter())));
    }

    #[test]
    fn the_oldest_are_those_without_a_pass_and_then_those_with_the_earliest() {
        let oldest = |command| select(command, &results(), User::Root).unwrap().suites;
        assert_eq!(names(&oldest("run --oldest 1")), ["kcat", "tables"]);
        assert!(names(&oldest("run --oldest 3")).contains(&"formats"));
        assert_eq!(schedule::minutes(&oldest("run --oldest 30")), 30);
    }

    #[test]
    fn resuming_runs_what_has_not_passed_on_the_current_build() {
        let mut selection = as_root("run --all");
        selection.resume(&results(), |build| build.commit != "old");
        assert_eq!(names(&selection.suites), ["formats", "kcat", "tables"]);
    }
}
