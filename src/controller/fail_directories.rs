//! Log directories of a broker that have failed while it runs (KIP-858).

use uuid::Uuid;

use super::brokers::{PARTITION_CHANGES_MAX, check_broker_epoch};
use super::election::LeaderElection;
use super::error::ControllerError;
use super::machine::{ControllerContext, ControllerResult};
use super::request::FailDirectoriesParams;
use crate::metadata::Image;
use crate::protocol::records::metadata::{BrokerRegistrationChangeRecord, MetadataRecord};

/// The broker is registered without them, and its replicas there lead no more. A broker that is left
/// without any stops by itself.
pub(super) fn plan(
    image: &Image,
    ask: &FailDirectoriesParams,
    cx: &ControllerContext<'_>,
) -> ControllerResult<Result<bool, ControllerError>> {
    if let Err(why) = check_broker_epoch(image, ask.broker, ask.broker_epoch) {
        return ControllerResult::without_records(Err(why.into()));
    }
    let registered = image.broker(ask.broker).map_or(&[] as &[Uuid], |broker| &broker.log_dirs);
    let left: Vec<Uuid> =
        registered.iter().filter(|dir| !ask.failed_dirs.contains(dir)).copied().collect();
    let mut records = Vec::new();
    if left.is_empty() {
        return ControllerResult { records, response: Ok(true) };
    }
    if left.len() < registered.len() {
        let change = BrokerRegistrationChangeRecord {
            broker_id: ask.broker.0,
            broker_epoch: ask.broker_epoch,
            log_dirs: left,
            ..BrokerRegistrationChangeRecord::default()
        };
        records.push(MetadataRecord::from(change));
    }
    let election = LeaderElection { image, rules: &*cx.inputs.rules };
    let mut changes =
        election.on_directories_failed(ask.broker, &ask.failed_dirs).map(MetadataRecord::from);
    records.extend(changes.by_ref().take(PARTITION_CHANGES_MAX));
    ControllerResult { records, response: Ok(changes.next().is_none()) }
}
