//! The paths, pinned versions, tier and seed that a suite runs with.

use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// A round of the long tier may use this many seeds, from `RunContext::seed` on.
pub const SEEDS_PER_ROUND: u64 = 100;

/// Selects the suites of a run. `All` includes `Ci`, and `Long` has those that search with seeds.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Tier {
    #[default]
    Ci,
    All,
    Long,
}

impl Tier {
    pub fn name(self) -> &'static str {
        match self {
            Tier::Ci => "ci",
            Tier::All => "all",
            Tier::Long => "long",
        }
    }
}

#[derive(Clone)]
pub struct RunContext {
    /// The `compat-tests` directory.
    pub root_dir: PathBuf,
    /// Third-party downloads and builds, reused between runs (`OTTLA_CACHE`).
    pub cache_dir: PathBuf,
    /// Holds this run's broker directories and client logs.
    pub work_dir: PathBuf,
    /// `OTTLA_BINARY`, which `run` sets to an absolute path, or else the release build.
    pub binary: PathBuf,
    /// The suite's own tier, which tells the parts of one suite apart.
    pub tier: Tier,
    /// `--first-seed`, `OTTLA_FAULTS_SEED`, or a new one.
    pub seed: u64,
    pins: BTreeMap<String, String>,
}

impl RunContext {
    pub fn from_env() -> Result<RunContext, String> {
        let mut root_dir = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
        root_dir.pop();
        let path_from_env = |name: &str| std::env::var_os(name).map(PathBuf::from);
        let cache_dir = path_from_env("OTTLA_CACHE")
            .or_else(|| Some(path_from_env("HOME")?.join(".cache/ottla-compat")));
        let cache_dir = cache_dir.ok_or("neither OTTLA_CACHE nor HOME is set")?;
        let work_dir = unused_work_dir()?;
        let pins = read_pins(&root_dir.join("versions"))?;
        let binary = path_from_env("OTTLA_BINARY");
        let binary = binary.unwrap_or_else(|| root_dir.with_file_name("target/release/ottla"));
        let seed = match std::env::var("OTTLA_FAULTS_SEED") {
            Ok(text) => text.parse().map_err(|e| format!("OTTLA_FAULTS_SEED={text}: {e}"))?,
            Err(_) => jiff::Timestamp::now().as_millisecond().unsigned_abs(),
        };
        Ok(RunContext { root_dir, cache_dir, work_dir, binary, tier: Tier::Ci, seed, pins })
    }

    pub fn pin(&self, name: &str) -> Result<&str, String> {
        let pin = self.pins.get(name).map(String::as_str);
        pin.ok_or_else(|| format!("compat-tests/versions has no {name}"))
    }

    /// All entries of the `versions` file.
    pub fn pins(&self) -> &BTreeMap<String, String> {
        &self.pins
    }

    /// Holds Kafka's jars and schemas, installed by `setup`.
    fn kafka_dir(&self) -> PathBuf {
        self.cache_dir.join(format!("kafka-{}", self.pins.get("KAFKA").map_or("", String::as_str)))
    }

    pub fn kafka_jars(&self) -> PathBuf {
        self.kafka_dir().join("libs")
    }

    pub fn schemas_dir(&self) -> PathBuf {
        self.kafka_dir().join("schemas")
    }

    pub fn repository_dir(&self) -> &Path {
        self.root_dir.parent().unwrap_or(&self.root_dir)
    }

    /// Returns the subdirectory `name` of the working directory, creating it if necessary.
    pub fn scratch_dir(&self, name: &str) -> Result<PathBuf, String> {
        let dir = self.work_dir.join(name);
        std::fs::create_dir_all(&dir).map_err(|e| format!("{dir:?}: {e}"))?;
        Ok(dir)
    }
}

/// A failed run leaves its directory, and in a container the next one gets the same process id.
fn unused_work_dir() -> Result<PathBuf, String> {
    let parent = std::env::temp_dir();
    if parent.to_string_lossy().contains(char::is_whitespace) {
        return Err(format!("TMPDIR is {parent:?}, but the suites need a path without spaces"));
    }
    let mut dir = parent.join(format!("ottla-compat-{}", std::process::id()));
    let mut number = 1;
    while dir.exists() {
        number += 1;
        dir.set_extension(number.to_string());
    }
    Ok(dir)
}

fn read_pins(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let text = std::fs::read_to_string(path).map_err(|e| format!("{path:?}: {e}"))?;
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let pairs = lines.filter_map(|line| line.split_once('='));
    Ok(pairs.map(|(k, v)| (k.trim().to_string(), v.trim().to_string())).collect())
}
