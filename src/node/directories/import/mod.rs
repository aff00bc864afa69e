//! Imports the metadata of a data directory written by Apache Kafka, at the first startup.
//!
//! Kafka's `__cluster_metadata-0` is converted into the first records of Ottla's own metadata log.
//! A directory that `kafka-storage format` created and no broker has used provides only the initial
//! voters, SCRAM users (`--add-scram`) and feature levels (`--feature`, `--release-version`). That is
//! the only way to choose the levels; otherwise a cluster starts with those of a new Kafka 4.4.
//!
//! Only a Kafka that ran as a single node is imported. One node of several cannot tell how much of
//! its copy of the log was committed, nor whether the other nodes have stopped.
//!
//! This file finds and reads Kafka's files, `replay.rs` replays their records, and `voters.rs`
//! follows the quorum.
//!
//! This module never writes: Kafka's log stays unchanged, and a directory that cannot be imported
//! is rejected before anything is modified.

mod lost_replicas;
mod replay;
#[cfg(test)]
mod tests;
mod voters;

use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::directories::exists;
use crate::error::NodeError;
use ottla_base::common::BrokerId;
use ottla_base::env::{Files, if_found};
use ottla_config::{KAFKA_METADATA_DIR_NAME, METADATA_DIR_NAME};
use ottla_controller::FeatureLevels;
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_storage::LogDirSummary;

pub use lost_replicas::mark_lost_replicas;
pub use voters::InitialVoters;

use replay::KafkaLogReplay;

const CHECKPOINT_SUFFIX: &str = ".checkpoint";
/// Before Kafka 4.4, `kafka-storage format` writes the initial records to this file.
const BOOTSTRAP_FILE_NAME: &str = "bootstrap.checkpoint";
const QUORUM_STATE_FILE_NAME: &str = "quorum-state";
const CLUSTER_ADVICE: &str = "only a single node that is both broker and controller can be \
    imported, so start Ottla on empty directories and copy the topics, for example with MirrorMaker";

/// The initial metadata taken from a Kafka directory.
#[derive(Debug, PartialEq)]
pub enum ImportedMetadata {
    /// The complete metadata of a node that has been running.
    Cluster(Vec<MetadataRecord>),
    /// The choices made when a directory was formatted. No broker has used it since.
    Formatted { levels: FeatureLevels, voters: InitialVoters, credentials: Vec<MetadataRecord> },
}

impl ImportedMetadata {
    /// The credentials of the SCRAM users that can log in before the quorum has formed.
    pub fn initial_users(&self) -> Vec<MetadataRecord> {
        let (Self::Cluster(records) | Self::Formatted { credentials: records, .. }) = self;
        let users =
            records.iter().filter(|it| matches!(it, MetadataRecord::UserScramCredential(_)));
        users.cloned().collect()
    }
}

/// Reads Kafka's metadata from `parent`, for a node that has no metadata log of its own. Returns
/// `None` if there is neither Kafka metadata nor any partition log in `dirs`.
///
/// # Errors
/// [`NodeError::Import`] if the metadata is corrupt or unsupported, or if there are partition logs
/// without metadata.
pub fn read_kafka_metadata(
    node_id: BrokerId,
    files: &Files,
    parent: &Path,
    dirs: &[(PathBuf, LogDirSummary)],
) -> Result<Option<ImportedMetadata>, NodeError> {
    let reject = |dir: &Path, reason: String| {
        Err(NodeError::Import { dir: dir.display().to_string(), reason })
    };
    let log = parent.join(KAFKA_METADATA_DIR_NAME);
    let bootstrap = parent.join(BOOTSTRAP_FILE_NAME);
    let from = if exists(files, &log)? { &log } else { &bootstrap };
    if !exists(files, from)? {
        let Some((dir, _)) = dirs.iter().find(|(_, inspected)| inspected.has_logs) else {
            return Ok(None);
        };
        return reject(dir, "it has partition logs but no metadata log".to_owned());
    }
    match read_log_or_bootstrap(files, &log, &bootstrap)
        .and_then(|replay| replay.into_imported(node_id))
    {
        Ok(imported) => {
            if let ImportedMetadata::Cluster(records) = &imported {
                let from = from.display();
                let records = records.len();
                tracing::info!(%from, records, "imported metadata from Kafka");
            }
            Ok(Some(imported))
        }
        Err(reason) => reject(from, reason),
    }
}

