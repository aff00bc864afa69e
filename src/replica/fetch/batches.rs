//! Reads for share groups, which hand out whole batches and must know their offsets. Only the
//! headers are read here, so the records still go from the page cache to the socket (D7).

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::ReplicaReader;
use super::records::VERIFY_CHUNK_BYTES;
use crate::error::{ReplicaClientError, ReplicaError, RetriableReplicaError};
use crate::partition::{
    FetchReader, IsolationLevel, Partition, PartitionReadParams, retry_if_segment_deleted,
};
use ottla_base::common::Offset;
use ottla_protocol::batch::{batches, records};
use ottla_protocol::wire::ResponseRecords;
use ottla_storage::{CompactedAgainst, DiskError, LogClientError, LogSlices, ReadPlan};

/// Headers are read on the connection's thread, so only this far where they may come from the disk.
const COLD_BYTES_MAX: usize = 1 << 20;

/// Asks for the batches that overlap `offsets`. The first one may exceed `max_bytes`.
pub(crate) struct BatchReadParams {
    pub offsets: Range<Offset>,
    pub isolation: IsolationLevel,
    pub max_bytes: usize,
}

/// Consecutive batches of one segment.
pub(crate) struct LocatedBatches {
    /// The offsets from the first that was asked for that the log no longer has.
    pub gap: Option<Range<Offset>>,
    pub batches: Vec<Range<Offset>>,
    /// Those of `batches` that belong to aborted transactions, for a read of committed records.
    pub aborted: Vec<Range<Offset>>,
    /// The parts of `batches` that have nothing for an application, in order. Those inside a batch
    /// are known only after [`ReplicaReader::find_holes`].
    holes: Vec<Range<Offset>>,
    has_thinned_batch: bool,
    /// Where each of `batches` ends in `slices`, which may go on.
    ends: Vec<usize>,
    slices: LogSlices,
}

impl LocatedBatches {
    pub fn size_bytes(&self) -> usize {
        self.ends.last().copied().unwrap_or(0)
    }

    /// Whether a batch that overlaps `offsets` has anything for an application.
    pub fn has_records(&self, offsets: &Range<Offset>) -> bool {
        let first = self.batches.partition_point(|batch| batch.end <= offsets.start);
        let mut overlapping = self.batches[first..].iter().take_while(|it| it.start < offsets.end);
        overlapping.any(|batch| {
            let part = batch.start.max(offsets.start)..batch.end.min(offsets.end);
            let hole = self.holes.get(self.holes.partition_point(|it| it.end < part.end));
            hole.is_none_or(|it| it.start > part.start)
        })
    }

    /// The bytes of the batches that overlap `offsets`.
    pub fn bytes_of(&self, offsets: Range<Offset>) -> Range<usize> {
        let position = |count: usize| self.ends[..count].last().copied().unwrap_or(0);
        position(self.batches.partition_point(|batch| batch.end <= offsets.start))
            ..position(self.batches.partition_point(|batch| batch.start < offsets.end))
    }
}

impl BatchReadParams {
    /// Returns a plan if there is anything to read, and the offset up to which there are no records
    /// if the plan finds none.
    fn plan(&self, partition: &Arc<Partition>) -> Result<(Option<ReadPlan>, Offset), ReplicaError> {
        let params = PartitionReadParams {
            reader: &FetchReader::LeaderOnly,
            isolation: self.isolation,
            fetch_offset: self.offsets.start,
            max_bytes: self.max_bytes,
            current_leader_epoch: None,
            last_fetched_epoch: None,
            log_start_offset: -1,
            compacted_against: CompactedAgainst::NONE,
            high_watermark: Offset::MAX,
        };
        match partition.plan_read(&params, None) {
            Ok((read, _)) if read.is_evicted => {
                Err(ReplicaClientError::Log(LogClientError::Evicted(self.offsets.start)).into())
            }
            Ok((read, plan)) => Ok((plan, read.readable_end(self.isolation))),
            Err(ReplicaError::Client(ReplicaClientError::OffsetOutOfRange { start, .. })) => {
                Ok((None, start))
            }
            Err(error) => Err(error),
        }
    }

