//! `kafka-storage format`. It writes only to directories that hold no broker data.

use super::bootstrap::BootstrapMetadata;
use super::directory::{Directory, DirectoryContent};
use super::random_uuid;
use crate::{Output, ToolError, ToolResult, java};
use ottla_base::common::BrokerId;
use ottla_config::BrokerConfig;
use ottla_storage::MetaProperties;

#[derive(clap::Args)]
pub struct FormatOptions {
    /// The broker's settings
    #[arg(long, short, value_name = "FILE")]
    pub config: String,
    /// The id of the cluster; random-uuid makes one
    #[arg(long, short = 't', value_name = "ID")]
    cluster_id: String,
    /// Begin with a SCRAM user, as in 'SCRAM-SHA-512=[name=admin,password=secret]'; may be given
    /// several times
    #[arg(long, short = 'S', value_name = "CREDENTIAL")]
    pub add_scram: Vec<String>,
    /// Pass over directories that are formatted, instead of failing
    #[arg(long, short = 'g')]
    ignore_formatted: bool,
    /// Begin with the features of this release, such as 3.9; the default is the newest
    #[arg(long, short, value_name = "RELEASE")]
    pub release_version: Option<String>,
    /// Begin with this level of a feature; may be given several times
    #[arg(long, short, value_name = "NAME=LEVEL")]
    pub feature: Vec<String>,
    /// Make this node the only voter of a dynamic quorum
    #[arg(long, short, group = "quorum")]
    pub standalone: bool,
    /// Name no voters
    #[arg(long, short = 'N', group = "quorum")]
    pub no_initial_controllers: bool,
    /// The voters of a dynamic quorum
    #[arg(long, short = 'I', value_name = "ID@HOST:PORT:DIRECTORY,...", group = "quorum")]
    pub initial_controllers: Option<String>,
}

pub fn run(options: &FormatOptions, config: &BrokerConfig, out: &mut Output) -> ToolResult {
    let cluster_id = options.cluster_id.clone();
    if cluster_id.is_empty() || !cluster_id.chars().all(|c| c.is_ascii_graphic()) {
        return Err(ToolError::message(format!(
            "{cluster_id:?} cannot be a cluster id. `kafka-storage random-uuid` makes one."
        )));
    }
    let bootstrap = BootstrapMetadata::new(options, config)?;
    let node_id = BrokerId(config.node.node_id);
    let identity = MetaProperties { cluster_id, node_id, directory_id: None };
    let mut directories = empty_directories(options, config, &identity, out)?;
    if directories.is_empty() {
        return writeln!(out, "All of the log directories are already formatted.");
    }
    writeln!(out, "Bootstrap metadata: {bootstrap}")?;
    let checkpoint = bootstrap.checkpoint().map_err(ToolError::message)?;
    let own_voter = bootstrap.voters.iter().find(|voter| voter.voter_id == node_id.0);
    java::sort_in_hash_order(&mut directories, |directory| {
        java::string_hash(&directory.to_string())
    });
    for directory in directories {
        let (kind, id) = match own_voter {
            _ if !directory.has_metadata => ("data", random_uuid()),
            Some(voter) => ("dynamic metadata voter", voter.voter_directory_id),
            None if bootstrap.voters.is_empty() => ("metadata", random_uuid()),
            None => ("dynamic metadata", random_uuid()),
        };
        let version = bootstrap.version;
        writeln!(out, "Formatting {kind} directory {directory} with metadata.version {version}.")?;
        let meta = MetaProperties { directory_id: Some(id), ..identity.clone() };
        let checkpoint =
            (directory.has_metadata && config.node.has_controller_role()).then_some(&checkpoint);
        directory.format(&meta, checkpoint, !options.add_scram.is_empty()).map_err(|error| {
            ToolError::message(format!(
                "Error while writing meta.properties file {directory}: {error}"
            ))
        })?;
    }
    Ok(())
}

/// Returns the directories to format, after checking the others for conflicts.
fn empty_directories(
    options: &FormatOptions,
    config: &BrokerConfig,
    identity: &MetaProperties,
    out: &mut Output,
) -> ToolResult<Vec<Directory>> {
    let mut empty = Vec::new();
    let mut in_use = Vec::new();
    for directory in Directory::all(config) {
        match directory.content() {
            Ok(DirectoryContent::Empty) => empty.push(directory),
            Ok(DirectoryContent::MetaProperties(meta)) => in_use.push((directory, Some(meta))),
            Ok(DirectoryContent::OttlaMetadata) => in_use.push((directory, None)),
            Ok(DirectoryContent::Logs(partition)) => {
                return Err(ToolError::message(format!(
                    "Log directory {directory} has the log {partition} but no meta.properties. \
                     Restore that file, or empty the directory."
                )));
            }
            Err(error) => {
                writeln!(out, "I/O error trying to read log directory {directory}. Ignoring...")?;
                out.warn(format!("Error loading {directory}/meta.properties: {error}"));
            }
        }
    }
    // Startup scripts format with a new random id whenever a container starts. Early KRaft releases
    // allowed that, and it is harmless as long as nothing is written.
    let is_restart = options.ignore_formatted && empty.is_empty();
    for (directory, meta) in &in_use {
        let Some(meta) = meta else { continue };
        let stored = &meta.cluster_id;
        let expected = &identity.cluster_id;
        if stored != expected && is_restart {
            out.warn(format!(
                "Warning: {directory} keeps its cluster.id {stored}, not {expected}."
            ));
        } else if stored != expected {
            return Err(ToolError::runtime(format!(
                "Invalid cluster.id in: {directory}/meta.properties. Expected {expected}, but read \
                 {stored}"
            )));
        }
        if meta.node_id != identity.node_id {
            return Err(ToolError::runtime(format!(
                "Stored node id {} doesn't match previous node id {} in \
                 {directory}/meta.properties. If you moved your data, make sure your configured \
                 node id matches. If you intend to create a new node, you should remove all data \
                 in your data directories.",
                meta.node_id, identity.node_id
            )));
        }
    }
    match in_use.first() {
        Some((directory, _)) if !options.ignore_formatted => Err(ToolError::message(format!(
            "Log directory {directory} is already formatted. Use --ignore-formatted to ignore this \
             directory and format the others."
        ))),
        None if empty.is_empty() => {
            Err(ToolError::message("No available log directories to format."))
        }
        _ => Ok(empty),
    }
}
