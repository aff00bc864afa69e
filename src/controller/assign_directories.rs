//! Records which of a broker's log directories holds each replica (KIP-858).

use uuid::Uuid;

use super::brokers::{ControllerSoftState, check_broker_epoch};
use super::election::LeaderElection;
use super::error::{ControllerError, SizeLimitError};
use super::machine::{Controller, ControllerContext, ControllerRequest, ControllerResult};
use super::request::AssignDirectoriesParams;
use crate::machine::Decision;
use crate::metadata::{Image, PartitionRegistration};
use crate::protocol::records::metadata::PartitionChangeRecord;

impl ControllerRequest for AssignDirectoriesParams {
    type Response = Result<usize, ControllerError>;

    /// Skips replicas that no longer exist. A partition that was leaderless because its directory
    /// was offline gets a leader again, and a replica in a directory that is not online goes offline.
    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        let registered_dirs = match check_broker_epoch(image, self.broker, self.broker_epoch) {
            Ok(broker) => &broker.log_dirs,
            Err(error) => return ControllerResult::from_error(error),
        };
        if self.replicas.len() > Decision::<Controller>::RECORDS_MAX {
            return ControllerResult::from_error(SizeLimitError::Batch);
        }
        let election = LeaderElection::new(image, cx);
        let mut records = Vec::new();
        let mut assigned_count = 0;
        for (topic, index, directory) in &self.replicas {
            let Some(topic) = image.topics().by_id(*topic) else { continue };
            let Some(partition) = topic.partition(*index) else { continue };
            let Some(replica_index) = partition.replicas.iter().position(|id| *id == self.broker)
            else {
                continue;
            };
            assigned_count += 1;
            let mut updated = PartitionRegistration::clone(partition);
            updated.directories.resize(updated.replicas.len(), Uuid::nil());
            updated.directories[replica_index] = *directory;
            if updated.directories != partition.directories {
                soft.is_unsettled |= !registered_dirs.contains(directory);
                let change = election.elect_if_leaderless(topic, *index, &updated);
                let directories = Some(updated.directories);
                records.push(PartitionChangeRecord { directories, ..change }.into());
            }
        }
        ControllerResult { records, response: Ok(assigned_count) }
    }
}
