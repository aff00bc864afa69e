//! `.kafka_cleanshutdown`, the marker that lets a startup skip recovery.
//!
//! The marker names the broker epoch under which it was written, and counts only if that is the
//! last epoch the broker registered. Its removal at startup therefore needs no fsync.

use std::io::ErrorKind;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::error::{DiskError, IoContext};
use super::log_dir::read_if_exists;
use crate::env::Files;

pub(super) const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

/// The content of `.kafka_cleanshutdown`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CleanShutdownMarker {
    version: i32,
    #[serde(rename = "brokerEpoch")]
    pub broker_epoch: i64,
}

impl CleanShutdownMarker {
    pub(super) fn new(broker_epoch: i64) -> Self {
        Self { version: 0, broker_epoch }
    }

    pub(super) fn encode(self) -> String {
        format!(r#"{{"version":{},"brokerEpoch":{}}}"#, self.version, self.broker_epoch)
    }

    /// Returns `None` for invalid content, which counts as an unclean shutdown.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok().filter(|marker: &Self| marker.version == 0)
    }
}

pub(super) fn has_clean_shutdown_marker(
    files: &Files,
    dir: &Path,
    last_broker_epoch: Option<i64>,
) -> Result<bool, DiskError> {
    let path = dir.join(CLEAN_SHUTDOWN);
    let Some(bytes) = read_if_exists(files, &path)? else { return Ok(false) };
    let marker_epoch = CleanShutdownMarker::decode(&bytes).map(|marker| marker.broker_epoch);
    // Older Kafka versions write an empty marker.
    if marker_epoch.is_none() && !bytes.is_empty() {
        tracing::warn!(file = %path.display(), "ignoring a corrupt clean shutdown marker");
    }
    Ok(marker_epoch.is_some() && marker_epoch == last_broker_epoch)
}

pub(super) fn remove_clean_shutdown_marker(files: &Files, dir: &Path) -> Result<(), DiskError> {
    let path = dir.join(CLEAN_SHUTDOWN);
    match files.remove_file(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result.context("remove", &path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_marker_matches_kafka_and_round_trips() {
        let marker = CleanShutdownMarker::new(42);
        assert_eq!(marker.encode(), r#"{"version":0,"brokerEpoch":42}"#);
        assert_eq!(CleanShutdownMarker::decode(marker.encode().as_bytes()), Some(marker));
        for text in ["", "\0\0\0", "{", r#"{"version":1,"brokerEpoch":42}"#, r#"{"version":0}"#] {
            assert_eq!(CleanShutdownMarker::decode(text.as_bytes()), None, "{text}");
        }
    }
}
