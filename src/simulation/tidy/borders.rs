//! What the compiler cannot check at the borders: imports between modules that share a crate, and
//! exports that nobody uses.

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;

use super::{
    SourceFile, assert_no_problems, identifiers, leading_identifier, sources_under,
    workspace_sources,
};

/// The modules that are layers of their own, with what they may import from their crate.
#[rustfmt::skip]
const LAYERS: &[(&str, &[&str])] = &[
    ("src/base/common",    &["common", "invariant"]),
    ("src/base/env",       &["common", "invariant", "env", "repository_root"]),
    ("src/base/machine",   &["common", "invariant", "env", "machine"]),
    ("src/base/telemetry", &["common", "invariant", "env", "telemetry"]),
    ("src/node/http",      &["http", "test_control"]),
    ("src/security/quota", &["quota"]),
];

/// The folder and the `lib.rs` of each crate below the root.
fn crates(sources: &[SourceFile]) -> impl Iterator<Item = (&str, &SourceFile)> {
    let libraries = sources.iter().filter_map(|it| Some((it.path.strip_suffix("/lib.rs")?, it)));
    libraries.filter(|(dir, _)| dir.starts_with("src/"))
}

#[test]
fn layers_inside_a_crate_import_only_what_the_table_allows() {
    let mut problems = Vec::new();
    for (dir, allowed) in LAYERS {
        for source in sources_under(dir) {
            for (number, code) in source.code_lines() {
                let imports = code.split("crate::").skip(1).map(leading_identifier);
                problems.extend(imports.filter(|name| !allowed.contains(name)).map(|name| {
                    format!(
                        "{}:{number}: may not import {name}; take it as an argument",
                        source.path
                    )
                }));
            }
        }
    }
    assert_no_problems(problems);
}

#[test]
fn the_architecture_page_names_every_crate() {
    let page = SourceFile::read("ARCHITECTURE.md".to_owned()).text;
    let sources = sources_under("src");
    let names = crates(&sources).map(|(dir, _)| dir.trim_start_matches("src/"));
    let missing = names.filter(|name| !page.contains(&format!("`{name}`")));
    assert_no_problems(missing.map(|name| format!("ARCHITECTURE.md lacks `{name}`")).collect());
}

#[test]
fn another_crate_names_each_export() {
    let export = Regex::new(r"(?m)^pub use [^;{]*::\{?([^;:]*);").unwrap();
    let sources = workspace_sources();
    let words_of = |source| SourceFile::code_lines(source).flat_map(|(_, code)| identifiers(code));
    let words: Vec<BTreeSet<_>> = sources.iter().map(|it| words_of(it).collect()).collect();
    let mut problems = Vec::new();
    for (dir, library) in crates(&sources) {
        let lists = export.captures_iter(&library.text).map(|it| it.extract::<1>().1[0]);
        for name in lists.flat_map(|list| list.split(',')).filter_map(|it| identifiers(it).last()) {
            let mut users = sources.iter().zip(&words).filter(|(_, words)| words.contains(name));
            if users.all(|(source, _)| source.is_in(dir)) {
                problems.push(format!(
                    "{}: no other crate uses {name}; make it `pub(crate)`",
                    library.path
                ));
            }
        }
    }
    assert_no_problems(problems);
}

/// The compiler takes the public methods of an exported type for used.
#[test]
fn each_public_function_and_constant_has_a_user() {
    let definition = Regex::new(r"pub (?:const |async )*(?:fn|const) (\w+)").unwrap();
    let sources = workspace_sources();
    let mut mentions = BTreeMap::<_, usize>::new();
    for (_, code) in sources.iter().flat_map(SourceFile::code_lines) {
        identifiers(code).for_each(|word| *mentions.entry(word).or_default() += 1);
    }
    let mut problems = Vec::new();
    for (dir, _) in crates(&sources) {
        for source in sources.iter().filter(|it| it.is_in(dir)) {
            let names = definition.captures_iter(&source.text).map(|it| it.extract::<1>().1[0]);
            let unused = names.filter(|name| mentions.get(name) == Some(&1));
            problems
                .extend(unused.map(|name| format!("{}: delete the unused {name}", source.path)));
        }
    }
    assert_no_problems(problems);
}
