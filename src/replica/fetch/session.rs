//! Incremental fetch sessions (KIP-227).
//!
//! A session caches each partition's fetch parameters and the offsets last sent to the client, so
//! that requests and responses need to list only the partitions that changed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use hashbrown::HashMap;
use prometheus::IntCounter;

use super::parking::{ParkedPartitions, Parking, ParkingLimits, ParkingTerms};
use super::planner::{FetchPartition, FetchResult, FetchedPartition};
use super::repeats::deduplicate;
use super::window::{FollowerWindow, Receipt, Window};
use crate::error::{ReplicaClientError, ReplicaError};
use crate::partition::SentOffsets;
use crate::topics::TopicRef;
use ottla_base::common::{TopicId, TopicName, lock};
use ottla_base::env::{Instant, Random};

/// A session that is unused for this long can be evicted by any new session. An active session that
/// is older than this can be evicted by a more valuable one. Kafka calls it
/// `min.incremental.fetch.session.eviction.ms`.
const EVICTION_AGE: Duration = Duration::from_secs(120);
/// The memory of so few forgotten partitions is not worth giving back.
const FORGOTTEN_PARTITIONS_MIN: usize = 16;
/// The session id of a request or response without a session.
pub const NO_SESSION: i32 = 0;
/// The epoch that creates a session, after closing the one that the request names, if any.
const INITIAL_EPOCH: i32 = 0;
/// The epoch that closes the session that the request names, if any, without creating one.
const FINAL_EPOCH: i32 = -1;

/// An error that fails the whole Fetch request. The client recovers with a full fetch, which
/// creates a new session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FetchSessionError {
    #[error("fetch session {id} does not exist")]
    NotFound { id: i32 },
    #[error("fetch session {id} is at epoch {expected}, not {requested}")]
    InvalidEpoch { id: i32, requested: i32, expected: i32 },
    #[error("fetch session {id} cannot switch between topic names and topic ids")]
    TopicIdMismatch { id: i32 },
}

/// The session-related fields of a Fetch request.
pub struct FetchSessionParams<'a> {
    pub id: i32,
    pub epoch: i32,
    /// The name of the client's principal. For others the session does not exist.
    pub owner: &'a Arc<str>,
    /// Topics are named by id (v13 and later).
    pub by_topic_id: bool,
    /// The request comes from a follower, whose session may evict those of consumers.
    pub privileged: bool,
    /// Without terms, the fetch reads all partitions of its session.
    pub parking: Option<ParkingTerms>,
    /// Present for a follower.
    pub parking_limits: Option<ParkingLimits>,
    pub receipt: Receipt,
    /// The added or changed partitions, or all partitions in a full fetch.
    pub partitions: Vec<FetchPartition>,
    pub forgotten: Vec<(TopicRef, i32)>,
}

/// A request merged with its session.
pub struct FetchContext {
    /// All partitions that are not parked, in the order to serve them.
    pub partitions: Vec<FetchPartition>,
    pub parked: Option<ParkedPartitions>,
    pub ticket: SessionTicket,
}

/// Carries a request's session from [`FetchSessionCache::begin_fetch`] to
/// [`FetchSessionCache::finish_fetch`].
pub struct SessionTicket(FetchKind);

impl SessionTicket {
    #[inline]
    pub fn creates_session(&self) -> bool {
        matches!(self.0, FetchKind::Full(_))
    }

    /// The window of an existing session.
    pub fn window(&self) -> Option<FollowerWindow> {
        match &self.0 {
            FetchKind::Incremental { session, .. } => Some(FollowerWindow(session.clone())),
            FetchKind::Sessionless | FetchKind::Full(_) => None,
        }
    }

    /// Ends the fetch without a result, and returns the session id for its empty response. The
    /// session remembers nothing as sent, so the next fetch tells all that this one would have. A
    /// full fetch creates no session.
    pub fn abandon(self) -> i32 {
        match self.0 {
            FetchKind::Sessionless | FetchKind::Full(_) => NO_SESSION,
            FetchKind::Incremental { session, .. } => lock(&session).id,
        }
    }
}

enum FetchKind {
    Sessionless,
    Full(NewSession),
    Incremental { session: Arc<Mutex<FetchSession>>, epoch: i32 },
}

