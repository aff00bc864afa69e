//! Incremental fetch sessions (KIP-227): what a client asks of each partition and was told last,
//! kept between its requests, so that both sides name only what changed. One cache per node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hashbrown::HashMap;
use prometheus::IntCounter;

use super::fetch::{FetchPartition, FetchResult, FetchedPartition};
use super::topics::TopicRef;
use crate::common::{Offset, TopicId, TopicName};
use crate::env::{Instant, Random};

/// A session is safe from being evicted by others' while it is used at least this often, and
/// never safe before it is this old (`min.incremental.fetch.session.eviction.ms`).
const EVICTION_AGE: Duration = Duration::from_secs(120);
/// A client that names no session.
pub const NO_SESSION: i32 = 0;
/// Opens a session, or closes the named one and opens another.
const INITIAL_EPOCH: i32 = 0;
/// Closes the named session, if any, and opens none.
const FINAL_EPOCH: i32 = -1;

/// Why a whole Fetch is refused. The client fetches without the session and gets a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FetchSessionError {
    #[error("fetch session {id} is not known here")]
    NotFound { id: i32 },
    #[error("fetch session {id} is at epoch {expected}, not {asked}")]
    InvalidEpoch { id: i32, asked: i32, expected: i32 },
    #[error("fetch session {id} names topics in the other way")]
    TopicIdMismatch { id: i32 },
}

/// What a Fetch says of its session.
pub struct FetchSessionParams {
    pub id: i32,
    pub epoch: i32,
    /// v13 and later: the session is by topic id.
    pub by_topic_id: bool,
    /// A follower's session may push out consumers'.
    pub privileged: bool,
    /// Added or changed partitions; all of them where no session exists.
    pub partitions: Vec<FetchPartition>,
    pub forgotten: Vec<(TopicRef, i32)>,
}

/// The partitions to fetch now, and how to answer.
pub struct FetchContext {
    /// All partitions, in the order to serve them.
    pub partitions: Vec<FetchPartition>,
    pub ticket: SessionTicket,
}

/// What [`Sessions::close`] needs of [`Sessions::open`].
pub struct SessionTicket(FetchKind);

enum FetchKind {
    Sessionless,
    Full { by_topic_id: bool, privileged: bool },
    Incremental { session: Arc<Mutex<FetchSession>>, epoch: i32 },
}

