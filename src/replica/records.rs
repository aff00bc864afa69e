//! From what a fetch found to what is sent: records stay in their files, and little of them is held
//! in memory however much is asked for. What nobody has seen since the start is looked at first.

use std::sync::Arc;

use super::error::{ReplicaError, RetriableReplicaError};
use super::fetch::{FetchResult, FetchedPartition, LogReadInfo};
use super::replicas::Replicas;
use crate::env::{DiskReaders, FileSlice};
use crate::protocol::wire::ResponseRecords;
use crate::storage::{DiskError, LogSlices};

/// Fewer bytes are copied: one piece more to send costs more than that.
const SENDFILE_BYTES_MIN: usize = 16 << 10;
/// An answer holds no more copies than that.
const COPIED_BYTES_MAX: usize = 1 << 20;
/// Looked at in one turn, before other fetches get theirs.
const VERIFY_CHUNK_BYTES: usize = 1 << 20;

impl Replicas {
    /// The records of each part, in order; a part whose records cannot be read is refused.
    pub async fn prepare_records(&self, answer: &mut FetchResult) -> Vec<ResponseRecords> {
        if answer.partitions.iter().filter_map(log_slices).any(LogSlices::is_unverified) {
            self.verify_checksums(answer).await;
        }
        let (readers, mut room) = (&self.disk_readers, COPIED_BYTES_MAX);
        let (mut all, mut has_any) = (Vec::with_capacity(answer.partitions.len()), false);
        for part in &mut answer.partitions {
            let Ok(LogReadInfo { slices: Some(slices), is_cold, .. }) = &part.result else {
                all.push(ResponseRecords::default());
                continue;
            };
            let stored = match slices.file_slice() {
                Some(slice) => {
                    copy_if_small(readers, slices, (slice, *is_cold), &mut room).map(Some)
                }
                None => copy_on_disk_reader(readers, slices.clone(), &mut room).await,
            };
            match stored {
                Ok(Some(stored)) => {
                    has_any = true;
                    all.push(stored);
                    continue;
                }
                // Left out; in a session it comes first the next time.
                Ok(None) if has_any => part.result.iter_mut().for_each(|read| read.slices = None),
                Ok(None) => part.result = Err(RetriableReplicaError::ResourceExhausted.into()),
                Err(error) => part.result = Err(self.handle_records_error(part, error)),
            }
            all.push(ResponseRecords::default());
        }
        all
    }

    /// Has the batches looked at that nobody has seen since the start; what is damaged is left out.
    async fn verify_checksums(&self, answer: &mut FetchResult) {
        let new = |(at, part)| {
            let slices = log_slices(part).filter(|slices| slices.is_unverified())?;
            Some((at, slices.clone()))
        };
        let new: Vec<(usize, LogSlices)> =
            answer.partitions.iter().enumerate().filter_map(new).collect();
        let mut new = new.into_iter().peekable();
        while new.peek().is_some() {
            let mut left = VERIFY_CHUNK_BYTES;
            let (mut places, mut turn) = (Vec::new(), Vec::new());
            while let Some((at, slices)) = new.next_if(|_| left > 0) {
                left = left.saturating_sub(slices.size_bytes());
                places.push(at);
                turn.push(slices);
            }
            let look = move || turn.into_iter().map(LogSlices::verify).collect::<Vec<_>>();
            let mut looked = self.disk_readers.run(look).await.unwrap_or_default().into_iter();
            for at in places {
                let part = &mut answer.partitions[at];
                let found = match looked.next() {
                    Some(found) => found.map_err(|error| self.handle_records_error(part, error)),
                    None => Err(ReplicaError::Offline),
                };
                match (found, &mut part.result) {
                    (Ok(slices), Ok(read)) => read.slices = Some(slices),
                    (Err(error), outcome) => *outcome = Err(error),
                    (Ok(_), Err(_)) => {}
                }
            }
        }
    }
}

fn log_slices(part: &FetchedPartition) -> Option<&LogSlices> {
    part.result.as_ref().ok()?.slices.as_ref()
}

/// - `room`: what the answer may still copy.
fn copy_if_small(
    readers: &Arc<DiskReaders>,
    slices: &LogSlices,
    (slice, is_cold): (FileSlice, bool),
    room: &mut usize,
) -> Result<ResponseRecords, DiskError> {
    let size_bytes = slice.size_bytes;
    if size_bytes < SENDFILE_BYTES_MIN
        && size_bytes <= *room
        && (!is_cold || slice.is_cached() == Some(true))
        && let Some(kept) = readers.try_reserve(size_bytes)
    {
        *room -= size_bytes;
        return Ok(ResponseRecords::InMemory(kept.attach(slices.read()?)));
    }
    Ok(ResponseRecords::InFile(FileSlice { is_cold, readers: Some(readers.clone()), ..slice }))
}

/// Of a segment that cannot be held open until a slow client has taken it all; `None`: not now.
/// - `room`: as for [`stored`]; the first one comes, whatever its size.
async fn copy_on_disk_reader(
    readers: &Arc<DiskReaders>,
    slices: LogSlices,
    room: &mut usize,
) -> Result<Option<ResponseRecords>, DiskError> {
    let size_bytes = slices.size_bytes();
    let fits = size_bytes <= *room || *room == COPIED_BYTES_MAX;
    let Some(kept) = fits.then(|| readers.try_reserve(size_bytes)).flatten() else {
        return Ok(None);
    };
    *room = room.saturating_sub(size_bytes);
    match readers.run(move || slices.read()).await {
        Some(Err(error)) if !error.is_shortage() && !error.is_deleted() => Err(error),
        Some(Ok(read)) => Ok(Some(ResponseRecords::InMemory(kept.attach(read)))),
        Some(Err(_)) | None => Ok(None),
    }
}

#[cfg(test)]
#[path = "records_tests.rs"]
mod tests;
