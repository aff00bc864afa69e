//! What the bucket has of one partition. No other place lists its chunks.

use bytes::Bytes;
use prost::Message;

use crate::object::RemoteError;
use crate::past::{Mark, Past, Points};
use ottla_base::common::{
    EpochStarts, IntoBTree, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TxnEnd,
};
use ottla_config::TopicConfig;
use ottla_protocol::batch::{BatchBuilder, BatchHeader, parse_txn_marker};

/// Smaller chunks at the end are replaced by longer ones, so that nothing else needs merging.
const CHUNK_BYTES_MIN: u64 = 1 << 20;

/// Orders the writers of a manifest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Stamp {
    #[prost(int64, tag = "1")]
    pub generation: i64,
    #[prost(int32, tag = "2")]
    pub leader_epoch: i32,
}

/// A missing manifest counts as the default one.
#[derive(Clone, PartialEq, Message)]
pub struct Manifest {
    /// Each swap raises this.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    #[prost(message, required, tag = "2")]
    pub stamp: Stamp,
    #[prost(int64, tag = "3")]
    pub start_offset: Offset,
    #[prost(int64, tag = "4")]
    pub end_offset: Offset,
    #[prost(message, repeated, tag = "5")]
    pub(crate) epochs: Vec<EpochStart>,
    /// Their markers lie beyond the end. They are ordered by producer.
    #[prost(message, repeated, tag = "6")]
    pub(crate) open_txns: Vec<Transaction>,
    /// These were aborted after their first chunks were written, and no page has them.
    #[prost(message, repeated, tag = "7")]
    pub(crate) late_aborts: Vec<Transaction>,
    /// The older chunks are listed in pages, which keeps a swap small.
    #[prost(message, repeated, tag = "8")]
    pub(crate) pages: Vec<Entry>,
    #[prost(message, repeated, tag = "9")]
    pub(crate) chunks: Vec<Entry>,
    /// The end of the records that the operator has given up, by disabling with deletion.
    #[prost(int64, tag = "10")]
    pub cleared_until: Offset,
    /// A restore must not delete more, whatever the defaults of the new nodes are.
    #[prost(message, optional, tag = "11")]
    pub cleanup: Option<Cleanup>,
    #[prost(message, required, tag = "12")]
    pub compaction: Compaction,
    /// Where the last leader has left the partition, while only restores have written since.
    #[prost(int64, optional, tag = "13")]
    pub inherited_end: Option<Offset>,
    /// See [`crate::swap_time`].
    #[prost(int64, tag = "14")]
    pub written_ms: i64,
    #[prost(message, required, tag = "15")]
    pub past: Past,
    /// A cluster has taken the bucket back with older disks, and no leader has compared those yet.
    #[prost(bool, tag = "16")]
    pub has_older_disks: bool,
    /// The bucket has all that its leader could upload at this time. It is 0 if that is unknown.
    #[prost(int64, tag = "17")]
    pub caught_up_ms: i64,
    /// See [`Self::epochs_exact_from`]. Formats before 17 lack this.
    #[prost(int64, optional, tag = "18")]
    pub(crate) exact_from: Option<Offset>,
    /// See [`Self::cut_epoch`].
    #[prost(int32, tag = "19")]
    pub(crate) cut_epoch: i32,
}

/// The policy that was in force for the log. A negative limit is none.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Cleanup {
    #[prost(sint64, tag = "1")]
    pub retention_ms: i64,
    #[prost(sint64, tag = "2")]
    pub retention_bytes: i64,
    #[prost(bool, tag = "3")]
    pub is_compacted: bool,
    /// `remote.log.delete.on.disable` applies to tiered records, but not to a backup.
    #[prost(bool, tag = "4")]
    pub is_tiered: bool,
}

impl Cleanup {
    pub fn of(config: &TopicConfig) -> Self {
        let deletes = config.cleanup_policy.delete && !config.retains_all_records();
        Self {
            retention_ms: if deletes { config.retention_ms } else { -1 },
            retention_bytes: if deletes { config.retention_bytes } else { -1 },
            is_compacted: config.cleanup_policy.compact,
            is_tiered: config.remote_storage_enable,
        }
    }
}

/// How far the cleaner had come when a compacted log was last uploaded as a whole.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Compaction {
    #[prost(int64, tag = "1")]
    pub first_dirty_offset: Offset,
    /// Tombstones and markers below this are gone, so a shorter copy cannot be continued.
    #[prost(int64, tag = "2")]
    pub purged_below: Offset,
}

