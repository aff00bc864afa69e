//! The paths, pinned versions and tier that all suites of a run share.

use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Selects the suites of a run. Each tier includes the lower ones.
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
    /// The selected tier. Some suites run longer in a higher tier.
    pub tier: Tier,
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
        let work_dir = std::env::temp_dir().join(format!("ottla-compat-{}", std::process::id()));
        let pins = read_pins(&root_dir.join("versions"))?;
        Ok(RunContext { root_dir, cache_dir, work_dir, tier: Tier::Ci, pins })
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

    /// `OTTLA_BINARY`, which `run` sets to an absolute path, or else the release build.
    pub fn ottla_binary(&self) -> PathBuf {
        let release_build = || self.repository_dir().join("target/release/ottla");
        std::env::var_os("OTTLA_BINARY").map_or_else(release_build, PathBuf::from)
    }

    /// Returns the subdirectory `name` of the working directory, creating it if necessary.
    pub fn scratch_dir(&self, name: &str) -> Result<PathBuf, String> {
        let dir = self.work_dir.join(name);
        std::fs::create_dir_all(&dir).map_err(|e| format!("{dir:?}: {e}"))?;
        Ok(dir)
    }
}

fn read_pins(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let text = std::fs::read_to_string(path).map_err(|e| format!("{path:?}: {e}"))?;
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let pairs = lines.filter_map(|line| line.split_once('='));
    Ok(pairs.map(|(k, v)| (k.trim().to_string(), v.trim().to_string())).collect())
}
