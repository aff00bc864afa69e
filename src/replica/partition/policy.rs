//! What a log's settings and its partition's record mean for its records: who writes them, what can
//! bring them back, and how far they may be deleted, uploaded, evicted and purged.
//!
//! Retention, eviction, the cleaner and the startup ask this, and know of no feature.
//!
//! Replicated logs purge without waiting for their backup, so that followers need not read the
//! bucket. The backup is then replaced in one swap. Compaction covers flushed, sealed segments below
//! the last stable offset. It does not run during a move, while reconciling, or for the first time
//! while a repair is due.

use std::fmt;

use super::retention::Retention;
use ottla_base::common::{BrokerId, Offset};
use ottla_config::{BucketMode, TopicConfig};
use ottla_metadata::PartitionRegistration;
use ottla_storage::{DiskError, Log};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writer {
    Clients,
    /// The log continues one of another cluster, which also decides where it starts.
    Source,
    /// The log is catching up with the bucket.
    Bucket,
}

/// What brings back the records that a disk has lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refill {
    Replicas,
    /// The bucket has a copy, which is downloaded.
    Download,
    /// The bucket has records that need not be on the disk, so the log goes on after them.
    Skip,
    Nothing,
}

#[derive(Clone, Copy)]
pub struct LogPolicy {
    pub bucket: BucketMode,
    pub writer: Writer,
    pub refill: Refill,
    /// A log with a lower id is left from an earlier copy of the same topic.
    pub copy_id: Option<i64>,
    has_store: bool,
    retention: Retention,
    local_retention: Retention,
    copy_lag: Retention,
}

/// What an upload may do besides the policy.
#[derive(Clone, Copy)]
pub struct UploadTerms {
    pub pressure: UploadPressure,
    pub now_ms: i64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum UploadPressure {
    None,
    /// No segment waits for the local retention or the copy lag.
    CrowdedDisk,
    /// No record waits for the copy lag.
    Shutdown,
}

/// How far a log may be uploaded and evicted, whatever the bucket has.
#[derive(Default)]
pub(super) struct BucketLimits {
    pub uploadable_end: Offset,
    pub evictable_end: Offset,
}

/// Expired tombstones and markers may be removed below `end_offset`.
pub struct PurgeLimit {
    pub end_offset: Offset,
    /// What keeps the others, unless that passes by itself.
    pub wait: Option<PurgeWait>,
}

#[derive(PartialEq, Eq)]
pub enum PurgeWait {
    Replicas(Vec<BrokerId>),
    Bucket,
}

impl PurgeLimit {
    pub const NONE: Self = Self { end_offset: 0, wait: None };
}

impl fmt::Display for PurgeWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replicas(ids) => write!(
                f,
                "compaction keeps expired tombstones and markers until broker {} is in sync; start \
                 it, or move its replicas away with `ottla tools rebalance --drain`",
                Vec::from_iter(ids.iter().map(ToString::to_string)).join(", ")
            ),
            Self::Bucket => {
                write!(f, "compaction keeps expired tombstones until the bucket has them")
            }
        }
    }
}

impl LogPolicy {
    pub fn new(config: &TopicConfig, partition: &PartitionRegistration) -> Self {
        let bucket = config.bucket_mode();
        let refill = match bucket {
            _ if partition.replicas.len() > 1 => Refill::Replicas,
            BucketMode::Backup => Refill::Download,
            BucketMode::Tiered | BucketMode::Paused | BucketMode::ReadOnly => Refill::Skip,
            BucketMode::Off | BucketMode::Leaving => Refill::Nothing,
        };
        Self {
            bucket,
            writer: if partition.is_closed() { Writer::Source } else { Writer::Clients },
            refill,
            copy_id: partition.mirror.as_ref().map(|mirror| mirror.creation_offset),
            has_store: config.has_remote_store,
            retention: Retention::total(config),
            local_retention: Retention::by_timestamps(
                config.effective_local_retention_bytes(),
                config.effective_local_retention_ms(),
            ),
            copy_lag: Retention::by_timestamps(
                config.effective_copy_lag_bytes(),
                config.effective_copy_lag_ms(),
            ),
        }
    }

    /// Whether records can come from outside the cluster's disks, with the epochs that they had there.
    pub fn has_outside_copy(&self) -> bool {
        self.bucket.has_copy()
    }