impl Compaction {
    pub fn is_ahead_of(self, other: Self) -> bool {
        self.first_dirty_offset > other.first_dirty_offset || self.purged_below > other.purged_below
    }
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct EpochStart {
    #[prost(int32, tag = "1")]
    epoch: i32,
    #[prost(int64, tag = "2")]
    pub offset: Offset,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct Transaction {
    #[prost(int64, tag = "1")]
    pub producer_id: i64,
    /// Only a transaction that the manifest has known as open has this.
    #[prost(int32, tag = "2")]
    pub producer_epoch: i32,
    #[prost(int64, tag = "3")]
    pub first_offset: Offset,
    /// Only an aborted transaction has this.
    #[prost(int64, tag = "4")]
    pub marker_offset: Offset,
    /// It may still be open in its leader's log, so its chunks cannot say whether it is aborted.
    #[prost(bool, tag = "5")]
    pub is_undecided: bool,
    /// A leader that is catching up with the bucket leaves it open.
    #[prost(bool, tag = "6")]
    pub is_whole: bool,
    /// Its chunks may name an abort that a mirror's cut has taken. If it commits after all, it stays among
    /// the late aborts with this flag, to overrule those chunks.
    #[prost(bool, tag = "7")]
    pub is_revoked: bool,
}

impl Transaction {
    pub(crate) fn beginning_with(batch: &BatchHeader) -> Self {
        Self {
            producer_id: batch.producer_id.0,
            producer_epoch: batch.producer_epoch.0.into(),
            first_offset: batch.base_offset,
            ..Self::default()
        }
    }

    /// Whether an aborted transaction lies within `entry`, with its marker.
    pub(crate) fn is_within(&self, entry: &Entry) -> bool {
        entry.base_offset <= self.first_offset && self.marker_offset < entry.end_offset
    }

    pub(crate) fn key(&self) -> (Offset, i64) {
        (self.first_offset, self.producer_id)
    }
}

/// The batches that abort `txns`, from `offset` on.
pub(crate) fn abort_markers(
    txns: &[Transaction],
    offset: Offset,
    epoch: LeaderEpoch,
    now_ms: i64,
) -> Bytes {
    let markers = txns.iter().zip(offset..).flat_map(|(txn, offset)| {
        let end = TxnEnd {
            producer_id: ProducerId(txn.producer_id),
            producer_epoch: ProducerEpoch(txn.producer_epoch as i16),
            commit: false,
            coordinator_epoch: -1,
            transaction_version: 0,
            expected_last_offset: None,
        };
        BatchBuilder::marker(offset, &end, now_ms).leader_epoch(epoch).build()
    });
    markers.collect()
}

/// A chunk, or a page with the sums of its chunks. Each begins where the one before it ends.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Entry {
    #[prost(uint64, tag = "1")]
    pub(crate) version: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) random: u64,
    #[prost(int64, tag = "3")]
    pub base_offset: Offset,
    #[prost(int64, tag = "4")]
    pub end_offset: Offset,
    /// The size of the batches.
    #[prost(uint64, tag = "5")]
    pub size_bytes: u64,
    #[prost(sint64, tag = "6")]
    pub max_timestamp: i64,
    /// Retention counts from here: the largest timestamp, or without any the time of the upload.
    #[prost(int64, tag = "7")]
    pub(crate) newest_ms: i64,
    /// The object has later batches of this size, which an earlier state leaves out.
    #[prost(uint64, tag = "8")]
    pub surplus_bytes: u64,
    /// The time of the upload, which stands for the records' arrival. It is 0 before format 16.
    #[prost(int64, tag = "9")]
    pub(crate) uploaded_ms: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Page {
    #[prost(message, repeated, tag = "1")]
    pub chunks: Vec<Entry>,
    /// The late aborts that concern only these chunks.
    #[prost(message, repeated, tag = "2")]
    pub late_aborts: Vec<Transaction>,
}

#[derive(Clone, Copy)]
pub(crate) enum ObjectKind {
    Chunk,
    Page,
    /// A part of the metadata.
    Records,
}

impl Entry {
    pub(crate) fn name(&self, kind: ObjectKind) -> String {
        let suffix = match kind {
            ObjectKind::Chunk => "chunk",
            ObjectKind::Page => "page",
            ObjectKind::Records => "records",
        };
        format!("{:010}-{:016x}.{suffix}", self.version, self.random)
    }
}

/// Returns `None` for a name that Ottla does not give.
pub(crate) fn version_in_name(name: &str) -> Option<u64> {
    let (version, rest) = name.split_once('-')?;
    let random = u64::from_str_radix(rest.get(..16)?, 16).ok()?;
    let entry = Entry { version: version.parse().ok()?, random, ..Entry::default() };
    let kinds = [ObjectKind::Chunk, ObjectKind::Page, ObjectKind::Records];
    let is_ours = kinds.iter().any(|it| entry.name(*it) == name);
    is_ours.then_some(entry.version)
}

/// Whether any of these objects was written after the first swap of the object that names them.
pub(crate) fn shows_a_swap(names: &[String]) -> bool {
    names.iter().any(|name| version_in_name(name) > Some(0))
}

/// Where `entries` begin, if they lead up to `end_offset` without a hole.
pub(crate) fn start_of_run(entries: &[Entry], end_offset: Offset) -> Option<Offset> {
    entries.iter().try_rfold(end_offset, |end, it| {
        (it.end_offset == end && (0..end).contains(&it.base_offset)).then_some(it.base_offset)
    })
}

impl Manifest {
    pub(crate) fn is_consistent(&self) -> bool {
        let start = start_of_run(&self.chunks, self.end_offset);
        let start = start.and_then(|offset| start_of_run(&self.pages, offset));
        let has_room_for_markers =
            self.end_offset.checked_add(self.open_txns.len() as Offset).is_some();
        has_room_for_markers
            && start.is_some_and(|it| (it.max(0)..=self.end_offset).contains(&self.start_offset))
    }

