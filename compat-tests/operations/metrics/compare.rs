//! Compares two metrics pages family by family. The header of the file `differences` explains the
//! rules.

use crate::verdict::TestResult;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

pub const UNUSED_TEST: &str = "each listed difference applies";

pub struct MetricFamily<'a> {
    pub kind: &'a str,
    /// Values by series name and labels, exactly as they appear on the page.
    pub series: BTreeMap<&'a str, f64>,
}

/// One rule and pattern from the file `differences`.
struct Difference<'a> {
    rule: &'a str,
    pattern: &'a str,
    is_used: Cell<bool>,
}

struct Differences<'a>(Vec<Difference<'a>>);

/// Returns one result per family that Ottla has or should have, and one that fails if a listed
/// difference is unused. Those in `inherited` come last, and need not be used.
pub fn compare_pages(
    kafka: &str,
    ottla: &str,
    differences: &str,
    inherited: &str,
) -> Result<Vec<TestResult>, String> {
    let kafka = parse_families(kafka)?;
    let ottla = parse_families(ottla)?;
    let mut differences = Differences::parse(differences);
    let own_count = differences.0.len();
    differences.0.extend(Differences::parse(inherited).0);
    let mut tests = Vec::new();
    for name in kafka.keys().chain(ottla.keys()).collect::<BTreeSet<_>>() {
        let result = match (kafka.get(name), ottla.get(name)) {
            (Some(kafka), Some(ottla)) => compare_family(kafka, ottla, &differences),
            (Some(_), None) if differences.find_rule(&["absent"], name).is_some() => continue,
            (Some(_), None) => Err("only Kafka has it".into()),
            (None, _) => {
                differences.find_rule(&["own"], name).map(drop).ok_or("only Ottla has it".into())
            }
        };
        tests.push(TestResult::new(*name, result));
    }
    let unused = differences.0[..own_count].iter().filter(|line| !line.is_used.get());
    let unused = unused.map(|line| format!("{} {}", line.rule, line.pattern));
    tests.push(TestResult::new(UNUSED_TEST, fail_if_any(unused.collect())));
    Ok(tests)
}

pub fn is_absent(differences: &str, family: &str) -> bool {
    Differences::parse(differences).find_rule(&["absent"], family).is_some()
}

fn compare_family(
    kafka: &MetricFamily,
    ottla: &MetricFamily,
    differences: &Differences,
) -> Result<(), String> {
    let [expected, actual] = [kafka, ottla].map(|family| (family.kind, family.label_names()));
    if expected != actual {
        return Err(format!("type and labels: Kafka {expected:?}, Ottla {actual:?}"));
    }
    let all: BTreeSet<_> = kafka.series.keys().chain(ottla.series.keys()).collect();
    let mismatches = all.into_iter().filter_map(|series| {
        // Either broker may create a series lazily, so a missing one counts as zero.
        let [expected, actual] =
            [kafka, ottla].map(|side| side.series.get(series).copied().unwrap_or(0.0));
        let is_match = match differences.find_rule(&["same", "positive", "any"], series) {
            Some("any") => true,
            Some("positive") => (expected > 0.0) == (actual > 0.0),
            _ => expected == actual,
        };
        (!is_match).then(|| format!("{series}: Kafka {expected}, Ottla {actual}"))
    });
    fail_if_any(mismatches.collect())
}

fn fail_if_any(problems: Vec<String>) -> Result<(), String> {
    if problems.is_empty() { Ok(()) } else { Err(problems.join("; ")) }
}

/// Parses a page. Each family must appear once, under its TYPE line, and each series once.
pub fn parse_families(page: &str) -> Result<BTreeMap<&str, MetricFamily<'_>>, String> {
    let mut families = BTreeMap::new();
    for section in page.split("\n# TYPE ").skip(1) {
        let mut lines = section.lines().filter(|line| !line.starts_with('#'));
        let head = lines.next().and_then(|line| line.split_once(' '));
        let (name, kind) = head.ok_or("a TYPE line lacks its name or its type")?;
        let mut series = BTreeMap::new();
        for line in lines {
            let (key, value) = line.rsplit_once(' ').unwrap_or_default();
            let value = value.parse().map_err(|_| format!("`{line}` has no value"))?;
            if key.split(['{', '@']).next() != Some(name) || series.insert(key, value).is_some() {
                return Err(format!("`{line}` is a duplicate or in the wrong family"));
            }
        }
        if families.insert(name, MetricFamily { kind, series }).is_some() {
            return Err(format!("{name} appears twice"));
        }
    }
    Ok(families)
}

impl<'a> MetricFamily<'a> {
    /// The distinct sets of label names among the family's series.
    fn label_names(&self) -> BTreeSet<Vec<&'a str>> {
        let names = |series: &'a str| {
            let pairs = series.split(['{', ',']).filter_map(|label| label.split_once("=\""));
            pairs.map(|(name, _)| name).collect()
        };
        self.series.keys().copied().map(names).collect()
    }
}

impl<'a> Differences<'a> {
    fn parse(text: &'a str) -> Self {
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let all = lines.filter_map(|line| line.split_once(' ')).flat_map(|(rule, patterns)| {
            let to_difference =
                move |pattern| Difference { rule, pattern, is_used: Cell::new(false) };
            patterns.split_whitespace().map(to_difference)
        });
        Self(all.collect())
    }

    /// Returns the first listed rule that is one of `rules` and matches `name`, and marks it as
    /// used. A pattern without `@` matches a series in every column of a table.
    fn find_rule(&self, rules: &[&str], name: &str) -> Option<&'a str> {
        let bare = name.split_once('@').map_or(name, |(series, _)| series);
        let applies = |line: &&Difference| {
            let name = if line.pattern.contains('@') { name } else { bare };
            rules.contains(&line.rule) && matches_glob(line.pattern, name)
        };
        let line = self.0.iter().find(applies)?;
        line.is_used.set(true);
        Some(line.rule)
    }
}

/// Matches `name` against a pattern in which `*` stands for any text.
fn matches_glob(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = name.strip_prefix(first).and_then(|name| name.strip_suffix(last));
    inner.is_some_and(|inner| {
        middle
            .split('*')
            .try_fold(inner, |remaining, part| Some(remaining.split_once(part)?.1))
            .is_some()
    })
}