    /// Whether a job of the bucket can give `log` records. Without a copy there, it takes back those
    /// that were cut for a download which was then called off.
    pub fn can_reconcile(&self, log: Option<&Log>) -> bool {
        self.bucket.has_copy() || (self.has_store && self.awaits_own_records(log))
    }

    /// Whether a sole replica has cut records for a download, which are not back yet.
    pub(super) fn awaits_own_records(&self, log: Option<&Log>) -> bool {
        let has_other_log = self.refill == Refill::Replicas || self.writer == Writer::Source;
        !has_other_log && log.and_then(Log::unreturned_end).is_some()
    }

    /// Where a sole replica has to cut its damaged log, because its source only continues the end.
    pub(super) fn recopy_offset(&self, log: Option<&Log>) -> Option<Offset> {
        if self.refill == Refill::Replicas || self.writer != Writer::Source {
            return None;
        }
        let log = log?;
        log.damaged_from().filter(|from| *from < log.end_offset())
    }

    /// Whether the log may start before its first segment.
    pub fn may_evict(&self) -> bool {
        self.bucket.is_tiered()
    }

    /// Whether the bucket has this very log. A source may have cut records that the bucket still has.
    pub(super) fn repairs_from_bucket(&self) -> bool {
        self.bucket.has_copy()
            && self.bucket != BucketMode::ReadOnly
            && self.writer != Writer::Source
    }

    /// A log that continues another deletes only what that one has deleted.
    pub(super) fn retention(&self) -> Retention {
        if self.writer == Writer::Clients { self.retention } else { Retention::UNLIMITED }
    }

    pub(super) fn bucket_limits(
        &self,
        log: &Log,
        stable_offset: Offset,
        high_watermark: Offset,
        terms: UploadTerms,
    ) -> Result<BucketLimits, DiskError> {
        let UploadTerms { pressure, now_ms } = terms;
        let is_crowded = pressure == UploadPressure::CrowdedDisk;
        let evictable_end = match self.bucket {
            BucketMode::Off | BucketMode::Paused | BucketMode::Leaving => {
                return Ok(BucketLimits::default());
            }
            BucketMode::Backup => {
                return Ok(BucketLimits { uploadable_end: high_watermark, evictable_end: 0 });
            }
            // Only more of the copy can end a transaction that the source has long ended.
            BucketMode::Tiered if is_crowded && self.writer == Writer::Source => high_watermark,
            BucketMode::Tiered | BucketMode::ReadOnly if is_crowded => stable_offset,
            BucketMode::Tiered | BucketMode::ReadOnly => {
                self.evictable_end(log, stable_offset, now_ms)?
            }
        };
        let evictable_end = evictable_end.min(high_watermark);
        let has_lag = self.copy_lag.bytes != 0 && self.copy_lag.ms != 0;
        let ripe_end = if !has_lag || pressure == UploadPressure::Shutdown {
            high_watermark
        } else {
            self.copy_lag.exceeded_until(log, high_watermark, now_ms)?.unwrap_or(0)
        };
        Ok(BucketLimits { uploadable_end: ripe_end.max(evictable_end), evictable_end })
    }

    /// Also evicts corrupt segments, whose records the bucket has intact.
    fn evictable_end(
        &self,
        log: &Log,
        stable_offset: Offset,
        now_ms: i64,
    ) -> Result<Offset, DiskError> {
        let corrupt_end = log.corrupt_segments().last().and_then(|base| {
            let segment = log.segments().into_iter().find(|it| it.base_offset == *base)?;
            Some(segment.next_base_offset.min(stable_offset))
        });
        let expired_end = self.local_retention.exceeded_until(log, stable_offset, now_ms)?;
        Ok(expired_end.max(corrupt_end).unwrap_or(0))
    }

    /// Tombstones and markers stay until every copy that could refill the log has them.
    pub(super) fn purge_limit(
        &self,
        out_of_sync: Vec<BrokerId>,
        uploaded_end: Offset,
    ) -> PurgeLimit {
        if !out_of_sync.is_empty() {
            PurgeLimit { end_offset: 0, wait: Some(PurgeWait::Replicas(out_of_sync)) }
        } else if self.refill == Refill::Download {
            PurgeLimit { end_offset: uploaded_end, wait: Some(PurgeWait::Bucket) }
        } else {
            PurgeLimit { end_offset: Offset::MAX, wait: None }
        }
    }
}
