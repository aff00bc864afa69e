//! Beginning a replica of a tiered log after the records that the bucket has. It needs no store for
//! that, only what its leader sends with OFFSET_MOVED_TO_TIERED_STORAGE.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes};

use super::leader_epochs::LeaderEpochs;
use super::log::Log;
use super::producer_replay::rebuild_producers;
use super::producer_state::ProducerEntry;
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::{EPOCH_CHECKPOINT, FileKind};
use crate::formats::partition_metadata::History;
use crate::formats::producer_snapshot;
use crate::optional_files::read_if_exists;
use crate::segments::segment::ActiveSegment;
use ottla_base::common::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

const FORMAT: u8 = 0;

/// All that a log must know of the records before its first segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalBase {
    pub history: History,
    epochs: LeaderEpochs,
    producer_snapshot: Vec<u8>,
}

impl LocalBase {
    /// For a log that has deleted all records below `offset`.
    pub fn at_start(offset: Offset) -> Self {
        let history = History { start_offset: offset, end_offset: offset, newest_ms: 0 };
        Self::of_bucket(history, std::iter::empty(), std::iter::empty())
    }

    /// A bucket knows no more of its producers than where their `open_txns` begin.
    pub fn of_bucket(
        history: History,
        epochs: impl Iterator<Item = (LeaderEpoch, Offset)>,
        open_txns: impl Iterator<Item = (ProducerId, ProducerEpoch, Offset)>,
    ) -> Self {
        let mut producers = BTreeMap::new();
        for (id, epoch, first_offset) in open_txns {
            let producer = producers.entry(id).or_insert(ProducerEntry::new(epoch));
            producer.txn_first_offset = Some(first_offset);
        }
        let producer_snapshot =
            producer_snapshot::encode(producers.iter().map(|(id, it)| (*id, it)));
        Self { history, epochs: epochs.collect(), producer_snapshot }
    }

    pub fn encode(&self) -> Bytes {
        let (mut bytes, epochs) = (vec![FORMAT], self.epochs.encode());
        bytes.put_i64(self.history.start_offset);
        bytes.put_i64(self.history.end_offset);
        bytes.put_i64(self.history.newest_ms);
        bytes.put_u32(epochs.len() as u32);
        bytes.extend(epochs);
        bytes.extend(&self.producer_snapshot);
        bytes.into()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut bytes = bytes.strip_prefix(&[FORMAT])?;
        let mut number = || bytes.try_get_i64().ok().filter(|it| *it >= 0);
        let history =
            History { start_offset: number()?, end_offset: number()?, newest_ms: number()? };
        let epochs_bytes = bytes.try_get_u32().ok()? as usize;
        let (epochs, snapshot) = bytes.split_at_checked(epochs_bytes)?;
        producer_snapshot::decode(snapshot).filter(|_| !history.is_empty())?;
        Some(Self {
            history,
            epochs: LeaderEpochs::decode(epochs).ok()?,
            producer_snapshot: snapshot.to_vec(),
        })
    }
}

impl Log {
    /// What a copy needs in order to begin with the segment at `end_offset`.
    pub fn local_base_at(&self, end_offset: Offset) -> Result<LocalBase, DiskError> {
        let producer_snapshot = match self.read_snapshot_at(end_offset)? {
            Some(snapshot) => snapshot,
            None => self.derive_snapshot_at(end_offset)?,
        };
        Ok(LocalBase {
            history: self.history_below(end_offset)?,
            epochs: self.epochs.to_checkpoint(end_offset),
            producer_snapshot,
        })
    }

    /// Returns `None` if the producer snapshot at `offset` is missing or corrupt.
    pub(super) fn read_snapshot_at(&self, offset: Offset) -> Result<Option<Vec<u8>>, DiskError> {
        let path = self.location.segment_path(offset, FileKind::Snapshot);
        let snapshot = read_if_exists(&self.dir.files, &path)?;
        Ok(snapshot.filter(|it| producer_snapshot::decode(it).is_some()))
    }