    /// `key` names the object that this was read from.
    pub(crate) fn checked(self, key: &str) -> Result<Self, RemoteError> {
        let consistent = Some(self).filter(Self::is_consistent);
        consistent.ok_or_else(|| RemoteError::unreadable(key, "is malformed"))
    }

    pub fn is_empty(&self) -> bool {
        self.start_offset == self.end_offset
    }

    pub fn is_tiered(&self) -> bool {
        self.cleanup.is_some_and(|it| it.is_tiered)
    }

    /// All cuts that a mirror has had up to this leader epoch are made. An empty folder needs none.
    pub fn cut_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(if self.version == 0 { i32::MAX } else { self.cut_epoch })
    }

    /// Where to cut if the records from `offset` on are to go. Compaction may have removed any earlier
    /// record in favour of one of those, so nothing of a compacted log stays. Its next upload brings back what
    /// the log has kept, which a tiered one could not.
    pub fn cut_offset_for(&self, offset: Offset) -> Offset {
        let is_compacted = self.cleanup.is_some_and(|it| it.is_compacted)
            || self.compaction != Compaction::default();
        if is_compacted && !self.is_tiered() && offset < self.end_offset { 0 } else { offset }
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.pages.iter().chain(&self.chunks)
    }

    /// Where a chunk with `new_bytes` should begin. It takes in each small chunk that is no larger than what
    /// follows that, so a byte is put again only when its chunk doubles.
    pub fn merge_base(&self, mut new_bytes: u64, floor: Offset) -> Offset {
        let mut base_offset = self.end_offset;
        for chunk in self.chunks.iter().rev() {
            if chunk.size_bytes > new_bytes.min(CHUNK_BYTES_MIN) || chunk.base_offset < floor {
                break;
            }
            new_bytes = new_bytes.saturating_add(chunk.size_bytes);
            base_offset = chunk.base_offset;
        }
        base_offset
    }

    pub fn size_bytes(&self) -> u64 {
        self.entries().map(|it| it.size_bytes).fold(0, u64::saturating_add)
    }

    pub fn max_timestamp(&self) -> Option<i64> {
        self.entries().map(|it| it.max_timestamp).max()
    }

    /// The latest time from which the retention of any chunk counts.
    pub fn newest_ms(&self) -> i64 {
        self.entries().map(|it| it.newest_ms).fold(0, i64::max)
    }

    /// Whether to upload a cleaned log anew, although the `points` then keep its old chunks. Waiting until
    /// it has doubled keeps those below twice the new bytes.
    pub fn is_worth_rewriting(&self, points: Points, now_ms: i64) -> bool {
        self.size_bytes() / 2 >= self.past.rewrite_bytes
            || now_ms.saturating_sub(self.past.rewrite_ms) >= points.patience_ms()
    }

    pub(crate) fn mark(&self, until_ms: i64) -> Mark {
        Mark {
            until_ms,
            end_offset: self.end_offset,
            size_bytes: self.size_bytes(),
            max_timestamp: self.max_timestamp().unwrap_or(-1),
            open_txns: self.open_txns.clone(),
        }
    }

    /// Each leader epoch with its first offset.
    pub fn epochs(&self) -> impl DoubleEndedIterator<Item = (LeaderEpoch, Offset)> {
        self.epochs.iter().map(|it| (LeaderEpoch(it.epoch), it.offset))
    }

    /// From this offset on, each offset has its true leader epoch. Below it, an offset in a gap may
    /// belong to a later one.
    pub fn epochs_exact_from(&self) -> Offset {
        self.exact_from.unwrap_or(Offset::MAX).min(self.end_offset)
    }

    /// What a log that downloads the records is told.
    pub fn epoch_starts(&self) -> EpochStarts {
        EpochStarts::new(&Vec::from_iter(self.epochs()), self.epochs_exact_from())
    }

