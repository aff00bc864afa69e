//! The project's structural rules as tests (`cargo test tidy`). Each failure says how to fix it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use regex::Regex;

use crate::env::Files;

const FILE_LINES_MAX: usize = 600;
const FUNCTION_LINES_MAX: usize = 70;

/// Each top-level module with its layer and the modules that it may import.
#[rustfmt::skip]
const MODULES: &[(&str, u8, &[&str])] = &[
    ("common",      0, &[]),
    ("env",         0, &["common"]),
    ("protocol",    1, &["env", "common"]),
    ("config",      1, &["env", "common"]),
    ("telemetry",   1, &["env", "common"]),
    ("storage",     2, &["protocol", "config", "telemetry", "env", "common"]),
    ("machine",     2, &["env", "common"]),
    ("security",    2, &["protocol", "config", "telemetry", "env", "common"]),
    ("quota",       2, &["protocol", "config", "telemetry", "env", "common"]),
    ("net",         3, &["protocol", "security", "quota", "config", "telemetry", "env", "common"]),
    ("metadata",    3, &["security", "quota", "machine", "protocol", "config", "common"]),
    ("replica",     4, &["storage", "machine", "metadata", "protocol", "config", "telemetry", "env", "common"]),
    ("quorum",      4, &["machine", "protocol", "config", "telemetry", "env", "common"]),
    ("controller",  4, &["machine", "metadata", "security", "quota", "protocol", "config", "telemetry", "env", "common"]),
    ("coordinator", 5, &["machine", "metadata", "security", "protocol", "config", "telemetry", "env", "common"]),
    ("cluster",     5, &["replica", "quorum", "controller", "metadata", "net", "security", "machine", "protocol", "config", "telemetry", "env", "common"]),
    ("broker",      6, &["cluster", "coordinator", "replica", "quorum", "controller", "metadata", "net", "security", "quota", "machine", "storage", "protocol", "config", "telemetry", "env", "common"]),
    ("http",        7, &["security", "telemetry", "env", "common"]),
    ("cli",         8, &["security", "config", "protocol", "telemetry", "env", "common"]),
    ("tools",       8, &["cli", "coordinator", "controller", "quorum", "metadata", "security", "quota", "machine", "storage", "protocol", "config", "env", "common"]),
    ("fuzz",        8, &["security", "protocol", "config", "storage", "quorum", "coordinator", "env"]),
    ("node",        8, &["broker", "http", "cluster", "coordinator", "replica", "quorum", "controller", "metadata", "net", "security", "quota", "machine", "storage", "protocol", "config", "telemetry", "env", "common", "cli"]),
    ("embedded",    9, &["node", "cli", "config", "env"]),
    ("program",     9, &["node", "cli", "tools", "telemetry", "env"]),
];

/// The files of `src/` that belong to no layer.
const ROOT_FILES: &[&str] = &["lib", "main", "internals", "tidy"];

/// The files that may switch a lint off, with the lint and the reason.
#[rustfmt::skip]
const EXEMPTIONS: &[(&str, &str, &str)] = &[
    ("src/env/mod.rs",   "disallowed_methods", "it wraps the real clock, files and network"),
    ("src/lib.rs",       "dead_code",          "a build without the tools leaves their helpers unused"),
    ("src/program.rs",   "disallowed_methods", "a panic hook cannot return an exit code to main"),
    ("src/tools/mod.rs", "disallowed_methods", "tools are not simulated"),
];
const _: () = assert!(EXEMPTIONS.len() <= 10);

const UNSAFE_FILES: &[&str] = &["src/storage/mmap.rs", "src/env/heap.rs", "src/env/net_wakeups.rs"];

struct SourceFile {
    /// The path from the repository's root.
    path: String,
    text: String,
}

impl SourceFile {
    /// The top-level module to which a file of `src/` belongs.
    fn module(&self) -> &str {
        self.path.split(['/', '.']).nth(1).unwrap_or_default()
    }
}