/// What a full fetch asks of the session that it creates.
struct NewSession {
    owner: Arc<str>,
    by_topic_id: bool,
    privileged: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum TopicKey {
    Name(TopicName),
    Id(TopicId),
}

type PartitionKey = (TopicKey, i32);

pub(super) fn partition_key(topic: &TopicRef, partition: i32, by_topic_id: bool) -> PartitionKey {
    match by_topic_id {
        true => (TopicKey::Id(topic.id()), partition),
        false => (TopicKey::Name(topic.name().into()), partition),
    }
}

pub(super) struct FetchSession {
    id: i32,
    owner: Arc<str>,
    by_topic_id: bool,
    privileged: bool,
    /// The epoch that the next request must carry.
    pub epoch: i32,
    created: Instant,
    pub last_used: Instant,
    /// The partitions in serving order. One that returned records moves to the back, for fairness.
    pub partitions: BTreeMap<u64, Box<CachedPartition>>,
    pub parking: Parking,
    pub window: Window,
    /// Each partition's key in `partitions` or `parking`.
    positions: HashMap<PartitionKey, u64, ahash::RandomState>,
    next_position: u64,
    /// The partitions that were forgotten since their memory was last given back.
    forgotten_count: usize,
}

/// One partition of a session, with the offsets that were last sent to the client.
pub(super) struct CachedPartition {
    pub request: FetchPartition,
    /// The latest request has named it.
    pub is_changed: bool,
    pub sent: SentOffsets,
    /// The latest response that `request` assumes to be applied, or 0.
    pub response_number: i64,
}

impl FetchSession {
    fn size(&self) -> usize {
        self.positions.len()
    }

    fn position_of(&self, topic: &TopicRef, partition: i32) -> Option<u64> {
        self.positions.get(&partition_key(topic, partition, self.by_topic_id)).copied()
    }

    /// Finds a partition that is not parked.
    pub fn find_running(&mut self, topic: &TopicRef, index: i32) -> Option<&mut CachedPartition> {
        let position = self.position_of(topic, index)?;
        self.partitions.get_mut(&position).map(Box::as_mut)
    }

    fn add(&mut self, request: FetchPartition, fetched: Option<&FetchedPartition>) {
        let position = self.position_of(&request.topic, request.partition);
        if let Some(position) = position {
            self.unpark(position);
        }
        if let Some(cached) = position.and_then(|position| self.partitions.get_mut(&position)) {
            let request = FetchPartition { position: cached.request.position, ..request };
            cached.is_changed = true;
            if self.window.is_in_flight(cached.response_number) {
                cached.request.reported = Some(Arc::new(request));
                return;
            }
            cached.request = request;
            // A follower that has cut its log or changed its epoch did not take over the offsets of
            // the last response. Its fetches do not wait until it has them.
            if self.privileged {
                cached.sent = SentOffsets::NONE;
            }
            return;
        }
        let sent = SentOffsets::NONE;
        let mut cached =
            Box::new(CachedPartition { request, is_changed: false, sent, response_number: 0 });
        if let Some(fetched) = fetched {
            cached.update_response_state(fetched);
        }
        self.push_back(cached);
    }

    fn forget(&mut self, key: &PartitionKey) {
        if let Some(position) = self.positions.remove(key) {
            self.partitions.remove(&position);
            self.parking.remove(position);
            self.forgotten_count += 1;
        }
        // No limit counts the tickets and the table's room that forgotten partitions leave behind.
        if self.forgotten_count > self.size() + FORGOTTEN_PARTITIONS_MIN {
            self.forgotten_count = 0;
            self.positions.shrink_to_fit();
            self.unpark_all();
        }
    }

    /// Moves on to the epoch after a request's, if that is its turn.
    fn admit(&mut self, params: &FetchSessionParams<'_>) -> Result<(), FetchSessionError> {
        let (id, requested, expected) = (self.id, params.epoch, self.epoch);
        if self.owner != *params.owner {
            return Err(FetchSessionError::NotFound { id });
        }
        let is_repeated = params.receipt == Receipt::Outstanding;
        if expected != if is_repeated { next_epoch(requested) } else { requested } {
            return Err(FetchSessionError::InvalidEpoch { id, requested, expected });
        }
        if self.by_topic_id != params.by_topic_id {
            return Err(FetchSessionError::TopicIdMismatch { id });
        }
        self.epoch = next_epoch(requested);
        Ok(())
    }

