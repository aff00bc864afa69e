//! The life of a registered broker: heartbeats, fencing, controlled shutdown and unregistration.
//!
//! Each event writes the broker's own record first. What follows from it for the partitions is a
//! function of the image ([`LeaderElection::pending_changes`]), so the changes that exceed the
//! batch are left to a timer, and a new active controller finds them by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::election::LeaderElection;
use super::error::{BrokerRequestError, ControllerError};
use super::health::HealthReports;
use super::leader_returns::LeaderReturns;
use super::log_reports::LogReports;
use super::machine::{Controller, ControllerContext, ControllerRequest, ControllerResult};
use super::min_isr;
use super::placement::is_active;
use super::registration::RestartProgress;
use super::request::{
    BrokerHeartbeatParams, BrokerHeartbeatResult, FenceBrokerParams, UnregisterBrokerParams,
};
use super::security::TokenSoftState;
use super::sessions::BrokerSessions;
use ottla_base::common::{BrokerId, Offset};
use ottla_base::env::Instant;
use ottla_base::machine::Decision;
use ottla_metadata::{BrokerRegistration, Image};
use ottla_protocol::records::metadata::{
    BrokerRegistrationChangeRecord, FenceBrokerRecord, MetadataRecord, PartitionChangeRecord,
    UnfenceBrokerRecord, UnregisterBrokerRecord,
};

/// The most partition changes in one decision, leaving space for the accompanying broker records.
const PARTITION_CHANGES_MAX: usize = Decision::<Controller>::RECORDS_MAX - 10;
/// How long brokers that stop wait for one that is draining, which takes up to a second.
const DRAIN_WAIT_MAX: Duration = Duration::from_secs(2);

/// What the active controller knows beyond the metadata log.
#[derive(Debug, Default)]
pub struct ControllerSoftState {
    pub(super) sessions: BrokerSessions,
    /// Whether the image may have pending partition changes.
    pub(super) is_unsettled: bool,
    /// How many brokers this controller has fenced for missing heartbeats.
    pub(super) expired_session_count: u64,
    /// When to look for partitions that their preferred replica could lead, if there may be any.
    pub(super) next_rebalance: Option<Instant>,
    pub(super) returns: LeaderReturns,
    pub(super) logs: LogReports,
    pub(super) health: HealthReports,
    /// Those that the balancer has given up.
    pub(super) dead_brokers: BTreeSet<BrokerId>,
    pub(super) next_wait_warning: Option<Instant>,
    /// By broker epoch, when the brokers that are still active first asked to shut down.
    shutdown_requests: BTreeMap<i64, Instant>,
    /// The brokers whose last heartbeat had `is_draining`.
    pub(super) draining_since: BTreeMap<BrokerId, Instant>,
    pub(super) tokens: TokenSoftState,
    pub(super) restart: Option<RestartProgress>,
}

/// As many partition changes as fit in one decision.
pub(super) struct ChangeBatch {
    pub records: Vec<MetadataRecord>,
    pub has_more: bool,
}

impl ChangeBatch {
    pub fn take_from(changes: impl Iterator<Item = PartitionChangeRecord>) -> Self {
        Self::take_at_most(PARTITION_CHANGES_MAX, changes)
    }

    fn take_at_most(
        count: usize,
        mut changes: impl Iterator<Item = PartitionChangeRecord>,
    ) -> Self {
        let records = changes.by_ref().take(count).map(Into::into).collect();
        Self { records, has_more: changes.next().is_some() }
    }
}

impl ControllerSoftState {
    pub(super) fn new(image: &Image, cx: &ControllerContext<'_>) -> Self {
        let sessions = BrokerSessions::new(image, cx);
        let tokens = TokenSoftState::new(image, cx);
        let returns = LeaderReturns::new(image, cx);
        let mut soft = Self { sessions, tokens, returns, is_unsettled: true, ..Self::default() };
        if image.has_replication() {
            soft.schedule_rebalance(cx);
        }
        soft
    }

    pub(super) fn schedule_rebalance(&mut self, cx: &ControllerContext<'_>) {
        let due = cx.inputs.rebalance_interval.map(|interval| cx.now + interval);
        self.next_rebalance = self.next_rebalance.or(due);
    }

