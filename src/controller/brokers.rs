//! The life of a broker: registered, fenced until it has caught up, serving, on its way out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::election::{LeaderElection, is_reserved_directory};
use super::error::{BrokerRequestError, ControllerError, InvalidRequestError};
use super::machine::{Controller, ControllerContext, ControllerResult};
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

/// Partition changes per decision, with room for what goes with them.
pub(super) const PARTITION_CHANGES_MAX: usize = Decision::<Controller>::RECORDS_MAX - 10;

/// When each broker was last heard of. A new leader counts from its election on.
#[derive(Debug, Default)]
pub struct ControllerSoftState {
    sessions: BTreeMap<BrokerId, BrokerSession>,
    /// Brokers that do not serve, with partitions that still name them: more than one decision
    /// could change.
    pending_handover: BTreeSet<BrokerId>,
    /// `broker.session.timeout.ms` as last seen; `None`: sessions do not end.
    session_timeout: Option<Duration>,
}

#[derive(Debug, Clone, Copy)]
struct BrokerSession {
    broker_epoch: i64,
    deadline: Instant,
    /// The last metadata offset that the broker has applied, as it told.
    metadata_offset: i64,
    /// Set in controlled shutdown: where the metadata stood when it began.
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
        let fresh = BrokerSession {
            broker_epoch,
            deadline: cx.now,
            metadata_offset: -1,
            shutdown_offset: None,
        };
        let session = self.sessions.entry(id).or_insert(fresh);
        if session.broker_epoch != broker_epoch {
            *session = fresh;
        }
        session.deadline = cx.now + self.session_timeout.unwrap_or_default();
        session
    }

    fn has_valid_session(&self, broker: &BrokerRegistration, cx: &ControllerContext<'_>) -> bool {
        let session = self.sessions.get(&broker.id);
        cx.inputs.session_timeout.is_some()
            && session.is_some_and(|it| it.broker_epoch == broker.epoch && cx.now < it.deadline)
    }

    /// Brokers to be fenced for their silence, or fenced ones with work left.
    pub(super) fn expire_sessions(&mut self, image: &Image, now: Instant) -> Vec<BrokerId> {
        if self.session_timeout.is_some() {
            let is_over =
                |id: &BrokerId| self.sessions.get(id).is_some_and(|it| it.deadline <= now);
            let silent = image.alive_brokers().map(|broker| broker.id).filter(is_over);
            self.pending_handover.extend(silent);
            self.sessions.retain(|_, session| now < session.deadline);
        }
        self.pending_handover.iter().copied().collect()
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        if !self.pending_handover.is_empty() {
            return Some(Instant::default());
        }
        self.session_timeout
            .and_then(|_| self.sessions.values().map(|session| session.deadline).min())
    }
}

/// Whether `broker_epoch` is that of the broker's present registration.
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

pub(super) fn register(
    image: &Image,
    soft: &mut ControllerSoftState,
    ask: &RegisterBrokerParams,
    cx: &ControllerContext<'_>,
) -> ControllerResult<Result<RegisterBrokerResult, ControllerError>> {
    if let Err(why) = check_registration(image, soft, ask, cx) {
        return ControllerResult::without_records(Err(why));
    }
    let former = image.broker(ask.id);
    let same = former.filter(|it| it.incarnation_id == ask.incarnation_id);
    let broker = BrokerRegistration {
        id: ask.id,
        epoch: same.map_or(cx.position.0, |it| it.epoch),
        incarnation_id: ask.incarnation_id,
        endpoints: ask.endpoints.clone(),
        features: ask.features.clone(),
        rack: ask.rack.as_deref().map(Into::into),
        is_fenced: !ask.is_caught_up && same.is_none_or(|it| it.is_fenced),
        in_controlled_shutdown: same.is_some_and(|it| it.in_controlled_shutdown),
        log_dirs: ask.log_dirs.clone(),
        cordoned_log_dirs: ask.is_caught_up.then(Vec::new),
    };
    let mut records = vec![MetadataRecord::from(broker.to_record())];
    if let (None, Some(former)) = (same, former) {
        let is_unclean = ask.previous_broker_epoch != former.epoch;
        let election = LeaderElection { image, rules: &*cx.inputs.rules };
        if !ask.is_caught_up {
            let changes = election.on_broker_down(ask.id, is_unclean).take(PARTITION_CHANGES_MAX);
            records.extend(changes.map(MetadataRecord::from));
            soft.pending_handover.insert(ask.id);
        } else {
            let changes =
                election.on_broker_restarted(ask.id, &ask.log_dirs).take(PARTITION_CHANGES_MAX);
            records.extend(changes.map(MetadataRecord::from));
        }
    }
    soft.renew_session(ask.id, broker.epoch, cx);
    ControllerResult { records, response: Ok(RegisterBrokerResult { broker_epoch: broker.epoch }) }
}

fn check_registration(
    image: &Image,
    soft: &ControllerSoftState,
    ask: &RegisterBrokerParams,
    cx: &ControllerContext<'_>,
) -> Result<(), ControllerError> {
    if let Some(former) = image.broker(ask.id)
        && former.incarnation_id != ask.incarnation_id
        && !former.in_controlled_shutdown
        && soft.has_valid_session(former, cx)
    {
        return Err(BrokerRequestError::DuplicateRegistration.into());
    }
    if ask.log_dirs.is_empty() {
        return Err(InvalidRequestError::NoDirectories.into());
    }
    for (at, dir) in ask.log_dirs.iter().enumerate() {
        if is_reserved_directory(*dir) {
            return Err(InvalidRequestError::ReservedDirectory.into());
        }
        if ask.log_dirs[..at].contains(dir) {
            return Err(InvalidRequestError::DuplicateDirectory.into());
        }
    }
    for (name, level) in image.features() {
        let range = ask.features.iter().find(|range| range.name == *name);
        let (min, max) = range.map_or((0, 0), |range| (range.min, range.max));
        if !(min..=max).contains(&level) {
            let feature = name.to_string();
            return Err(BrokerRequestError::UnsupportedFeature { feature, level, min, max }.into());
        }
    }
    Ok(())
}