    fn move_to_back(&mut self, position: u64) {
        if position + 1 < self.next_position
            && let Some(cached) = self.partitions.remove(&position)
        {
            self.push_back(cached);
        }
    }

    /// Gives the partition a position that none has had before.
    fn push_back(&mut self, mut cached: Box<CachedPartition>) {
        cached.request.position = self.next_position;
        let key = partition_key(&cached.request.topic, cached.request.partition, self.by_topic_id);
        self.positions.insert(key, self.next_position);
        self.partitions.insert(self.next_position, cached);
        self.next_position += 1;
    }
}

impl CachedPartition {
    /// Stores the offsets in `fetched` and returns whether the response must include the partition.
    fn update_response_state(&mut self, fetched: &FetchedPartition) -> bool {
        let Ok(read) = &fetched.result else {
            // Make sure the partition is sent again once the error clears, even if unchanged.
            self.sent = SentOffsets::NONE;
            return true;
        };
        let before = std::mem::replace(&mut self.sent, SentOffsets::of(read));
        before != self.sent || read.size_bytes() > 0 || read.is_redirect()
    }
}

fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

/// All fetch sessions of a broker.
pub struct FetchSessionCache {
    slots: usize,
    partitions_max: Option<usize>,
    random: Random,
    hasher: ahash::RandomState,
    evicted: IntCounter,
    /// A fetch in an existing session finds it without a lock.
    by_id: ArcSwap<SessionsById>,
    /// Held while `by_id` is changed. It is taken before the lock of any session.
    change_lock: Mutex<()>,
}

impl FetchSessionCache {
    /// `slots` is `max.incremental.fetch.session.cache.slots`, and `evicted` counts evictions.
    pub fn new(slots: usize, random: Random, evicted: IntCounter) -> Self {
        let seeds = [random.next_u64(), random.next_u64(), random.next_u64(), random.next_u64()];
        let hasher = ahash::RandomState::with_seeds(seeds[0], seeds[1], seeds[2], seeds[3]);
        let (by_id, change_lock) = Default::default();
        Self { slots, partitions_max: None, random, hasher, evicted, by_id, change_lock }
    }

    /// Limits the total number of cached partitions. Beyond it, clients fetch without a session.
    #[must_use]
    pub fn with_partitions_max(self, partitions_max: Option<usize>) -> Self {
        Self { partitions_max, ..self }
    }

    fn change<R>(&self, edit: impl FnOnce(&mut SessionsById) -> R) -> R {
        let _guard = lock(&self.change_lock);
        let mut by_id = SessionsById::clone(&self.by_id.load());
        let result = edit(&mut by_id);
        self.by_id.store(Arc::new(by_id));
        result
    }

    fn find(&self, id: i32) -> Option<Arc<Mutex<FetchSession>>> {
        self.by_id.load().get(&id).cloned()
    }

    /// Returns whether `count` more partitions fit, after evicting stale sessions if necessary.
    fn reserve_partitions(&self, by_id: &mut SessionsById, count: usize, now: Instant) -> bool {
        let Some(max) = self.partitions_max else { return true };
        if count_partitions(by_id) + count <= max {
            return true;
        }
        let stale_count = remove_if(by_id, |session| session.last_used + EVICTION_AGE < now);
        self.evicted.inc_by(stale_count as u64);
        count_partitions(by_id) + count <= max
    }

    pub(crate) fn drop_consumer_sessions(&self) {
        self.change(|by_id| remove_if(by_id, |session| !session.privileged));
    }

    /// The number of sessions.
    pub fn count(&self) -> usize {
        self.by_id.load().len()
    }

    /// The number of partitions in all sessions.
    pub fn partition_count(&self) -> usize {
        count_partitions(&self.by_id.load())
    }

