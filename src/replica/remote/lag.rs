//! How much a restore would lose. A restart or an election must not make that look like less.

use std::time::Duration;

use super::job::Job;
use super::{RemoteLog, RemoteStorage, TierError};
use ottla_base::common::{lock, millis};
use ottla_protocol::batch::BatchHeader;
use ottla_remote::Manifest;

impl RemoteStorage {
    /// The longest present wait for an upload.
    pub fn lag(&self) -> Duration {
        let left_out = lock(&self.left_out_since).map(|since| self.env.clock.now() - since);
        self.uploading_logs()
            .iter()
            .map(|it| self.lag_of(it))
            .chain(left_out)
            .max()
            .unwrap_or_default()
    }

    pub(super) fn lag_of(&self, log: &RemoteLog) -> Duration {
        let progress = *lock(&log.progress);
        let own = self.env.clock.now() - progress.caught_up_at;
        match progress.inherited_lag {
            Some(inherited) => own + inherited,
            // This leader has not seen the bucket yet, and the controller may not have for long either.
            None => own.max(self.time_since(self.metadata.image().remote().pending_ms)),
        }
    }

    /// A time of 0 is unknown.
    fn time_since(&self, wall_ms: i64) -> Duration {
        let age_ms = self.env.clock.wall_ms().saturating_sub(wall_ms);
        if wall_ms > 0 { millis(age_ms.max(0)) } else { Duration::ZERO }
    }

    /// A broker without `ottla.remote.backup` leaves what it leads out of the backup that others keep.
    pub(super) fn check_backup_setting(&self) {
        let (keys, now) = (&self.config.load().remote, self.env.clock.now());
        let other = if keys.backup { None } else { self.metadata.image().node_with_backup() };
        let mut since = lock(&self.left_out_since);
        if let Some(node) = other.filter(|_| since.is_none()) {
            tracing::warn!(
                %node,
                "another node has ottla.remote.backup, but what this broker leads is not backed up"
            );
        }
        *since = other.and(since.or(Some(now)));
    }
}

impl Job<'_> {
    /// Finds out how long the first record that the bucket lacks had waited when this term began. Its
    /// timestamp is its producer's, so it counts only from the time at which the bucket had everything.
    pub(super) async fn inherit_lag(&self, manifest: &Manifest) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        if lock(&log.progress).inherited_lag.is_some() {
            return Ok(());
        }
        let status = self.status().await?;
        let offsets = manifest.end_offset.max(status.local_start)..status.uploadable_end;
        let mut waiting_time = Duration::ZERO;
        if !offsets.is_empty()
            && let Ok((read, _)) = self.read_batches(offsets, 1).await
            && let Ok(header) = BatchHeader::parse(&read.batches)
        {
            let since_ms = header.max_timestamp.max(manifest.caught_up_ms);
            waiting_time = storage.time_since(if manifest.caught_up_ms > 0 { since_ms } else { 0 });
        }
        let mut progress = lock(&log.progress);
        let own = storage.env.clock.now() - progress.caught_up_at;
        progress.inherited_lag = Some(waiting_time.saturating_sub(own));
        Ok(())
    }
}
