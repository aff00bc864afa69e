//! [`ShareManager`], and the part of it that keeps the share sessions.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prometheus::IntCounter;
use tokio::sync::Notify;

use super::context::{ShareContext, ShareHost};
use super::error::{ShareError, ShareSessionError};
use super::parking::Parking;
use super::partition::{PartitionLease, RoundPurpose};
use super::states::LockParams;
use super::table::SharePartitionTable;
use crate::error::{ReplicaClientError, ReplicaError, RetriableReplicaError};
use crate::gauges::DelayedRequests;
use crate::partition::IsolationLevel;
use crate::topics::{Topic, TopicTable};
use ottla_base::common::{LocalArc, TopicId};
use ottla_base::env::Env;
use ottla_base::env::{lock_isolated, try_lock};
use ottla_base::telemetry::{Metrics, MetricsPage, ScrapedMetric, TopicCounter};
use ottla_config::ShareSettings;
use ottla_protocol::records::share_state::SharePartitionKey;

/// The epoch of a request that closes its session.
pub const FINAL_EPOCH: i32 = -1;
/// A session may grow to this many partitions however short memory is.
const FREE_PARTITIONS: usize = 32;
/// How many partitions that do not exist a session may have.
const UNKNOWN_PARTITIONS_MAX: usize = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicIdPartition {
    pub topic_id: TopicId,
    pub index: i32,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareSessionKey {
    pub group_id: Arc<str>,
    pub member_id: Arc<str>,
}

/// The connection that has opened a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareConnection {
    pub peer: SocketAddr,
    pub listener: Arc<str>,
}

/// The partitions that one member fetches from this broker.
pub struct ShareSession {
    pub key: ShareSessionKey,
    connection: ShareConnection,
    pub(super) state: Mutex<SessionState>,
    /// The running fetch is to respond without acquiring anything more.
    pub(super) is_interrupted: AtomicBool,
    pub(super) interruption: Notify,
}

#[derive(Default)]
pub(super) struct SessionState {
    /// The epoch of the last request.
    epoch: i32,
    /// The partition that the last fetch read first. The next one begins after it.
    pub last_first: Option<TopicIdPartition>,
    pub partitions: BTreeMap<TopicIdPartition, SessionPartition>,
    pub parking: Parking,
}

#[derive(Default)]
pub(super) struct SessionPartition {
    pub lease: Option<PartitionLease>,
    /// The last response that had the partition had no error for it.
    pub is_confirmed: bool,
    /// The next fetch looks whether the offsets have been reset.
    pub needs_check: bool,
}

impl ShareSession {
    pub fn partition_count(&self) -> usize {
        lock_isolated(&self.state).partitions.len()
    }

    /// Notes partitions that a request adds. If the session has them already, its member may have
    /// left the group and come back after a reset.
    pub fn check_again(&self, added: impl Iterator<Item = TopicIdPartition>) {
        let mut state = lock_isolated(&self.state);
        for id in added {
            let Some(partition) = state.partitions.get_mut(&id) else { continue };
            partition.needs_check = partition.lease.is_some();
            if !state.parking.active.contains(&id) {
                state.unpark_all();
            }
        }
    }

    fn interrupt(&self) {
        self.is_interrupted.store(true, Ordering::Release);
        self.interruption.notify_one();
    }
}

/// Says why the client may not use a partition of the named topic.
pub type ShareAccessCheck = Box<dyn Fn(&Topic, i32) -> Option<ReplicaClientError> + Send + Sync>;

/// One request in a session.
pub struct ShareCall {
    pub host: Arc<dyn ShareHost>,
    pub session: Arc<ShareSession>,
    pub settings: ShareSettings,
    /// `None` if everything is allowed.
    pub access: Option<ShareAccessCheck>,
}

impl ShareCall {
    pub(super) fn key_of(&self, id: TopicIdPartition) -> SharePartitionKey {
        let group_id = self.session.key.group_id.clone();
        SharePartitionKey { group_id, topic_id: id.topic_id, partition: id.index }
    }

    pub(super) fn isolation(&self) -> IsolationLevel {
        match self.settings.is_read_committed {
            true => IsolationLevel::ReadCommitted,
            false => IsolationLevel::ReadUncommitted,
        }
    }

    pub(super) fn check_access(&self, topic: &Topic, index: i32) -> Result<(), ReplicaError> {
        let denial = self.access.as_ref().and_then(|check| check(topic, index));
        denial.map_or(Ok(()), |error| Err(error.into()))
    }
}

