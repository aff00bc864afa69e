//! The registration of brokers and controllers (Kafka: `ClusterControlManager`).

use std::collections::BTreeSet;

use uuid::Uuid;

use super::bootstrap::METADATA_FEATURE;
use super::brokers::{ChangeBatch, ControllerSoftState, fence_record};
use super::election::LeaderElection;
use super::error::{
    BrokerRequestError, ControllerError, InvalidRequestError, OldReleaseError, RegistrationError,
};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::min_isr;
use super::placement::is_active;
use super::request::{
    RegisterBrokerParams, RegisterBrokerResult, RegisterControllerParams,
    UnregisterControllerParams,
};
use super::update_features::enable_replication;
use ottla_base::common::{BrokerId, IntoBTree, TopicId, TopicPartition, format_uuid};
use ottla_metadata::{
    AUTOMATIC_FEATURES, BrokerRegistration, ControllerRegistration, Endpoint, FeatureRange, Image,
    PREVIOUS_RELEASE, Release,
};
use ottla_protocol::records::metadata::{MetadataRecord, UnregisterControllerRecord};

// Every node keeps all registrations in memory, and anyone who reaches a controller listener can
// send one. With these bounds they take at most about 30 MB.
const BROKERS_MAX: usize = 1_000;
const CONTROLLERS_MAX: usize = 100;
const LISTENERS_MAX: usize = 32;
const FEATURES_MAX: usize = 32;
pub(super) const DIRECTORIES_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 255;

/// The metadata versions 3.7-IV0 and 4.4-IV2, which added the two records about controllers.
const REGISTER_CONTROLLER_METADATA_VERSION: i16 = 15;
const UNREGISTER_CONTROLLER_METADATA_VERSION: i16 = 33;

/// Whether the metadata version has a record for a controller's registration.
pub fn supports_controller_registration(image: &Image) -> bool {
    image.feature_level(METADATA_FEATURE) >= REGISTER_CONTROLLER_METADATA_VERSION
}

/// How far a restart has got with its new leader epochs, which the image does not show. If this is
/// lost, the restart begins again, and some epochs rise twice.
#[derive(Debug)]
pub(super) struct RestartProgress {
    incarnation_id: Uuid,
    last_done: TopicPartition,
}

impl RestartProgress {
    fn after(changes: &ChangeBatch, image: &Image, incarnation_id: Uuid) -> Option<Self> {
        let MetadataRecord::PartitionChange(last) = changes.records.last()? else { return None };
        let topic = image.topics().by_id(TopicId(last.topic_id))?.name.clone();
        let last_done = TopicPartition { topic, partition: last.partition_id };
        changes.has_more.then_some(Self { incarnation_id, last_done })
    }
}