    pub fn epoch_for_offset(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs().rfind(|(_, start)| *start <= offset).map(|(epoch, _)| epoch)
    }

    pub fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epoch_for_offset(self.end_offset - 1)
    }

    /// Whether no chunk has the marker of the producer's transaction at `offset`.
    pub fn is_txn_open(&self, producer_id: ProducerId, offset: Offset) -> bool {
        self.open_txns.iter().any(|it| it.producer_id == producer_id.0 && it.first_offset <= offset)
    }

    /// Their markers lie beyond the end.
    pub fn open_txns(&self) -> &[Transaction] {
        &self.open_txns
    }

    /// Whether only a log knows the outcome of a transaction that begins below `offset`.
    pub fn has_undecided_txn_below(&self, offset: Offset) -> bool {
        self.open_txns.iter().any(|it| it.is_undecided && it.first_offset < offset)
    }

    /// The transactions whose markers follow [`Self::inherited_end`].
    pub fn aborts_since_restore(&self) -> impl Iterator<Item = &Transaction> {
        let end_offset = self.inherited_end.unwrap_or(self.end_offset);
        self.late_aborts.iter().filter(move |it| it.marker_offset >= end_offset && !it.is_revoked)
    }

    /// The batches that abort the open transactions, from the end on.
    pub fn abort_markers(&self, epoch: LeaderEpoch, now_ms: i64) -> Bytes {
        abort_markers(&self.open_txns, self.end_offset, epoch, now_ms)
    }

    /// Notes the epochs that begin with the batch of `header`, or in the gap before it.
    fn note_epochs(&mut self, header: &BatchHeader, source: &EpochStarts) {
        self.exact_from = Some(self.epochs_exact_from());
        let (epoch, gap) = (header.leader_epoch, self.end_offset..header.base_offset);
        let previous = self.epochs.last().map(|it| LeaderEpoch(it.epoch));
        if epoch <= previous.unwrap_or(LeaderEpoch::NONE) {
            return;
        }
        if let Some(starts) = source.across(gap.clone(), previous, epoch) {
            let new = starts.entries().iter().filter(|it| Some(it.0) > previous);
            self.epochs.extend(new.map(|it| EpochStart { epoch: it.0.0, offset: it.1 }));
            return;
        }
        if !gap.is_empty() {
            self.exact_from = Some(gap.end);
        }
        self.epochs.push(EpochStart { epoch: epoch.0, offset: gap.end });
    }

    /// Moves the end past one more batch.
    pub(crate) fn note_batch(&mut self, header: &BatchHeader, batch: Bytes, source: &EpochStarts) {
        self.note_epochs(header, source);
        let offset = header.base_offset;
        self.end_offset = header.next_offset();
        let producer_id = header.producer_id.0;
        match self.open_txns.binary_search_by_key(&producer_id, |it| it.producer_id) {
            Ok(index) if header.is_control() => {
                let txn = self.open_txns.remove(index);
                let is_aborted = parse_txn_marker(header, || batch).is_some_and(|it| !it.commit);
                if (txn.is_undecided && is_aborted) || txn.is_revoked {
                    let is_revoked = !is_aborted;
                    self.late_aborts.push(Transaction { marker_offset: offset, is_revoked, ..txn });
                }
            }
            Err(index) if header.is_transactional() && !header.is_control() => {
                self.open_txns.insert(index, Transaction::beginning_with(header));
            }
            _ => {}
        }
    }

    /// Notes the `aborts` in the footer of `chunk`, which are complete for the transactions that begin below
    /// `stable_offset`. A late abort that concerns no other chunk is needless then.
    pub(crate) fn note_outcomes(
        &mut self,
        chunk: &Entry,
        aborts: &[Transaction],
        stable_offset: Offset,
    ) {
        let markers = aborts.iter().map(|it| (it.key(), it.marker_offset)).into_btree_map();
        for txn in self.open_txns.iter_mut().filter(|it| it.first_offset >= stable_offset) {
            txn.is_undecided |= !markers.contains_key(&txn.key());
        }
        self.late_aborts
            .retain(|it| !it.is_within(chunk) || markers.get(&it.key()) != Some(&it.marker_offset));
    }

    /// Forgets all but the entries of what lies below `offset`.
    pub(crate) fn note_start(&mut self, offset: Offset) {
        self.start_offset = offset;
        if offset > self.end_offset {
            self.end_offset = offset;
            self.epochs.clear();
            self.open_txns.clear();
        }
        self.epochs
            .drain(..self.epochs.partition_point(|it| it.offset <= offset).saturating_sub(1));
        self.late_aborts.retain(|it| it.marker_offset >= offset);
    }
}