    pub(super) fn rebalance_leaders(
        &mut self,
        image: &Image,
        cx: &ControllerContext<'_>,
    ) -> Vec<MetadataRecord> {
        let changes =
            ChangeBatch::take_from(LeaderElection::new(image, self, cx).preferred_elections());
        self.next_rebalance = changes.has_more.then_some(cx.now);
        // The end of a trouble changes no metadata.
        if self.health.has_trouble() {
            self.schedule_rebalance(cx);
        }
        changes.records
    }

    /// Returns `record`, which changes a broker, and the first partition changes that it causes.
    pub(super) fn change_broker(
        &mut self,
        image: &Image,
        record: impl Into<MetadataRecord>,
        cx: &ControllerContext<'_>,
    ) -> Vec<MetadataRecord> {
        self.change_brokers(image, vec![record.into()], cx)
    }

    /// Like [`Self::change_broker`]. Brokers that leave in one change stay eligible together.
    fn change_brokers(
        &mut self,
        image: &Image,
        mut records: Vec<MetadataRecord>,
        cx: &ControllerContext<'_>,
    ) -> Vec<MetadataRecord> {
        let mut after = image.clone();
        records.iter().for_each(|record| after.apply_record(record));
        for broker in image.brokers().filter(|it| it.is_active() && !is_active(&after, it.id)) {
            self.logs.note_departure(image, broker.id, cx.position.0);
        }
        self.returns.note_brokers(image, &after, cx);
        self.schedule_wait_warning(image, cx);
        let election = LeaderElection::new(&after, self, cx);
        let count = PARTITION_CHANGES_MAX + 1 - records.len();
        let ids = image.brokers().chain(after.brokers()).map(|broker| broker.id);
        let changed: Vec<_> = ids.filter(|id| image.broker(*id) != after.broker(*id)).collect();
        // A repeated registration changes no broker, and continues the work that is left.
        let is_affected = |id: &BrokerId| changed.is_empty() || changed.contains(id);
        let changes = ChangeBatch::take_at_most(count, election.pending_changes(is_affected));
        self.is_unsettled |= changes.has_more;
        records.extend(changes.records);
        records
    }

    /// Returns the next pending partition changes. A partition can need several in turn, so the
    /// image is settled only when there are none.
    pub(super) fn settle(
        &mut self,
        image: &Image,
        cx: &ControllerContext<'_>,
    ) -> Vec<MetadataRecord> {
        self.is_unsettled = false;
        let mut records = self.settle_brokers(image, |_| true, cx);
        records.extend(min_isr::pending_records(image, cx));
        records
    }

    /// Like [`Self::settle`], for the partitions of some brokers.
    fn settle_brokers(
        &mut self,
        image: &Image,
        is_affected: impl Fn(&BrokerId) -> bool,
        cx: &ControllerContext<'_>,
    ) -> Vec<MetadataRecord> {
        self.schedule_wait_warning(image, cx);
        let election = LeaderElection::new(image, self, cx);
        let changes = ChangeBatch::take_from(election.pending_changes(is_affected));
        self.is_unsettled |= !changes.records.is_empty();
        changes.records
    }

    /// Fences a broker whose session has expired, and with it all others that have none any more.
    pub(super) fn fence_stale_broker(
        &mut self,
        image: &Image,
        id: BrokerId,
        cx: &ControllerContext<'_>,
    ) -> Vec<MetadataRecord> {
        if image.broker(id).is_none_or(|broker| broker.is_fenced) {
            return Vec::new();
        }
        let timeout = cx.inputs.session_timeout;
        let mut records = Vec::new();
        for broker in image.alive_brokers() {
            if broker.id == id || self.sessions.get_mut(broker.id).is_none() {
                self.expired_session_count += 1;
                let id = broker.id.0;
                tracing::warn!(broker = id, ?timeout, "fencing a broker that sends no heartbeats");
                records.push(fence_record(broker));
            }
        }
        self.change_brokers(image, records, cx)
    }

    fn note_draining(&mut self, heartbeat: &BrokerHeartbeatParams, now: Instant) {
        if heartbeat.is_draining {
            self.draining_since.entry(heartbeat.id).or_insert(now);
        } else {
            self.draining_since.remove(&heartbeat.id);
        }
    }

