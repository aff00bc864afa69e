//! Records which of a broker's log directories holds each replica (KIP-858).

use uuid::Uuid;

use super::brokers::check_broker_epoch;
use super::election::LeaderElection;
use super::error::ControllerError;
use super::machine::{ControllerContext, ControllerResult};
use super::request::AssignDirectoriesParams;
use crate::metadata::{Image, PartitionRegistration};
use crate::protocol::records::metadata::PartitionChangeRecord;

/// Skips replicas that no longer exist and directories that the broker has not registered. A
/// partition that was leaderless because its directory was offline gets a leader again.
pub(super) fn plan(
    image: &Image,
    request: &AssignDirectoriesParams,
    cx: &ControllerContext<'_>,
) -> ControllerResult<Result<usize, ControllerError>> {
    if let Err(error) = check_broker_epoch(image, request.broker, request.broker_epoch) {
        return ControllerResult::without_records(Err(error.into()));
    }
    let registered_dirs =
        image.broker(request.broker).map_or(&[] as &[Uuid], |broker| &broker.log_dirs);
    let election = LeaderElection { image, rules: &*cx.inputs.rules };
    let (mut records, mut assigned_count) = (Vec::new(), 0);
    for (topic, index, directory) in &request.replicas {
        let Some(topic) = image.topics().by_id(*topic) else { continue };
        let partition = topic.partition(*index).filter(|_| registered_dirs.contains(directory));
        let Some(partition) = partition else { continue };
        let Some(replica_index) = partition.replicas.iter().position(|id| *id == request.broker)
        else {
            continue;
        };
        assigned_count += 1;
        let mut updated = PartitionRegistration::clone(partition);
        updated.directories.resize(updated.replicas.len(), Uuid::nil());
        updated.directories[replica_index] = *directory;
        if updated.directories != partition.directories {
            let change = election.elect_if_leaderless((topic, *index, &updated));
            let directories = Some(updated.directories);
            records.push(PartitionChangeRecord { directories, ..change }.into());
        }
    }
    ControllerResult { records, response: Ok(assigned_count) }
}
