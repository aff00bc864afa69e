//! Keeps the manual's page of commands in step with their help texts.

use std::process::Command;

use ottla_base::env::generated_docs::assert_current;

const PAGE: &str = "docs/reference/commands.md";

/// Each is shown with its subcommands. The other tools are Kafka's, and have its options.
const COMMANDS: [&str; 12] = [
    "ottla healthcheck",
    "ottla test",
    "ottla completions",
    "ottla tools",
    "ottla tools rebalance",
    "ottla tools replication-factor",
    "ottla tools maintenance",
    "ottla tools retire",
    "ottla tools mirror",
    "ottla tools bucket",
    "ottla tools storage",
    "ottla tools rpk",
];

fn help_of(command: &str) -> String {
    let mut ottla = Command::new(env!("CARGO_BIN_EXE_ottla"));
    let output = ottla.args(command.split(' ').skip(1)).arg("--help").output().unwrap();
    assert!(output.status.success(), "{command}: {output:?}");
    let help = String::from_utf8(output.stdout).unwrap();
    let lines: Vec<_> = help.lines().map(str::trim_end).collect();
    lines.join("\n")
}

/// The names that `help` lists under `Commands:`. A description may be on a line of its own.
fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let list = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let entries = list.map_while(|line| line.strip_prefix("  "));
    let names = entries.filter_map(|entry| entry.split(' ').next());
    names.filter(|name| !["", "help"].contains(name))
}

fn fenced(help: &str) -> String {
    format!("```text\n{help}\n```")
}

#[test]
fn the_docs_have_the_help_of_each_command() {
    assert_current(PAGE, "ottla", &fenced(&help_of("ottla")));
    for command in COMMANDS {
        let help = help_of(command);
        let mut parts = vec![fenced(&help)];
        for name in subcommands(&help) {
            let subcommand = format!("{command} {name}");
            parts.push(format!("### `{subcommand}`"));
            parts.push(fenced(&help_of(&subcommand)));
        }
        assert_current(PAGE, &command.replace(' ', "-"), &parts.join("\n\n"));
    }
}