impl ControllerRequest for RegisterBrokerParams {
    const IS_FROM_NODE: bool = true;
    type Response = Result<RegisterBrokerResult, ControllerError>;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        if let Err(error) = self.check(image, soft, cx) {
            return ControllerResult::from_error(error);
        }
        let previous = image.broker(self.id);
        let mut broker = self.to_registration(cx.position.0);
        let mut changes = Vec::new();
        let mut has_crashed = previous.is_some_and(|it| it.epoch != self.previous_broker_epoch);
        match previous.filter(|previous| previous.incarnation_id == self.incarnation_id) {
            Some(amended) => {
                broker.epoch = amended.epoch;
                broker.is_fenced &= amended.is_fenced;
                broker.in_controlled_shutdown = amended.in_controlled_shutdown;
                broker.cordoned_log_dirs.clone_from(&amended.cordoned_log_dirs);
                has_crashed = soft.sessions.has_crashed(self.id);
            }
            None => match self.end_previous_incarnation(image, soft, cx) {
                ChangeBatch { records, has_more: false } => changes = records,
                // The image could not tell a later controller that the shutdown was unclean, so the
                // registration is written with the last of these changes, as in Kafka.
                ChangeBatch { mut records, has_more: true } => {
                    if !self.restarts_in_place(image) {
                        records
                            .extend(previous.filter(|it| !it.is_fenced).map(|it| fence_record(it)));
                        soft.is_unsettled = true;
                    }
                    let response = Err(BrokerRequestError::RegistrationInProgress.into());
                    return ControllerResult { records, response };
                }
            },
        }
        let session = soft.sessions.start(self.id, self.is_caught_up, cx);
        session.registration_offset = cx.position.0;
        session.has_crashed = has_crashed;
        let record = MetadataRecord::from(broker.to_record());
        let mut response = Ok(RegisterBrokerResult { broker_epoch: broker.epoch });
        let mut after = image.clone();
        after.apply_record(&record);
        if !changes.is_empty() {
            soft.returns.note_brokers(image, &after, cx);
            changes.insert(0, record);
            changes.extend(min_isr::pending_records(&after, cx));
            // A replicated partition that has lost its leader here may be able to elect it again.
            soft.is_unsettled |= image.has_replication();
            return ControllerResult { records: changes, response };
        }
        let mut records = soft.change_broker(image, record, cx);
        // A broker that is unfenced at once expects all its leaderships with the response.
        if self.is_caught_up && soft.is_unsettled && records.len() > 1 {
            response = Err(BrokerRequestError::RegistrationInProgress.into());
        }
        if previous.is_none() {
            records.extend(enable_replication(&after));
        }
        records.extend(min_isr::pending_records(&after, cx));
        ControllerResult { records, response }
    }

    fn is_in_progress(response: &Self::Response) -> bool {
        *response == Err(BrokerRequestError::RegistrationInProgress.into())
    }
}

impl RegisterBrokerParams {
    pub(super) fn to_registration(&self, epoch: i64) -> BrokerRegistration {
        BrokerRegistration {
            id: self.id,
            epoch,
            incarnation_id: self.incarnation_id,
            endpoints: self.endpoints.clone(),
            features: self.features.clone(),
            rack: self.rack.as_deref().map(Into::into),
            is_fenced: !self.is_caught_up,
            in_controlled_shutdown: false,
            log_dirs: self.log_dirs.clone(),
            cordoned_log_dirs: self.is_caught_up.then(Vec::new),
        }
    }

    /// Whether a single node returns as it left. Its previous registration can then keep the
    /// leaderships from batch to batch, which halves the changes, since no election would move them.
    fn restarts_in_place(&self, image: &Image) -> bool {
        let is_alone = image.brokers().count() == 1 && !image.has_replication();
        let previous = image.broker(self.id).filter(|previous| previous.is_active());
        self.is_caught_up && is_alone && previous.is_some_and(|it| it.log_dirs == self.log_dirs)
    }