fn repository_path(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

fn read(path: &str) -> String {
    String::from_utf8(Files::Real.read(&repository_path(path)).expect(path)).expect(path)
}

fn sources_under(dir: &str) -> Vec<SourceFile> {
    let mut sources = Vec::new();
    for entry in Files::Real.list(&repository_path(dir)).expect(dir) {
        let path = format!("{dir}/{}", entry.name);
        if entry.is_dir {
            sources.extend(sources_under(&path));
        } else if path.ends_with(".rs") {
            sources.push(SourceFile { text: read(&path), path });
        }
    }
    sources
}

/// The published crate comes without the other members of the workspace.
fn workspace_sources() -> impl Iterator<Item = SourceFile> {
    let dirs = ["src", "tests", "benches", "compat-tests/src"].into_iter();
    dirs.filter(|dir| Files::Real.exists(&repository_path(dir))).flat_map(sources_under)
}

/// Each line without its comment, numbered from 1.
fn code_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.lines().map(|line| line.split("//").next().unwrap_or_default()))
}

fn leading_identifier(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
}

fn assert_no_problems(mut problems: Vec<String>) {
    problems.sort();
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}

struct Function {
    first_line: usize,
    line_count: usize,
    signature: String,
}

impl Function {
    fn takes_a_tuple(&self) -> bool {
        self.signature.replace(": ()", "").contains(": (")
    }
}

/// Finds the functions in `text`, relying on rustfmt's indentation.
fn functions(text: &str) -> Vec<Function> {
    let lines: Vec<&str> = code_lines(text).map(|(_, code)| code.trim_end()).collect();
    let is_qualifier =
        |word: &str| word.starts_with("pub") || ["async", "const", "unsafe"].contains(&word);
    let mut functions = Vec::new();
    for (start, line) in lines.iter().enumerate() {
        if line.split_whitespace().find(|word| !is_qualifier(word)) != Some("fn") {
            continue;
        }
        let rest = &lines[start..];
        let opening = rest.iter().position(|line| line.ends_with(['{', '}', ';'])).unwrap_or(0);
        let closing = format!("{}}}", &line[..line.len() - line.trim_start().len()]);
        let has_body = rest[opening].ends_with('{');
        let end = rest.iter().position(|line| has_body && *line == closing).unwrap_or(opening);
        let signature = rest[..=opening].concat();
        functions.push(Function { first_line: start + 1, line_count: end + 1, signature });
    }
    functions
}

#[test]
fn files_are_short_and_begin_with_a_comment() {
    let mut problems = Vec::new();
    for SourceFile { path, text } in workspace_sources() {
        let count = text.lines().count();
        if count > FILE_LINES_MAX {
            problems.push(format!("{path}: {count} lines, {FILE_LINES_MAX} allowed; split it"));
        }
        if !text.starts_with("//! ") {
            problems.push(format!("{path}: begin with a `//!` comment on what the file does"));
        }
    }
    assert_no_problems(problems);
}

#[test]
fn functions_are_short_and_take_no_tuples() {
    let mut problems = Vec::new();
    for source in workspace_sources() {
        for function in functions(&source.text) {
            let location = format!("{}:{}", source.path, function.first_line);
            let count = function.line_count;
            if count > FUNCTION_LINES_MAX {
                problems.push(format!(
                    "{location}: a function of {count} lines, {FUNCTION_LINES_MAX} allowed; split it"
                ));
            }
            if function.takes_a_tuple() {
                problems.push(format!("{location}: a tuple as an argument; name a struct"));
            }
        }
    }
    assert_no_problems(problems);
}

/// The top-level modules that `text` refers to, each with its line number.
fn imports(text: &str) -> Vec<(usize, &str)> {
    let mut imports = Vec::new();
    for (number, code) in code_lines(text) {
        let names = code.split("crate::").skip(1).map(leading_identifier);
        let modules = names.filter(|name| MODULES.iter().any(|(module, ..)| module == name));
        imports.extend(modules.map(|module| (number, module)));
    }
    imports
}

