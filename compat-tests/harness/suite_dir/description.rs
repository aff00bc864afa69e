//! `suite.toml`, which makes a folder a suite. `setup` reads the same files with awk, so each key
//! stands on one line.

use super::SuiteDir;
use crate::context::{RunContext, Tier};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

const FILE_NAME: &str = "suite.toml";
const DEFAULT_LIMIT_SECONDS: u64 = 600;

/// How a suite is started. All but the last kind have a `run.sh`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// `run.sh HOST:PORT`, on a broker that the harness starts. Compared with `oracle.json`.
    Client,
    /// `run.sh kafka|BINARY` starts its own nodes. Compared with `oracle.json`.
    Nodes,
    /// `run.sh kafka` or `run.sh ottla BINARY` runs Kafka's own tests. Compared with `oracle.json`.
    Junit,
    /// `run.sh BINARY`. Every test must pass.
    OttlaOnly,
    /// The `suite.rs` in its folder is a module of the harness, and `suites` finds it by the name.
    BuiltIn,
}

/// A suite's place in the schedule.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Start {
    /// It sleeps most of the time, so it runs beside the queue.
    Beside,
    /// It keeps all cores busy, so it runs after the others.
    Alone,
    #[default]
    Queued,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SuiteFile {
    /// What `--only` takes.
    name: String,
    kind: Kind,
    #[serde(default)]
    tier: Tier,
    #[serde(default)]
    starts: Start,
    /// About how long it takes on two cores, if longer than a minute. The shards go by this.
    minutes: Option<u64>,
    /// The last arguments of `run.sh`, such as a pattern of tests.
    #[serde(default)]
    arguments: Vec<String>,
    limit_seconds: Option<u64>,
    /// A client's suite with this key must leave no alert, and no finding but of these kinds.
    findings: Option<Vec<String>>,
    /// Whether `run.sh` takes `--self-check`.
    #[serde(default)]
    has_self_check: bool,
    #[serde(default)]
    needs_root: bool,
    /// Names in `support/packages`.
    #[serde(default)]
    needs: Vec<String>,
    /// The folders under `compat-tests` whose code takes part in the tests.
    #[serde(default)]
    uses: Vec<PathBuf>,
    #[serde(default)]
    parts: Vec<PartTable>,
}

/// Further tests of a suite, which run as a suite of their own. They inherit every key but
/// `minutes`, `arguments`, `findings` and `has_self_check`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PartTable {
    name: String,
    tier: Option<Tier>,
    starts: Option<Start>,
    minutes: Option<u64>,
    #[serde(default)]
    arguments: Vec<String>,
    /// The subfolder with their `run.sh` and recording, if they have their own.
    folder: Option<PathBuf>,
    limit_seconds: Option<u64>,
    #[serde(default)]
    has_self_check: bool,
    /// What they need beyond the suite.
    #[serde(default)]
    needs: Vec<String>,
}

/// A suite, or a part of one.
#[derive(Clone)]
pub struct Description {
    pub dir: SuiteDir,
    pub kind: Kind,
    pub tier: Tier,
    pub start: Start,
    pub minutes: u64,
    pub has_self_check: bool,
    pub needs_root: bool,
    pub needs: Vec<String>,
}

/// Reads every `suite.toml`, in the order of their paths.
pub fn load_all(context: &RunContext) -> Result<Vec<Description>, String> {
    let suites = load_below(&context.root_dir, &context.root_dir)?;
    let mut names = BTreeSet::new();
    match suites.iter().find(|suite| !names.insert(&suite.dir.name)) {
        Some(suite) => Err(format!("two suites are named `{}`", suite.dir.name)),
        None => Ok(suites),
    }
}

fn load_below(root_dir: &Path, folder: &Path) -> Result<Vec<Description>, String> {
    let file = folder.join(FILE_NAME);
    if file.exists() {
        let text = std::fs::read_to_string(&file).map_err(|e| format!("{file:?}: {e}"))?;
        let parsed = toml::from_str(&text).map_err(|e| format!("{file:?}: {e}"))?;
        return Ok(describe(root_dir, folder, parsed));
    }
    let entries = std::fs::read_dir(folder).map_err(|e| format!("{folder:?}: {e}"))?;
    let paths = entries.flatten().map(|entry| entry.path());
    let mut subfolders: Vec<PathBuf> = paths.filter(|path| path.is_dir()).collect();
    subfolders.sort();
    let nested = subfolders.iter().map(|subfolder| load_below(root_dir, subfolder));
    Ok(nested.collect::<Result<Vec<_>, _>>()?.concat())
}

