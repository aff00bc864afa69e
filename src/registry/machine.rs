//! The registry's state as a machine that only replays and appends, within a bound on its memory.

use std::convert::Infallible;
use std::sync::Arc;

use imbl::OrdMap;
use md5::{Digest, Md5};

use crate::record::{Key, RegistryRecord, Value};
use crate::state::State;
use crate::subject::context_of;
use ottla_base::common::Offset;
use ottla_base::env::Instant;
use ottla_base::machine::{
    Context, Decision, Machine, Position, Record, ReplayEntry, RequestHandler, Ticket,
};

/// The remembered tombstones take less than a tenth of what the state may.
const STATE_BYTES_PER_TOMBSTONE: usize = 1024;

/// Where keys have their last tombstone, by the hash of the key's bytes.
pub type Tombstones = OrdMap<[u8; 16], Position>;

#[derive(Clone)]
pub enum Load {
    Complete(Arc<State>),
    /// The state was dropped, because it would get the whole broker killed. Only each context's
    /// highest id is still followed.
    TooLarge(OrdMap<Arc<str>, i32>),
    /// The same, but deletions have followed. A load that knows them beforehand may fit.
    Shrunk(Tombstones),
}

#[derive(Clone)]
pub struct RegistryMachine {
    pub load: Load,
    /// What these delete is left out, as after a compaction.
    tombstones: Tombstones,
    bytes_max: usize,
}

fn key_hash(record: &RegistryRecord) -> [u8; 16] {
    Md5::digest(record.bytes.key.as_deref().unwrap_or_default()).into()
}

impl RegistryMachine {
    pub fn new(bytes_max: usize, tombstones: Tombstones) -> Self {
        Self { load: Load::Complete(Arc::default()), tombstones, bytes_max }
    }

    fn is_deleted_later(&self, record: &RegistryRecord, position: Position) -> bool {
        !self.tombstones.is_empty()
            && self.tombstones.get(&key_hash(record)).is_some_and(|later| *later > position)
    }

    fn note_id(&mut self, context: &str, id: i32) {
        let Load::TooLarge(ids) = &mut self.load else { return };
        let has_room = ids.len() < self.bytes_max / (STATE_BYTES_PER_TOMBSTONE + context.len());
        if ids.get(context).map_or(has_room || context.is_empty(), |highest| *highest < id) {
            ids.insert(context.into(), id);
        }
    }

    fn note_tombstone(&mut self, record: &RegistryRecord, position: Position) {
        let key = key_hash(record);
        let is_new = self.tombstones.get(&key).is_none_or(|known| *known < position);
        if is_new && self.tombstones.len() < self.bytes_max / STATE_BYTES_PER_TOMBSTONE {
            self.tombstones.insert(key, position);
            self.load = Load::Shrunk(self.tombstones.clone());
        }
    }
}

impl Machine for RegistryMachine {
    type Inputs = ();
    type Record = RegistryRecord;
    type Effect = Infallible;
    type SoftState = ();
    type Timer = Infallible;

    fn on_elected(&self, _: &Context<'_, ()>) -> ((), Decision<Self>) {
        ((), Decision::default())
    }

    fn replay(&mut self, entry: ReplayEntry<&RegistryRecord>, position: Position) {
        let is_deleted = entry.record.is_some_and(|it| self.is_deleted_later(it, position));
        let Load::Complete(state) = &mut self.load else {
            let Some(record) = entry.record else { return };
            match (&record.key, &record.value) {
                (_, Value::Tombstone) => self.note_tombstone(record, position),
                (_, Value::Schema { id, .. }) | (Key::HighestId(_), Value::Number(id)) => {
                    self.note_id(context_of(record.key.scope()), *id);
                }
                _ => {}
            }
            return;
        };
        let state = Arc::make_mut(state);
        match entry.record {
            Some(record) if is_deleted => state.keep_only_id(record),
            Some(record) => state.apply(record, position),
            None => {}
        }
        state.revision = position.0 + 1;
        if state.size_bytes > self.bytes_max {
            self.load = Load::TooLarge(state.highest_ids().collect());
        }
    }

    fn expired_timers(&self, (): &mut (), _: &Context<'_, ()>) -> Vec<Infallible> {
        Vec::new()
    }

    fn on_timer(&self, (): &mut (), timer: Infallible, _: &Context<'_, ()>) -> Decision<Self> {
        match timer {}
    }

    fn next_deadline(&self, (): &()) -> Option<Instant> {
        None
    }
}

/// Records that were planned for the state at `revision`.
pub struct AppendParams {
    pub revision: Offset,
    pub records: Vec<RegistryRecord>,
}

impl RequestHandler<AppendParams> for RegistryMachine {
    /// Whether the state was still that one.
    type Response = bool;

    fn decide(
        &self,
        params: AppendParams,
        (): &mut (),
        ticket: Ticket<bool>,
        cx: &Context<'_, ()>,
    ) -> Decision<Self> {
        let is_current =
            matches!(&self.load, Load::Complete(state) if state.revision == params.revision);
        let mut records = if is_current { params.records } else { Vec::new() };
        records.iter_mut().for_each(|record| record.set_timestamp(cx.now_ms));
        Decision::new(records, ticket, is_current)
    }
}
