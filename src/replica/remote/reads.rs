//! Reading evicted records. A missing or corrupt chunk is an error, unless the operator has it skipped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::download::ChunkSource;
use super::{RemoteLog, RemoteStorage, TierError};
use crate::error::{ReplicaError, RetriableReplicaError};
use crate::partition::{BucketDuty, ListedOffset, OffsetSpec, Partition};
use ottla_base::common::{LeaderEpoch, NO_TIMESTAMP, Offset, doubled_delay, lock};
use ottla_base::env::Instant;
use ottla_base::telemetry::RateLimit;
use ottla_remote::{Manifest, RemoteError};
use ottla_storage::{ChunkFile, DiskError, Log, TimestampAndOffset};

/// An immediate error would make consumers spin.
const RETRY_TIME: Duration = Duration::from_secs(3);
const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(100);
/// A download leaves the queue when its reader has not asked for this long.
const ABANDON_TIME: Duration = Duration::from_secs(10);
const MISSES_MAX: usize = 64;

/// The offsets that fetches have found missing in the cache.
pub(super) type Misses = BTreeMap<Offset, Miss>;

#[derive(Clone, Copy)]
pub(super) enum Miss {
    AskedAt(Instant),
    FailedAt(Instant),
}

fn unavailable() -> ReplicaError {
    RetriableReplicaError::RemoteUnavailable.into()
}

/// Whether a transaction has ended that was open when `chunk` was downloaded.
fn lacks_outcomes(log: &RemoteLog, chunk: &ChunkFile) -> bool {
    chunk.first_unstable_offset().is_some_and(|offset| {
        log.partition.in_term(log.term, |_, stable_offset| stable_offset > offset) != Some(false)
    })
}

impl RemoteStorage {
    /// `remote.fetch.max.wait.ms`
    pub(crate) fn fetch_wait(&self) -> Duration {
        self.config.load().remote.fetch_max_wait
    }

    /// `remote.list.offsets.request.timeout.ms`
    pub(crate) fn lookup_timeout(&self) -> Duration {
        self.config.load().remote.list_offsets_timeout
    }

    fn downloaded_chunk(&self, log: &RemoteLog, offset: Offset) -> Option<Arc<ChunkFile>> {
        let chunk = self.cache.get(log.id, offset)?.borrow().clone()?.ok()?;
        if chunk.is_cut_short() || lacks_outcomes(log, &chunk) {
            self.cache.remove(log.id, chunk.end_offset());
            return None;
        }
        Some(chunk)
    }

    /// Returns `None` while the chunk of `offset` is on its way. The partition's readers are woken then.
    pub(crate) fn poll_chunk(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        offset: Offset,
    ) -> Result<Option<Arc<ChunkFile>>, ReplicaError> {
        let (log, now) = (self.log_of(partition).ok_or_else(unavailable)?, self.env.clock.now());
        let mut misses = lock(&log.misses);
        if let Some(chunk) = self.downloaded_chunk(&log, offset) {
            return Ok(Some(chunk));
        }
        misses.retain(|_, miss| !matches!(miss, Miss::FailedAt(time) if *time + RETRY_TIME < now));
        if misses.len() >= MISSES_MAX && !misses.contains_key(&offset) {
            return Ok(None);
        }
        match misses.insert(offset, Miss::AskedAt(now)) {
            None => self.spawn(self.clone().serve_miss(log.clone(), offset)),
            Some(Miss::AskedAt(_)) => {}
            Some(Miss::FailedAt(_)) => {
                misses.remove(&offset);
                return Err(unavailable());
            }
        }
        Ok(None)
    }

    async fn serve_miss(self: Arc<Self>, log: Arc<RemoteLog>, offset: Offset) {
        let clock = &self.env.clock;
        let deadline = || match lock(&log.misses).get(&offset) {
            Some(Miss::AskedAt(time)) => Some(*time + ABANDON_TIME).filter(|it| *it > clock.now()),
            _ => None,
        };
        let mut loading = Box::pin(self.load_patiently(&log, offset, i64::MIN));
        let mut result = None;
        while let Some(deadline) = deadline().filter(|_| result.is_none()) {
            result = clock.timeout_at(deadline, &mut loading).await;
        }
        match result {
            Some(Err(_)) => lock(&log.misses).insert(offset, Miss::FailedAt(clock.now())),
            _ => lock(&log.misses).remove(&offset),
        };
        log.partition.wake_readers();
    }