pub(super) fn heartbeat(
    image: &Image,
    soft: &mut ControllerSoftState,
    ask: &BrokerHeartbeatParams,
    cx: &ControllerContext<'_>,
) -> ControllerResult<Result<BrokerHeartbeatResult, ControllerError>> {
    if let Err(why) = check_broker_epoch(image, ask.id, ask.broker_epoch) {
        return ControllerResult::without_records(Err(why.into()));
    }
    let Some(broker) = image.broker(ask.id) else {
        return ControllerResult::without_records(Err(
            BrokerRequestError::NotRegistered(ask.id).into()
        ));
    };
    let session = soft.renew_session(ask.id, ask.broker_epoch, cx);
    session.metadata_offset = session.metadata_offset.max(ask.metadata_offset);
    // Its registration stands at its epoch: who has applied that knows what it was part of.
    let is_caught_up = ask.metadata_offset >= broker.epoch;
    let election = LeaderElection { image, rules: &*cx.inputs.rules };
    let mut records = Vec::new();
    let mut state = BrokerHeartbeatResult {
        is_caught_up,
        is_fenced: broker.is_fenced,
        should_shut_down: false,
    };
    if broker.is_fenced {
        if ask.wants_shutdown {
            state.should_shut_down = true;
        } else if !ask.wants_fence && is_caught_up && !soft.pending_handover.contains(&ask.id) {
            let unfence = UnfenceBrokerRecord { id: ask.id.0, epoch: broker.epoch };
            records.push(unfence.into());
            records.extend(
                election
                    .on_broker_unfenced(ask.id)
                    .take(PARTITION_CHANGES_MAX)
                    .map(MetadataRecord::from),
            );
            state.is_fenced = false;
        }
    } else if ask.wants_fence {
        records = fence(&election, soft, broker);
        state = BrokerHeartbeatResult {
            is_fenced: true,
            should_shut_down: ask.wants_shutdown,
            ..state
        };
    } else if ask.wants_shutdown
        && !broker.in_controlled_shutdown
        && election.has_leaderships(ask.id)
    {
        records = begin_controlled_shutdown(&election, broker);
        session_mut(soft, ask.id).shutdown_offset = Some(cx.position.0 + records.len() as i64);
    } else if ask.wants_shutdown
        && !election.has_leaderships(ask.id)
        && is_handover_propagated(image, soft, ask.id)
    {
        records = fence(&election, soft, broker);
        state = BrokerHeartbeatResult { is_fenced: true, should_shut_down: true, ..state };
    }
    ControllerResult { records, response: Ok(state) }
}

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

fn begin_controlled_shutdown(
    election: &LeaderElection<'_>,
    broker: &BrokerRegistration,
) -> Vec<MetadataRecord> {
    let begin = BrokerRegistrationChangeRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        in_controlled_shutdown: 1,
        ..BrokerRegistrationChangeRecord::default()
    };
    let changes = election
        .on_broker_down(broker.id, false)
        .take(PARTITION_CHANGES_MAX)
        .map(MetadataRecord::from);
    std::iter::once(begin.into()).chain(changes).collect()
}

/// Whether every broker that serves has applied the end of this one's leaderships.
fn is_handover_propagated(image: &Image, soft: &ControllerSoftState, id: BrokerId) -> bool {
    let Some(offset) = soft.sessions.get(&id).and_then(|session| session.shutdown_offset) else {
        return true; // it never led
    };
    image.alive_brokers().filter(|broker| broker.id != id).all(|broker| {
        soft.sessions.get(&broker.id).is_some_and(|session| session.metadata_offset >= offset)
    })
}

/// Fences a broker that serves, after the last of its partitions was handed over: with more
/// partitions than one batch holds the next decisions go on.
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

pub(super) fn fence_stale_broker(
    image: &Image,
    soft: &mut ControllerSoftState,
    id: BrokerId,
    cx: &ControllerContext<'_>,
) -> ControllerResult<()> {
    let election = LeaderElection { image, rules: &*cx.inputs.rules };
    let records = match image.broker(id) {
        // It was heard of since.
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
    };
    ControllerResult { records, response: () }
}

pub(super) fn unregister(
    image: &Image,
    soft: &mut ControllerSoftState,
    ask: &UnregisterBrokerParams,
    cx: &ControllerContext<'_>,
) -> ControllerResult<Result<(), ControllerError>> {
    let Some(broker) = image.broker(ask.id) else {
        return ControllerResult::without_records(Err(
            BrokerRequestError::NotRegistered(ask.id).into()
        ));
    };
    let election = LeaderElection { image, rules: &*cx.inputs.rules };
    let mut records: Vec<_> = election
        .on_broker_down(ask.id, true)
        .take(PARTITION_CHANGES_MAX)
        .map(MetadataRecord::from)
        .collect();
    let gone = UnregisterBrokerRecord { broker_id: ask.id.0, broker_epoch: broker.epoch };
    records.push(gone.into());
    soft.sessions.remove(&ask.id);
    soft.pending_handover.insert(ask.id);
    ControllerResult { records, response: Ok(()) }
}
