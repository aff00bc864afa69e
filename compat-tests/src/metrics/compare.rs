//! Two pages of metrics, family by family. The head of `metrics/differences` tells the rules.

use crate::verdict::TestResult;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

struct MetricFamily<'a> {
    kind: &'a str,
    /// By name and labels, as they are written.
    series: BTreeMap<&'a str, f64>,
}

/// A line of `metrics/differences`.
struct Difference<'a> {
    rule: &'a str,
    pattern: &'a str,
    is_used: Cell<bool>,
}

struct Differences<'a>(Vec<Difference<'a>>);

/// A test for each family that Ottla has or should have, and one for differences that are none.
pub fn compare_pages(
    kafka: &str,
    ottla: &str,
    differences: &str,
) -> Result<Vec<TestResult>, String> {
    let (kafka, ottla) = (parse_families(kafka)?, parse_families(ottla)?);
    let differences = Differences::parse(differences);
    let mut tests = Vec::new();
    for name in kafka.keys().chain(ottla.keys()).collect::<BTreeSet<_>>() {
        let outcome = match (kafka.get(name), ottla.get(name)) {
            (Some(kafka), Some(ottla)) => compare_family(kafka, ottla, &differences),
            (Some(_), None) if differences.find_rule(&["absent"], name).is_some() => continue,
            (Some(_), None) => Err("only Kafka has it".into()),
            (None, _) => {
                differences.find_rule(&["own"], name).map(drop).ok_or("only Ottla has it".into())
            }
        };
        tests.push(TestResult::from_result(*name, outcome));
    }
    let unused = differences.0.iter().filter(|line| !line.is_used.get());
    let unused = unused.map(|line| format!("{} {}", line.rule, line.pattern));
    tests.push(TestResult::from_result(
        "each listed difference applies",
        fail_if_any(unused.collect()),
    ));
    Ok(tests)
}

fn compare_family(
    kafka: &MetricFamily,
    ottla: &MetricFamily,
    differences: &Differences,
) -> Result<(), String> {
    let [wanted, found] = [kafka, ottla].map(|family| (family.kind, family.label_names()));
    if wanted != found {
        return Err(format!("type and labels: Kafka {wanted:?}, Ottla {found:?}"));
    }
    let all: BTreeSet<_> = kafka.series.keys().chain(ottla.series.keys()).collect();
    let wrong = all.into_iter().filter_map(|series| {
        // Either may make a series only when it has something to count.
        let [wanted, found] =
            [kafka, ottla].map(|of| of.series.get(series).copied().unwrap_or(0.0));
        let fits = match differences.find_rule(&["same", "positive", "any"], series) {
            Some("any") => true,
            Some("positive") => (wanted > 0.0) == (found > 0.0),
            _ => wanted == found,
        };
        (!fits).then(|| format!("{series}: Kafka {wanted}, Ottla {found}"))
    });
    fail_if_any(wrong.collect())
}

fn fail_if_any(problems: Vec<String>) -> Result<(), String> {
    if problems.is_empty() { Ok(()) } else { Err(problems.join("; ")) }
}

/// Reads a page: each family stands once, under its type, and each series once.
fn parse_families(page: &str) -> Result<BTreeMap<&str, MetricFamily<'_>>, String> {
    let mut families = BTreeMap::new();
    for section in page.split("\n# TYPE ").skip(1) {
        let mut lines = section.lines().filter(|line| !line.starts_with('#'));
        let head = lines.next().and_then(|line| line.split_once(' '));
        let (name, kind) = head.ok_or("a TYPE line lacks its name or its type")?;
        let mut series = BTreeMap::new();
        for line in lines {
            let (key, value) = line.rsplit_once(' ').unwrap_or_default();
            let value = value.parse().map_err(|_| format!("`{line}` has no value"))?;
            if key.split('{').next() != Some(name) || series.insert(key, value).is_some() {
                return Err(format!("`{line}` stands twice or in another family"));
            }
        }
        if families.insert(name, MetricFamily { kind, series }).is_some() {
            return Err(format!("{name} stands twice"));
        }
    }
    Ok(families)
}

impl<'a> MetricFamily<'a> {
    /// The different sets of labels that its series have.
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
        let all = lines.filter_map(|line| line.split_once(' ')).flat_map(|(word, patterns)| {
            let one = move |pattern| Difference { rule: word, pattern, is_used: Cell::new(false) };
            patterns.split_whitespace().map(one)
        });
        Self(all.collect())
    }

    /// Which of `words` is the first to be said of `name`.
    fn find_rule(&self, words: &[&str], name: &str) -> Option<&'a str> {
        let applies =
            |line: &&Difference| words.contains(&line.rule) && matches_glob(line.pattern, name);
        let line = self.0.iter().find(applies)?;
        line.is_used.set(true);
        Some(line.rule)
    }
}

/// A `*` stands for any text.
fn matches_glob(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = name.strip_prefix(first).and_then(|name| name.strip_suffix(last));
    inner.is_some_and(|inner| {
        middle.split('*').try_fold(inner, |left, part| Some(left.split_once(part)?.1)).is_some()
    })
}