#[test]
fn modules_import_only_what_the_table_allows() {
    let mut problems = Vec::new();
    for source in sources_under("src").iter().filter(|file| !ROOT_FILES.contains(&file.module())) {
        let module = source.module();
        let Some((_, _, allowed)) = MODULES.iter().find(|(name, ..)| *name == module) else {
            problems.push(format!("{}: add `{module}` to the table in tidy.rs", source.path));
            continue;
        };
        for (number, import) in imports(&source.text) {
            if import != module && !allowed.contains(&import) {
                problems.push(format!(
                    "{}:{number}: {module} may not import {import}; take what you need as an argument",
                    source.path
                ));
            }
        }
    }
    assert_no_problems(problems);
}

#[test]
fn allowed_imports_point_down_and_form_no_cycle() {
    assert!(MODULES.is_sorted_by_key(|(_, layer, _)| layer));
    for (index, (module, _, allowed)) in MODULES.iter().enumerate() {
        for import in *allowed {
            let is_earlier = MODULES[..index].iter().any(|(name, ..)| name == import);
            assert!(is_earlier, "{module} may import only earlier rows, and {import} is not one");
        }
    }
}

#[test]
fn the_architecture_page_has_the_same_layers() {
    let page = read("ARCHITECTURE.md");
    let row = Regex::new(r"(?m)^\| (\d) \| `(\w+)` \|").unwrap();
    let rows = row.captures_iter(&page).map(|row| row.extract().1);
    let documented: BTreeSet<_> =
        rows.map(|[layer, module]| (module, layer.parse::<u8>().unwrap())).collect();
    let enforced: BTreeSet<_> =
        MODULES.iter().map(|(module, layer, _)| (*module, *layer)).collect();
    let differences: Vec<_> = documented.symmetric_difference(&enforced).collect();
    assert!(differences.is_empty(), "ARCHITECTURE.md and tidy.rs disagree on {differences:?}");
}

