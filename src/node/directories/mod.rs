//! A node's directories at startup. `dirs` locks, validates and formats them, `metadata_dir` loads
//! the controller's, and `import` converts Kafka's. `membership` derives the node's place in the
//! quorum from them and the settings. `founding_mark` ties a log directory to its cluster.

pub(crate) mod dirs;
mod founding_mark;
pub(crate) mod import;
pub(crate) mod membership;
pub(crate) mod metadata_dir;

use std::path::Path;

use crate::NodeError;
use ottla_base::env::Files;

pub(crate) fn exists(files: &Files, path: &Path) -> Result<bool, NodeError> {
    files.try_exists(path).map_err(NodeError::directory(path))
}
