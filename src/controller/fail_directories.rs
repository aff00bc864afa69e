//! Handles log directories that fail while their broker is running (KIP-858).

use uuid::Uuid;

use super::brokers::{PARTITION_CHANGES_MAX, check_broker_epoch};
use super::election::LeaderElection;
use super::error::ControllerError;
use super::machine::{ControllerContext, ControllerResult};
use super::request::FailDirectoriesParams;
use crate::metadata::Image;
use crate::protocol::records::metadata::{BrokerRegistrationChangeRecord, MetadataRecord};

/// Removes the directories from the broker's registration and takes leadership away from the
/// replicas in them, until the broker restarts with those directories. If no directory is left,
/// nothing is written, because the broker shuts itself down.
pub(super) fn plan(
    image: &Image,
    request: &FailDirectoriesParams,
    cx: &ControllerContext<'_>,
) -> ControllerResult<Result<bool, ControllerError>> {
    if let Err(error) = check_broker_epoch(image, request.broker, request.broker_epoch) {
        return ControllerResult::without_records(Err(error.into()));
    }
    let registered_dirs =
        image.broker(request.broker).map_or(&[] as &[Uuid], |broker| &broker.log_dirs);
    let remaining_dirs: Vec<Uuid> =
        registered_dirs.iter().filter(|dir| !request.failed_dirs.contains(dir)).copied().collect();
    let mut records = Vec::new();
    if remaining_dirs.is_empty() {
        return ControllerResult { records, response: Ok(true) };
    }
    if remaining_dirs.len() < registered_dirs.len() {
        let change = BrokerRegistrationChangeRecord {
            broker_id: request.broker.0,
            broker_epoch: request.broker_epoch,
            log_dirs: remaining_dirs,
            ..BrokerRegistrationChangeRecord::default()
        };
        records.push(MetadataRecord::from(change));
    }
    let election = LeaderElection { image, rules: &*cx.inputs.rules };
    let mut changes = election
        .on_directories_failed(request.broker, &request.failed_dirs)
        .map(MetadataRecord::from);
    records.extend(changes.by_ref().take(PARTITION_CHANGES_MAX));
    ControllerResult { records, response: Ok(changes.next().is_none()) }
}
