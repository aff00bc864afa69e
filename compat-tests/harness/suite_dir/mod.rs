//! A suite's directory and the files in it: `suite.toml` (`description`), `run.sh` (`script`),
//! Kafka's recorded results (`oracle`) or else the tests' names (`test_list`), and the allowed
//! differences (`expect`). `compare` decides whether a run passes.
//!
//! A recording is used only while its hash matches the suite's inputs. Tests do not belong here.

pub mod compare;
pub mod description;
pub mod expect;
pub mod oracle;
pub mod script;
pub mod test_list;

use crate::broker::settings::Settings;
use crate::context::RunContext;
use crate::wire::codec::to_hex;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Clone, Default)]
pub struct SuiteDir {
    pub name: String,
    pub path: PathBuf,
    /// The other folders that its results depend on.
    pub uses: Vec<PathBuf>,
    /// The last arguments of its script.
    pub arguments: Vec<String>,
    /// The time limit of its script.
    pub timeout: Duration,
    /// The only kinds of finding that it may leave. `None` if that is not checked.
    pub findings: Option<Vec<String>>,
}

/// Files that cannot affect a recorded verdict. The last two only choose among a foreign project's
/// tests, and each run compares the tests' names with the recording.
const NOT_HASHED: &[&str] = &["oracle.json", "expect.toml", "suite.toml", "classes", "left-out"];
const NOT_HASHED_EXTENSIONS: &[&str] = &["md", test_list::EXTENSION];

impl SuiteDir {
    pub fn settings(&self) -> Result<Settings, String> {
        Settings::from_dir(&self.path)
    }

    fn folders(&self) -> impl Iterator<Item = &PathBuf> {
        std::iter::once(&self.path).chain(&self.uses)
    }

    /// Returns the text of every input file, the shared code included.
    fn source_text(&self) -> Result<String, String> {
        let mut text = String::new();
        for folder in self.folders() {
            for path in input_files(folder)? {
                text.push_str(&String::from_utf8_lossy(&read(&path)?));
            }
        }
        Ok(text)
    }

    /// Returns the pinned versions whose names appear in the suite's input files.
    pub fn pins(&self, context: &RunContext) -> Result<BTreeMap<String, String>, String> {
        let text = self.source_text()?;
        let is_mentioned = |name: &str| {
            text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').any(|word| word == name)
        };
        let pins = context.pins().iter().filter(|(name, _)| is_mentioned(name));
        Ok(pins.map(|(k, v)| (k.clone(), v.clone())).collect())
    }

    /// Hashes what defines and configures the tests, to detect stale recordings: the suite's
    /// folders and its broker settings. Where the folders lie does not count, nor does the harness.
    pub fn hash(&self) -> Result<String, String> {
        let digests = self.folders().map(|folder| folder_digest(folder));
        let mut digests = digests.collect::<Result<Vec<_>, _>>()?;
        digests.sort();
        let hash = Sha256::digest(digests.concat() + &self.settings()?.to_properties());
        Ok(to_hex(&hash)[..16].to_string())
    }
}

/// Shared code counts only through its file `version`, which is raised when its behaviour changes.
/// So it can be tidied without recording every suite that uses it again.
fn folder_digest(folder: &Path) -> Result<String, String> {
    let version = folder.join("version");
    let files = if version.exists() { vec![version] } else { input_files(folder)? };
    let mut hash = Sha256::new();
    for path in files {
        hash.update(format!("{}\n", path.strip_prefix(folder).unwrap_or(&path).display()));
        hash.update(read(&path)?);
        hash.update("\n");
    }
    Ok(to_hex(&hash.finalize()))
}

/// Returns the files in sorted order. A subfolder with a `run.sh` belongs to another suite.
fn input_files(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(|e| format!("{folder:?}: {e}"))?.flatten() {
        let path = entry.path();
        if path.is_dir() {
            if !path.ends_with("__pycache__") && !path.join("run.sh").exists() {
                files.extend(input_files(&path)?);
            }
        } else if is_input(&path) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// The Rust files of a built-in suite are compiled into the harness, so they count as little as it.
fn is_input(file: &Path) -> bool {
    let has_extension = |extension: &str| file.extension() == Some(extension.as_ref());
    let is_built_in = has_extension("rs") && file.with_file_name("suite.rs").exists();
    !is_built_in
        && !NOT_HASHED.iter().any(|name| file.ends_with(name))
        && !NOT_HASHED_EXTENSIONS.iter().copied().any(has_extension)
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|e| format!("{path:?}: {e}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Hashes a suite that uses shared code, in a new place, after writing `text` to `file`.
    fn hash_after(file: &str, text: &str) -> String {
        let root = tempfile::tempdir().unwrap();
        let files = ["suite/run.sh", "suite/part/run.sh", "shared/version", "shared/code.sh"];
        for (file, text) in files.map(|file| (file, "1")).into_iter().chain([(file, text)]) {
            let path = root.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let (path, uses) = (root.path().join("suite"), vec![root.path().join("shared")]);
        SuiteDir { path, uses, ..SuiteDir::default() }.hash().unwrap()
    }

    #[test]
    fn only_what_defines_and_configures_tests_changes_the_hash() {
        let original = hash_after("suite/run.sh", "1");
        for file in [
            "suite/run.sh",
            "suite/client.rs",
            "suite/cases/new",
            "suite/broker.properties",
            "shared/version",
        ] {
            assert_ne!(hash_after(file, "2"), original, "{file}");
        }
        for file in [
            "suite/README.md",
            "suite/classes",
            "suite/a.tests",
            "suite/suite.toml",
            "suite/suite.rs",
            "suite/part/run.sh",
            "shared/code.sh",
        ] {
            assert_eq!(hash_after(file, "2"), original, "{file}");
        }
    }
}
