//! Command-line parsing for tools with subcommands. Kafka uses argparse4j for these, and clap is
//! configured to match it.

use clap::error::{ContextKind, ErrorKind};
use clap::{Args, Command, Parser};

use super::admin::{Admin, Bootstrap};
use super::{KAFKA_VERSION, Output, ToolError, ToolResult};
use ottla_base::common::hide_argument;

/// The options of a tool that talks to brokers or to controllers.
#[derive(Args)]
pub struct ConnectionArgs {
    /// The brokers to connect to.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// The controllers to connect to.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_controller: Option<String>,
    /// Properties of the client, as Kafka's Java client takes them.
    #[arg(long, value_name = "FILE")]
    pub command_config: Option<String>,
}

impl ConnectionArgs {
    pub fn admin(&self) -> ToolResult<Admin> {
        let controllers = self.bootstrap_controller.as_deref();
        let bootstrap = Bootstrap::from_either(self.bootstrap_server.as_deref(), controllers)?;
        Admin::from_config_file(bootstrap, self.command_config.as_deref())
    }
}

/// Help goes to stdout with exit code 0, and a usage error to stderr with exit code 1.
pub fn parse<T: Parser>(arguments: &[String], out: &mut Output) -> ToolResult<T> {
    let command = like_argparse4j(T::command());
    let name = command.get_name().to_owned();
    let matches = command.try_get_matches_from(std::iter::once(&name).chain(arguments));
    match matches.and_then(|matches| T::from_arg_matches(&matches)) {
        Ok(options) => Ok(options),
        Err(error) if error.use_stderr() => Err(usage_error(&error, arguments)),
        Err(error) if error.kind() == ErrorKind::DisplayVersion => {
            writeln!(out, "{KAFKA_VERSION}")?;
            Err(ToolError::Exit(0))
        }
        Err(help) => {
            write!(out, "{help}")?;
            Err(ToolError::Exit(0))
        }
    }
}

fn usage_error(error: &clap::Error, arguments: &[String]) -> ToolError {
    let stray_word = match error.kind() {
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg),
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand),
        _ => None,
    };
    let mut text = error.to_string();
    if let Some(word) = stray_word.map(ToString::to_string) {
        text = text.replace(&format!("{word}'"), &format!("{}'", hide_argument(&word, arguments)));
    }
    ToolError::message(text.trim_end())
}

/// Names may be abbreviated, the last of a repeated option counts, and `-1` is a value.
fn like_argparse4j(command: Command) -> Command {
    command
        .infer_long_args(true)
        .infer_subcommands(true)
        .args_override_self(true)
        .disable_help_subcommand(true)
        .mut_args(|argument| {
            let takes_values = argument.get_action().takes_values();
            argument.allow_negative_numbers(takes_values)
        })
        .mut_subcommands(like_argparse4j)
}
