//! `kafka-storage`. Ottla needs no format step, but startup scripts have one, and it is the way to
//! create a cluster with SCRAM users or non-default feature levels. `export` and `recover-quorum` are
//! Ottla's own.

mod bootstrap;
mod directory;
mod export;
mod format;
mod recover_quorum;
mod scram;
#[cfg(test)]
mod tests;

use clap::Parser;
use uuid::Uuid;

use super::{Output, ToolError, ToolResult, argparse, feature_levels, java};
use crate::client::properties::STRAY_LINE;
use crate::input::{Notes, suggestion};
use directory::{Directory, DirectoryContent};
use ottla_base::common::Failure;
use ottla_base::common::format_uuid;
use ottla_base::env::Files;
use ottla_config::{self as config, BrokerConfig, StartupSources};
use ottla_storage::MetaProperties;

/// Prepares and inspects the log directories of a node.
#[derive(Parser)]
#[command(name = "kafka-storage")]
enum Command {
    /// Show whose the log directories are
    Info {
        /// The broker's settings
        #[arg(long, short, value_name = "FILE")]
        config: String,
    },
    /// Prepare the log directories for a first start
    Format(format::FormatOptions),
    /// Convert the directories of stopped nodes, so that Apache Kafka starts on them
    Export(export::ExportOptions),
    /// Make a stopped controller the only voter, after a majority is lost or restored from backups
    RecoverQuorum(recover_quorum::RecoverOptions),
    /// Show the levels of features that a release begins with
    VersionMapping {
        /// A release such as 3.9 or 4.0-IV1; the default is the newest
        #[arg(long, short)]
        release_version: Option<String>,
    },
    /// Show what a level of a feature depends on
    FeatureDependencies {
        /// May be given several times
        #[arg(long, short, value_name = "NAME=LEVEL", required = true)]
        feature: Vec<String>,
    },
    /// Print a new id for a cluster or a directory
    RandomUuid,
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    match argparse::parse(arguments, out)? {
        Command::Info { config } => info(&load_config(&config)?, out),
        Command::Format(options) => format::run(&options, &load_config(&options.config)?, out),
        Command::Export(options) => export::run(&options, &Files::Real, out),
        Command::RecoverQuorum(options) => {
            recover_quorum::run(&options, &load_settings(&options.config, false)?, out)
        }
        Command::VersionMapping { release_version } => {
            feature_levels::print_version_mapping(release_version.as_deref(), out)
        }
        Command::FeatureDependencies { feature } => {
            feature.iter().try_for_each(|feature| print_dependencies(feature, out))
        }
        Command::RandomUuid => writeln!(out, "{}", format_uuid(random_uuid())),
    }
}

/// Generates an id without dashes, as Kafka does, so that it is never mistaken for an option.
fn random_uuid() -> Uuid {
    loop {
        let id = Uuid::new_v4();
        if !format_uuid(id).contains('-') {
            return id;
        }
    }
}

/// Loads the config as `kafka-server-start` does, so that both use the same directories.
fn load_config(path: &str) -> ToolResult<BrokerConfig> {
    load_settings(path, true)
}

/// Without `is_kafka_script`, the variables count too, as they do for `ottla --config`.
fn load_settings(path: &str, is_kafka_script: bool) -> ToolResult<BrokerConfig> {
    load_sources(Some(path), StartupSources { is_kafka_script, ..StartupSources::default() })
}

/// Adds the variables and the file at `path` to `sources`.
pub(crate) fn load_sources(
    path: Option<&str>,
    sources: StartupSources,
) -> ToolResult<BrokerConfig> {
    let files = Files::Real;
    let read = |path: &str| {
        let content = files.read_bounded(path.as_ref(), StartupSources::FILE_BYTES_MAX);
        let content = content.map_err(|error| ToolError::from_file_error(path.as_ref(), &error))?;
        ToolResult::Ok((path.to_owned(), content))
    };
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
        .collect();
    let (file, path) = (path.map(read).transpose()?, path.unwrap_or("the variables or --set"));
    match config::load(&StartupSources { file, variables, files, ..sources }) {
        Ok((config, warnings)) => {
            Notes::report(path, |notes| {
                for (name, nearest) in warnings.unknown {
                    notes.add(format!("the setting {name:?} is ignored.{}", suggestion(nearest)));
                }
                for place in warnings.stray_lines {
                    notes.add_at(place.trim_start_matches(&format!("{path}, ")), STRAY_LINE);
                }
            });
            Ok(config)
        }
        Err(error) => Err(ToolError::message(Failure::from(error))),
    }
}

fn print_dependencies(feature: &str, out: &mut Output) -> ToolResult {
    let Some((name, level)) = feature.split_once('=') else {
        return Err(ToolError::message(format!(
            "Invalid feature format: {feature}. Expected format: 'feature=version' \
             (e.g. 'group.version=1')"
        )));
    };
    let name = name.trim();
    let level = level.trim();
    let level = level.parse().map_err(|_| {
        ToolError::message(format!("Invalid version format: {level} for feature {name}"))
    })?;
    feature_levels::print_dependencies(name, level, out)
}

fn info(config: &BrokerConfig, out: &mut Output) -> ToolResult {
    let mut directories = Vec::new();
    let mut problems = Vec::new();
    let mut first: Option<MetaProperties> = None;
    for directory in Directory::all(config) {
        if !directory.path.is_dir() {
            let problem =
                if directory.path.exists() { "is not a directory" } else { "does not exist" };
            problems.push(format!("{directory} {problem}"));
            continue;
        }
        directories.push(directory.to_string());
        match directory.content() {
            Ok(DirectoryContent::Empty | DirectoryContent::Logs(_)) => {
                problems.push(format!("{directory} is not formatted."));
            }
            Ok(DirectoryContent::OttlaMetadata) => {}
            Ok(DirectoryContent::MetaProperties(meta)) => {
                let first = first.get_or_insert_with(|| meta.clone());
                if first.cluster_id != meta.cluster_id {
                    problems.push("Mismatched cluster IDs between storage directories.".into());
                } else if first.node_id != meta.node_id {
                    problems.push("Mismatched node IDs between storage directories.".into());
                }
            }
            Err(error) => {
                problems.push(format!("Error loading {directory}/meta.properties: {error}"));
            }
        }
    }
    print_findings(&directories, "log directory", "log directories", out)?;
    if let Some(MetaProperties { cluster_id, node_id, directory_id }) = first {
        write!(out, "Found metadata: {{cluster.id={cluster_id}, ")?;
        if let Some(id) = directory_id {
            write!(out, "directory.id={}, ", format_uuid(id))?;
        }
        writeln!(out, "node.id={node_id}, version=1}}\n")?;
    }
    print_findings(&problems, "problem", "problems", out)?;
    if problems.is_empty() { Ok(()) } else { Err(ToolError::Exit(1)) }
}

fn print_findings(lines: &[String], singular: &str, plural: &str, out: &mut Output) -> ToolResult {
    match lines {
        [] => Ok(()),
        [line] => writeln!(out, "Found {singular}:\n  {line}\n"),
        _ => writeln!(out, "Found {plural}:\n  {}\n", java::join(lines, "\n  ")),
    }
}