/// Serves the members of share groups from the partitions that this broker leads (Kafka:
/// `SharePartitionManager`).
pub struct ShareManager {
    pub(super) context: Arc<ShareContext>,
    pub(super) table: Arc<SharePartitionTable>,
    pub(super) delayed_requests: DelayedRequests,
    /// For the types of acknowledgement from 1 on.
    pub(super) acknowledged_records: [IntCounter; 4],
    topics: Arc<TopicTable>,
    sessions: Mutex<BTreeMap<ShareSessionKey, Arc<ShareSession>>>,
}

impl ShareManager {
    pub(crate) fn new(env: &Env, metrics: &Arc<Metrics>, topics: &Arc<TopicTable>) -> Self {
        let context = Arc::new(ShareContext::new(env, metrics));
        Self {
            table: Arc::new(SharePartitionTable::new(context.clone())),
            context,
            delayed_requests: DelayedRequests::new("ShareFetch"),
            acknowledged_records: ["Accept", "Release", "Reject", "Renew"]
                .map(|kind| metrics.acknowledged_records.with_label_values(&[kind])),
            topics: topics.clone(),
            sessions: Mutex::default(),
        }
    }

    /// Opens or replaces a member's session. The member keeps its locks.
    ///
    /// # Errors
    /// [`ShareSessionError::LimitReached`] if there are `sessions_max` others.
    pub fn open_session(
        &self,
        key: ShareSessionKey,
        connection: ShareConnection,
        sessions_max: usize,
    ) -> Result<Arc<ShareSession>, ShareSessionError> {
        let mut sessions = lock_isolated(&self.sessions);
        match sessions.get(&key) {
            Some(previous) => previous.interrupt(),
            None if sessions.len() >= sessions_max => {
                // No room at all means that memory is short, which has a warning of its own.
                if sessions_max > 0 && self.context.may_warn(&key.group_id) {
                    let group = &*key.group_id;
                    tracing::warn!(group, "a consumer waits; raise group.share.max.share.sessions");
                }
                return Err(ShareSessionError::LimitReached);
            }
            None => {}
        }
        let (state, is_interrupted, interruption) = Default::default();
        let session =
            Arc::new(ShareSession { key, connection, state, is_interrupted, interruption });
        sessions.insert(session.key.clone(), session.clone());
        Ok(session)
    }

    /// Finds a session, and moves it to `epoch`.
    ///
    /// # Errors
    /// There is none, or `epoch` is neither its next one nor [`FINAL_EPOCH`].
    pub fn continue_session(
        &self,
        key: &ShareSessionKey,
        epoch: i32,
    ) -> Result<Arc<ShareSession>, ShareSessionError> {
        if epoch == 0 {
            return Err(ShareSessionError::InvalidEpoch);
        }
        let session =
            lock_isolated(&self.sessions).get(key).cloned().ok_or(ShareSessionError::NotFound)?;
        if epoch != FINAL_EPOCH {
            let mut state = lock_isolated(&session.state);
            if epoch != state.epoch.checked_add(1).unwrap_or(1) {
                return Err(ShareSessionError::InvalidEpoch);
            }
            state.epoch = epoch;
            session.is_interrupted.store(false, Ordering::Release);
        }
        Ok(session)
    }

    /// Adds partitions to a session, and then removes others.
    ///
    /// # Errors
    /// [`ShareSessionError::LimitReached`] if it would grow too large. It is closed then.
    pub fn update_session(
        &self,
        call: &ShareCall,
        added: impl Iterator<Item = TopicIdPartition>,
        forgotten: impl Iterator<Item = TopicIdPartition>,
    ) -> Result<(), ShareSessionError> {
        let is_unknown = |id: &&TopicIdPartition| {
            let error = self.topics.by_id(id.topic_id).map(|topic| topic.partition(id.index).err());
            use RetriableReplicaError::UnknownPartition;
            matches!(error, None | Some(Some(ReplicaError::Retriable(UnknownPartition))))
        };
        let mut state = lock_isolated(&call.session.state);
        let mut has_grown = false;
        for id in added {
            state.partitions.entry(id).or_insert_with(|| {
                has_grown = true;
                SessionPartition::default()
            });
        }
        let forgotten_count = forgotten.filter_map(|id| state.partitions.remove(&id)).count();
        if has_grown || forgotten_count > 0 {
            state.unpark_all();
        }
        if has_grown
            && state.partitions.len() > FREE_PARTITIONS
            && (call.host.headroom().is_critical()
                || state.partitions.keys().filter(is_unknown).count() > UNKNOWN_PARTITIONS_MAX)
        {
            drop(state);
            self.close_session(&call.session, &call.settings);
            return Err(ShareSessionError::LimitReached);
        }
        Ok(())
    }