/// Checks `parent` for a node without the controller role. Such a node imports nothing, and its
/// controllers would not know the partitions that Kafka kept here.
///
/// # Errors
/// [`NodeError::Import`] if Kafka has used the directory. One that is only formatted passes.
pub fn check_unused_by_kafka(files: &Files, parent: &Path) -> Result<(), NodeError> {
    let log = parent.join(KAFKA_METADATA_DIR_NAME);
    // Ottla's own log shows that Kafka's was imported earlier.
    if !exists(files, &log)? || exists(files, &parent.join(METADATA_DIR_NAME))? {
        return Ok(());
    }
    let reason = match read_log(files, &log) {
        Ok(replay) if !replay.is_used() => return Ok(()),
        Ok(_) => format!("Kafka has used it, and this node is only a broker; {CLUSTER_ADVICE}"),
        Err(reason) => reason,
    };
    Err(NodeError::Import { dir: log.display().to_string(), reason })
}

fn error_with_path(path: &Path, error: &dyn std::fmt::Display) -> String {
    format!("`{}`: {error}", path.display())
}

fn read_log_or_bootstrap(
    files: &Files,
    log: &Path,
    bootstrap: &Path,
) -> Result<KafkaLogReplay, String> {
    let has = |path| files.try_exists(path).map_err(|error| error_with_path(path, &error));
    let mut replay = match has(log)? {
        true => read_log(files, log)?,
        false => KafkaLogReplay::default(),
    };
    // Before a broker has run, the log may exist but contain only the voters.
    if replay.is_empty() && has(bootstrap)? {
        read_snapshot(&mut replay, files, bootstrap)?;
    }
    Ok(replay)
}

/// Replays the latest snapshot and the segments after it, up to a torn tail if there is one.
fn read_log(files: &Files, dir: &Path) -> Result<KafkaLogReplay, String> {
    let entries = files.list(dir).map_err(|error| error_with_path(dir, &error))?;
    let names: Vec<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
    let snapshot = names.iter().rev().find_map(|name| {
        let end = name.strip_suffix(CHECKPOINT_SUFFIX)?.split_once('-')?.0.parse().ok()?;
        Some((dir.join(name), end))
    });
    let mut replay = KafkaLogReplay::default();
    let mut next_offset = 0;
    if let Some((path, end)) = snapshot {
        read_snapshot(&mut replay, files, &path)?;
        next_offset = end;
    }
    let segments: Vec<PathBuf> =
        names.iter().filter(|name| name.ends_with(".log")).map(|name| dir.join(name)).collect();
    for (index, path) in segments.iter().enumerate() {
        let content = Bytes::from(files.read(path).map_err(|error| error_with_path(path, &error))?);
        let valid_bytes = replay.replay_file(&content, Some(&mut next_offset));
        let valid_bytes = valid_bytes.map_err(|error| error_with_path(path, &error))?;
        // A crash can only tear the last segment.
        if valid_bytes < content.len() && index + 1 < segments.len() {
            return Err(error_with_path(path, &format!("corrupt at byte {valid_bytes}")));
        }
    }
    let path = dir.join(QUORUM_STATE_FILE_NAME);
    if let Some(content) = if_found(files.read(&path)).map_err(|it| error_with_path(&path, &it))? {
        replay.quorum.apply_quorum_state(&content);
    }
    Ok(replay)
}

fn read_snapshot(replay: &mut KafkaLogReplay, files: &Files, path: &Path) -> Result<(), String> {
    let content = Bytes::from(files.read(path).map_err(|error| error_with_path(path, &error))?);
    let valid_bytes =
        replay.replay_file(&content, None).map_err(|error| error_with_path(path, &error))?;
    if valid_bytes < content.len() {
        return Err(error_with_path(path, &format!("corrupt at byte {valid_bytes}")));
    }
    Ok(())
}
