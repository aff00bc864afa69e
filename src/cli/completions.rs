//! `ottla completions SHELL` prints a script that completes commands, options and the tools' names.

use clap::CommandFactory;
use clap_complete::generate;
use clap_complete::shells::{Bash, Fish, Zsh};

use super::arguments::Arguments;

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(super) enum Shell {
    Bash,
    Zsh,
    Fish,
}

pub(super) fn script(shell: Shell) -> String {
    // `ottla help …` would repeat every command in the script.
    let mut command = Arguments::command().disable_help_subcommand(true);
    #[cfg(feature = "tools")]
    {
        command = command.mut_subcommand("tools", with_tool_names);
    }
    let mut script = Vec::new();
    match shell {
        Shell::Bash => generate(Bash, &mut command, "ottla", &mut script),
        Shell::Zsh => generate(Zsh, &mut command, "ottla", &mut script),
        Shell::Fish => generate(Fish, &mut command, "ottla", &mut script),
    }
    String::from_utf8_lossy(&script).into_owned()
}

/// The tools parse their own options, so after a tool's name the shell offers files.
#[cfg(feature = "tools")]
fn with_tool_names(tools: clap::Command) -> clap::Command {
    use clap::{Arg, Command, ValueHint};

    let files = Arg::new("file").num_args(0..).value_hint(ValueHint::AnyPath);
    let commands = ottla_tools::Tool::included().map(|tool| {
        Command::new(tool.name()).about(tool.summary).disable_help_flag(true).arg(&files)
    });
    let about = tools.get_about().cloned().unwrap_or_default();
    Command::new("tools").about(about).subcommands(commands)
}
