//! Which log directory of a broker holds which replica (KIP-858).

use uuid::Uuid;

use super::brokers::check_broker_epoch;
use super::election::LeaderElection;
use super::error::ControllerError;
use super::machine::{ControllerContext, ControllerResult};
use super::request::AssignDirectoriesParams;
use crate::metadata::{Image, PartitionRegistration};
use crate::protocol::records::metadata::PartitionChangeRecord;

/// A replica that is gone, or a directory that the broker did not register, is left out.
/// What nobody led, because it was where the broker has no directory, is led again.
pub(super) fn plan(
    image: &Image,
    ask: &AssignDirectoriesParams,
    cx: &ControllerContext<'_>,
) -> ControllerResult<Result<usize, ControllerError>> {
    if let Err(why) = check_broker_epoch(image, ask.broker, ask.broker_epoch) {
        return ControllerResult::without_records(Err(why.into()));
    }
    let registered = image.broker(ask.broker).map_or(&[] as &[Uuid], |broker| &broker.log_dirs);
    let election = LeaderElection { image, rules: &*cx.inputs.rules };
    let (mut records, mut known) = (Vec::new(), 0);
    for (topic, index, directory) in &ask.replicas {
        let Some(topic) = image.topics().by_id(*topic) else { continue };
        let partition = topic.partition(*index).filter(|_| registered.contains(directory));
        let Some(partition) = partition else { continue };
        let Some(at) = partition.replicas.iter().position(|id| *id == ask.broker) else { continue };
        known += 1;
        let mut after = PartitionRegistration::clone(partition);
        after.directories.resize(after.replicas.len(), Uuid::nil());
        after.directories[at] = *directory;
        if after.directories != partition.directories {
            let change = election.elect_if_leaderless((topic, *index, &after));
            let directories = Some(after.directories);
            records.push(PartitionChangeRecord { directories, ..change }.into());
        }
    }
    ControllerResult { records, response: Ok(known) }
}
