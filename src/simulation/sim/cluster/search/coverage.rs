//! What a search has reached and found, and what it could have reached.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use regex::Regex;

use super::super::findings::{Findings, KNOWN_FAULTS};
use super::faults::Fault;
use super::plan::{Feature, Plan};

/// Every pair that the plans permit occurs in this many.
const PLAN_SAMPLE_COUNT: u64 = 20_000;

/// Two things that have met in one run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pair {
    Features(Feature, Feature),
    FeatureAndFault(Feature, Fault),
}

pub fn pairs(plan: &Plan, faults: &BTreeSet<Fault>) -> Vec<Pair> {
    let mut pairs = Vec::new();
    for &feature in &plan.features {
        pairs.extend(plan.features.range(..feature).map(|other| Pair::Features(*other, feature)));
        pairs.extend(faults.iter().map(|fault| Pair::FeatureAndFault(feature, *fault)));
    }
    pairs
}

/// The names of the product's counters.
pub fn branch_names() -> BTreeSet<String> {
    let mark = Regex::new(r#"reached!\(\s*"([^"]+)""#).expect("a pattern");
    let sources = crate::tidy::sources_under("src");
    sources.iter().flat_map(|it| mark.captures_iter(&it.text)).map(|it| it[1].to_owned()).collect()
}

/// The seeds that have shown one kind of failure.
pub struct Occurrences {
    first_after: Duration,
    seeds: Vec<u64>,
}

#[derive(Default)]
pub struct Coverage {
    pub seed_count: u64,
    /// The time of all threads together.
    pub work_time: Duration,
    pub pairs: BTreeSet<Pair>,
    pub failures: BTreeMap<String, Occurrences>,
    branches: BTreeMap<&'static str, u64>,
    known_faults: BTreeMap<String, Occurrences>,
}

/// Returns whether `seed` is the first of its `kind`.
pub fn note(
    kinds: &mut BTreeMap<String, Occurrences>,
    kind: &str,
    seed: u64,
    elapsed: Duration,
) -> bool {
    let entry = kinds
        .entry(kind.to_owned())
        .or_insert(Occurrences { first_after: elapsed, seeds: Vec::new() });
    entry.seeds.push(seed);
    entry.seeds.len() == 1
}

impl Coverage {
    pub fn add(&mut self, seed: u64, findings: Findings, elapsed: Duration) {
        self.seed_count += 1;
        for (name, count) in findings.branches {
            *self.branches.entry(name).or_default() += count;
        }
        for name in findings.known_faults {
            note(&mut self.known_faults, name, seed, elapsed);
        }
    }
}

impl fmt::Display for Occurrences {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { first_after, seeds } = self;
        write!(
            f,
            "{} seeds, the first after {} s: {:?}",
            seeds.len(),
            first_after.as_secs(),
            &seeds[..seeds.len().min(5)]
        )
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let minutes = self.work_time.as_secs_f64() / 60.0;
        writeln!(f, "{} seeds in {minutes:.1} thread-minutes", self.seed_count)?;
        writeln!(f, "{:>10} {:>10}  branch", "count", "a minute")?;
        for name in branch_names() {
            let count = self.branches.get(&*name).copied().unwrap_or(0);
            writeln!(f, "{count:10} {:10.1}  {name}", count as f64 / minutes)?;
        }
        let mut missing = BTreeSet::new();
        for plan in (0..PLAN_SAMPLE_COUNT).map(Plan::draw) {
            missing.extend(pairs(&plan, &plan.faults.keys().copied().collect()));
        }
        missing.retain(|pair| !self.pairs.contains(pair));
        for (kind, is_of_features) in [("two features", true), ("a feature and a fault", false)] {
            let is_of_kind = |pair: &&Pair| matches!(pair, Pair::Features(..)) == is_of_features;
            let count = self.pairs.iter().filter(is_of_kind).count();
            let missing = Vec::from_iter(missing.iter().filter(is_of_kind));
            let examples = &missing[..missing.len().min(10)];
            writeln!(f, "pairs of {kind}: {count} reached, {} not: {examples:?}", missing.len())?;
        }
        for (name, _) in KNOWN_FAULTS {
            match self.known_faults.get(*name) {
                Some(occurrences) => writeln!(f, "known: {name}: {occurrences}")?,
                None => writeln!(f, "known: {name}: not met")?,
            }
        }
        self.failures
            .iter()
            .try_for_each(|(kind, occurrences)| writeln!(f, "FAILED: {kind}: {occurrences}"))
    }
}
