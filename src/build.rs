//! The build script. It sets `BUILD_NAME`, which follows the version in `ottla --version`.
//!
//! Only the crate `ottla` has one, so that a commit recompiles no other crate.
#![expect(clippy::disallowed_methods, reason = "a build script has no `env` module")]

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::process::Command;
use std::{env, fs};

const SOURCES: [&str; 3] = ["src", "Cargo.toml", "Cargo.lock"];
const DIGITS: usize = 8;
const DIRTY_SUFFIX: &str = "-dirty";
/// Git sets these for its hooks, and a hook of another project may build Ottla.
const REPOSITORY_VARIABLES: [&str; 5] =
    ["GIT_DIR", "GIT_COMMON_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_OBJECT_DIRECTORY"];

fn main() {
    SOURCES.iter().for_each(watch);
    enlarge_main_stack();
    let commit = given_commit().or_else(packed_commit).or_else(checked_out_commit);
    // `cargo run` passes the variable on, and the broker takes any `OTTLA_*` for a setting.
    println!("cargo::rustc-env=BUILD_NAME={}", commit.unwrap_or_else(source_hash));
}

/// The main thread gets 8 MiB on Unix, and on Windows what the linker is told.
fn enlarge_main_stack() {
    const STACK_BYTES: usize = 8 << 20;
    match env::var("TARGET").unwrap_or_default().split_once("-windows-") {
        Some((_, "msvc")) => println!("cargo::rustc-link-arg-bins=/STACK:{STACK_BYTES}"),
        Some(_) => println!("cargo::rustc-link-arg-bins=-Wl,--stack,{STACK_BYTES}"),
        None => {}
    }
}

/// With a path that does not exist, Cargo would run the script at every build.
fn watch(path: impl AsRef<Path>) {
    if path.as_ref().exists() {
        println!("cargo::rerun-if-changed={}", path.as_ref().display());
    }
}

/// Returns `None` unless `hash` is that of a commit, whole or abbreviated.
fn commit_name(hash: &str, is_dirty: bool) -> Option<String> {
    let is_hash = !hash.is_empty() && hash.chars().all(|it| it.is_ascii_hexdigit());
    let suffix = if is_dirty { DIRTY_SUFFIX } else { "" };
    is_hash.then(|| format!("{hash:.DIGITS$}{suffix}"))
}

fn given_commit() -> Option<String> {
    println!("cargo::rerun-if-env-changed=OTTLA_COMMIT");
    let value = env::var("OTTLA_COMMIT").unwrap_or_default();
    let value = value.trim();
    let name = commit_name(value.trim_end_matches(DIRTY_SUFFIX), value.ends_with(DIRTY_SUFFIX));
    if name.is_none() && !value.is_empty() {
        println!("cargo::error=OTTLA_COMMIT is {value:?}; set it to a commit's hash, or unset it");
    }
    name
}

/// Reads what `cargo package` has noted. A JSON crate would have to be compiled once more for this.
fn packed_commit() -> Option<String> {
    const FILE: &str = ".cargo_vcs_info.json";
    watch(FILE);
    let json: String = fs::read_to_string(FILE).ok()?.split_whitespace().collect();
    // Only in another project's repository does this crate lie below the root.
    if !json.contains(r#""path_in_vcs":"""#) {
        return None;
    }
    let (_, rest) = json.split_once(r#""sha1":""#)?;
    let (hash, _) = rest.split_once('"')?;
    commit_name(hash, json.contains(r#""dirty":true"#))
}

fn checked_out_commit() -> Option<String> {
    let is_own_repository = Path::new(".git").exists() && git("rev-parse --show-cdup")?.is_empty();
    if !is_own_repository {
        return None;
    }
    watch_head();
    let hash = git("rev-parse --verify HEAD")?;
    let paths = SOURCES.join(" ");
    let changes = git(&format!("status --porcelain --untracked-files=normal -- {paths}"))?;
    commit_name(&hash, !changes.is_empty())
}

/// The index is left out, because even `git status` rewrites it.
fn watch_head() -> Option<()> {
    let path_of = |name: &str| git(&format!("rev-parse --git-path {name}"));
    watch(path_of("HEAD")?);
    watch(path_of("reftable")?);
    watch(git("rev-parse --git-common-dir")? + "/reftable");
    // A packed branch has no file. Its next commit makes one, in a folder that may be new too.
    let branch = path_of(&git("symbolic-ref HEAD")?)?;
    Path::new(&branch).ancestors().find(|path| path.exists()).map(watch)
}

fn git(arguments: &str) -> Option<String> {
    let mut command = Command::new("git");
    command.args(arguments.split(' ')).env("GIT_OPTIONAL_LOCKS", "0");
    for name in REPOSITORY_VARIABLES {
        command.env_remove(name);
    }
    let output = command.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn source_hash() -> String {
    let mut hasher = DefaultHasher::new();
    for path in SOURCES {
        hash_tree(Path::new(path), &mut hasher);
    }
    format!("source {:0DIGITS$x}", hasher.finish() as u32)
}

/// A file that cannot be read, such as an editor's lock, is not compiled either.
fn hash_tree(path: &Path, hasher: &mut DefaultHasher) {
    if let Ok(entries) = path.read_dir() {
        let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
        paths.sort();
        paths.iter().for_each(|path| hash_tree(path, hasher));
    } else if let Ok(content) = fs::read(path) {
        path.hash(hasher);
        content.hash(hasher);
    }
}
