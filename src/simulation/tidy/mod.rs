//! The project's structural rules as tests (`cargo test -p ottla-simulation tidy`). Each failure
//! says how to fix it.

mod borders;
mod settings;
mod sizes;

use std::collections::BTreeSet;
use std::path::PathBuf;

use regex::Regex;

use ottla_base::env::Files;
use ottla_base::repository_root;

/// The files that may switch a lint off, with the lint and the reason.
#[rustfmt::skip]
const EXEMPTIONS: &[(&str, &str, &str)] = &[
    ("src/base/env/mod.rs",         "disallowed_methods", "it wraps the real clock, files and network"),
    ("src/base/env/heap.rs",        "unsafe_code",        "it tunes the allocator"),
    ("src/base/env/mod.rs",         "unsafe_code",        "`os` makes calls without a safe wrapper"),
    ("src/base/env/platform.rs",    "unsafe_code",        "some system calls have no safe wrapper"),
    ("src/base/env/platform.rs",    "unused",             "other systems need fewer arguments"),
    ("src/storage/segments/mmap.rs",         "unsafe_code",        "it maps files"),
    ("src/program.rs",              "disallowed_methods", "a panic hook cannot return an exit code to main"),
    ("src/build.rs",                "disallowed_methods", "a build script has no `env`"),
    ("src/tests/main.rs",           "disallowed_methods", "users of the binary have no `env`"),
    ("src/tools/lib.rs",            "disallowed_methods", "tools are not simulated"),
    ("src/simulation/sim/cluster/search/seed_thread.rs", "disallowed_methods", "the thread is around a simulation, and may never end"),
];
const _: () = assert!(EXEMPTIONS.len() <= 11);

pub struct SourceFile {
    /// The path from the repository's root.
    path: String,
    pub text: String,
}

impl SourceFile {
    fn read(path: String) -> Self {
        let bytes = Files::Real.read(&repository_root().join(&path)).expect(&path);
        Self { text: String::from_utf8(bytes).expect(&path), path }
    }

    fn is_in(&self, dir: &str) -> bool {
        self.path.strip_prefix(dir).is_some_and(|rest| rest.starts_with('/'))
    }

    /// Each line without its comment, numbered from 1.
    fn code_lines(&self) -> impl Iterator<Item = (usize, &str)> {
        (1..).zip(self.text.lines().map(|line| line.split("//").next().unwrap_or_default()))
    }
}

pub fn sources_under(dir: &str) -> Vec<SourceFile> {
    let mut sources = Vec::new();
    for entry in Files::Real.list(&repository_root().join(dir)).expect(dir) {
        let path = format!("{dir}/{}", entry.name);
        if entry.is_dir {
            sources.extend(sources_under(&path));
        } else if path.ends_with(".rs") {
            sources.push(SourceFile::read(path));
        }
    }
    sources
}

fn workspace_sources() -> Vec<SourceFile> {
    ["src", "benches", "compat-tests"].into_iter().flat_map(sources_under).collect()
}

fn identifiers(code: &str) -> impl Iterator<Item = &str> {
    code.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

fn leading_identifier(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
}

fn assert_no_problems(mut problems: Vec<String>) {
    problems.sort();
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}

#[test]
fn source_files_named_in_comments_and_on_the_architecture_page_exist() {
    let mut files = workspace_sources();
    let paths: Vec<_> = files.iter().map(|file| PathBuf::from(&file.path)).collect();
    files.push(SourceFile::read("ARCHITECTURE.md".to_owned()));
    let mention = Regex::new(r"`([a-z][a-z0-9_/]*\.rs)`").unwrap();
    let mut problems = Vec::new();
    for file in files {
        for [name] in mention.captures_iter(&file.text).map(|mention| mention.extract().1) {
            if !paths.iter().any(|path| path.ends_with(name)) {
                problems.push(format!("{}: there is no file {name}; update the text", file.path));
            }
        }
    }
    assert_no_problems(problems);
}

#[test]
fn lints_are_switched_off_only_where_listed() {
    let attribute = Regex::new(r"#!?\[[^\]]*(allow\(|expect\(\s*(clippy|unsafe))[^\]]*").unwrap();
    let mut problems = Vec::new();
    let mut unused: BTreeSet<_> = EXEMPTIONS.iter().collect();
    for source in sources_under("src").iter().filter(|it| !it.is_in("src/simulation/tidy")) {
        for found in attribute.find_iter(&source.text).map(|found| found.as_str()) {
            match EXEMPTIONS
                .iter()
                .find(|(file, lint, _)| *file == source.path && found.contains(lint))
            {
                Some(exemption) => _ = unused.remove(exemption),
                None => {
                    problems.push(format!("{}: {found}] is not in tidy's EXEMPTIONS", source.path))
                }
            }
        }
    }
    problems.extend(unused.iter().map(|entry| format!("remove the unused exemption {entry:?}")));
    assert_no_problems(problems);
}
