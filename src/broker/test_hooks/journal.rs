//! The journal of the clients' requests: a ring that is bounded in entries and in bytes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::params::{InvalidParams, JournalEntry, JournalItem, JournalQuery, JournalResult};
use super::rules::WAIT_MS_MAX;
use super::selection::{RequestSummary, Selection};
use crate::items::Item;
use ottla_base::env::Clock;
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;

const ENTRIES_MAX: usize = 10_000;
const RING_BYTES_MAX: usize = 64 << 20;
/// An entry keeps the items that fit into this, which are several thousand.
const ENTRY_BYTES_MAX: usize = 1 << 20;

/// A request that has ended.
pub struct FinishedCall {
    pub time_ms: i64,
    pub key: ApiKey,
    pub version: i16,
    pub fault: Option<u64>,
    pub request: RequestSummary,
}

struct StoredEntry {
    seq: u64,
    call: FinishedCall,
    omitted_items: usize,
    size_bytes: usize,
}

/// The journal of all nodes.
#[derive(Default)]
pub struct RequestJournal(watch::Sender<Ring>);

#[derive(Default)]
struct Ring {
    entries: VecDeque<Arc<StoredEntry>>,
    size_bytes: usize,
    last_seq: u64,
    /// The entries up to this one were cleared, so they do not count as dropped.
    cleared_seq: u64,
    /// No dropped entry has met a rule with a higher id.
    dropped_fault_max: Option<u64>,
}

impl Ring {
    /// The newest entry that is gone.
    fn removed_seq(&self) -> u64 {
        self.last_seq - self.entries.len() as u64
    }
}

impl RequestJournal {
    pub fn append(&self, mut call: FinishedCall) {
        call.request.committing_member = None;
        let RequestSummary { client_id, items, .. } = &mut call.request;
        let (count, mut size_bytes) = (items.len(), size_of::<StoredEntry>() + client_id.len());
        let kept = items.iter().take_while(|item| {
            size_bytes += item_bytes(item);
            size_bytes <= ENTRY_BYTES_MAX
        });
        let kept_count = kept.count();
        items.truncate(kept_count);
        items.shrink_to_fit();
        let omitted_items = count - kept_count;
        self.0.send_modify(|ring| {
            ring.last_seq += 1;
            ring.size_bytes += size_bytes;
            let entry = StoredEntry { seq: ring.last_seq, call, omitted_items, size_bytes };
            ring.entries.push_back(Arc::new(entry));
            while ring.entries.len() > ENTRIES_MAX || ring.size_bytes > RING_BYTES_MAX {
                let Some(oldest) = ring.entries.pop_front() else { break };
                ring.size_bytes -= oldest.size_bytes;
                ring.dropped_fault_max = ring.dropped_fault_max.max(oldest.call.fault);
            }
        });
    }

    /// Removes all entries. The numbering goes on.
    pub fn clear(&self) {
        self.0.send_modify(|ring| {
            *ring = Ring { last_seq: ring.last_seq, cleared_seq: ring.last_seq, ..Ring::default() };
        });
    }

    /// Returns what matches once that is enough, or once the wait is over.
    pub async fn search(
        &self,
        query: &JournalQuery,
        selection: &Selection,
        clock: &Clock,
    ) -> Result<JournalResult, InvalidParams> {
        if query.wait_ms > 0 && query.min.is_none() {
            return Err(InvalidParams("`wait_ms` needs `min`, the count to wait for".to_owned()));
        }
        if query.min > Some(ENTRIES_MAX) {
            return Err(InvalidParams(format!(
                "`min` is above the {ENTRIES_MAX} entries that are kept"
            )));
        }
        if query.wait_ms > WAIT_MS_MAX {
            return Err(InvalidParams(format!("`wait_ms` must be at most {WAIT_MS_MAX}")));
        }
        let last_seq = self.0.borrow().last_seq;
        if query.after > last_seq {
            return Err(InvalidParams(format!(
                "`after` must be the `seq` of an entry, and the newest is {last_seq}"
            )));
        }
        // The entries that may match by an item that they have not kept.
        let mut cut_count = 0;
        let (mut found, mut result) =
            (VecDeque::<Arc<StoredEntry>>::new(), JournalResult::default());
        let mut ring = self.0.subscribe();
        // Each pass looks only at what is new.
        let mut is_enough = |ring: &Ring| {
            let removed_seq = ring.removed_seq();
            found.drain(..found.partition_point(|entry| entry.seq <= removed_seq));
            let seen_count = query.after.max(result.last).saturating_sub(removed_seq);
            for entry in ring.entries.iter().skip(seen_count as usize) {
                let FinishedCall { key, fault, request, .. } = &entry.call;
                if query.fault.is_some_and(|id| *fault != Some(id)) {
                    continue;
                }
                if selection.items_of(*key, request).next().is_some() {
                    found.push_back(entry.clone());
                } else if entry.omitted_items > 0 && selection.may_match(*key, request) {
                    cut_count += 1;
                }
            }
            (result.last, result.dropped) = (ring.last_seq, cut_count);
            if query.fault <= ring.dropped_fault_max {
                result.dropped += removed_seq.saturating_sub(query.after.max(ring.cleared_seq));
            }
            found.len() >= query.min.unwrap_or(0)
        };
        if !is_enough(&ring.borrow()) {
            let deadline = clock.deadline_in(Duration::from_millis(query.wait_ms));
            let waiting = async { ring.wait_for(is_enough).await.is_ok() };
            clock.timeout_at(deadline, waiting).await;
        }
        result.requests = found.iter().map(|entry| entry.to_public()).collect();
        Ok(result)
    }
}

/// Items share their names here, but each has its own copy in a result.
fn item_bytes(item: &Item) -> usize {
    let names = [&item.topic, &item.group, &item.transactional_id];
    size_of::<Item>() + names.into_iter().flatten().map(|name| name.len()).sum::<usize>()
}

impl StoredEntry {
    fn to_public(&self) -> JournalEntry {
        let FinishedCall { time_ms, key, version, fault, request } = &self.call;
        let to_string = |name: &Option<Arc<str>>| name.as_deref().map(str::to_owned);
        let items = request.items.iter().map(|item| JournalItem {
            topic: to_string(&item.topic),
            partition: item.partition,
            group: to_string(&item.group),
            transactional_id: to_string(&item.transactional_id),
            records: item.batch.map(|batch| batch.records_count),
            bytes: item.records_bytes,
            offset: item.offset,
            error: ErrorCode::check(item.error_code).err().map(|code| code.name().to_owned()),
        });
        JournalEntry {
            seq: self.seq,
            time_ms: *time_ms,
            node: request.node,
            client_id: request.client_id.clone(),
            api: key.name().to_owned(),
            version: *version,
            fault: *fault,
            items: items.filter(|item| *item != JournalItem::default()).collect(),
            omitted_items: Some(self.omitted_items).filter(|count| *count > 0),
        }
    }
}