    /// Returns the changes that end the leader epochs of the broker's previous process. `has_more`
    /// means that the registration cannot be written with them.
    fn end_previous_incarnation(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ChangeBatch {
        if is_active(image, self.id) {
            soft.logs.note_departure(image, self.id, cx.position.0);
            soft.schedule_wait_warning(image, cx);
        }
        let is_in_place = self.restarts_in_place(image);
        let progress = soft.restart.take().filter(|it| it.incarnation_id == self.incarnation_id);
        let last_done = progress.filter(|_| is_in_place).map(|it| it.last_done);
        let election = LeaderElection::new(image, soft, cx);
        let previous_epoch = image.broker(self.id).map(|previous| previous.epoch);
        let has_crashed = previous_epoch != Some(self.previous_broker_epoch);
        let is_unclean = |topic| has_crashed && !self.flushed_topics.contains(&topic);
        if self.is_caught_up {
            let changes = ChangeBatch::take_from(election.on_broker_restarted(
                self.id,
                &self.log_dirs,
                last_done.as_ref(),
                is_unclean,
            ));
            if is_in_place || !changes.has_more {
                soft.restart = RestartProgress::after(&changes, image, self.incarnation_id);
                return changes;
            }
        }
        let mut changes = ChangeBatch::take_from(election.on_broker_down(self.id, is_unclean));
        changes.has_more |= self.is_caught_up && !changes.records.is_empty();
        changes
    }

    fn check(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> Result<(), ControllerError> {
        let previous = image.broker(self.id);
        if !self.is_caught_up {
            check_node(self.id, &self.endpoints, &self.features)?;
            check_count("log directories", self.log_dirs.len(), DIRECTORIES_MAX)?;
            check_name("rack", self.rack.as_deref().unwrap_or_default())?;
            let count = image.brokers().count() + usize::from(previous.is_none());
            check_count("registered brokers", count, BROKERS_MAX)?;
        }
        // A process locks its log directories, so whoever has one of them now is its successor. But
        // a directory can be copied, which shows if the original is heard from at another address.
        let is_heard = soft.sessions.has_heard_from(self.id);
        let is_successor = |previous: &BrokerRegistration| {
            let shares_directory = self.log_dirs.iter().any(|dir| previous.log_dirs.contains(dir));
            let may_be_copy = is_heard && self.endpoints != previous.endpoints;
            self.is_caught_up || (shares_directory && !may_be_copy)
        };
        if let Some(previous) = previous
            && previous.incarnation_id != self.incarnation_id
            && !is_successor(previous)
            && soft.sessions.is_valid(self.id, cx)
        {
            return Err(BrokerRequestError::DuplicateRegistration.into());
        }
        self.check_directories(image)?;
        if !self.features.iter().any(|range| *range.name == *METADATA_FEATURE) {
            return Err(RegistrationError::NoMetadataVersion.into());
        }
        check_release(self.id, &self.features)?;
        Ok(check_features(image, &self.features)?)
    }

    fn check_directories(&self, image: &Image) -> Result<(), RegistrationError> {
        if self.log_dirs.is_empty() {
            return Err(RegistrationError::NoDirectories);
        }
        let dirs: BTreeSet<Uuid> = self.log_dirs.iter().copied().into_btree_set();
        // Kafka's `DirectoryId` reserves the first hundred ids for special meanings.
        if dirs.iter().any(|dir| dir.as_u128() < 100) {
            return Err(RegistrationError::ReservedDirectory);
        }
        if dirs.len() < self.log_dirs.len() {
            return Err(RegistrationError::DuplicateDirectory);
        }
        for other in image.brokers().filter(|other| other.id != self.id) {
            if let Some(dir) = other.log_dirs.iter().find(|dir| dirs.contains(dir)) {
                let directory = format_uuid(*dir);
                return Err(RegistrationError::ForeignDirectory { owner: other.id, directory });
            }
        }
        Ok(())
    }
}

fn check_release(id: BrokerId, features: &[FeatureRange]) -> Result<(), ControllerError> {
    if Release::latest_with(features) < PREVIOUS_RELEASE {
        return Err(OldReleaseError { id }.into_refusal());
    }
    Ok(())
}

/// Checks that a broker supports every feature at its finalized level, which is 0 for most names.
fn check_features(image: &Image, ranges: &[FeatureRange]) -> Result<(), BrokerRequestError> {
    let listed = ranges.iter().map(|range| &range.name).filter(|name| ***name != *METADATA_FEATURE);
    let mut names = image.features().map(|(name, _)| name).chain(listed);
    names.try_for_each(|name| check_feature(image, ranges, name))
}

fn check_feature(
    image: &Image,
    ranges: &[FeatureRange],
    name: &str,
) -> Result<(), BrokerRequestError> {
    let level = image.feature_level(name);
    let range = ranges.iter().find(|range| *range.name == *name);
    let (min, max) = range.map_or((0, 0), |range| (range.min, range.max));
    if (min..=max).contains(&level) {
        return Ok(());
    }
    Err(BrokerRequestError::UnsupportedFeature { feature: name.to_owned(), level, min, max })
}

/// Checks what the registrations of brokers and controllers have in common.
fn check_node(
    id: BrokerId,
    endpoints: &[Endpoint],
    features: &[FeatureRange],
) -> Result<(), RegistrationError> {
    if id.0 < 0 {
        return Err(RegistrationError::NegativeId(id));
    }
    check_count("listeners", endpoints.len(), LISTENERS_MAX)?;
    check_count("features", features.len(), FEATURES_MAX)?;
    for endpoint in endpoints {
        check_name("listener name", &endpoint.name)?;
        check_name("host", &endpoint.host)?;
        if !(0..=3).contains(&endpoint.security_protocol) {
            return Err(RegistrationError::UnknownSecurityProtocol(endpoint.security_protocol));
        }
    }
    features.iter().try_for_each(|feature| check_name("feature name", &feature.name))
}

pub(super) fn check_count(
    items: &'static str,
    count: usize,
    count_max: usize,
) -> Result<(), RegistrationError> {
    if count > count_max { Err(RegistrationError::TooMany { items, count_max }) } else { Ok(()) }
}

fn check_name(field: &'static str, name: &str) -> Result<(), RegistrationError> {
    match name.len() > NAME_BYTES_MAX {
        true => Err(RegistrationError::TooLong { field, bytes_max: NAME_BYTES_MAX }),
        false => Ok(()),
    }
}

impl ControllerRequest for RegisterControllerParams {
    const IS_FROM_NODE: bool = true;
    type Response = Result<(), ControllerError>;

    fn plan(
        &self,
        image: &Image,
        _soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        if !supports_controller_registration(image) {
            return ControllerResult::from_error(BrokerRequestError::MetadataVersionTooOld(
                "controller registrations",
            ));
        }
        let previous = image.controller(self.id);
        let count = image.controllers().count() + usize::from(previous.is_none());
        let checked = check_node(self.id, &self.endpoints, &self.features)
            .and_then(|()| check_count("registered controllers", count, CONTROLLERS_MAX));
        if let Err(error) = checked {
            return ControllerResult::from_error(error);
        }
        if let Err(error) = check_release(self.id, &self.features) {
            return ControllerResult::from_error(error);
        }
        // Kafka checks no feature here, but without these a controller cannot read the log.
        let check = |feature| check_feature(image, &self.features, feature);
        if let Err(error) = AUTOMATIC_FEATURES.into_iter().try_for_each(check) {
            return ControllerResult::from_error(error);
        }
        let controller = ControllerRegistration {
            id: self.id,
            incarnation_id: self.incarnation_id,
            endpoints: self.endpoints.clone(),
            features: self.features.clone(),
        };
        if previous.is_some_and(|previous| **previous == controller) {
            return ControllerResult::without_records(Ok(()));
        }
        change_controller(image, controller.to_record().into(), cx)
    }
}

impl ControllerRequest for UnregisterControllerParams {
    type Response = Result<(), ControllerError>;

    fn plan(
        &self,
        image: &Image,
        _soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        if self.id == cx.inputs.node_id {
            return ControllerResult::from_error(InvalidRequestError::ActiveController);
        }
        if image.feature_level(METADATA_FEATURE) < UNREGISTER_CONTROLLER_METADATA_VERSION {
            return ControllerResult::from_error(BrokerRequestError::MetadataVersionTooOld(
                "controller unregistration",
            ));
        }
        if image.controller(self.id).is_none() {
            return ControllerResult::from_error(BrokerRequestError::UnknownController(self.id));
        }
        let record = UnregisterControllerRecord { controller_id: self.id.0 };
        change_controller(image, record.into(), cx)
    }
}

fn change_controller(
    image: &Image,
    record: MetadataRecord,
    cx: &ControllerContext<'_>,
) -> ControllerResult<Result<(), ControllerError>> {
    let mut after = image.clone();
    after.apply_record(&record);
    let mut records = vec![record];
    records.extend(min_isr::pending_records(&after, cx));
    ControllerResult { records, response: Ok(()) }
}