    /// The partitions of a consumer's session, which are none if it does not exist.
    pub fn partitions_of(&self, id: i32) -> Vec<FetchPartition> {
        let Some(session) = self.find(id) else { return Vec::new() };
        let session = lock(&session);
        let all = session.parking.partitions().chain(session.partitions.values().map(Box::as_ref));
        all.map(|cached| cached.request.clone()).collect()
    }

    /// Applies the request to its session and returns the partitions to fetch.
    ///
    /// # Errors
    /// [`FetchSessionError`]. The session is left unchanged, except that it is evicted if it has
    /// outgrown the partition limit.
    pub fn begin_fetch(
        &self,
        params: FetchSessionParams<'_>,
        now: Instant,
    ) -> Result<FetchContext, FetchSessionError> {
        let FetchSessionParams { id, epoch, owner, by_topic_id, privileged, receipt, .. } = params;
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            self.close(id, owner);
            let kind = match epoch {
                FINAL_EPOCH => FetchKind::Sessionless,
                _ => FetchKind::Full(NewSession { owner: owner.clone(), by_topic_id, privileged }),
            };
            let partitions = deduplicate(params.partitions, by_topic_id, &self.hasher);
            return Ok(FetchContext { partitions, parked: None, ticket: SessionTicket(kind) });
        }
        let shared = self.find(id).ok_or(FetchSessionError::NotFound { id })?;
        let mut session = lock(&shared);
        session.admit(&params)?;
        let FetchSessionParams { parking, parking_limits, partitions, forgotten, .. } = params;
        session.window.take_receipt(receipt, now);
        let size_before = session.size();
        partitions.iter().for_each(|request| session.add(request.clone(), None));
        for (topic, partition) in &forgotten {
            session.forget(&partition_key(topic, *partition, by_topic_id));
        }
        if session.size() == 0 {
            drop(session);
            self.close(id, owner);
            // As in Kafka, partitions that one request both adds and forgets are still served.
            let partitions = deduplicate(partitions, by_topic_id, &self.hasher);
            let ticket = SessionTicket(FetchKind::Sessionless);
            return Ok(FetchContext { partitions, parked: None, ticket });
        }
        // Parkings end so that the leader hears of the follower, which takes a request.
        let due_at = (receipt != Receipt::Outstanding).then_some(now);
        session.last_used = due_at.unwrap_or(session.last_used);
        session.unpark_due(parking, parking_limits, due_at);
        let (epoch, has_grown) = (session.epoch, session.size() > size_before);
        let parked = ParkedPartitions::of(&shared, &session);
        let partitions: Vec<_> =
            session.partitions.values().map(|cached| cached.request.clone()).collect();
        drop(session);
        if has_grown && !self.change(|by_id| self.reserve_partitions(by_id, 0, now)) {
            self.close(id, owner);
            self.evicted.inc();
            return Err(FetchSessionError::NotFound { id });
        }
        let kind = FetchKind::Incremental { session: shared, epoch };
        Ok(FetchContext { partitions, parked, ticket: SessionTicket(kind) })
    }

    /// Removes unchanged partitions from an incremental `result`, or creates the session for a full
    /// fetch. Returns the session id for the response.
    ///
    /// # Errors
    /// [`FetchSessionError::InvalidEpoch`] if another request has advanced the session in the
    /// meantime.
    pub fn finish_fetch(
        &self,
        ticket: SessionTicket,
        result: &mut FetchResult,
        requested: Vec<FetchPartition>,
        now: Instant,
    ) -> Result<i32, FetchSessionError> {
        match ticket.0 {
            FetchKind::Sessionless => Ok(NO_SESSION),
            FetchKind::Full(new) => {
                Ok(self.change(|by_id| self.create(by_id, new, requested, &result.partitions, now)))
            }
            FetchKind::Incremental { session, epoch } => {
                let mut session = lock(&session);
                if session.epoch != epoch {
                    let id = session.id;
                    let expected = session.epoch;
                    return Err(FetchSessionError::InvalidEpoch { id, requested: epoch, expected });
                }
                retain_changed(&mut session, &mut result.partitions);
                Ok(session.id)
            }
        }
    }

    fn close(&self, id: i32, owner: &Arc<str>) {
        if self.find(id).is_some_and(|session| lock(&session).owner == *owner) {
            self.change(|by_id| by_id.remove(&id));
        }
    }

