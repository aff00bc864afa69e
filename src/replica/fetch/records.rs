//! Prepares the records that a fetch has located for sending (decision D7).
//!
//! Records stay in their segment files and are sent from there, so a response holds little memory
//! however large it is. Batches that have not been read since startup are verified first.

use std::sync::Arc;

use super::ReplicaReader;
use super::planner::{FetchResult, FetchedPartition};
use crate::error::{ReplicaError, RetriableReplicaError};
use crate::partition::LogReadInfo;
use ottla_base::env::{DiskReaders, FileSlice};
use ottla_protocol::wire::ResponseRecords;
use ottla_storage::{DiskError, LogSlices};

/// Smaller slices are copied, which is cheaper than sending another chunk from a file.
const SENDFILE_BYTES_MIN: usize = 16 << 10;

/// So are all slices of a response up to this size, such as a follower's with a few batches. A slice
/// that is sent from its file ends a packet, which wakes the peer for half a response.
const SMALL_RESPONSE_BYTES: usize = 96 << 10;
/// The limit on the bytes copied into memory for one response.
pub(crate) const COPIED_BYTES_MAX: usize = 1 << 20;
/// How much a fetch verifies before it yields the disk reader to other fetches.
pub(super) const VERIFY_CHUNK_BYTES: usize = 1 << 20;

impl ReplicaReader {
    /// Returns the records of each partition, in order. If a partition's records cannot be read,
    /// its entry in `result` is replaced with the error.
    pub async fn prepare_records(&self, result: &mut FetchResult) -> Vec<ResponseRecords> {
        if result.partitions.iter().filter_map(log_slices).any(LogSlices::is_unverified) {
            // The rare paths are boxed to keep the future of every Fetch small.
            Box::pin(self.verify_checksums(result)).await;
        }
        let mut copy_budget = COPIED_BYTES_MAX;
        let mut records = Vec::with_capacity(result.partitions.len());
        let mut has_records = false;
        for fetched in &mut result.partitions {
            let Ok(LogReadInfo { slices: Some(slices), .. }) = &fetched.result else {
                records.push(ResponseRecords::default());
                continue;
            };
            match self.prepare_slices(slices, &mut copy_budget).await {
                Ok(Some(prepared)) => {
                    has_records = true;
                    records.push(prepared);
                    continue;
                }
                // Omit the records. A session will serve this partition first next time.
                Ok(None) if has_records => {
                    fetched.result.iter_mut().for_each(|read| read.slices = None)
                }
                Ok(None) => fetched.result = Err(RetriableReplicaError::ResourceExhausted.into()),
                Err(error) => fetched.result = Err(self.handle_records_error(fetched, error)),
            }
            records.push(ResponseRecords::default());
        }
        records
    }

    /// Returns `None` if the records can neither stay in their file nor be copied right now.
    pub(super) async fn prepare_slices(
        &self,
        slices: &LogSlices,
        copy_budget: &mut usize,
    ) -> Result<Option<ResponseRecords>, DiskError> {
        let readers = &self.disk_readers;
        if let Some(slice) = slices.file_slice() {
            return copy_if_small(readers, slices, slice, copy_budget).map(Some);
        }
        Box::pin(copy_on_disk_reader(readers, slices.clone(), copy_budget)).await
    }

    /// Verifies the batches that have not been read since startup. Each slice is truncated before
    /// its first corrupt batch.
    async fn verify_checksums(&self, result: &mut FetchResult) {
        let unverified = |(index, fetched)| {
            let slices = log_slices(fetched).filter(|slices| slices.is_unverified())?;
            Some((index, slices.clone()))
        };
        let unverified: Vec<(usize, LogSlices)> =
            result.partitions.iter().enumerate().filter_map(unverified).collect();
        let mut unverified = unverified.into_iter().peekable();
        while let Some(disk) = unverified.peek().map(|(_, slices)| slices.disk()) {
            let mut remaining_bytes = VERIFY_CHUNK_BYTES;
            let mut indexes = Vec::new();
            let mut chunk = Vec::new();
            while let Some((index, slices)) = unverified
                .next_if(|(_, slices)| remaining_bytes > 0 && Arc::ptr_eq(&slices.disk(), &disk))
            {
                remaining_bytes = remaining_bytes.saturating_sub(slices.size_bytes());
                indexes.push(index);
                chunk.push(slices);
            }
            let verify = move || chunk.into_iter().map(LogSlices::verify).collect::<Vec<_>>();
            let mut verified =
                self.disk_readers.run(&disk, verify).await.unwrap_or_default().into_iter();
            for index in indexes {
                let fetched = &mut result.partitions[index];
                let valid = match verified.next() {
                    Some(valid) => valid.map_err(|error| self.handle_records_error(fetched, error)),
                    None => Err(ReplicaError::Offline),
                };
                match (valid, &mut fetched.result) {
                    (Ok(slices), Ok(read)) => read.slices = Some(slices),
                    (Err(error), slot) => *slot = Err(error),
                    (Ok(_), Err(_)) => {}
                }
            }
        }
    }
}

fn log_slices(fetched: &FetchedPartition) -> Option<&LogSlices> {
    fetched.result.as_ref().ok()?.slices.as_ref()
}

/// Copies a small, cached slice into memory if `copy_budget` allows it. Any other slice is left in
/// its file.
#[inline]
fn copy_if_small(
    readers: &Arc<DiskReaders>,
    slices: &LogSlices,
    slice: FileSlice,
    copy_budget: &mut usize,
) -> Result<ResponseRecords, DiskError> {
    let (size_bytes, is_cold) = (slice.size_bytes, slices.is_cold());
    let reservation = if size_bytes < SENDFILE_BYTES_MIN && size_bytes <= *copy_budget {
        readers.try_reserve(size_bytes)
    } else if COPIED_BYTES_MAX - *copy_budget + size_bytes <= SMALL_RESPONSE_BYTES {
        readers.try_reserve_locally(size_bytes)
    } else {
        None
    };
    if let Some(reservation) = reservation
        && (!is_cold || slice.is_cached() == Some(true))
    {
        *copy_budget -= size_bytes;
        return Ok(ResponseRecords::InMemory(reservation.attach(slices.read()?)));
    }
    Ok(ResponseRecords::InFile(FileSlice { is_cold, readers: Some(readers.clone()), ..slice }))
}

/// Copies records from a segment that cannot be held open until a slow client has received them.
/// Returns `None` if that is not possible right now. The first copy of a response may exceed
/// `copy_budget`.
async fn copy_on_disk_reader(
    readers: &Arc<DiskReaders>,
    slices: LogSlices,
    copy_budget: &mut usize,
) -> Result<Option<ResponseRecords>, DiskError> {
    let size_bytes = slices.size_bytes();
    let fits = size_bytes <= *copy_budget || *copy_budget == COPIED_BYTES_MAX;
    let Some(reservation) = fits.then(|| readers.try_reserve(size_bytes)).flatten() else {
        return Ok(None);
    };
    *copy_budget = copy_budget.saturating_sub(size_bytes);
    match readers.run(&slices.disk(), move || slices.read()).await {
        Some(Err(error)) if !error.is_shortage() && !error.is_deleted() => Err(error),
        Some(Ok(read)) => Ok(Some(ResponseRecords::InMemory(reservation.attach(read)))),
        Some(Err(_)) | None => Ok(None),
    }
}

#[cfg(test)]
#[path = "records_tests.rs"]
mod tests;
