//! Handles log directories that fail while their broker is running (KIP-858).

use uuid::Uuid;

use super::brokers::{ControllerSoftState, check_broker_epoch};
use super::error::ControllerError;
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::request::FailDirectoriesParams;
use ottla_metadata::Image;
use ottla_protocol::records::metadata::BrokerRegistrationChangeRecord;

impl ControllerRequest for FailDirectoriesParams {
    const IS_FROM_NODE: bool = true;
    type Response = Result<bool, ControllerError>;

    /// Removes the directories from the broker's registration and takes leadership away from the
    /// replicas in them, until the broker restarts with those directories. If no directory is left,
    /// nothing is written, because the broker shuts itself down.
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
        let remaining_dirs: Vec<Uuid> =
            registered_dirs.iter().filter(|dir| !self.failed_dirs.contains(dir)).copied().collect();
        let records = if (1..registered_dirs.len()).contains(&remaining_dirs.len()) {
            let change = BrokerRegistrationChangeRecord {
                broker_id: self.broker.0,
                broker_epoch: self.broker_epoch,
                log_dirs: remaining_dirs,
                ..BrokerRegistrationChangeRecord::default()
            };
            soft.change_broker(image, change, cx)
        } else if soft.is_unsettled {
            soft.settle(image, cx)
        } else {
            Vec::new()
        };
        ControllerResult { records, response: Ok(!soft.is_unsettled) }
    }

    fn is_in_progress(response: &Self::Response) -> bool {
        *response == Ok(false)
    }
}