fn describe(root_dir: &Path, folder: &Path, file: SuiteFile) -> Vec<Description> {
    let suite = Description {
        dir: SuiteDir {
            name: file.name,
            path: folder.to_owned(),
            uses: file.uses.iter().map(|used| root_dir.join(used)).collect(),
            arguments: file.arguments,
            findings: file.findings,
            timeout: Duration::from_secs(file.limit_seconds.unwrap_or(DEFAULT_LIMIT_SECONDS)),
        },
        kind: file.kind,
        tier: file.tier,
        start: file.starts,
        minutes: file.minutes.unwrap_or(1),
        has_self_check: file.has_self_check,
        needs_root: file.needs_root,
        needs: file.needs,
    };
    let parts = file.parts.into_iter().map(|table| {
        let mut added = Description {
            tier: table.tier.unwrap_or(suite.tier),
            start: table.starts.unwrap_or(suite.start),
            minutes: table.minutes.unwrap_or(1),
            has_self_check: table.has_self_check,
            ..suite.clone()
        };
        added.dir.name = table.name;
        added.dir.arguments = table.arguments;
        added.dir.findings = None;
        added.dir.timeout = table.limit_seconds.map_or(suite.dir.timeout, Duration::from_secs);
        added.needs.extend(table.needs);
        if let Some(subfolder) = table.folder {
            added.dir.path.push(subfolder);
            added.dir.uses.push(folder.to_owned());
        }
        added
    });
    std::iter::once(suite.clone()).chain(parts).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite_dir::oracle::Oracle;
    use std::process::Command;

    fn load() -> (RunContext, Vec<Description>) {
        let context = RunContext::from_env().unwrap();
        let suites = load_all(&context).unwrap();
        (context, suites)
    }

    #[test]
    fn setup_reads_the_descriptions_as_the_harness_does() {
        let (context, suites) = load();
        let listed = Command::new(context.root_dir.join("setup")).arg("--list").output().unwrap();
        let listed = String::from_utf8(listed.stdout).unwrap();
        let normalize = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        let expected = suites.iter().map(|suite| {
            let (name, tier, needs) = (&suite.dir.name, suite.tier.name(), suite.needs.join(" "));
            let user = if suite.needs_root { "root" } else { "user" };
            let folder = suite.dir.path.strip_prefix(&context.root_dir).unwrap().display();
            normalize(&format!("{name} {tier} {user} {folder} {needs}"))
        });
        assert_eq!(listed.lines().map(normalize).collect::<BTreeSet<_>>(), expected.collect());
    }

    #[test]
    fn needs_are_known() {
        let (context, suites) = load();
        let packages = std::fs::read_to_string(context.root_dir.join("support/packages")).unwrap();
        for suite in suites {
            let name = suite.dir.name;
            for need in suite.needs {
                let is_known = packages.contains(&format!("\n{need} "));
                assert!(is_known, "{name}: support/packages has no `{need}`");
            }
        }
    }

    #[test]
    fn shared_code_has_a_version_and_is_listed_by_the_suites_that_name_it() {
        let (context, suites) = load();
        let entries = std::fs::read_dir(context.root_dir.join("support")).unwrap();
        for shared in entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_dir()) {
            assert!(shared.join("version").exists(), "{shared:?} needs a file `version`");
            let mention = format!("$SUPPORT/{}/", shared.file_name().unwrap().display());
            for suite in suites.iter().filter(|suite| !suite.dir.uses.contains(&shared)) {
                let own = SuiteDir { uses: Vec::new(), ..suite.dir.clone() };
                let is_named = own.source_text().unwrap().contains(&mention);
                assert!(!is_named, "{}: add {shared:?} to `uses`", own.name);
            }
        }
    }

    #[test]
    fn every_recording_is_current() {
        let (context, suites) = load();
        for suite in suites {
            let Some(oracle) = Oracle::load(&suite.dir).unwrap() else { continue };
            let reason = oracle.stale_reason(&context, &suite.dir).unwrap();
            assert_eq!(reason, None, "{}", suite.dir.name);
        }
    }
}
