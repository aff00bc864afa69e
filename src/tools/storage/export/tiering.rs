//! Checks that no record is only in the remote store, which Kafka cannot read.

use super::inspection::NodeDir;
use crate::{ToolError, ToolResult};
use ottla_base::env::{Files, if_found};
use ottla_metadata::Image;
use ottla_storage::has_evicted_records;

const REMEDY: &str = "To give up the records that are only in the remote store, start Ottla and set \
                      remote.storage.enable=false,remote.log.delete.on.disable=true on the topic";

/// # Errors
/// A replica has evicted records, or it may have and is not in `dirs`.
pub fn check_records_are_local(files: &Files, dirs: &[NodeDir], image: &Image) -> ToolResult {
    if image.remote().generation == 0 {
        return Ok(());
    }
    for (topic, index, partition) in image.topics().partitions() {
        let name = format!("{}-{index}", topic.name);
        for dir in dirs {
            let content = if_found(files.read(&dir.path.join(&name).join("partition.metadata")));
            let content = content.map_err(|error| dir.error(format!("{name}: {error}")))?;
            if content.is_some_and(|it| has_evicted_records(&String::from_utf8_lossy(&it))) {
                return Err(dir.error(format!("{name} has evicted records. {REMEDY}")));
            }
        }
        let mut brokers = partition.replicas.iter().filter_map(|id| image.broker(*id));
        let unnamed = brokers.find(|broker| {
            !dirs.iter().filter_map(NodeDir::directory_id).any(|id| broker.log_dirs.contains(&id))
        });
        if let Some(id) = unnamed.map(|it| it.id).filter(|_| image.is_tiered(&topic.name)) {
            return Err(ToolError::message(format!(
                "Broker {id} may have evicted records of {name}. Name its log.dirs too. {REMEDY}."
            )));
        }
    }
    Ok(())
}
