//! The downloaded chunks, and the room for them.
//!
//! A chunk stays until it is read through or idle, and other downloads queue in order. With plain
//! LRU, a consumer of many partitions would displace each chunk after one fetch from it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, watch};

use super::{CHUNK_BYTES_MAX, TierError};
use ottla_base::common::{CompactSort, Offset, lock};
use ottla_base::env::{Env, Instant};
use ottla_remote::Entry;
use ottla_storage::ChunkFile;

const IDLE_TIME: Duration = Duration::from_secs(5);
/// A reader that makes no progress keeps others waiting no longer than this.
const HOLD_TIME_MAX: Duration = Duration::from_secs(60);
/// Deleted records leave the cache too.
const UNUSED_TIME_MAX: Duration = Duration::from_secs(600);
/// A small chunk counts as this large, which bounds the number of files.
const SLOT_BYTES_MIN: u64 = 256 << 10;
const ROOM_POLL: Duration = Duration::from_millis(250);
pub(super) const CHUNKS_AHEAD_MAX: usize = 4;

/// The id of a `RemoteLog`, and the end of a chunk.
type SlotKey = (u64, Offset);
pub(super) type Outcome = Option<Result<Arc<ChunkFile>, TierError>>;

struct Slot {
    base_offset: Offset,
    size_bytes: u64,
    /// This is `None` during the download.
    outcome: watch::Receiver<Outcome>,
    loaded_at: Instant,
    held_until: Instant,
    has_started_ahead: bool,
}

impl Slot {
    fn hold(&mut self, now: Instant) {
        self.held_until = (now + IDLE_TIME).min(self.loaded_at + HOLD_TIME_MAX).max(now);
    }

    fn is_unused_for(&self, time: Duration, now: Instant) -> bool {
        self.held_until + time <= now && self.outcome.borrow().is_some()
    }
}

#[derive(Default)]
struct Slots {
    by_key: BTreeMap<SlotKey, Slot>,
    /// What the disk had room for at the last trim.
    limit_bytes: Option<u64>,
}

impl Slots {
    /// The chunk of `offset` and those after it.
    fn run_from(
        &mut self,
        log_id: u64,
        offset: Offset,
    ) -> impl Iterator<Item = (&SlotKey, &mut Slot)> {
        let mut next = offset;
        let slots = self.by_key.range_mut((log_id, offset + 1)..=(log_id, Offset::MAX));
        slots.take_while(move |(key, slot)| slot.base_offset <= std::mem::replace(&mut next, key.1))
    }
}

pub(super) struct ChunkCache {
    env: Env,
    capacity_bytes: u64,
    slots: Mutex<Slots>,
    /// Held by the first download that waits for its turn.
    pub queue: tokio::sync::Mutex<()>,
    has_room: Notify,
}

impl ChunkCache {
    pub fn new(env: &Env, capacity_bytes: u64) -> Self {
        let (slots, queue, has_room) = Default::default();
        Self { env: env.clone(), capacity_bytes, slots, queue, has_room }
    }

    /// Finds the chunk of `offset`, which may still be on its way. Those ahead of it stay too.
    pub fn get(&self, log_id: u64, offset: Offset) -> Option<watch::Receiver<Outcome>> {
        let (mut slots, now) = (lock(&self.slots), self.env.clock.now());
        slots
            .run_from(log_id, offset)
            .take(1 + CHUNKS_AHEAD_MAX)
            .for_each(|(_, slot)| slot.hold(now));
        slots.run_from(log_id, offset).next().map(|(_, slot)| slot.outcome.clone())
    }

    /// Notes a read of `offsets`. Returns whether it is time to download the chunks after them.
    pub fn note_read(&self, log_id: u64, offsets: Range<Offset>, is_read_through: bool) -> bool {
        if is_read_through {
            self.release(log_id, offsets.end);
        }
        let mut slots = lock(&self.slots);
        let Some(slot) = slots.by_key.get_mut(&(log_id, offsets.end)) else { return false };
        // A random reader seldom meets either end of a chunk.
        let is_sequential = is_read_through || offsets.start == slot.base_offset;
        is_sequential && !std::mem::replace(&mut slot.has_started_ahead, true)
    }