    /// Returns the brokers that shut down together with `broker`, including itself, or `None` while
    /// more may follow. Handing over from one to the next would leave only the last one eligible.
    fn gather_leaving_brokers<'a>(
        &mut self,
        image: &'a Image,
        broker: &BrokerRegistration,
        cx: &ControllerContext<'_>,
    ) -> Option<Vec<&'a BrokerRegistration>> {
        let requests = &mut self.shutdown_requests;
        requests.entry(broker.epoch).or_insert(cx.now);
        let active = image.brokers().filter(|it| it.is_active()).map(|it| &**it);
        let (leaving, staying): (Vec<_>, Vec<_>) =
            active.partition(|it| requests.contains_key(&it.epoch));
        let first_request = leaving.iter().map(|it| requests[&it.epoch]).min()?;
        let is_awaited =
            |id| self.draining_since.get(&id).is_some_and(|since| cx.now < *since + DRAIN_WAIT_MAX);
        let is_open = cx.now < first_request + cx.inputs.shutdown_window
            || staying.iter().any(|it| is_awaited(it.id));
        if is_open && image.has_replication() && !staying.is_empty() {
            return None;
        }
        requests.clear();
        Some(leaving)
    }

    pub(super) fn fence_stalled_broker(
        &mut self,
        image: &Image,
        broker: &BrokerRegistration,
        cx: &ControllerContext<'_>,
    ) -> Vec<MetadataRecord> {
        tracing::warn!(broker = broker.id.0, "fencing a broker whose metadata has stalled");
        if let Some(session) = self.sessions.get_mut(broker.id) {
            session.fence_offset = cx.position.0;
        }
        self.change_broker(image, fence_record(broker), cx)
    }
}

pub(super) fn fence_record(broker: &BrokerRegistration) -> MetadataRecord {
    FenceBrokerRecord { id: broker.id.0, epoch: broker.epoch }.into()
}

fn shutdown_record(broker: &BrokerRegistration) -> MetadataRecord {
    MetadataRecord::from(BrokerRegistrationChangeRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        in_controlled_shutdown: 1,
        ..BrokerRegistrationChangeRecord::default()
    })
}

/// Returns the broker's current registration if `broker_epoch` is its epoch.
pub(super) fn check_broker_epoch(
    image: &Image,
    id: BrokerId,
    broker_epoch: i64,
) -> Result<&BrokerRegistration, BrokerRequestError> {
    match image.broker(id) {
        None => Err(BrokerRequestError::NotRegistered(id)),
        Some(broker) if broker.epoch != broker_epoch => {
            Err(BrokerRequestError::StaleEpoch { expected: broker.epoch, actual: broker_epoch })
        }
        Some(broker) => Ok(broker),
    }
}

impl ControllerRequest for BrokerHeartbeatParams {
    const IS_FROM_NODE: bool = true;
    type Response = Result<BrokerHeartbeatResult, ControllerError>;

