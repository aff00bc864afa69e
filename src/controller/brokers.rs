//! The broker lifecycle: registration, heartbeats, fencing, controlled shutdown and unregistration.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::election::{LeaderElection, is_reserved_directory};
use super::error::{BrokerRequestError, ControllerError, InvalidRequestError};
use super::machine::{Controller, ControllerContext, ControllerRequest, ControllerResult};
use super::request::{
    BrokerHeartbeatParams, BrokerHeartbeatResult, RegisterBrokerParams, RegisterBrokerResult,
    UnregisterBrokerParams,
};
use crate::common::BrokerId;
use crate::env::Instant;
use crate::machine::Decision;
use crate::metadata::{BrokerRegistration, Image};
use crate::protocol::records::metadata::{
    BrokerRegistrationChangeRecord, FenceBrokerRecord, MetadataRecord, UnfenceBrokerRecord,
    UnregisterBrokerRecord,
};

/// The most partition changes in one decision, leaving space for the accompanying broker records.
pub(super) const PARTITION_CHANGES_MAX: usize = Decision::<Controller>::RECORDS_MAX - 10;

/// Broker sessions. They are not replicated: a new leader restarts every session timeout.
#[derive(Debug, Default)]
pub struct ControllerSoftState {
    sessions: BTreeMap<BrokerId, BrokerSession>,
    /// Brokers that are down and may still have partitions to hand over, which can take several
    /// decisions.
    pending_handover: BTreeSet<BrokerId>,
    /// The latest value of `broker.session.timeout.ms`, or `None` if sessions never expire.
    session_timeout: Option<Duration>,
}

#[derive(Debug, Clone, Copy)]
struct BrokerSession {
    broker_epoch: i64,
    deadline: Instant,
    /// The highest metadata offset that the broker has reported as applied.
    metadata_offset: i64,
    /// During controlled shutdown, the end offset of the records that moved the broker's
    /// leaderships.
    shutdown_offset: Option<i64>,
}

impl ControllerSoftState {
    pub(super) fn new(image: &Image, cx: &ControllerContext<'_>) -> Self {
        let mut soft = Self { session_timeout: cx.inputs.session_timeout, ..Self::default() };
        for broker in image.alive_brokers() {
            soft.renew_session(broker.id, broker.epoch, cx);
        }
        soft
    }

    fn renew_session(
        &mut self,
        id: BrokerId,
        broker_epoch: i64,
        cx: &ControllerContext<'_>,
    ) -> &mut BrokerSession {
        self.session_timeout = cx.inputs.session_timeout;
        let new_session = BrokerSession {
            broker_epoch,
            deadline: cx.now,
            metadata_offset: -1,
            shutdown_offset: None,
        };
        let session = self.sessions.entry(id).or_insert(new_session);
        if session.broker_epoch != broker_epoch {
            *session = new_session;
        }
        session.deadline = cx.now + self.session_timeout.unwrap_or_default();
        session
    }

    fn has_valid_session(&self, broker: &BrokerRegistration, cx: &ControllerContext<'_>) -> bool {
        let session = self.sessions.get(&broker.id);
        cx.inputs.session_timeout.is_some()
            && session.is_some_and(|session| {
                session.broker_epoch == broker.epoch && cx.now < session.deadline
            })
    }

    /// Removes expired sessions. Returns the brokers that must be fenced or still have partitions
    /// to hand over.
    pub(super) fn expire_sessions(&mut self, image: &Image, now: Instant) -> Vec<BrokerId> {
        if self.session_timeout.is_some() {
            let is_expired = |id: &BrokerId| {
                self.sessions.get(id).is_some_and(|session| session.deadline <= now)
            };
            let expired = image.alive_brokers().map(|broker| broker.id).filter(is_expired);
            self.pending_handover.extend(expired);
            self.sessions.retain(|_, session| now < session.deadline);
        }
        self.pending_handover.iter().copied().collect()
    }

    /// When the next session expires, or a time in the past while a handover is pending.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        if !self.pending_handover.is_empty() {
            return Some(Instant::default());
        }
        self.session_timeout
            .and_then(|_| self.sessions.values().map(|session| session.deadline).min())
    }
}

/// Checks that `broker_epoch` is the epoch of the broker's current registration.
pub(super) fn check_broker_epoch(
    image: &Image,
    id: BrokerId,
    broker_epoch: i64,
) -> Result<(), BrokerRequestError> {
    match image.broker(id).map(|broker| broker.epoch) {
        None => Err(BrokerRequestError::NotRegistered(id)),
        Some(expected) if expected != broker_epoch => {
            Err(BrokerRequestError::StaleEpoch { expected, actual: broker_epoch })
        }
        Some(_) => Ok(()),
    }
}