    /// A snapshot from which the batches from `offset` on lead to this log's producers and aborts.
    fn derive_snapshot_at(&self, offset: Offset) -> Result<Vec<u8>, DiskError> {
        let mut producers = BTreeMap::new();
        let mut txn_starts = Vec::new();
        for (id, producer) in self.producers.iter_with_forgotten() {
            producers.extend(producer.before(offset).map(|earlier| (id, earlier)));
            txn_starts.extend(producer.txn_first_offset.map(|first| (id, first)));
        }
        let aborted = self.clean_view().aborted_txns(offset, offset, &self.active.aborted_txns)?;
        txn_starts.extend(aborted.iter().map(|txn| (txn.producer_id, txn.first_offset)));
        for (id, first_offset) in txn_starts.into_iter().filter(|(_, first)| *first < offset) {
            // Only a batch shows that the epoch is not a later one. No epoch permits any sequence and marker.
            let known = producers.remove(&id).filter(|it| !it.batches().is_empty());
            let mut producer = known.unwrap_or(ProducerEntry::new(ProducerEpoch(-1)));
            producer.txn_first_offset = Some(first_offset);
            producers.insert(id, producer);
        }
        Ok(producer_snapshot::encode(producers.iter().map(|(id, producer)| (*id, producer))))
    }

    /// The history of the log once it has evicted the segments below `end_offset`.
    pub(super) fn history_below(&self, end_offset: Offset) -> Result<History, DiskError> {
        let mut newest_ms = self.newest_evicted_ms().unwrap_or(0);
        for segment in self.sealed.iter().take_while(|it| it.base_offset() < end_offset) {
            let known = self.segment_largest_timestamp(segment.base_offset())?;
            newest_ms = newest_ms
                .max(known.filter(|_| !segment.file.is_corrupt()).unwrap_or(History::UNKNOWN_MS));
        }
        Ok(History { start_offset: self.start_offset, end_offset, newest_ms })
    }

    /// Removes all records, and continues at `base`. A crash may leave the log empty at its start.
    ///
    /// # Errors
    /// [`DiskError`]. Unless it is transient, the log must be reloaded.
    pub(crate) fn skip_to(&mut self, base: &LocalBase, now_ms: i64) -> Result<(), DiskError> {
        let History { start_offset, end_offset, .. } = base.history;
        self.restart_at(start_offset, now_ms).map_err(DiskError::into_fatal)?;
        let files = self.dir.files.clone();
        self.checkpointed_epochs = None;
        for (path, content) in [
            (self.location.segment_path(end_offset, FileKind::Snapshot), &base.producer_snapshot),
            (self.location.file_path(EPOCH_CHECKPOINT), &base.epochs.encode()),
        ] {
            files.write_atomic(&path, content).context("write", &path)?;
        }
        self.set_history(Some(base.history));
        self.store_state()?;
        self.sync_dir()?;
        self.move_empty_segment(base, now_ms).map_err(DiskError::into_fatal)
    }

    /// This one rename makes the files of `base` count.
    fn move_empty_segment(&mut self, base: &LocalBase, now_ms: i64) -> Result<(), DiskError> {
        let offset = base.history.end_offset;
        let (from, file) = (self.active.file.path(FileKind::Log), self.segment_files(offset));
        self.dir.files.rename(&from, &file.path(FileKind::Log)).context("rename", &from)?;
        self.active = ActiveSegment::empty(file, now_ms, self.random_jitter_ms());
        self.end_offset = offset;
        self.durability.note_all_segments_replaced(offset);
        self.epochs = base.epochs.clone();
        self.epochs.truncate_from_end(offset);
        self.epochs.truncate_from_start(self.start_offset);
        let dir = self.dir.files.dir(self.location.dir());
        rebuild_producers(self, &dir, &BTreeSet::from([offset]))?;
        self.assert_invariants();
        self.sync_dir()
    }
}