#[test]
fn source_files_named_in_comments_and_on_the_architecture_page_exist() {
    let mut files: Vec<_> = workspace_sources().collect();
    let paths: Vec<_> = files.iter().map(|file| PathBuf::from(&file.path)).collect();
    files.push(SourceFile { path: "ARCHITECTURE.md".to_owned(), text: read("ARCHITECTURE.md") });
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
fn unsafe_code_and_lint_exemptions_appear_only_where_listed() {
    let mut problems = Vec::new();
    let mut unused: BTreeSet<_> = EXEMPTIONS.iter().collect();
    for source in sources_under("src").iter().filter(|source| source.module() != "tidy") {
        let path = source.path.as_str();
        for (number, code) in code_lines(&source.text) {
            let keywords = ["unsafe {", "unsafe fn", "unsafe impl", "unsafe extern"];
            if keywords.iter().any(|word| code.contains(word)) && !UNSAFE_FILES.contains(&path) {
                problems.push(format!("{path}:{number}: `unsafe` belongs in {UNSAFE_FILES:?}"));
            }
            let is_attribute =
                ["#", "allow("].iter().any(|start| code.trim_start().starts_with(start));
            if is_attribute && (code.contains("allow(") || code.contains("expect(clippy")) {
                match EXEMPTIONS.iter().find(|(file, lint, _)| *file == path && code.contains(lint))
                {
                    Some(exemption) => _ = unused.remove(exemption),
                    None => problems.push(format!("{path}:{number}: not in tidy's EXEMPTIONS")),
                }
            }
        }
    }
    problems.extend(unused.iter().map(|entry| format!("remove the unused exemption {entry:?}")));
    assert_no_problems(problems);
}

/// Settings that are read under another name, because they are parsed together with others or are
/// the default of a topic or group setting.
#[rustfmt::skip]
const READ_AS: &[(&str, &[&str])] = &[
    ("has_broker_role",          &["process.roles"]),
    ("has_authorizer",           &["authorizer.class.name"]),
    ("validates_signed_tokens",  &["sasl.server.callback.handler.class"]),
    ("fetches_own_token",        &["sasl.login.callback.handler.class"]),
    ("scram_accounts",           &["ottla.scram.users"]),
    ("switch_accounts",          &["ottla.sasl"]),
    ("is_rack_aware",            &["replica.selector.class"]),
    ("voters",                   &["controller.quorum.voters"]),
    ("client",                   &["listener.security.protocol.map", "controller.listener.names"]),
    ("advertised_for",           &["advertised.listeners"]),
    ("connection_overrides",     &["max.connections.per.ip.overrides"]),
    ("directories",              &["log.dir", "log.dirs"]),
    ("cordoned_directories",     &["cordoned.log.dirs"]),
    ("inter_broker",             &["inter.broker.listener.name", "security.inter.broker.protocol"]),
    ("flush_ms",                 &["log.flush.interval.ms"]),
    ("retention_ms",             &["log.retention.minutes", "log.retention.hours"]),
    ("segment_ms",               &["log.roll.ms", "log.roll.hours"]),
    ("segment_jitter_ms",        &["log.roll.jitter.ms", "log.roll.jitter.hours"]),
    ("segment_size_bytes",           &["internal.segment.bytes"]),
    ("session_timeout_ms",       &["group.consumer.session.timeout.ms", "group.consumer.min.session.timeout.ms", "group.consumer.max.session.timeout.ms"]),
    ("heartbeat_interval_ms",    &["group.consumer.heartbeat.interval.ms", "group.consumer.min.heartbeat.interval.ms", "group.consumer.max.heartbeat.interval.ms"]),
    ("assignment_interval_ms",   &["group.consumer.assignment.interval.ms", "group.consumer.min.assignment.interval.ms", "group.consumer.max.assignment.interval.ms"]),
];

/// Whether a setting is validated and stored, but has no effect yet.
fn is_unused_setting(key: &str) -> bool {
    crate::config::UNUSED_TOPIC_KEYS.contains(&key)
}

#[test]
fn every_honoured_setting_has_a_reader_outside_config() {
    let mut fields_read = BTreeSet::new();
    for source in sources_under("src") {
        let is_test = ["test", "sim/", "fuzz"].iter().any(|part| source.path.contains(part));
        if is_test || ["config", "tools", "tidy"].contains(&source.module()) {
            continue;
        }
        for (_, code) in code_lines(&source.text).take_while(|(_, code)| *code != "mod tests {") {
            fields_read.extend(code.split('.').skip(1).map(leading_identifier).map(str::to_owned));
        }
    }
    let mut problems = Vec::new();
    for (key, field) in crate::config::key_fields().filter(|(key, _)| !is_unused_setting(key)) {
        let alias = READ_AS.iter().find(|(_, keys)| keys.contains(&key));
        let name = alias.map_or(field, |(name, _)| name);
        if !fields_read.contains(name) {
            problems.push(format!("{key}: nothing outside src/config/ reads `{name}`"));
        }
    }
    assert_no_problems(problems);
}

#[test]
fn the_scanners_find_lengths_tuples_and_imports() {
    let text = "fn a(x: ()) -> (u8, u8);\npub(crate) async fn b(\n    x: (u8, u8),\n) {\n    x\n}";
    let summary = |it: &Function| (it.first_line, it.line_count, it.takes_a_tuple());
    let summaries: Vec<_> = functions(text).iter().map(summary).collect();
    assert_eq!(summaries, [(1, 1, false), (2, 5, true)]);
    assert_eq!(imports("use crate::replica::Partition; // crate::quorum::X"), [(1, "replica")]);
}
