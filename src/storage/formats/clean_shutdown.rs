//! `.kafka_cleanshutdown`, the marker that lets a startup skip recovery.
//!
//! The marker names the broker epoch under which it was written, and counts only if that is the
//! last epoch the broker registered. Its removal at startup therefore needs no fsync.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::error::DiskError;
use crate::optional_files::{read_if_exists, remove_if_exists};
use ottla_base::env::Files;

pub(crate) const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

/// The content of `.kafka_cleanshutdown`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CleanShutdownMarker {
    version: i32,
    #[serde(rename = "brokerEpoch")]
    pub broker_epoch: i64,
}

impl CleanShutdownMarker {
    pub(crate) fn new(broker_epoch: i64) -> Self {
        Self { version: 0, broker_epoch }
    }

    pub(crate) fn encode(&self) -> String {
        // Numbers and strings always serialize, and an empty marker would only cause a recovery.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns `None` for invalid content, which counts as an unclean shutdown.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok().filter(|marker: &Self| marker.version == 0)
    }
}

/// Returns the marker if it was written under `last_broker_epoch`.
pub(crate) fn read_clean_shutdown_marker(
    files: &Files,
    dir: &Path,
    last_broker_epoch: Option<i64>,
) -> Result<Option<CleanShutdownMarker>, DiskError> {
    let path = dir.join(CLEAN_SHUTDOWN);
    let Some(bytes) = read_if_exists(files, &path)? else { return Ok(None) };
    let marker = CleanShutdownMarker::decode(&bytes);
    // Older Kafka versions write an empty marker.
    if marker.is_none() && !bytes.is_empty() {
        tracing::warn!(file = %path.display(), "ignoring a corrupt clean shutdown marker");
    }
    Ok(marker.filter(|marker| Some(marker.broker_epoch) == last_broker_epoch))
}

pub(crate) fn remove_clean_shutdown_marker(files: &Files, dir: &Path) -> Result<(), DiskError> {
    remove_if_exists(files, &dir.join(CLEAN_SHUTDOWN))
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
