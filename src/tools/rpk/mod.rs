//! The commands of Redpanda's `rpk` that compose files call, over Kafka's protocol.
//!
//! `connection` reads the options that all commands have, and `cluster`, `topic`, `describe`,
//! `produce` and `consume` are the commands. `format`, `input` and `offsets` have their notations.
//! `rpk redpanda start` is the broker's command line, and does not belong here.

mod cluster;
mod connection;
mod consume;
mod describe;
mod format;
mod input;
mod offsets;
mod produce;
mod topic;

use std::ffi::OsString;
use std::fmt::Display;

use crate::argparse::parse;
use crate::{Output, ToolError, ToolResult, java};
use connection::Connection;

const HELP: &str = "\
Of Redpanda's rpk, Ottla has only these commands:

  rpk cluster health|info
  rpk topic create|list|describe|delete|produce|consume
  rpk redpanda start

They connect by --brokers HOST:PORT,... and -X KEY=VALUE, with the keys brokers, user, pass,
sasl.mechanism, tls.enabled, tls.ca, tls.cert and tls.key. For anything else, `ottla tools` has
Kafka's tools, such as kafka-configs, kafka-acls and kafka-consumer-groups.";

pub fn starts_broker(arguments: &[OsString]) -> bool {
    let words = Vec::from_iter(
        arguments.iter().filter_map(|it| it.to_str()).filter(|it| !it.starts_with('-')),
    );
    matches!(words[..], ["start", ..] | ["redpanda", "start", ..])
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let (connection, words) = &Connection::extract(arguments, |name| std::env::var(name).ok())?;
    let (command, rest) = words.split_at(words.len().min(2));
    match Vec::from_iter(command.iter().map(String::as_str))[..] {
        ["cluster", "health"] => cluster::health(&parse(rest, out)?, connection, out),
        ["cluster", "info" | "metadata" | "status"] => {
            cluster::info(&parse(rest, out)?, connection, out)
        }
        ["topic", "create"] => topic::create(&parse(rest, out)?, connection, out),
        ["topic", "list" | "ls"] => topic::list(&parse(rest, out)?, connection, out),
        ["topic", "delete"] => topic::delete(&parse(rest, out)?, connection, out),
        ["topic", "describe" | "info"] => describe::describe(&parse(rest, out)?, connection, out),
        ["topic", "produce"] => produce::produce(&parse(rest, out)?, connection, out),
        ["topic", "consume"] => consume::consume(&parse(rest, out)?, connection, out),
        [] | ["help", ..] | [.., "--help" | "-h"] => writeln!(out, "{HELP}"),
        _ => {
            Err(ToolError::message(format!("`rpk {}` is not included. {HELP}", command.join(" "))))
        }
    }
}

fn list(items: &[impl Display]) -> String {
    format!("[{}]", java::join(items, " "))
}

fn heading(title: &str) -> String {
    format!("{title}\n{}\n", "=".repeat(title.len()))
}

fn table<const N: usize>(
    first_row: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let rows = [first_row.map(str::to_owned)].into_iter().chain(rows);
    lay_out(&Vec::from_iter(rows.map(Vec::from)))
}

/// Lays out lines of cells as rpk does: at least two spaces apart, and six columns wide.
fn lay_out(rows: &[Vec<String>]) -> String {
    let width = |index: usize| rows.iter().map(|row| row[index].len() + 2).fold(6, usize::max);
    let widths = Vec::from_iter((0..rows[0].len()).map(width));
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| crate::columns::pad(cell, *width));
        cells.collect::<String>().trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}
