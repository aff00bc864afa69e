//! Runs Kafka's own tools, such as the log dumper on a broker's files.

use crate::broker::Broker;
use crate::context::RunContext;
use crate::verdict::TestResult;
use std::path::{Path, PathBuf};
use std::process::Command;

const LOG4J_CONFIG: &str = "rootLogger.level=OFF\n";

/// Builds the command that runs `class` from Kafka's jars. The caller adds the arguments.
pub fn tool_command(context: &RunContext, class: &str) -> Result<Command, String> {
    let log4j = context.scratch_dir("tools")?.join("log4j2.properties");
    std::fs::write(&log4j, LOG4J_CONFIG).map_err(|e| e.to_string())?;
    let mut java = Command::new("java");
    java.args(["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx256m"]);
    java.arg(format!("-Dlog4j2.configurationFile={}", log4j.display()));
    java.arg("-cp").arg(format!("{}/*", context.kafka_jars().display()));
    java.arg(class);
    Ok(java)
}

/// Each extension of a partition's files, and how many such files a suite must have produced.
const FILE_KINDS: [(&str, usize); 4] =
    [("log", 4), ("index", 4), ("timeindex", 4), ("snapshot", 1)];
/// The dumper takes its files in one argument, which Linux limits to 128 KiB.
const FILES_PER_DUMP: usize = 500;
/// The complaints that the dumper prints among the records. All others are on stderr.
const STDOUT_COMPLAINTS: [&str; 2] = ["isvalid: false", "invalid bytes at the end"];

/// Runs the log dumper on all partition files, with one result per kind of file. A JVM for each
/// kind would be slow, so a complaint fails them all.
pub fn check_dump_log(context: &RunContext, broker: &Broker) -> Vec<TestResult> {
    let mut files = Vec::new();
    let counts = FILE_KINDS.map(|(extension, _)| {
        let count_before = files.len();
        find_partition_files(&broker.data_dir(), extension, &mut files);
        files.len() - count_before
    });
    let dump_result = files.chunks(FILES_PER_DUMP).try_for_each(|chunk| dump_log(context, chunk));
    let mut tests = Vec::new();
    for ((extension, count_min), count) in FILE_KINDS.into_iter().zip(counts) {
        let result = match count < count_min {
            true => Err(format!("{count} files *.{extension}, expected {count_min}")),
            false => dump_result.clone(),
        };
        tests.push(TestResult::new(format!("the log dumper reads .{extension}"), result));
    }
    tests
}

/// Returns the dumper's first complaints, which its exit code does not tell.
pub fn dump_log(context: &RunContext, files: &[PathBuf]) -> Result<(), String> {
    let mut tool = tool_command(context, "org.apache.kafka.tools.DumpLogSegments")?;
    let names = Vec::from_iter(files.iter().map(|path| path.display().to_string()));
    tool.args(["--deep-iteration", "--files", &names.join(",")]);
    let output = tool.output().map_err(|e| format!("java: {e}"))?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    let on_stdout =
        stdout.lines().filter(|line| STDOUT_COMPLAINTS.iter().any(|it| line.contains(it)));
    let on_stderr = stderr.lines().filter(|line| !is_harmless(line));
    let complaints = Vec::from_iter(on_stderr.chain(on_stdout).take(4));
    if complaints.is_empty() && output.status.success() {
        return Ok(());
    }
    Err(format!("{} ({})", complaints.join(" | "), output.status))
}

/// Notices of the JVM are harmless, and so are gaps in the offsets, which compaction leaves.
fn is_harmless(line: &str) -> bool {
    match line.trim().split_once(" is followed by ") {
        Some((offset, next)) => offset.parse::<i64>().ok() < next.parse().ok(),
        None if line.is_empty() => true,
        None => ["Non-consecutive offsets", "Picked up", "SLF4J", "WARNING"]
            .iter()
            .any(|it| line.starts_with(it)),
    }
}

/// Collects files recursively, skipping Kafka's and Ottla's metadata logs.
fn find_partition_files(dir: &Path, extension: &str, files: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().to_string();
        if path.is_dir() {
            if !name.contains("metadata") {
                find_partition_files(&path, extension, files);
            }
        } else if name.ends_with(&format!(".{extension}")) {
            files.push(path);
        }
    }
}