    /// Lets another download displace the chunk.
    pub fn release(&self, log_id: u64, end_offset: Offset) {
        if let Some(slot) = lock(&self.slots).by_key.get_mut(&(log_id, end_offset)) {
            slot.held_until = self.env.clock.now();
            self.has_room.notify_one();
        }
    }

    /// Returns `None` if there is no room. A chunk that exceeds the whole cache is alone in it.
    pub fn reserve(&self, log_id: u64, chunk: &Entry) -> Option<watch::Sender<Outcome>> {
        let (mut slots, now) = (lock(&self.slots), self.env.clock.now());
        let limit_bytes = slots.limit_bytes.unwrap_or(u64::MAX).max(CHUNK_BYTES_MAX as u64);
        let size_bytes = chunk.size_bytes.max(SLOT_BYTES_MIN);
        let room_bytes = self.capacity_bytes.min(limit_bytes).saturating_sub(size_bytes);
        let mut used_bytes: u64 = slots.by_key.values().map(|it| it.size_bytes).sum();
        let unused = slots.by_key.iter().filter(|(_, it)| it.is_unused_for(Duration::ZERO, now));
        let mut unused =
            Vec::from_iter(unused.map(|(key, it)| (it.held_until, *key, it.size_bytes)));
        unused.compact_sort_by(|a, b| b.cmp(a));
        let mut victims = Vec::new();
        while used_bytes > room_bytes {
            let (_, key, size_bytes) = unused.pop()?;
            used_bytes -= size_bytes;
            victims.push(key);
        }
        self.remove_files(victims.iter().filter_map(|key| slots.by_key.remove(key)).collect());
        let (sender, outcome) = watch::channel(None);
        let slot = Slot {
            base_offset: chunk.base_offset,
            size_bytes,
            outcome,
            loaded_at: now,
            held_until: now,
            has_started_ahead: false,
        };
        slots.by_key.insert((log_id, chunk.end_offset), slot);
        Some(sender)
    }

    /// Call this before the outcome is sent.
    pub fn note_loaded(&self, log_id: u64, end_offset: Offset) {
        if let Some(slot) = lock(&self.slots).by_key.get_mut(&(log_id, end_offset)) {
            slot.loaded_at = self.env.clock.now();
            slot.hold(slot.loaded_at);
        }
    }

    pub fn remove(&self, log_id: u64, end_offset: Offset) {
        self.remove_files(Vec::from_iter(lock(&self.slots).by_key.remove(&(log_id, end_offset))));
        self.has_room.notify_one();
    }

    pub fn remove_all(&self, log_id: u64) {
        let keys = (log_id, 0)..=(log_id, Offset::MAX);
        let ends = Vec::from_iter(lock(&self.slots).by_key.range(keys).map(|(key, _)| key.1));
        ends.into_iter().for_each(|end_offset| self.remove(log_id, end_offset));
    }

    pub async fn wait_for_room(&self) {
        self.env
            .clock
            .timeout_at(self.env.clock.deadline_in(ROOM_POLL), self.has_room.notified())
            .await;
    }

    /// Lets the cache grow by `room_bytes`. Without any room, only the chunks stay that are being read.
    pub fn trim(&self, room_bytes: u64) {
        let (mut slots, now) = (lock(&self.slots), self.env.clock.now());
        let loaded = slots.by_key.values().filter(|it| it.outcome.borrow().is_some());
        let (time, limit_bytes) = match room_bytes {
            0 => (Duration::ZERO, 0),
            _ => (
                UNUSED_TIME_MAX,
                loaded.map(|it| it.size_bytes).fold(room_bytes, u64::saturating_add),
            ),
        };
        slots.limit_bytes = Some(limit_bytes);
        let victims = Vec::from_iter(
            slots.by_key.iter().filter(|it| it.1.is_unused_for(time, now)).map(|it| *it.0),
        );
        self.remove_files(victims.iter().filter_map(|key| slots.by_key.remove(key)).collect());
    }

    fn remove_files(&self, slots: Vec<Slot>) {
        if !slots.is_empty() {
            drop(self.env.tasks.spawn_blocking(move || drop(slots)));
        }
    }
}