    /// The readable bytes from the first offset on, or `max_bytes` if waiting would not add any.
    pub fn available_bytes(&self, partition: &Arc<Partition>) -> usize {
        let plan = self.plan(partition).ok().and_then(|(plan, _)| plan);
        let plan = plan.filter(|plan| !plan.starts_in_older_segment());
        let slices = plan.and_then(|plan| plan.locate(0, false).ok());
        slices.map_or(self.max_bytes, |slices| slices.available_bytes())
    }

    fn locate(&self, plan: Option<&ReadPlan>, end: Offset) -> Result<LocatedBatches, DiskError> {
        let slices = plan.map_or(Ok(LogSlices::EMPTY), |it| it.locate(self.max_bytes, true))?;
        let (mut batches, mut ends, mut transactional) = (Vec::new(), Vec::new(), Vec::new());
        let (mut gap_end, mut holes, mut has_thinned_batch) = (None, Vec::new(), false);
        slices.visit_headers(|header, end_position| {
            let offsets = header.base_offset..header.next_offset();
            if self.isolation == IsolationLevel::ReadCommitted
                && header.is_transactional()
                && !header.is_control()
            {
                transactional.push((header.producer_id, offsets.clone()));
            }
            if header.is_control() || header.records_count == 0 {
                holes.push(offsets.clone());
            } else {
                has_thinned_batch |= header.is_thinned();
            }
            // Offsets that have vanished do not count against what is wanted.
            let skipped = (*gap_end.get_or_insert(offsets.start) - self.offsets.start).max(0);
            let wants_more = offsets.end - skipped < self.offsets.end;
            batches.push(offsets);
            ends.push(end_position);
            wants_more && !(slices.is_cold() && end_position >= COLD_BYTES_MAX)
        })?;
        if let Some(plan) = plan.filter(|_| !transactional.is_empty()) {
            let txns = plan.aborted_txns(&slices.prefix(ends.last().copied().unwrap_or(0)))?;
            transactional.retain(|(producer_id, offsets)| {
                let mut own = txns.iter().filter(|txn| txn.producer_id == *producer_id);
                own.any(|txn| (txn.first_offset..txn.last_offset).contains(&offsets.start))
            });
        }
        let gap_end = gap_end.or(slices.is_empty().then_some(end));
        let gap = gap_end.map(|end| self.offsets.start..end).filter(|gap| !gap.is_empty());
        let aborted = transactional.into_iter().map(|(_, offsets)| offsets).collect();
        Ok(LocatedBatches { gap, batches, aborted, holes, has_thinned_batch, ends, slices })
    }
}

/// The offsets of markers, and those whose records compaction has taken out of their batches.
fn holes_in(bytes: &Bytes) -> Vec<Range<Offset>> {
    let mut holes = Vec::new();
    for (header, batch) in batches(bytes).flatten() {
        let mut offsets = Vec::new();
        if !header.is_control() {
            let all = header.is_thinned().then(|| records(&batch).map(|it| Some(it.ok()?.offset)));
            // A batch that cannot be decoded is the consumer's to report.
            let Some(found) = all.and_then(Iterator::collect) else { continue };
            offsets = found;
        }
        let mut start = header.base_offset;
        for end in offsets.into_iter().chain([header.next_offset()]) {
            holes.extend((start < end).then_some(start..end));
            start = end + 1;
        }
    }
    holes
}

impl ReplicaReader {
    /// Makes [`LocatedBatches::has_records`] exact, for which compacted batches must be decoded.
    pub(crate) async fn find_holes(
        &self,
        partition: &Partition,
        located: &mut LocatedBatches,
    ) -> Result<(), ReplicaError> {
        if located.has_thinned_batch {
            let slices = located.slices.prefix(located.size_bytes());
            let find = move || slices.read().map(|bytes| holes_in(&bytes));
            let holes = self.disk_readers.run(partition.disk(), find).await;
            let holes = holes.ok_or(ReplicaError::Offline)?;
            located.holes = holes.map_err(|error| self.handle_read_error(partition, error))?;
        }
        Ok(())
    }