    /// Only a first heartbeat, or one that changes the broker's state, looks at the partitions.
    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        let broker = match check_broker_epoch(image, self.id, self.broker_epoch) {
            Ok(broker) => broker,
            Err(error) => return ControllerResult::from_error(error),
        };
        let was_heard = soft.sessions.has_heard_from(self.id);
        soft.logs.note_heartbeat(broker, self);
        soft.sessions.renew(self.id, self.metadata_offset, cx);
        soft.note_draining(self, cx.now);
        // A broker is caught up once it has applied its own registration record, whose offset is
        // the broker epoch. After a stall it must also have applied its fencing.
        let session = soft.sessions.get_mut(self.id);
        let awaited = session.map_or(-1, |it| it.registration_offset.max(it.fence_offset));
        let is_caught_up = self.metadata_offset >= broker.epoch.max(awaited);
        let is_leaving = self.wants_shutdown || broker.in_controlled_shutdown;
        let is_fenced = if broker.is_fenced {
            is_leaving || self.wants_fence || !is_caught_up
        } else if broker.in_controlled_shutdown {
            self.wants_fence || is_handover_complete(image, soft, self.id, cx)
        } else if self.wants_shutdown && !self.wants_fence {
            let response = Ok(BrokerHeartbeatResult { is_caught_up, ..Default::default() });
            let Some(leaving) = soft.gather_leaving_brokers(image, broker, cx) else {
                return ControllerResult::without_records(response);
            };
            if leaving.len() > 1 || LeaderElection::new(image, soft, cx).has_leaderships(self.id) {
                let records = begin_controlled_shutdown(image, soft, &leaving, cx);
                return ControllerResult { records, response };
            }
            true
        } else {
            self.wants_fence || soft.sessions.is_stalled(self.id, cx.now)
        };
        let records = match (broker.is_fenced, is_fenced) {
            (false, true) if is_leaving => {
                // The first record tells a stop from a failure, also if there was nothing to hand over.
                let stop = (!broker.in_controlled_shutdown).then(|| shutdown_record(broker));
                let records = stop.into_iter().chain([fence_record(broker)]).collect();
                soft.change_brokers(image, records, cx)
            }
            (false, true) => soft.fence_stalled_broker(image, broker, cx),
            (true, false) => {
                tracing::info!(broker = self.id.0, epoch = broker.epoch, "unfencing a broker");
                let record = UnfenceBrokerRecord { id: self.id.0, epoch: broker.epoch };
                soft.change_broker(image, record, cx)
            }
            // An election may have waited to learn that this broker runs.
            (false, false)
                if !was_heard && self.metadata_offset >= 0 && image.has_replication() =>
            {
                soft.settle_brokers(image, |id| *id == self.id, cx)
            }
            _ => Vec::new(),
        };
        let should_shut_down = is_fenced && is_leaving;
        if should_shut_down {
            // The next process with this id need not wait for the session to expire.
            soft.sessions.remove(self.id);
        }
        let result = BrokerHeartbeatResult { is_caught_up, is_fenced, should_shut_down };
        ControllerResult { records, response: Ok(result) }
    }
}

fn begin_controlled_shutdown(
    image: &Image,
    soft: &mut ControllerSoftState,
    brokers: &[&BrokerRegistration],
    cx: &ControllerContext<'_>,
) -> Vec<MetadataRecord> {
    let records = brokers.iter().map(|broker| {
        tracing::info!(broker = broker.id.0, "moving the leaderships of a broker that shuts down");
        shutdown_record(broker)
    });
    let records = soft.change_brokers(image, records.collect(), cx);
    for broker in brokers {
        if let Some(session) = soft.sessions.get_mut(broker.id).filter(|_| !soft.is_unsettled) {
            session.shutdown_offset = Some(cx.position.0 + records.len() as Offset - 1);
        }
    }
    records
}

/// Whether the leaderships of a broker in controlled shutdown have moved, and every active broker
/// knows where to.
fn is_handover_complete(
    image: &Image,
    soft: &mut ControllerSoftState,
    id: BrokerId,
    cx: &ControllerContext<'_>,
) -> bool {
    let is_leading = LeaderElection::new(image, soft, cx).has_leaderships(id);
    let Some(session) = soft.sessions.get_mut(id).filter(|_| !soft.is_unsettled) else {
        return false;
    };
    if is_leading {
        return false;
    }
    // If the handover took several batches, or began under another controller, it has ended by now.
    let offset = *session.shutdown_offset.get_or_insert(cx.position.0 - 1);
    soft.sessions.have_all_applied(image, offset)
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
            return ControllerResult::from_error(BrokerRequestError::UnknownBroker(self.id));
        };
        soft.sessions.remove(self.id);
        // Its file no longer counts for `min.insync.replicas`.
        soft.is_unsettled = true;
        let record = UnregisterBrokerRecord { broker_id: self.id.0, broker_epoch: broker.epoch };
        ControllerResult { records: soft.change_broker(image, record, cx), response: Ok(()) }
    }
}

impl ControllerRequest for FenceBrokerParams {
    const IS_FROM_NODE: bool = true;
    type Response = Result<(), ControllerError>;

    /// If the broker is alive after all, its next heartbeat unfences it.
    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        let broker = match check_broker_epoch(image, self.id, self.broker_epoch) {
            Ok(broker) if broker.is_fenced => return ControllerResult::without_records(Ok(())),
            Ok(broker) => broker,
            Err(error) => return ControllerResult::from_error(error),
        };
        tracing::warn!(broker = self.id.0, "fencing a broker whose port refuses connections");
        soft.sessions.remove(self.id);
        let records = soft.change_broker(image, fence_record(broker), cx);
        ControllerResult { records, response: Ok(()) }
    }
}
