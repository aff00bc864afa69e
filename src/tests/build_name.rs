//! `build.rs` under the real Cargo, in a small crate that prints the name of its build.
//! The tests that need git run with `--include-ignored`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const MANIFEST: &str = r#"
[package]
name = "sample"
version = "1.0.0"
edition = "2024"
build = "src/build.rs"
include = ["/src"]
[workspace]
"#;

struct Checkout(PathBuf);

impl Checkout {
    fn create(dir: &Path) -> Self {
        fs::create_dir_all(dir.join("src")).unwrap();
        let checkout = Self(dir.to_owned());
        checkout.write("Cargo.toml", MANIFEST);
        checkout.write(".gitignore", "target");
        checkout.write("src/build.rs", include_str!("../build.rs"));
        checkout.write("src/main.rs", r#"fn main() { print!(env!("BUILD_NAME")) }"#);
        stdout_of(&mut checkout.cargo("generate-lockfile"));
        checkout
    }

    fn write(&self, path: &str, text: &str) {
        fs::write(self.0.join(path), text).unwrap();
    }

    fn command(&self, program: &str, arguments: &str) -> Command {
        let mut command = Command::new(program);
        command.args(arguments.split(' ')).current_dir(&self.0).env_remove("OTTLA_COMMIT");
        // Under a hook of git, these would lead to the developer's own repository.
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"GIT_") {
                command.env_remove(name);
            }
        }
        command.env("GIT_CONFIG_GLOBAL", "/dev/null");
        command
    }

    fn cargo(&self, arguments: &str) -> Command {
        let mut command = self.command(env!("CARGO"), arguments);
        command.env("CARGO_TARGET_DIR", "target").env("CARGO_BUILD_BUILD_DIR", "target");
        command
    }

    fn git(&self, arguments: &str) -> String {
        let arguments = format!("-c user.name=test -c user.email=test@example.com {arguments}");
        stdout_of(&mut self.command("git", &arguments))
    }

    fn commit(&self) -> String {
        self.git("add .");
        self.git("commit --allow-empty --message=change");
        self.git("rev-parse HEAD")[..8].to_owned()
    }

    /// Also checks that a second build has nothing to do.
    #[track_caller]
    fn build_name(&self) -> String {
        let name = stdout_of(&mut self.cargo("run"));
        let report = stdout_of(&mut self.cargo("build --message-format=json"));
        assert!(report.contains(r#""fresh":true"#), "{report}");
        assert!(!report.contains(r#""fresh":false"#), "{report}");
        name
    }
}

#[track_caller]
fn stdout_of(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The system's temporary directory may forbid running programs.
fn scratch_dir() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

#[test]
fn without_a_repository_the_name_is_the_given_commit_or_a_hash_of_the_sources() {
    let dir = scratch_dir();
    let checkout = Checkout::create(dir.path());
    let first = checkout.build_name();
    assert_eq!(first.strip_prefix("source ").map(str::len), Some(8), "{first}");
    for (value, expected) in
        [("1a2b3c4d5e6f", "1a2b3c4d"), ("1a2b3c4d5e6f-dirty", "1a2b3c4d-dirty"), ("", &first)]
    {
        assert_eq!(stdout_of(checkout.cargo("run").env("OTTLA_COMMIT", value)), expected);
    }
    let refusal = checkout.cargo("build").env("OTTLA_COMMIT", "main").output().unwrap();
    assert!(!refusal.status.success(), "{refusal:?}");
    checkout.write("Cargo.toml", &format!("{MANIFEST}\n"));
    assert_ne!(checkout.build_name(), first);
}

#[test]
#[ignore = "needs git"]
fn the_name_follows_commits_and_changes_in_each_kind_of_checkout() {
    let dir = scratch_dir();
    let origin = Checkout::create(&dir.path().join("origin"));
    origin.git("init");
    origin.commit();
    origin.commit();
    origin.git("worktree add -b topic/one ../worktree");
    origin.git("clone --no-local --depth=1 . ../shallow");
    for name in ["worktree", "shallow"] {
        let checkout = Checkout(dir.path().join(name));
        let first = checkout.commit();
        checkout.git("pack-refs --all");
        checkout.write("README.md", "no source");
        assert_eq!(checkout.build_name(), first, "{name}");
        let second = checkout.commit();
        assert_eq!(checkout.build_name(), second, "{name}");
        checkout.write("src/new.rs", "");
        assert_eq!(checkout.build_name(), format!("{second}-dirty"), "{name}");
        let third = checkout.commit();
        assert_eq!(checkout.build_name(), third, "{name}");
        checkout.git("checkout --detach");
        let fourth = checkout.commit();
        assert_eq!(checkout.build_name(), fourth, "{name}");
    }
}

#[test]
#[ignore = "needs git"]
fn a_packed_crate_has_its_commit_and_a_copy_never_has_that_of_another_project() {
    let dir = scratch_dir();
    let outer = Checkout::create(dir.path());
    let copy = Checkout::create(&dir.path().join("vendor/copy"));
    outer.git("init");
    let commit = outer.commit();
    assert!(copy.build_name().starts_with("source "));
    let packed_name = |checkout: &Checkout| {
        stdout_of(&mut checkout.cargo("package --offline --allow-dirty"));
        Checkout(checkout.0.join("target/package/sample-1.0.0")).build_name()
    };
    assert!(packed_name(&copy).starts_with("source "));
    assert_eq!(packed_name(&outer), commit);
    outer.write("src/new.rs", "");
    assert_eq!(packed_name(&outer), format!("{commit}-dirty"));
}