impl ControllerRequest for RegisterBrokerParams {
    type Response = Result<RegisterBrokerResult, ControllerError>;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        if let Err(error) = check_registration(image, soft, self, cx) {
            return ControllerResult::from_error(error);
        }
        let previous = image.broker(self.id);
        let same_incarnation =
            previous.filter(|existing| existing.incarnation_id == self.incarnation_id);
        let broker = BrokerRegistration {
            id: self.id,
            epoch: same_incarnation.map_or(cx.position.0, |existing| existing.epoch),
            incarnation_id: self.incarnation_id,
            endpoints: self.endpoints.clone(),
            features: self.features.clone(),
            rack: self.rack.as_deref().map(Into::into),
            is_fenced: !self.is_caught_up
                && same_incarnation.is_none_or(|existing| existing.is_fenced),
            in_controlled_shutdown: same_incarnation
                .is_some_and(|existing| existing.in_controlled_shutdown),
            log_dirs: self.log_dirs.clone(),
            cordoned_log_dirs: self.is_caught_up.then(Vec::new),
        };
        let mut records = vec![MetadataRecord::from(broker.to_record())];
        if let (None, Some(previous)) = (same_incarnation, previous) {
            let is_unclean = self.previous_broker_epoch != previous.epoch;
            let election = LeaderElection { image, rules: &*cx.inputs.rules };
            if !self.is_caught_up {
                let changes =
                    election.on_broker_down(self.id, is_unclean).take(PARTITION_CHANGES_MAX);
                records.extend(changes.map(MetadataRecord::from));
                soft.pending_handover.insert(self.id);
            } else {
                let changes = election
                    .on_broker_restarted(self.id, &self.log_dirs)
                    .take(PARTITION_CHANGES_MAX);
                records.extend(changes.map(MetadataRecord::from));
            }
        }
        soft.renew_session(self.id, broker.epoch, cx);
        ControllerResult {
            records,
            response: Ok(RegisterBrokerResult { broker_epoch: broker.epoch }),
        }
    }
}

fn check_registration(
    image: &Image,
    soft: &ControllerSoftState,
    request: &RegisterBrokerParams,
    cx: &ControllerContext<'_>,
) -> Result<(), ControllerError> {
    if let Some(previous) = image.broker(request.id)
        && previous.incarnation_id != request.incarnation_id
        && !previous.in_controlled_shutdown
        && soft.has_valid_session(previous, cx)
    {
        return Err(BrokerRequestError::DuplicateRegistration.into());
    }
    if request.log_dirs.is_empty() {
        return Err(InvalidRequestError::NoDirectories.into());
    }
    for (index, dir) in request.log_dirs.iter().enumerate() {
        if is_reserved_directory(*dir) {
            return Err(InvalidRequestError::ReservedDirectory.into());
        }
        if request.log_dirs[..index].contains(dir) {
            return Err(InvalidRequestError::DuplicateDirectory.into());
        }
    }
    for (name, level) in image.features() {
        let range = request.features.iter().find(|range| range.name == *name);
        let (min, max) = range.map_or((0, 0), |range| (range.min, range.max));
        if !(min..=max).contains(&level) {
            let feature = name.to_string();
            return Err(BrokerRequestError::UnsupportedFeature { feature, level, min, max }.into());
        }
    }
    Ok(())
}

impl ControllerRequest for BrokerHeartbeatParams {
    type Response = Result<BrokerHeartbeatResult, ControllerError>;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        if let Err(error) = check_broker_epoch(image, self.id, self.broker_epoch) {
            return ControllerResult::from_error(error);
        }
        let Some(broker) = image.broker(self.id) else {
            return ControllerResult::from_error(BrokerRequestError::NotRegistered(self.id));
        };
        let session = soft.renew_session(self.id, self.broker_epoch, cx);
        session.metadata_offset = session.metadata_offset.max(self.metadata_offset);
        // A broker is caught up once it has applied its own registration record, whose offset is
        // the broker epoch.
        let is_caught_up = self.metadata_offset >= broker.epoch;
        let election = LeaderElection { image, rules: &*cx.inputs.rules };
        let mut records = Vec::new();
        let mut result = BrokerHeartbeatResult {
            is_caught_up,
            is_fenced: broker.is_fenced,
            should_shut_down: false,
        };
        if broker.is_fenced {
            if self.wants_shutdown {
                result.should_shut_down = true;
            } else if !self.wants_fence && is_caught_up && !soft.pending_handover.contains(&self.id)
            {
                let unfence = UnfenceBrokerRecord { id: self.id.0, epoch: broker.epoch };
                records.push(unfence.into());
                let changes = election.on_broker_unfenced(self.id).take(PARTITION_CHANGES_MAX);
                records.extend(changes.map(MetadataRecord::from));
                result.is_fenced = false;
            }
        } else if self.wants_fence {
            records = fence(&election, soft, broker);
            result = BrokerHeartbeatResult {
                is_fenced: true,
                should_shut_down: self.wants_shutdown,
                ..result
            };
        } else if self.wants_shutdown
            && !broker.in_controlled_shutdown
            && election.has_leaderships(self.id)
        {
            records = begin_controlled_shutdown(&election, broker);
            session_mut(soft, self.id).shutdown_offset = Some(cx.position.0 + records.len() as i64);
        } else if self.wants_shutdown
            && !election.has_leaderships(self.id)
            && is_handover_propagated(image, soft, self.id)
        {
            records = fence(&election, soft, broker);
            result = BrokerHeartbeatResult { is_fenced: true, should_shut_down: true, ..result };
        }
        ControllerResult { records, response: Ok(result) }
    }
}