    /// Waits for the chunk of an evicted `offset`.
    pub async fn chunk(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        offset: Offset,
    ) -> Result<Arc<ChunkFile>, ReplicaError> {
        let log = self.log_of(partition).ok_or_else(unavailable)?;
        if let Some(chunk) = self.downloaded_chunk(&log, offset) {
            return Ok(chunk);
        }
        let deadline = self.env.clock.deadline_in(ABANDON_TIME);
        let loading = Box::pin(self.load_patiently(&log, offset, i64::MIN));
        let chunk = self.env.clock.timeout_at(deadline, loading).await.transpose()?.flatten();
        chunk.filter(|chunk| !lacks_outcomes(&log, chunk)).ok_or_else(unavailable)
    }

    /// Notes a read of `chunk` from `offset` on.
    pub fn note_read(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        chunk: &ChunkFile,
        offset: Offset,
        is_read_through: bool,
    ) {
        let Some(log) = self.known_log(partition) else { return };
        let (storage, end_offset) = (self.clone(), chunk.end_offset());
        if self.cache.note_read(log.id, offset..end_offset, is_read_through) {
            let until = partition.with_log(Log::local_start_offset).unwrap_or(0);
            self.spawn(async move { _ = storage.load_ahead(log, end_offset, until).await });
        }
    }

    /// Has a chunk whose file cannot be read downloaded again.
    pub(crate) fn discard(
        &self,
        partition: &Arc<Partition>,
        chunk: &ChunkFile,
        error: &DiskError,
    ) -> ReplicaError {
        if let Some(log) = self.log_of(partition) {
            self.cache.remove(log.id, chunk.end_offset());
        }
        self.report_read_failure(partition, error, &self.read_warnings)
    }

    fn report_read_failure(
        &self,
        partition: &Partition,
        error: &dyn std::fmt::Display,
        warnings: &RateLimit,
    ) -> ReplicaError {
        self.count(partition, |counts| counts.fetch_errors += 1);
        if warnings.try_acquire(self.env.clock.now().0).is_some() {
            tracing::error!(partition = %partition.name(), %error, "cannot read evicted records");
        }
        unavailable()
    }

    /// Repeats `attempt` for a while, and then logs why it fails. Its argument says whether the known
    /// manifest may be the cause.
    async fn retry<T, F>(
        &self,
        log: &RemoteLog,
        attempt: impl Fn(bool) -> F,
    ) -> Result<T, ReplicaError>
    where
        F: Future<Output = Result<T, TierError>>,
    {
        let clock = &self.env.clock;
        let (deadline, mut pause) = (clock.deadline_in(RETRY_TIME), Duration::ZERO);
        let mut damage_count = 0;
        loop {
            let error = match attempt(!pause.is_zero()).await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let is_outage = matches!(error, TierError::Remote(RemoteError::Store(_)));
            // A chunk may have been replaced since its manifest was read, but hardly twice.
            damage_count += usize::from(!is_outage);
            if damage_count > 1 || (is_outage && clock.now() >= deadline) {
                clock.sleep_until(deadline).await;
                let warnings = if is_outage { &self.read_warnings } else { &log.damage_warnings };
                return Err(self.report_read_failure(&log.partition, &error, warnings));
            }
            clock.sleep(pause).await;
            pause = doubled_delay(pause, FIRST_RETRY_PAUSE, RETRY_TIME);
        }
    }

    /// A manifest that reaches `end_offset`, if the bucket has one.
    async fn manifest_until(
        &self,
        log: &RemoteLog,
        end_offset: Offset,
        is_suspect: bool,
    ) -> Result<Arc<Manifest>, TierError> {
        match log.manifest() {
            Some(manifest) if !is_suspect && manifest.end_offset >= end_offset => Ok(manifest),
            known => {
                let manifest = self.read_manifest(log).await?;
                // Its chunks may name aborts whose markers a mirror's cut has taken.
                let has_missed_cut = log.partition.is_cut_after(manifest.cut_epoch());
                if has_missed_cut && log.term.duty != BucketDuty::Read {
                    return Err(TierError::Postponed);
                }
                let manifest = log.keep_manifest(manifest);
                // The chunks of a replaced log have other bounds.
                if known.is_some_and(|it| it.compaction != manifest.compaction) {
                    self.cache.remove_all(log.id);
                }
                Ok(manifest)
            }
        }
    }

