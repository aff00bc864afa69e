//! The life of a registered broker: heartbeats, fencing, controlled shutdown and unregistration.
//!
//! Each event writes the broker's own record first. What follows from it for the partitions is a
//! function of the image ([`LeaderElection::pending_changes`]), so the changes that exceed the
//! batch are left to a timer, and a new active controller finds them by itself.

use super::election::LeaderElection;
use super::error::{BrokerRequestError, ControllerError};
use super::machine::{Controller, ControllerContext, ControllerRequest, ControllerResult};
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
    pub(super) tokens: TokenSoftState,
}

/// As many partition changes as fit in one decision.
pub(super) struct ChangeBatch {
    pub records: Vec<MetadataRecord>,
    pub has_more: bool,
}

impl ChangeBatch {
    pub fn take_from(mut changes: impl Iterator<Item = PartitionChangeRecord>) -> Self {
        let records = changes.by_ref().take(PARTITION_CHANGES_MAX).map(Into::into).collect();
        Self { records, has_more: changes.next().is_some() }
    }
}

impl ControllerSoftState {
    pub(super) fn new(image: &Image, cx: &ControllerContext<'_>) -> Self {
        let sessions = BrokerSessions::new(image, cx);
        let tokens = TokenSoftState::new(image, cx);
        let mut soft = Self { sessions, tokens, is_unsettled: true, ..Self::default() };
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
        let changes = ChangeBatch::take_from(LeaderElection::new(image, cx).preferred_elections());
        self.next_rebalance = changes.has_more.then_some(cx.now);
        changes.records
    }

    /// Returns `record`, which changes a broker, and the first partition changes that it causes.
    pub(super) fn change_broker(
        &mut self,
        image: &Image,
        record: impl Into<MetadataRecord>,
        cx: &ControllerContext<'_>,
    ) -> Vec<MetadataRecord> {
        let record = record.into();
        let mut after = image.clone();
        after.apply_record(&record);
        let changes = ChangeBatch::take_from(LeaderElection::new(&after, cx).pending_changes());
        self.is_unsettled |= changes.has_more;
        std::iter::once(record).chain(changes.records).collect()
    }

    /// Returns the next pending partition changes. A partition can need several in turn, so the
    /// image is settled only when there are none.
    pub(super) fn settle(
        &mut self,
        image: &Image,
        cx: &ControllerContext<'_>,
    ) -> Vec<MetadataRecord> {
        let changes = ChangeBatch::take_from(LeaderElection::new(image, cx).pending_changes());
        self.is_unsettled = !changes.records.is_empty();
        changes.records
    }

    /// Fences a broker whose session has expired.
    pub(super) fn fence_stale_broker(
        &mut self,
        image: &Image,
        id: BrokerId,
        cx: &ControllerContext<'_>,
    ) -> Vec<MetadataRecord> {
        let Some(broker) = image.broker(id).filter(|broker| !broker.is_fenced) else {
            return Vec::new();
        };
        self.expired_session_count += 1;
        let timeout = cx.inputs.session_timeout;
        tracing::warn!(broker = id.0, ?timeout, "fencing a broker that sends no heartbeats");
        self.change_broker(image, fence_record(broker), cx)
    }
}

pub(super) fn fence_record(broker: &BrokerRegistration) -> MetadataRecord {
    FenceBrokerRecord { id: broker.id.0, epoch: broker.epoch }.into()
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

    /// Only a heartbeat that changes the broker's state looks at the partitions.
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
        soft.sessions.renew(self.id, self.metadata_offset, cx);
        // A broker is caught up once it has applied its own registration record, whose offset is
        // the broker epoch.
        let amended_at = soft.sessions.get_mut(self.id).map_or(-1, |it| it.registration_offset);
        let is_caught_up = self.metadata_offset >= broker.epoch.max(amended_at);
        let is_leaving = self.wants_shutdown || broker.in_controlled_shutdown;
        let is_fenced = if broker.is_fenced {
            is_leaving || self.wants_fence || !is_caught_up
        } else if broker.in_controlled_shutdown {
            self.wants_fence || is_handover_complete(image, soft, self.id, cx)
        } else if self.wants_shutdown && !self.wants_fence {
            if LeaderElection::new(image, cx).has_leaderships(self.id) {
                let records = begin_controlled_shutdown(image, soft, broker, cx);
                let result = BrokerHeartbeatResult { is_caught_up, ..Default::default() };
                return ControllerResult { records, response: Ok(result) };
            }
            true
        } else {
            self.wants_fence
        };
        let records = match (broker.is_fenced, is_fenced) {
            (false, true) => soft.change_broker(image, fence_record(broker), cx),
            (true, false) => {
                tracing::info!(broker = self.id.0, epoch = broker.epoch, "unfencing a broker");
                let record = UnfenceBrokerRecord { id: self.id.0, epoch: broker.epoch };
                soft.change_broker(image, record, cx)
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
    broker: &BrokerRegistration,
    cx: &ControllerContext<'_>,
) -> Vec<MetadataRecord> {
    tracing::info!(broker = broker.id.0, "moving the leaderships of a broker that shuts down");
    let record = BrokerRegistrationChangeRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        in_controlled_shutdown: 1,
        ..BrokerRegistrationChangeRecord::default()
    };
    let records = soft.change_broker(image, record, cx);
    if let Some(session) = soft.sessions.get_mut(broker.id).filter(|_| !soft.is_unsettled) {
        session.shutdown_offset = Some(cx.position.0 + records.len() as Offset - 1);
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
    let Some(session) = soft.sessions.get_mut(id).filter(|_| !soft.is_unsettled) else {
        return false;
    };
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