#[cfg_attr(not(test), expect(dead_code, reason = "a single node sends no heartbeats"))]
fn session_mut(soft: &mut ControllerSoftState, id: BrokerId) -> &mut BrokerSession {
    match soft.sessions.get_mut(&id) {
        Some(session) => session,
        None => crate::common::broken_invariant(
            concat!(file!(), ":", line!()),
            "a heartbeat has a session",
            &format!("broker {id}"),
        ),
    }
}

#[cfg_attr(not(test), expect(dead_code, reason = "a single node sends no heartbeats"))]
fn begin_controlled_shutdown(
    election: &LeaderElection<'_>,
    broker: &BrokerRegistration,
) -> Vec<MetadataRecord> {
    let record = BrokerRegistrationChangeRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        in_controlled_shutdown: 1,
        ..BrokerRegistrationChangeRecord::default()
    };
    let changes = election
        .on_broker_down(broker.id, false)
        .take(PARTITION_CHANGES_MAX)
        .map(MetadataRecord::from);
    std::iter::once(record.into()).chain(changes).collect()
}

/// Whether every other unfenced broker has applied the records that moved the leaderships of `id`.
#[cfg_attr(not(test), expect(dead_code, reason = "a single node sends no heartbeats"))]
fn is_handover_propagated(image: &Image, soft: &ControllerSoftState, id: BrokerId) -> bool {
    let Some(offset) = soft.sessions.get(&id).and_then(|session| session.shutdown_offset) else {
        return true; // The broker had no leaderships to hand over.
    };
    image.alive_brokers().filter(|broker| broker.id != id).all(|broker| {
        soft.sessions.get(&broker.id).is_some_and(|session| session.metadata_offset >= offset)
    })
}

/// Hands over the broker's partitions and then fences it. If the changes exceed one batch, later
/// decisions continue the handover and write the fence record.
fn fence(
    election: &LeaderElection<'_>,
    soft: &mut ControllerSoftState,
    broker: &BrokerRegistration,
) -> Vec<MetadataRecord> {
    let mut changes = election.on_broker_down(broker.id, false).map(MetadataRecord::from);
    let mut records: Vec<_> = changes.by_ref().take(PARTITION_CHANGES_MAX).collect();
    if changes.next().is_some() {
        soft.pending_handover.insert(broker.id);
    } else {
        soft.pending_handover.remove(&broker.id);
        records.push(FenceBrokerRecord { id: broker.id.0, epoch: broker.epoch }.into());
    }
    records
}

/// Fences a broker whose session has expired, or continues the handover of one that is down.
pub(super) fn fence_stale_broker(
    image: &Image,
    soft: &mut ControllerSoftState,
    id: BrokerId,
    cx: &ControllerContext<'_>,
) -> Vec<MetadataRecord> {
    let election = LeaderElection { image, rules: &*cx.inputs.rules };
    match image.broker(id) {
        // The broker has sent a heartbeat in the meantime.
        Some(broker) if !broker.is_fenced && soft.has_valid_session(broker, cx) => {
            soft.pending_handover.remove(&id);
            Vec::new()
        }
        Some(broker) if !broker.is_fenced => fence(&election, soft, broker),
        Some(_) | None => {
            let mut changes = election.on_broker_down(id, false).map(MetadataRecord::from);
            let records = changes.by_ref().take(PARTITION_CHANGES_MAX).collect();
            if changes.next().is_none() {
                soft.pending_handover.remove(&id);
            }
            records
        }
    }
}

impl ControllerRequest for UnregisterBrokerParams {
    type Response = Result<(), ControllerError>;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        let Some(broker) = image.broker(self.id) else {
            return ControllerResult::from_error(BrokerRequestError::NotRegistered(self.id));
        };
        let election = LeaderElection { image, rules: &*cx.inputs.rules };
        let mut records: Vec<_> = election
            .on_broker_down(self.id, true)
            .take(PARTITION_CHANGES_MAX)
            .map(MetadataRecord::from)
            .collect();
        let record = UnregisterBrokerRecord { broker_id: self.id.0, broker_epoch: broker.epoch };
        records.push(record.into());
        soft.sessions.remove(&self.id);
        soft.pending_handover.insert(self.id);
        ControllerResult { records, response: Ok(()) }
    }
}