    /// Loads the first chunk with evicted records from `offset` on that reach `timestamp`.
    async fn load_patiently(
        self: &Arc<Self>,
        log: &Arc<RemoteLog>,
        offset: Offset,
        timestamp: i64,
    ) -> Result<Option<Arc<ChunkFile>>, ReplicaError> {
        let local_start = log.partition.with_log(Log::local_start_offset)?;
        let attempt = |is_suspect| async move {
            let manifest = self.manifest_until(log, local_start, is_suspect).await?;
            // The owner has compacted records away in favour of some beyond the end that was opened.
            if log.term.duty == BucketDuty::Read
                && manifest.compaction.first_dirty_offset.min(manifest.end_offset) > local_start
            {
                log.partition.await_bucket();
            }
            if offset < manifest.start_offset {
                // The reader learns from the log's start that retention was faster.
                let start = manifest.start_offset.min(local_start);
                log.partition.in_term(log.term, |log, _| log.raise_start_offset(start));
            }
            let chunk = match log.folder.find_chunk(&manifest, offset, timestamp).await {
                // A lost page stands for its chunks, and its download fails in the same way.
                Err(error) if error.is_loss() => {
                    Some(log.folder.known_chunk(&manifest, offset).ok_or(error)?.0)
                }
                result => result?,
            };
            match chunk {
                Some(chunk) if chunk.base_offset < local_start => {
                    self.load(ChunkSource { log: log.clone(), manifest, chunk }).await.map(Some)
                }
                None if manifest.end_offset.max(offset) < local_start => {
                    Err(TierError::Disagreement {
                        bucket_end: manifest.end_offset,
                        problem: "lacks later ones too; is ottla.remote.url right?",
                    })
                }
                _ => Ok(None),
            }
        };
        self.retry(log, attempt).await
    }

    /// Completes the result that the local segments have given. They come first, so that an eviction in
    /// between hides nothing.
    pub(crate) async fn list_offset(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        spec: OffsetSpec,
        local: ListedOffset,
    ) -> Result<ListedOffset, ReplicaError> {
        let Some(log) = self.log_of(partition) else { return Ok(local) };
        let (start_offset, local_start, newest_ms) = partition.with_log(|log| {
            (log.start_offset(), log.local_start_offset(), log.newest_evicted_ms())
        })?;
        let manifest =
            self.retry(&log, |is_suspect| self.manifest_until(&log, local_start, is_suspect));
        let timestamp = match spec {
            OffsetSpec::LatestTiered | OffsetSpec::EarliestPendingUpload
                if partition.config().bucket_mode().is_tiered() =>
            {
                let manifest = manifest.await?;
                return partition.with_log(|log| upload_offset(log, &manifest, spec));
            }
            OffsetSpec::AtOrAfter(timestamp) if newest_ms >= Some(timestamp) => timestamp,
            OffsetSpec::MaxTimestamp if newest_ms >= Some(local.timestamp) => {
                manifest.await?.max_timestamp().unwrap_or(0).max(local.timestamp).max(0)
            }
            _ => return Ok(local),
        };
        // As in a segment, the largest timestamp may be below the start.
        let floor = if spec == OffsetSpec::MaxTimestamp { 0 } else { start_offset };
        let mut offset = start_offset;
        while let Some(chunk) = self.load_patiently(&log, offset, timestamp).await? {
            offset = chunk.end_offset();
            let search = move || chunk.plan_timestamp_search(floor, timestamp).first_at_or_after();
            let found = self.on_disk(self.cache_dir().unwrap_or(0), search).await;
            self.cache.release(log.id, offset);
            let found = found.inspect_err(|_| self.cache.remove(log.id, offset));
            if let Some(TimestampAndOffset { timestamp, offset, leader_epoch }) = found
                .map_err(|error| self.report_read_failure(partition, &error, &self.read_warnings))?
            {
                return Ok(ListedOffset { offset, timestamp, leader_epoch });
            }
        }
        Ok(local)
    }
}

/// The last offset that the bucket has, or the first that it lacks.
fn upload_offset(log: &Log, manifest: &Manifest, spec: OffsetSpec) -> ListedOffset {
    let offset = match spec {
        // As in Kafka, the last upload still counts after it has expired.
        OffsetSpec::LatestTiered if manifest.is_empty() && manifest.last_epoch().is_none() => {
            return ListedOffset::NONE;
        }
        OffsetSpec::LatestTiered => manifest.end_offset - 1,
        _ => manifest.end_offset.max(log.start_offset()),
    };
    let leader_epoch = log.epoch_for_offset(offset).unwrap_or(LeaderEpoch::NONE);
    if offset < log.end_offset() {
        ListedOffset { offset, timestamp: NO_TIMESTAMP, leader_epoch }
    } else {
        ListedOffset::NONE
    }
}