    /// Ends a session and releases its member's records, also in partitions that it has forgotten.
    pub fn close_session(&self, session: &Arc<ShareSession>, settings: &ShareSettings) {
        let mut sessions = lock_isolated(&self.sessions);
        if !sessions.get(&session.key).is_some_and(|current| Arc::ptr_eq(current, session)) {
            return;
        }
        sessions.remove(&session.key);
        drop(sessions);
        session.interrupt();
        for share in self.table.of_group(&session.key.group_id) {
            share.release(|states| states.release_member(&session.key.member_id, settings));
        }
    }

    /// Ends the sessions that `connection` has opened.
    pub fn handle_disconnection(&self, connection: &ShareConnection, host: &dyn ShareHost) {
        let is_own = |session: &&Arc<ShareSession>| session.connection == *connection;
        let own: Vec<_> = lock_isolated(&self.sessions).values().filter(is_own).cloned().collect();
        for session in own {
            self.context.metrics.share_sessions_evicted.inc();
            self.close_session(&session, &host.share_settings(&session.key.group_id));
        }
    }

    /// Keeps a member's locks from expiring while a quota keeps it from acknowledging.
    pub fn extend_locks(&self, call: &ShareCall, throttle: Duration) {
        for share in self.table.of_group(&call.session.key.group_id) {
            _ = share.deliver(|states| states.extend_locks(self.lock_params(call), throttle));
        }
    }

    /// The partitions of a session, or none if there is no such session.
    pub fn partitions_of(&self, key: &ShareSessionKey) -> Vec<TopicIdPartition> {
        let session = lock_isolated(&self.sessions).get(key).cloned();
        session.map_or_else(Vec::new, |it| {
            lock_isolated(&it.state).partitions.keys().copied().collect()
        })
    }

    /// Ends the locks that would expire within `ahead`, and waits until that is stored.
    pub async fn expire_ahead(&self, ahead: Duration) {
        let (shares, time) = (self.table.all(), self.context.env.clock.deadline_in(ahead));
        shares.iter().for_each(|share| share.expire(time));
        for round in Vec::from_iter(shares.iter().map(|it| it.check(RoundPurpose::Write))) {
            // A round that fails is repeated by itself.
            _ = round.wait().await;
        }
    }

    /// Has all waiting fetches respond now.
    pub fn interrupt_fetches(&self) {
        lock_isolated(&self.sessions).values().for_each(|session| session.interrupt());
    }

    /// Drops all share partitions with their locks, and writes nothing. Sessions load them again.
    pub fn clear(&self) {
        self.table.clear();
    }

    /// Like [`Self::clear`], and drops the sessions too.
    pub fn clear_with_sessions(&self) {
        self.clear();
        lock_isolated(&self.sessions).clear();
    }

    /// Ends the background work for good. The records in flight come again, as after a crash.
    pub fn stop(&self) {
        self.context.is_stopped.send_replace(true);
        self.clear_with_sessions();
    }

    pub(crate) fn report(&self, page: &mut MetricsPage) {
        let sessions: Vec<_> = lock_isolated(&self.sessions).values().cloned().collect();
        // A session that is locked may be waiting for a disk.
        let states = sessions.iter().filter_map(|it| try_lock(&it.state));
        let partition_count: usize = states.map(|state| state.partitions.len()).sum();
        page.put(ScrapedMetric::ShareSessions, sessions.len());
        page.put(ScrapedMetric::ShareSessionPartitions, partition_count);
        self.delayed_requests.report(page);
        self.table.report(page);
    }

    pub(super) fn lock_params<'a>(&self, call: &'a ShareCall) -> LockParams<'a> {
        let now = self.context.env.clock.now();
        LockParams { member_id: &call.session.key.member_id, now, settings: &call.settings }
    }

    pub(super) fn topic(&self, id: TopicId) -> Result<LocalArc<Topic>, ShareError> {
        Ok(self.topics.by_id(id).ok_or(ReplicaError::from(ReplicaClientError::UnknownTopicId))?)
    }

    /// Counts a request once for each run of partitions with the same topic.
    pub(super) fn count_topics(
        &self,
        counter: &TopicCounter,
        partitions: impl Iterator<Item = TopicIdPartition>,
    ) {
        let mut last = None;
        for id in partitions.filter(|id| last.replace(id.topic_id) != Some(id.topic_id)) {
            if let Some(topic) = self.topics.by_id(id.topic_id) {
                topic.count_uncached(counter, 1);
            }
        }
    }
}