impl SessionTicket {
    /// The answer names changed partitions only.
    pub fn is_incremental(&self) -> bool {
        matches!(self.0, FetchKind::Incremental { .. })
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum TopicKey {
    Name(TopicName),
    Id(TopicId),
}

type PartitionKey = (TopicKey, i32);

fn partition_key(topic: &TopicRef, partition: i32, by_topic_id: bool) -> PartitionKey {
    match by_topic_id {
        true => (TopicKey::Id(topic.id()), partition),
        false => (TopicKey::Name(topic.name()), partition),
    }
}

struct FetchSession {
    id: i32,
    by_topic_id: bool,
    privileged: bool,
    /// Of the next request.
    epoch: i32,
    created: Instant,
    last_used: Instant,
    /// In the order to serve; who got data goes to the back.
    partitions: BTreeMap<u64, CachedPartition>,
    positions: HashMap<PartitionKey, u64, ahash::RandomState>,
    next_position: u64,
}

/// One partition of a session.
struct CachedPartition {
    request: FetchPartition,
    high_watermark: Offset,
    log_start_offset: Offset,
}

impl FetchSession {
    fn add(&mut self, asked: FetchPartition, told: Option<&FetchedPartition>) {
        let key = partition_key(&asked.topic, asked.partition, self.by_topic_id);
        if let Some(cached) = self.positions.get(&key).and_then(|at| self.partitions.get_mut(at)) {
            cached.request = asked;
            return;
        }
        let mut cached =
            CachedPartition { request: asked, high_watermark: -1, log_start_offset: -1 };
        if let Some(told) = told {
            cached.update_response_state(told);
        }
        self.positions.insert(key, self.next_position);
        self.partitions.insert(self.next_position, cached);
        self.next_position += 1;
    }

    fn forget(&mut self, key: &PartitionKey) {
        if let Some(place) = self.positions.remove(key) {
            self.partitions.remove(&place);
        }
    }

    fn bump_epoch(&mut self) {
        self.epoch = next_epoch(self.epoch);
    }

    fn move_to_back(&mut self, place: u64) {
        let Some(cached) = self.partitions.remove(&place) else { return };
        let key = partition_key(&cached.request.topic, cached.request.partition, self.by_topic_id);
        self.positions.insert(key, self.next_position);
        self.partitions.insert(self.next_position, cached);
        self.next_position += 1;
    }
}

impl CachedPartition {
    /// Whether the client must be told, and takes down that it is.
    fn update_response_state(&mut self, now: &FetchedPartition) -> bool {
        let Ok(read) = &now.result else {
            // When the error goes the partition is told again, changed or not.
            self.high_watermark = -1;
            return true;
        };
        let changed = self.high_watermark != read.high_watermark
            || self.log_start_offset != read.log_start_offset;
        self.high_watermark = read.high_watermark;
        self.log_start_offset = read.log_start_offset;
        changed || read.size_bytes() > 0 || read.diverging_epoch.is_some()
    }
}

fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

/// All sessions of a node; at most [`Sessions::new`]'s `slots`.
pub struct FetchSessionCache {
    slots: usize,
    partitions_max: Option<usize>,
    random: Random,
    hasher: ahash::RandomState,
    evicted: IntCounter,
    by_id: Mutex<HashMap<i32, Arc<Mutex<FetchSession>>, ahash::RandomState>>,
}

impl FetchSessionCache {
    /// - `slots`: `max.incremental.fetch.session.cache.slots`.
    /// - `evicted`: counts sessions that lost their place.
    pub fn new(slots: usize, random: Random, evicted: IntCounter) -> Self {
        let seeds = [random.next_u64(), random.next_u64(), random.next_u64(), random.next_u64()];
        let hasher = ahash::RandomState::with_seeds(seeds[0], seeds[1], seeds[2], seeds[3]);
        let by_id = Mutex::new(HashMap::with_hasher(hasher.clone()));
        Self { slots, partitions_max: None, random, hasher, evicted, by_id }
    }

    /// Limits the partitions of all sessions together. Clients above that fetch without a session.
    #[must_use]
    pub fn with_partitions_max(self, partitions_max: Option<usize>) -> Self {
        Self { partitions_max, ..self }
    }

    /// Whether `count` more partitions fit, if need be in the place of sessions that nobody uses.
    fn reserve_partitions(&self, by_id: &mut SessionsById, count: usize, now: Instant) -> bool {
        let Some(max) = self.partitions_max else { return true };
        if count_partitions(by_id) + count <= max {
            return true;
        }
        let stale = by_id.extract_if(|_, session| lock(session).last_used + EVICTION_AGE < now);
        self.evicted.inc_by(stale.count() as u64);
        count_partitions(by_id) + count <= max
    }

    /// Sessions now.
    pub fn count(&self) -> usize {
        lock(&self.by_id).len()
    }

    /// Partitions in all sessions.
    pub fn partition_count(&self) -> usize {
        count_partitions(&lock(&self.by_id))
    }

    /// Takes the request into its session and says what to fetch.
    ///
    /// # Errors
    /// [`SessionError`]: for the whole request; the session stays as it was, unless it has grown
    /// too large.
    pub fn begin_fetch(
        &self,
        ask: FetchSessionParams,
        now: Instant,
    ) -> Result<FetchContext, FetchSessionError> {
        let FetchSessionParams { id, epoch, by_topic_id, privileged, partitions: parts, forgotten } =
            ask;
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            lock(&self.by_id).remove(&id);
            let kind = match epoch {
                FINAL_EPOCH => FetchKind::Sessionless,
                _ => FetchKind::Full { by_topic_id, privileged },
            };
            let parts = deduplicate(parts, by_topic_id, &self.hasher);
            return Ok(FetchContext { partitions: parts, ticket: SessionTicket(kind) });
        }
        let mut by_id = lock(&self.by_id);
        let shared = by_id.get(&id).cloned().ok_or(FetchSessionError::NotFound { id })?;
        let mut session = lock(&shared);
        if session.epoch != epoch {
            return Err(FetchSessionError::InvalidEpoch {
                id,
                asked: epoch,
                expected: session.epoch,
            });
        }
        if session.by_topic_id != by_topic_id {
            return Err(FetchSessionError::TopicIdMismatch { id });
        }
        let size_before = session.partitions.len();
        parts.iter().for_each(|part| session.add(part.clone(), None));
        for (topic, partition) in &forgotten {
            session.forget(&partition_key(topic, *partition, by_topic_id));
        }
        if session.partitions.is_empty() {
            by_id.remove(&id);
            drop(session);
            // Named and forgotten in one request: they are answered, as in Kafka.
            let parts = deduplicate(parts, by_topic_id, &self.hasher);
            return Ok(FetchContext {
                partitions: parts,
                ticket: SessionTicket(FetchKind::Sessionless),
            });
        }
        session.last_used = now;
        session.bump_epoch();
        let epoch = session.epoch;
        let parts: Vec<_> =
            session.partitions.values().map(|cached| cached.request.clone()).collect();
        drop(session);
        if parts.len() > size_before && !self.reserve_partitions(&mut by_id, 0, now) {
            by_id.remove(&id);
            self.evicted.inc();
            return Err(FetchSessionError::NotFound { id });
        }
        let ticket = SessionTicket(FetchKind::Incremental { session: shared, epoch });
        Ok(FetchContext { partitions: parts, ticket })
    }

    /// Cuts `answer` to what the client must be told, and gives the session id to answer with.
    ///
    /// # Errors
    /// [`SessionError::Epoch`]: another request took the session on meanwhile.
    pub fn finish_fetch(
        &self,
        ticket: SessionTicket,
        answer: &mut FetchResult,
        asked: Vec<FetchPartition>,
        now: Instant,
    ) -> Result<i32, FetchSessionError> {
        match ticket.0 {
            FetchKind::Sessionless => Ok(NO_SESSION),
            FetchKind::Full { by_topic_id, privileged } => {
                Ok(self.create(by_topic_id, privileged, asked, &answer.partitions, now))
            }
            FetchKind::Incremental { session, epoch } => {
                let mut session = lock(&session);
                if session.epoch != epoch {
                    let (id, expected) = (session.id, session.epoch);
                    return Err(FetchSessionError::InvalidEpoch { id, asked: epoch, expected });
                }
                retain_changed(&mut session, &mut answer.partitions);
                Ok(session.id)
            }
        }
    }

    fn create(
        &self,
        by_topic_id: bool,
        privileged: bool,
        asked: Vec<FetchPartition>,
        told: &[FetchedPartition],
        now: Instant,
    ) -> i32 {
        let mut by_id = lock(&self.by_id);
        if !self.reserve_partitions(&mut by_id, asked.len(), now) {
            return NO_SESSION;
        }
        if by_id.len() >= self.slots {
            if !evict(&mut by_id, privileged, asked.len(), now) {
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
            by_topic_id,
            privileged,
            epoch: next_epoch(INITIAL_EPOCH),
            created: now,
            last_used: now,
            partitions: BTreeMap::new(),
            positions: HashMap::with_hasher(self.hasher.clone()),
            next_position: 0,
        };
        for (asked, told) in asked.into_iter().zip(told) {
            session.add(asked, Some(told));
        }
        by_id.insert(id, Arc::new(Mutex::new(session)));
        id
    }
}

/// Partitions named twice count once, in the first place and as asked last (as Kafka's map does).
fn deduplicate(
    parts: Vec<FetchPartition>,
    by_topic_id: bool,
    hasher: &ahash::RandomState,
) -> Vec<FetchPartition> {
    let repeats = |at: usize| parts[..at].iter().any(|earlier| earlier.is_same(&parts[at]));
    if parts.len() <= 8 && !(1..parts.len()).any(repeats) {
        return parts;
    }
    let mut seen = HashMap::with_capacity_and_hasher(parts.len(), hasher.clone());
    let mut kept: Vec<FetchPartition> = Vec::with_capacity(parts.len());
    for part in parts {
        let at = *seen
            .entry(partition_key(&part.topic, part.partition, by_topic_id))
            .or_insert(kept.len());
        match kept.get_mut(at) {
            Some(earlier) => *earlier = part,
            None => kept.push(part),
        }
    }
    kept
}

/// Keeps of `parts` (one per partition of the session, in its order) what the client must be
/// told.
fn retain_changed(session: &mut FetchSession, parts: &mut Vec<FetchedPartition>) {
    let places: Vec<u64> = session.partitions.keys().copied().collect();
    let mut at = 0;
    let mut data = Vec::new();
    parts.retain(|part| {
        let place = places.get(at).copied();
        at += 1;
        let Some(cached) = place.and_then(|place| session.partitions.get_mut(&place)) else {
            return true;
        };
        if part.result.as_ref().is_ok_and(|read| read.size_bytes() > 0) {
            data.extend(place);
        }
        cached.update_response_state(part)
    });
    data.into_iter().for_each(|place| session.move_to_back(place));
}

type SessionsById = HashMap<i32, Arc<Mutex<FetchSession>>, ahash::RandomState>;

fn count_partitions(by_id: &SessionsById) -> usize {
    by_id.values().map(|session| lock(session).partitions.len()).sum()
}

/// Makes room for a new session by closing an older one: one that nobody used for long, else the
/// least valuable of those that may go, if the new one is worth more.
fn evict(by_id: &mut SessionsById, privileged: bool, size: usize, now: Instant) -> bool {
    let mut stalest: Option<(Instant, i32)> = None;
    let mut cheapest: Option<(bool, usize, i32)> = None;
    for (id, session) in by_id.iter() {
        let session = lock(session);
        stalest = stalest.into_iter().chain([(session.last_used, *id)]).min();
        // As old as when it was used last, as in Kafka.
        let is_old = session.last_used - session.created > EVICTION_AGE;
        let may_go = is_old || (privileged && !session.privileged);
        if may_go {
            let worth = (session.privileged, session.partitions.len(), *id);
            cheapest = cheapest.into_iter().chain([worth]).min();
        }
    }
    let victim = match (stalest, cheapest) {
        (Some((used, id)), _) if now - used > EVICTION_AGE => id,
        (_, Some(worth)) if (privileged, size, 0) >= worth => worth.2,
        _ => return false,
    };
    by_id.remove(&victim);
    true
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A session holds nothing that half a change could break.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
#[path = "session_tests.rs"]
mod tests;
