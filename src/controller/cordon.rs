//! Cordoned log directories, which accept no new replicas (KIP-1066).

use super::bootstrap::METADATA_FEATURE;
use super::brokers::{ControllerSoftState, check_broker_epoch};
use super::error::{ControllerError, InvalidConfigError};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::registration::{DIRECTORIES_MAX, check_count};
use super::request::CordonDirectoriesParams;
use ottla_metadata::{Configs, Image};
use ottla_protocol::records::metadata::BrokerRegistrationChangeRecord;

pub(super) const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";

/// Whether registrations can list cordoned directories, which requires metadata version 4.3-IV0.
pub fn supports_cordons(image: &Image) -> bool {
    image.feature_level(METADATA_FEATURE) >= 30
}

impl ControllerRequest for CordonDirectoriesParams {
    const IS_FROM_NODE: bool = true;
    type Response = Result<(), ControllerError>;

    fn plan(
        &self,
        image: &Image,
        _soft: &mut ControllerSoftState,
        _cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        let broker = match check_broker_epoch(image, self.broker, self.broker_epoch) {
            Ok(broker) => broker,
            Err(error) => return ControllerResult::from_error(error),
        };
        let count_max = DIRECTORIES_MAX.max(broker.log_dirs.len());
        if let Err(error) = check_count("log directories", self.cordoned_dirs.len(), count_max) {
            return ControllerResult::from_error(error);
        }
        let is_known = broker.cordoned_log_dirs.as_ref() == Some(&self.cordoned_dirs);
        if is_known || !supports_cordons(image) {
            return ControllerResult::without_records(Ok(()));
        }
        let change = BrokerRegistrationChangeRecord {
            broker_id: self.broker.0,
            broker_epoch: self.broker_epoch,
            cordoned_log_dirs: Some(self.cordoned_dirs.clone()),
            ..BrokerRegistrationChangeRecord::default()
        };
        ControllerResult { records: vec![change.into()], response: Ok(()) }
    }
}

/// Only a broker knows its directories, so a request sent directly to the controller may remove
/// cordons but not add any.
pub(super) fn check_direct_change(
    before: &Configs,
    after: &Configs,
) -> Result<(), InvalidConfigError> {
    fn entries(configs: &Configs) -> Vec<&str> {
        let list = configs.get(CORDONED_LOG_DIRS).filter(|list| !list.trim().is_empty());
        list.into_iter().flat_map(|list| list.split(',')).map(str::trim).collect()
    }
    let current = entries(before);
    match entries(after).iter().all(|dir| current.contains(dir)) {
        true => Ok(()),
        false => Err(InvalidConfigError::CordonByController),
    }
}
