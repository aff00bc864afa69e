//! Which segments are old enough to be deleted, evicted or uploaded.

use super::Partition;
use ottla_base::common::Offset;
use ottla_config::{RetentionStart, TopicConfig};
use ottla_remote::Cleanup;
use ottla_storage::{DeletedSegments, DiskError, Log, StorageError};

/// How much of a log's end to keep. A negative number sets no limit.
#[derive(Clone, Copy, PartialEq)]
pub struct Retention {
    pub bytes: i64,
    pub ms: i64,
    pub start: RetentionStart,
}

impl Retention {
    pub const UNLIMITED: Self = Self::by_timestamps(-1, -1);

    pub const fn by_timestamps(bytes: i64, ms: i64) -> Self {
        Self { bytes, ms, start: RetentionStart::Timestamp }
    }

    pub fn total(config: &TopicConfig) -> Self {
        let Cleanup { retention_bytes, retention_ms, .. } = Cleanup::of(config);
        let start =
            if retention_ms < 0 { RetentionStart::Timestamp } else { config.retention_start };
        Self { bytes: retention_bytes, ms: retention_ms, start }
    }

    /// Where the oldest local segments below `limit` end that exceed first the size and then the time.
    /// Returns `None` if there are none above the log's start.
    pub(super) fn exceeded_until(
        self,
        log: &Log,
        limit: Offset,
        now_ms: i64,
    ) -> Result<Option<Offset>, DiskError> {
        let mut segments = log.segments();
        segments.retain(|it| it.is_active || it.next_base_offset > log.start_offset());
        let mut candidates =
            segments.iter().take_while(|it| it.next_base_offset <= limit).peekable();
        let mut until = None;
        let size_bytes: u64 = segments.iter().map(|segment| segment.size_bytes).sum();
        let retention_bytes = u64::try_from(self.bytes).ok();
        if let Some(mut excess_bytes) = retention_bytes.and_then(|it| size_bytes.checked_sub(it)) {
            while let Some(oldest) =
                candidates.next_if(|segment| segment.size_bytes <= excess_bytes)
            {
                excess_bytes -= oldest.size_bytes;
                until = Some(oldest.next_base_offset);
            }
        }
        if self.ms >= 0 {
            // Records that are missing have no timestamps, and expire with the segment after them.
            let incomplete = log.segments_with_missing_end();
            for segment in candidates.filter(|it| !incomplete.contains(&it.base_offset)) {
                let newest = log.segment_largest_timestamp(segment.base_offset)?;
                let is_recent = |time_ms: i64| now_ms.saturating_sub(time_ms) <= self.ms;
                if newest.is_none_or(is_recent) {
                    break;
                }
                if self.start == RetentionStart::Arrival
                    && log.segment_arrival_ms(segment.base_offset)?.is_some_and(is_recent)
                {
                    break;
                }
                until = Some(segment.next_base_offset);
            }
        }
        Ok(until)
    }
}

impl Partition {
    /// Deletes the segments that are below the log's start, or past retention at `expiry_ms`. The
    /// caller removes their files.
    pub(crate) fn delete_old_segments(
        &self,
        now_ms: i64,
        expiry_ms: i64,
    ) -> Result<DeletedSegments, StorageError> {
        let _call = self.disk().begin_long_call();
        self.with_state(|state, _| {
            let high_watermark = state.high_watermark();
            let mut retention = state.policy(&self.config()).retention();
            state.tier.expiry_ms = (retention != Retention::UNLIMITED).then_some(expiry_ms);
            let Some(log) = state.log_mut() else { return Ok(DeletedSegments::default()) };
            // Deleting a segment deletes all evicted records too, which may have later timestamps.
            if log
                .newest_evicted_ms()
                .is_some_and(|it| expiry_ms.saturating_sub(it) <= retention.ms)
            {
                retention.ms = -1;
            }
            Ok(match retention.exceeded_until(log, high_watermark, expiry_ms)? {
                Some(until) if until > log.active_base_offset() => {
                    log.delete_all_segments(now_ms)?
                }
                until => log.delete_segments_below(until.unwrap_or(log.start_offset()))?,
            })
        })
    }
}