    fn create(
        &self,
        by_id: &mut SessionsById,
        new: NewSession,
        requested: Vec<FetchPartition>,
        fetched: &[FetchedPartition],
        now: Instant,
    ) -> i32 {
        let NewSession { owner, by_topic_id, privileged } = new;
        if !self.reserve_partitions(by_id, requested.len(), now) {
            return NO_SESSION;
        }
        if by_id.len() >= self.slots {
            // Anybody can name partitions, so only those that the client may read give weight.
            let size = fetched.iter().filter(|it| !is_denied(it)).count();
            if !evict(by_id, privileged, size, now) {
                return NO_SESSION;
            }
            self.evicted.inc();
        }
        let id = loop {
            let id = self.random.below(i32::MAX as u64) as i32 + 1;
            if !by_id.contains_key(&id) {
                break id;
            }
        };
        let mut session = FetchSession {
            id,
            owner,
            by_topic_id,
            privileged,
            epoch: next_epoch(INITIAL_EPOCH),
            created: now,
            last_used: now,
            partitions: BTreeMap::new(),
            parking: Parking::default(),
            window: Window::default(),
            positions: HashMap::with_hasher(self.hasher.clone()),
            next_position: 0,
            forgotten_count: 0,
        };
        for (requested, fetched) in requested.into_iter().zip(fetched) {
            session.add(requested, Some(fetched));
        }
        by_id.insert(id, Arc::new(Mutex::new(session)));
        id
    }
}

fn is_denied(fetched: &FetchedPartition) -> bool {
    use ReplicaClientError::{TopicAuthorizationFailed, UnknownTopicId};
    matches!(fetched.result, Err(ReplicaError::Client(TopicAuthorizationFailed | UnknownTopicId)))
}

/// Retains the partitions that the response must include.
fn retain_changed(session: &mut FetchSession, partitions: &mut Vec<FetchedPartition>) {
    partitions.retain(|fetched| {
        let cached = session.partitions.get_mut(&fetched.position);
        let is_changed = cached.is_none_or(|cached| cached.update_response_state(fetched));
        if fetched.result.as_ref().is_ok_and(|read| read.size_bytes() > 0) {
            session.move_to_back(fetched.position);
        }
        is_changed
    });
}

type SessionsById = imbl::OrdMap<i32, Arc<Mutex<FetchSession>>>;

/// Returns how many sessions were removed.
fn remove_if(by_id: &mut SessionsById, is_unwanted: impl Fn(&FetchSession) -> bool) -> usize {
    let unwanted = by_id.iter().filter(|(_, session)| is_unwanted(&lock(session)));
    let ids: Vec<i32> = unwanted.map(|(id, _)| *id).collect();
    ids.iter().filter_map(|id| by_id.remove(id)).count()
}

fn count_partitions(by_id: &SessionsById) -> usize {
    by_id.values().map(|session| lock(session).size()).sum()
}

/// Tries to free a slot for a new session. Evicts a stale session if there is one, and otherwise
/// the least valuable evictable session, provided that the new one is more valuable.
fn evict(by_id: &mut SessionsById, privileged: bool, size: usize, now: Instant) -> bool {
    let mut stalest: Option<(Instant, i32)> = None;
    let mut cheapest: Option<(bool, usize, i32)> = None;
    for (id, session) in by_id.iter() {
        let session = lock(session);
        stalest = stalest.into_iter().chain([(session.last_used, *id)]).min();
        // As in Kafka, a session's age is measured at its last use.
        let is_old = session.last_used - session.created > EVICTION_AGE;
        let is_evictable = is_old || (privileged && !session.privileged);
        if is_evictable {
            let value = (session.privileged, session.size(), *id);
            cheapest = cheapest.into_iter().chain([value]).min();
        }
    }
    let victim = match (stalest, cheapest) {
        (Some((last_used, id)), _) if now - last_used > EVICTION_AGE => id,
        (_, Some(value)) if (privileged, size, 0) >= value => value.2,
        _ => return false,
    };
    by_id.remove(&victim);
    true
}

#[cfg(test)]
#[path = "session_tests.rs"]
mod tests;
