//! A data directory that Apache Kafka wrote: its `__cluster_metadata-0` becomes the first records of
//! Ottla's own metadata log, once, and is left as it is. One that `kafka-storage format` made and no
//! broker has used says which feature levels the cluster begins with. What cannot be taken over is
//! refused before anything is touched.

mod others;
mod reading;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::error::NodeError;
use crate::common::BrokerId;
use crate::controller::FeatureLevels;
use crate::env::Files;
use crate::protocol::records::metadata::MetadataRecord;
use crate::storage::LogDirSummary;

use reading::KafkaLogReplay;

const KAFKA_METADATA_DIR: &str = "__cluster_metadata-0";
const CHECKPOINT_SUFFIX: &str = ".checkpoint";
/// All that `kafka-storage format` leaves before Kafka 4.4: the snapshot that the log begins with.
const BOOTSTRAP_FILE_NAME: &str = "bootstrap.checkpoint";

/// What Kafka left for the cluster to begin with.
#[derive(Debug, PartialEq)]
pub enum ImportedMetadata {
    /// The metadata of a node that has served.
    Cluster(Vec<MetadataRecord>),
    /// Of a directory that was only formatted: finalized levels of features.
    Formatted(FeatureLevels),
}

/// What to begin with where there is no metadata of ours, if the directories are Kafka's.
///
/// # Errors
/// [`NodeError::Import`].
pub fn read_kafka_metadata(
    node: BrokerId,
    files: &Files,
    parent: &Path,
    dirs: &[(PathBuf, LogDirSummary)],
) -> Result<Option<ImportedMetadata>, NodeError> {
    let refuse = |dir: &Path, reason: String| {
        Err(NodeError::Import { dir: dir.display().to_string(), reason })
    };
    let (log, bootstrap) = (parent.join(KAFKA_METADATA_DIR), parent.join(BOOTSTRAP_FILE_NAME));
    let from = if files.exists(&log) { &log } else { &bootstrap };
    if !files.exists(from) {
        let Some((dir, _)) = dirs.iter().find(|(_, inspected)| inspected.has_logs) else {
            return Ok(None);
        };
        return refuse(dir, "it has logs, but there is no metadata of their cluster".to_owned());
    }
    match read_log_or_bootstrap(files, (&log, &bootstrap), node)
        .and_then(|read| read.into_imported(node))
    {
        Ok(imported) => {
            if let ImportedMetadata::Cluster(records) = &imported {
                let (from, records) = (from.display(), records.len());
                tracing::info!(%from, records, "metadata taken over from Kafka");
            }
            Ok(Some(imported))
        }
        Err(reason) => refuse(from, reason),
    }
}

fn error_with_path(path: &Path, error: &dyn std::fmt::Display) -> String {
    format!("`{}`: {error}", path.display())
}

fn read_log_or_bootstrap(
    files: &Files,
    (log, bootstrap): (&Path, &Path),
    node: BrokerId,
) -> Result<KafkaLogReplay, String> {
    let mut reading = match files.exists(log) {
        true => read_log(files, log, node)?,
        false => KafkaLogReplay::default(),
    };
    // Before the first broker has run the log may be there, and name nothing but the voters.
    if reading.is_empty() && files.exists(bootstrap) {
        read_snapshot(&mut reading, files, bootstrap, node)?;
    }
    Ok(reading)
}

/// Reads the newest snapshot and the log behind it, up to the first batch that is not whole.
fn read_log(files: &Files, dir: &Path, node: BrokerId) -> Result<KafkaLogReplay, String> {
    let list = files.list(dir).map_err(|error| error_with_path(dir, &error))?;
    let names: Vec<&str> = list.iter().map(|entry| entry.name.as_str()).collect();
    let snapshot = names.iter().rev().find_map(|name| {
        let end = name.strip_suffix(CHECKPOINT_SUFFIX)?.split_once('-')?.0.parse().ok()?;
        Some((dir.join(name), end))
    });
    let (mut reading, mut next) = (KafkaLogReplay::default(), 0);
    if let Some((path, end)) = snapshot {
        read_snapshot(&mut reading, files, &path, node)?;
        next = end;
    }
    let logs: Vec<PathBuf> =
        names.iter().filter(|name| name.ends_with(".log")).map(|name| dir.join(name)).collect();
    for (at, path) in logs.iter().enumerate() {
        let content = Bytes::from(files.read(path).map_err(|error| error_with_path(path, &error))?);
        let read = reading.replay_file(&content, Some(&mut next), node);
        let read = read.map_err(|error| error_with_path(path, &error))?;
        // Only the last write of a crash may be torn.
        if read < content.len() && at + 1 < logs.len() {
            return Err(error_with_path(path, &format!("damaged at byte {read}")));
        }
    }
    Ok(reading)
}

fn read_snapshot(
    reading: &mut KafkaLogReplay,
    files: &Files,
    path: &Path,
    node: BrokerId,
) -> Result<(), String> {
    let content = Bytes::from(files.read(path).map_err(|error| error_with_path(path, &error))?);
    let read =
        reading.replay_file(&content, None, node).map_err(|error| error_with_path(path, &error))?;
    if read < content.len() {
        return Err(error_with_path(path, &format!("damaged at byte {read}")));
    }
    Ok(())
}