    /// Locates batches, and verifies those that have not been read since startup.
    pub(crate) async fn locate_batches(
        &self,
        partition: &Arc<Partition>,
        params: &BatchReadParams,
    ) -> Result<LocatedBatches, ReplicaError> {
        let on_error = |error| self.handle_read_error(partition, error);
        let located = retry_if_segment_deleted(|| {
            let (plan, end) = params.plan(partition)?;
            params.locate(plan.as_ref(), end).map_err(on_error)
        });
        if let Err(ReplicaError::Client(ReplicaClientError::Log(LogClientError::Evicted(_)))) =
            located
        {
            return Box::pin(self.locate_evicted_batches(partition, params)).await;
        }
        let mut located = located?;
        let size_bytes = located.size_bytes();
        if located.slices.is_unverified() && located.slices.prefix(size_bytes).is_unverified() {
            // Verifying ahead spares the next small fetches the change of threads.
            let ahead = located.slices.prefix(size_bytes.max(VERIFY_CHUNK_BYTES));
            let verified =
                Box::pin(self.disk_readers.run(&ahead.disk(), move || ahead.verify())).await;
            located.slices = verified.ok_or(ReplicaError::Offline)?.map_err(on_error)?;
            located.ends.retain(|end| *end <= located.slices.size_bytes());
            located.batches.truncate(located.ends.len());
            let end = located.batches.last().map_or(0, |batch| batch.end);
            located.aborted.retain(|batch| batch.end <= end);
        }
        Ok(located)
    }

    /// All that the bucket has is below the last stable offset.
    async fn locate_evicted_batches(
        &self,
        partition: &Arc<Partition>,
        params: &BatchReadParams,
    ) -> Result<LocatedBatches, ReplicaError> {
        let (remote, offset) = (self.remote_storage()?, params.offsets.start);
        let chunk = remote.chunk(partition, offset).await?;
        let plan = chunk.plan_read(offset..chunk.end_offset(), params.max_bytes);
        let located = params.locate(Some(&plan), offset);
        let located = located.map_err(|error| remote.discard(partition, &chunk, &error))?;
        remote.note_read(
            partition,
            &chunk,
            offset,
            located.size_bytes() == located.slices.available_bytes(),
        );
        Ok(located)
    }

    /// Like [`Self::prepare_records`].
    pub(crate) async fn prepare_batches(
        &self,
        partition: &Partition,
        located: &LocatedBatches,
        copy_budget: &mut usize,
    ) -> Result<ResponseRecords, ReplicaError> {
        let slices = located.slices.prefix(located.size_bytes());
        if slices.is_empty() {
            return Ok(ResponseRecords::default());
        }
        let prepared = self.prepare_slices(&slices, copy_budget).await;
        let prepared = prepared.map_err(|error| self.handle_read_error(partition, error))?;
        Ok(prepared.ok_or(RetriableReplicaError::ResourceExhausted)?)
    }

    /// Copies batches into memory. Also returns the offset up to which the log has no others.
    pub(crate) async fn read_batches(
        &self,
        partition: &Arc<Partition>,
        params: &BatchReadParams,
    ) -> Result<(Bytes, Offset), ReplicaError> {
        let located = self.locate_batches(partition, params).await?;
        let end = located.batches.last().or(located.gap.as_ref()).map_or(0, |it| it.end);
        let read = move || located.slices.prefix(located.size_bytes()).read();
        let bytes =
            self.disk_readers.run(partition.disk(), read).await.ok_or(ReplicaError::Offline)?;
        Ok((bytes.map_err(|error| self.handle_read_error(partition, error))?, end))
    }
}
