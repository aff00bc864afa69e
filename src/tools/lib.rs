//! Kafka's command-line tools without a JVM: `ottla tools topics …`, or a link named
//! `kafka-topics`.
//!
//! Each tool has its own file or directory, and `table` maps Kafka's script names to them. They
//! share:
//!
//! - `options` and `argparse`: the two command-line grammars of Kafka's tools.
//! - `admin` and `client`: the admin client, client properties, TLS, SASL and the registry client.
//! - `input`: people's files, and the warnings about what is not used of them.
//! - `output`, `columns`, `error`, `exception` and `java`: output that matches Kafka's.
//!
//! Scripts depend on the output and exit codes. Doc comments on clap types are help text, and so
//! are output too.
//!
//! Nothing that the broker needs belongs here. Tools are plain blocking code that uses the real
//! clock, files and sockets.
#![allow(clippy::disallowed_methods)]

mod acls;
mod admin;
mod argparse;
mod broker_api_versions;
mod bucket;
mod client;
mod client_metrics;
mod cluster;
mod columns;
mod configs;
mod console;
mod consumer_groups;
mod coordinator_record;
mod delegation_tokens;
mod delete_records;
mod dump_log;
mod error;
mod exception;
mod feature_levels;
mod features;
mod get_offsets;
mod groups;
mod input;
mod java;
mod kafka_ready;
mod leader_election;
mod log_dirs;
mod metadata_quorum;
mod mirror;
mod options;
mod output;
mod reassign;
mod rebalance;
mod rpk;
mod run_class;
#[cfg_attr(windows, path = "server_stop_windows.rs")]
mod server_stop;
mod storage;
mod table;
mod topic_filter;
mod topics;
mod transactions;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use error::{ToolError, ToolResult, ensure};
use exception::Exception;
use output::Output;
pub use table::Tool;
use table::{Support, TOOLS};

/// The release of Kafka whose tools these follow.
const KAFKA_VERSION: &str = "4.4.0";

/// Runs the tool selected by the program name or by the argument after `tools`. Returns `None` if
/// the command line is for the broker.
pub fn dispatch(command_line: &[OsString]) -> Option<ExitCode> {
    let (program, arguments) = command_line.split_first()?;
    let program = Path::new(program).file_name()?.to_string_lossy();
    let mut out = Output::stdout();
    let result = match (Tool::for_script(program.trim_end_matches(".exe")), arguments) {
        (Some(tool), _) => run(tool, arguments, &mut out)?,
        (None, [word]) if word == "tools" => Err(ToolError::Message(help())),
        (None, [word, name, arguments @ ..]) if word == "tools" => {
            let name = name.to_string_lossy();
            match Tool::for_name(&name) {
                Some(tool) => run(tool, arguments, &mut out)?,
                None => handle_non_tool_argument(&name, &mut out),
            }
        }
        (None, _) => return None,
    };
    let flush = out.flush();
    let result = if result == Err(ToolError::Exit(0)) { flush } else { result.and(flush) };
    Some(match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(ToolError::Exit(code)) => ExitCode::from(code),
        Err(error) => {
            out.warn(error);
            ExitCode::FAILURE
        }
    })
}

fn run(tool: &Tool, arguments: &[OsString], out: &mut Output) -> Option<ToolResult> {
    let script = tool.script;
    Some(match tool.support {
        Support::Broker => return None,
        Support::Main(_) if script == "rpk" && rpk::starts_broker(arguments) => return None,
        Support::Main(main) => to_utf8(arguments).and_then(|arguments| main(&arguments, out)),
        Support::JavaOnly => Err(ToolError::message(format!(
            "{script} is not included. Apache Kafka's own {script}.sh works against Ottla."
        ))),
        Support::None(reason) => {
            Err(ToolError::message(format!("{script} is not included: {reason}.")))
        }
    })
}

fn to_utf8(arguments: &[OsString]) -> ToolResult<Vec<String>> {
    let not_utf8 = |word: OsString| {
        let word = ottla_base::common::hide_argument(&word.to_string_lossy(), arguments);
        ToolError::message(format!("The argument {word:?} is not UTF-8."))
    };
    arguments.iter().map(|word| word.clone().into_string().map_err(not_utf8)).collect()
}

fn handle_non_tool_argument(word: &str, out: &mut Output) -> ToolResult {
    match word {
        "--names" => TOOLS.iter().try_for_each(|tool| writeln!(out, "{}", tool.script)),
        "--help" | "-h" => writeln!(out, "{}", help()),
        _ => Err(ToolError::message(format!("There is no tool named '{word}'.\n\n{}", help()))),
    }
}

fn help() -> String {
    let width = Tool::included().map(|tool| tool.name().len()).max().unwrap_or_default();
    let lines = Tool::included().map(|tool| format!("{:width$}  {}", tool.name(), tool.summary));
    let lines = java::join(lines, "\n  ");
    format!(
        "Kafka's command-line tools, with the options and the output of Kafka {KAFKA_VERSION}.\n\n\
         Usage: ottla tools <TOOL> [OPTIONS]\n       ottla tools <TOOL> --help\n\n\
         Tools:\n  {lines}\n\n\
         A link to ottla that is named as Kafka's script, such as kafka-topics.sh, runs that tool.\n\
         `ottla tools --names` lists the names for such links."
    )
}
