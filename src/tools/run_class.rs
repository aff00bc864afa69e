//! `kafka-run-class`, for the two tools that had no script of their own for years and that
//! tutorials therefore call by their classes.

use super::{Output, ToolError, ToolResult, dump_log, get_offsets};

const PACKAGES: &[&str] = &["kafka.tools.", "org.apache.kafka.tools."];

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let class = arguments.first().map_or("", String::as_str);
    match PACKAGES.iter().find_map(|package| class.strip_prefix(package)) {
        Some("GetOffsetShell") => get_offsets::main(&arguments[1..], out),
        Some("DumpLogSegments") => dump_log::main(&arguments[1..], out),
        _ => Err(ToolError::message(
            "There is no JVM, so kafka-run-class runs only kafka.tools.GetOffsetShell and \
             kafka.tools.DumpLogSegments. `ottla tools --help` lists the other tools.",
        )),
    }
}
