//! Where things are: this folder, the pins of `versions`, the cache of downloads, a room for each run.

use crate::suite::Tier;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

#[derive(Clone)]
pub struct RunContext {
    /// The folder `compat-tests`.
    pub root_dir: PathBuf,
    /// Downloads and builds of foreign things, kept between runs (`OTTLA_CACHE`).
    pub cache_dir: PathBuf,
    /// Brokers' directories and clients' logs of this run.
    pub work_dir: PathBuf,
    /// What is run; a suite that is in all sets may do more in the bigger ones.
    pub tier: Tier,
    pins: BTreeMap<String, String>,
}

impl RunContext {
    pub fn from_env() -> Result<RunContext, String> {
        let home = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
        let set = |name: &str| std::env::var_os(name).map(PathBuf::from);
        let cache = set("OTTLA_CACHE").or_else(|| Some(set("HOME")?.join(".cache/ottla-compat")));
        let cache = cache.ok_or("neither OTTLA_CACHE nor HOME is set")?;
        let work = std::env::temp_dir().join(format!("ottla-compat-{}", std::process::id()));
        let pins = read_pins(&home.join("versions"))?;
        Ok(RunContext { root_dir: home, cache_dir: cache, work_dir: work, tier: Tier::Ci, pins })
    }

    pub fn pin(&self, name: &str) -> Result<&str, String> {
        let pin = self.pins.get(name).map(String::as_str);
        pin.ok_or_else(|| format!("compat-tests/versions has no {name}"))
    }

    /// A hash-stable form of all pins, for records of what a foreign suite did.
    pub fn pins(&self) -> &BTreeMap<String, String> {
        &self.pins
    }

    /// Kafka's jars and schemas, laid down by `setup`.
    fn kafka_dir(&self) -> PathBuf {
        self.cache_dir.join(format!("kafka-{}", self.pins.get("KAFKA").map_or("", String::as_str)))
    }

    pub fn kafka_jars(&self) -> PathBuf {
        self.kafka_dir().join("libs")
    }

    pub fn schemas_dir(&self) -> PathBuf {
        self.kafka_dir().join("schemas")
    }

    /// The release build of Ottla, or what `OTTLA_BINARY` names.
    pub fn ottla_binary(&self) -> PathBuf {
        let built = || self.root_dir.join("../target/release/ottla");
        std::env::var_os("OTTLA_BINARY").map_or_else(built, PathBuf::from)
    }

    /// A fresh directory of this run.
    pub fn scratch_dir(&self, name: &str) -> Result<PathBuf, String> {
        let room = self.work_dir.join(name);
        std::fs::create_dir_all(&room).map_err(|e| format!("{room:?}: {e}"))?;
        Ok(room)
    }
}

fn read_pins(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let text = std::fs::read_to_string(path).map_err(|e| format!("{path:?}: {e}"))?;
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let pairs = lines.filter_map(|line| line.split_once('='));
    Ok(pairs.map(|(k, v)| (k.trim().to_string(), v.trim().to_string())).collect())
}
