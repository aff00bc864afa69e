//! `kafka-storage export --kafka`: turns the directories of stopped nodes, in place, into ones that
//! Apache Kafka starts from. Partitions are in Kafka's format already, so only the metadata is
//! converted, into one snapshot that every controller gets.
//!
//! `inspection.rs` locks and checks the directories, and `groups.rs` the records of groups.
//! `snapshot.rs` builds the snapshot, and `replacement.rs` puts it in the place of Ottla's
//! metadata log. `tiering.rs` checks that no record is only in the remote store.
//!
//! # Invariants
//! - A refused export changes nothing, and no export deletes metadata.
//! - Ottla's log stays in place until the snapshot is durable in every controller's directory. An
//!   interrupted export is finished by running it again.

mod groups;
mod inspection;
mod replacement;
mod snapshot;
#[cfg(test)]
mod tests;
mod tiering;

use std::path::PathBuf;

use crate::{Output, ToolError, ToolResult};
use inspection::{NodeDir, StoppedCluster};
use ottla_base::env::Files;
use snapshot::KafkaSnapshot;

#[derive(clap::Args)]
pub struct ExportOptions {
    /// Convert for Apache Kafka 4.4, in place
    #[arg(long, required = true)]
    kafka: bool,
    /// Accept a broker that was not shut down cleanly, and leave its recovery to Kafka
    #[arg(long)]
    unclean: bool,
    /// The stopped node's log.dirs and metadata.log.dir; in a cluster, those of every controller
    #[arg(value_name = "DIR", required = true, value_delimiter = ',')]
    directories: Vec<PathBuf>,
}

pub fn run(options: &ExportOptions, files: &Files, out: &mut Output) -> ToolResult {
    let dirs = NodeDir::lock_all(files, &options.directories)?;
    if !dirs.iter().any(|dir| dir.has_ottla_log) {
        return report_nothing_to_export(files, &dirs, out);
    }
    let cluster = StoppedCluster::read(files, &dirs)?;
    let unclean_dirs = cluster.unclean_dirs(&dirs)?;
    if let Some(dir) = unclean_dirs.first().filter(|_| !options.unclean) {
        return Err(ToolError::message(format!(
            "The broker of {dir} was not shut down cleanly. Start Ottla and stop it again, so that \
             it recovers its logs. If it does not start, add --unclean."
        )));
    }
    dirs.iter().try_for_each(|dir| groups::check_tombstones(files, dir))?;
    tiering::check_records_are_local(files, &dirs, &cluster.image)?;
    let snapshot = KafkaSnapshot::new(&cluster, jiff::Timestamp::now().as_millisecond())?;

    // All checks have passed. The first write follows.
    unclean_dirs.iter().try_for_each(|dir| dir.remove_clean_shutdown_marker())?;
    dirs.iter().try_for_each(|dir| dir.remove_segment_lists(files))?;
    let backups = replacement::replace_metadata(files, &dirs, &cluster, &snapshot)?;

    let topic_count = cluster.image.topics().len();
    writeln!(out, "Exported cluster {} with {topic_count} topic(s).", cluster.id)?;
    for backup in backups {
        writeln!(out, "Ottla's metadata is kept in {}.", backup.display())?;
    }
    if !snapshot.names_voters {
        writeln!(out, "Kafka needs controller.quorum.voters, since no controller has registered.")?;
    }
    writeln!(out, "Start Kafka 4.4 with the same node.id, log.dirs and metadata.log.dir.")
}

fn report_nothing_to_export(files: &Files, dirs: &[NodeDir], out: &mut Output) -> ToolResult {
    let exported: Vec<_> = dirs.iter().filter(|dir| dir.ottla_backup.is_some()).collect();
    if exported.is_empty() {
        return Err(ToolError::message(
            "None of the directories has Ottla's metadata. Name metadata.log.dir too, or in a \
             cluster the directories of the controllers.",
        ));
    }
    for dir in exported {
        // The earlier run may have been killed just before this.
        files.sync_dir(&dir.path).map_err(|error| dir.error(error))?;
        writeln!(out, "{dir} is already exported.")?;
    }
    Ok(())
}
