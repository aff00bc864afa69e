//! Runs Kafka's own tools, such as the log dumper on a broker's files.

use super::commands::capture_stdout;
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

/// Fragments that the log dumper prints when a file is invalid.
const DUMP_LOG_ERRORS: &[&str] = &[
    "Mismatches in",
    "Non-consecutive offsets",
    "Index timestamp",
    "Found timestamp mismatch",
    "Found out of order timestamp",
    "Found log start offset",
    "isvalid: false",
    "CORRUPT",
    "Could not",
    "Exception",
];

/// Runs the log dumper on all partition files, with one result per file type.
pub fn check_dump_log(context: &RunContext, broker: &Broker) -> Vec<TestResult> {
    let test = |extension: &str, files_min: usize| {
        let mut files = Vec::new();
        find_partition_files(&broker.data_dir(), extension, &mut files);
        if files.len() < files_min {
            return Err(format!("{} files *.{extension}, expected {files_min}", files.len()));
        }
        let mut tool = tool_command(context, "org.apache.kafka.tools.DumpLogSegments")?;
        let names: Vec<String> = files.iter().map(|path| path.display().to_string()).collect();
        tool.args(["--deep-iteration", "--files", &names.join(",")]);
        let printed = capture_stdout(tool)?.to_string();
        let error_line =
            printed.lines().find(|line| DUMP_LOG_ERRORS.iter().any(|c| line.contains(c)));
        error_line.map_or(Ok(()), |line| Err(line.to_string()))
    };
    [("log", 4), ("index", 4), ("timeindex", 4), ("snapshot", 1)]
        .map(|(extension, files_min)| {
            TestResult::new(
                format!("the log dumper reads .{extension}"),
                test(extension, files_min),
            )
        })
        .into()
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
