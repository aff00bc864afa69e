//! A suite's directory and the files in it: `run.sh` (`script`), Kafka's recorded results
//! (`oracle`) and the allowed differences (`expect`). `compare` decides whether a run passes.
//!
//! A recording is used only while its hash matches the suite's inputs. Tests do not belong here.

pub mod compare;
pub mod expect;
pub mod oracle;
pub mod script;

use crate::broker::settings::Settings;
use crate::context::RunContext;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub struct SuiteDir {
    pub name: String,
    pub path: PathBuf,
}

/// Files that cannot affect a recorded result.
const NOT_HASHED: &[&str] = &["oracle.json", "expect.toml", "FINDINGS.md"];

impl SuiteDir {
    pub fn for_client(context: &RunContext, name: &str) -> SuiteDir {
        SuiteDir { name: name.into(), path: context.root_dir.join("clients").join(name) }
    }

    pub fn built_in(context: &RunContext, name: &str) -> SuiteDir {
        SuiteDir { name: name.into(), path: context.root_dir.join(name) }
    }

    pub fn settings(&self) -> Result<Settings, String> {
        Settings::from_dir(&self.path)
    }

    /// Returns the suite's input files in sorted order.
    fn sources(&self) -> Result<Vec<PathBuf>, String> {
        let mut files = Vec::new();
        collect_files(&self.path, &mut files)?;
        // The `uses` file lists shared directories, one per line.
        let uses = std::fs::read_to_string(self.path.join("uses")).unwrap_or_default();
        for shared in uses.split_whitespace() {
            collect_files(&self.path.join(shared), &mut files)?;
        }
        files.retain(|path| !NOT_HASHED.iter().any(|name| path.ends_with(name)));
        files.sort();
        Ok(files)
    }

    /// Returns the pinned versions whose names appear in the suite's input files.
    pub fn pins(&self, context: &RunContext) -> Result<BTreeMap<String, String>, String> {
        let mut text = String::new();
        for path in self.sources()? {
            text.push_str(&read_lossy(&path)?);
        }
        let is_mentioned = |name: &str| {
            text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').any(|word| word == name)
        };
        let pins = context.pins().iter().filter(|(name, _)| is_mentioned(name));
        Ok(pins.map(|(k, v)| (k.clone(), v.clone())).collect())
    }

    /// Hashes the suite's input files, broker settings and pinned versions, to detect stale
    /// recordings. The harness's Rust sources are not included.
    pub fn hash(&self, context: &RunContext) -> Result<String, String> {
        let mut hash = Sha256::new();
        for path in self.sources()? {
            let name = path.strip_prefix(&self.path).unwrap_or(&path);
            hash.update(format!("{}\n{}\n", name.display(), read_lossy(&path)?));
        }
        hash.update(self.settings()?.to_properties());
        for (name, version) in self.pins(context)? {
            hash.update(format!("{name}={version}\n"));
        }
        Ok(crate::wire::codec::to_hex(&hash.finalize())[..16].to_string())
    }
}

fn collect_files(dir: &Path, files: &mut Vec<PathBuf>) -> Result<(), String> {
    for entry in std::fs::read_dir(dir).map_err(|e| format!("{dir:?}: {e}"))?.flatten() {
        let path = entry.path();
        if path.is_dir() { collect_files(&path, files)? } else { files.push(path) }
    }
    Ok(())
}

fn read_lossy(path: &Path) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|e| format!("{path:?}: {e}"))?;
    Ok(String::from_utf8_lossy(&bytes).to_string())
}
