//! Handles log directories that fail while their broker is running (KIP-858).

use uuid::Uuid;

use super::brokers::{ControllerSoftState, PARTITION_CHANGES_MAX, check_broker_epoch};
use super::election::LeaderElection;
use super::error::ControllerError;
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::request::FailDirectoriesParams;
use crate::metadata::Image;
use crate::protocol::records::metadata::{BrokerRegistrationChangeRecord, MetadataRecord};

impl ControllerRequest for FailDirectoriesParams {
    type Response = Result<bool, ControllerError>;

    /// Removes the directories from the broker's registration and takes leadership away from the
    /// replicas in them, until the broker restarts with those directories. If no directory is left,
    /// nothing is written, because the broker shuts itself down.
    fn plan(
        &self,
        image: &Image,
        _soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        if let Err(error) = check_broker_epoch(image, self.broker, self.broker_epoch) {
            return ControllerResult::from_error(error);
        }
        let registered_dirs =
            image.broker(self.broker).map_or(&[] as &[Uuid], |broker| &broker.log_dirs);
        let remaining_dirs: Vec<Uuid> =
            registered_dirs.iter().filter(|dir| !self.failed_dirs.contains(dir)).copied().collect();
        let mut records = Vec::new();
        if remaining_dirs.is_empty() {
            return ControllerResult { records, response: Ok(true) };
        }
        if remaining_dirs.len() < registered_dirs.len() {
            let change = BrokerRegistrationChangeRecord {
                broker_id: self.broker.0,
                broker_epoch: self.broker_epoch,
                log_dirs: remaining_dirs,
                ..BrokerRegistrationChangeRecord::default()
            };
            records.push(MetadataRecord::from(change));
        }
        let election = LeaderElection { image, rules: &*cx.inputs.rules };
        let mut changes = election
            .on_directories_failed(self.broker, &self.failed_dirs)
            .map(MetadataRecord::from);
        records.extend(changes.by_ref().take(PARTITION_CHANGES_MAX));
        ControllerResult { records, response: Ok(changes.next().is_none()) }
    }
}
