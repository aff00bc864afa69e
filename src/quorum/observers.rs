//! The metadata for brokers that are not members. They fetch committed batches from the leader, and
//! its checkpoint file if those no longer reach back far enough.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::Bytes;

use super::checkpoint::{self, CheckpointId};
use super::node::Quorum;
use ottla_base::common::{Offset, lock};
use ottla_base::env::{Instant, OpenMode};
use ottla_protocol::batch::BatchHeader;

/// As in Kafka, an observer is forgotten when it has not fetched for this long.
const OBSERVER_TIMEOUT: Duration = Duration::from_secs(300);
const OBSERVERS_MAX: usize = 10_000;
/// The size limit of a result, unless its first batch is larger.
const RESULT_BYTES_MAX: usize = 8 << 20;

/// This node does not lead the quorum. [`Quorum::leader`] may know who does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this controller is not the leader of the metadata quorum")]
pub struct NotLeader;

#[derive(Debug, Clone, Copy)]
pub struct MetadataFetchParams {
    /// The id of the broker. A negative one is not listed as an observer.
    pub replica_id: i32,
    /// The first offset that the broker lacks.
    pub offset: Offset,
    pub bytes_max: usize,
    /// How long to wait for a commit if there is nothing at `offset`.
    pub wait_max: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataFetchResult {
    pub epoch: i32,
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
    /// Whole batches, of which the first contains the offset that was asked for.
    pub batches: Bytes,
    /// The checkpoint to fetch first, if that offset is below the start of the log.
    pub snapshot: Option<CheckpointId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotChunk {
    /// The size of the whole file.
    pub size: u64,
    pub bytes: Bytes,
}

#[derive(Debug, thiserror::Error)]
pub enum FetchSnapshotError {
    #[error("this controller is not the leader of the metadata quorum")]
    NotLeader,
    /// A newer snapshot may have replaced it.
    #[error("there is no such snapshot")]
    NotFound,
    #[error("the position is not within the snapshot")]
    PositionOutOfRange,
    #[error("cannot read the snapshot: {0}")]
    Io(io::Error),
}

impl From<io::Error> for FetchSnapshotError {
    fn from(error: io::Error) -> Self {
        if error.kind() == ErrorKind::NotFound { Self::NotFound } else { Self::Io(error) }
    }
}

/// The brokers that fetch from this leader, by id.
#[derive(Default)]
pub(super) struct Observers(BTreeMap<i32, ObserverProgress>);

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ObserverProgress {
    pub offset: Offset,
    pub fetched_at: Instant,
    pub caught_up_at: Option<Instant>,
    /// The high watermark at the last fetch.
    high_watermark: Offset,
}

impl Observers {
    pub fn clear(&mut self) {
        self.0.clear();
    }

    pub fn has_any(&self, now: Instant) -> bool {
        self.current(now).next().is_some()
    }

    pub fn current(&self, now: Instant) -> impl Iterator<Item = (i32, ObserverProgress)> {
        let all = self.0.iter().map(|(id, observer)| (*id, *observer));
        all.filter(move |(_, observer)| now - observer.fetched_at < OBSERVER_TIMEOUT)
    }

    fn record_fetch(&mut self, params: &MetadataFetchParams, high_watermark: Offset, now: Instant) {
        let previous = self.0.get(&params.replica_id).copied();
        if previous.is_none() {
            self.0.retain(|_, observer| now - observer.fetched_at < OBSERVER_TIMEOUT);
            if params.replica_id < 0 || self.0.len() >= OBSERVERS_MAX {
                return;
            }
        }
        let offset = params.offset;
        let caught_up_at = match previous {
            _ if offset >= high_watermark => Some(now),
            // A log that keeps growing is always a little ahead of the best observer.
            Some(previous) if offset >= previous.high_watermark => Some(previous.fetched_at),
            _ => previous.and_then(|previous| previous.caught_up_at),
        };
        let progress = ObserverProgress { offset, fetched_at: now, caught_up_at, high_watermark };
        self.0.insert(params.replica_id, progress);
    }
}

impl Quorum {
    /// Returns committed batches from an offset on, waiting for a commit if there are none.
    ///
    /// # Errors
    /// [`NotLeader`], also if the leadership ends during the wait.
    pub async fn fetch(
        &self,
        params: MetadataFetchParams,
    ) -> Result<MetadataFetchResult, NotLeader> {
        let member = &self.member;
        let clock = &member.env.clock;
        let mut leadership = member.gate.leadership();
        member.gate.leading_epoch().ok_or(NotLeader)?;
        lock(&member.observers).record_fetch(&params, member.state.high_watermark(), clock.now());
        let mut committed = member.state.committed_in_leadership();
        let news = async {
            tokio::select! {
                biased;
                _ = committed.wait_for(|end_offset| *end_offset > params.offset) => {}
                _ = leadership.changed() => {}
            }
        };
        clock.timeout_at(clock.deadline_in(params.wait_max), news).await;
        let epoch = member.gate.leading_epoch().ok_or(NotLeader)?;
        let batches =
            member.state.read_batches(params.offset, params.bytes_max.min(RESULT_BYTES_MAX));
        Ok(MetadataFetchResult {
            epoch,
            high_watermark: member.state.high_watermark(),
            log_start_offset: member.state.start_offset(),
            snapshot: member.log.lock().checkpoint_id().filter(|_| batches.is_err()),
            batches: batches.unwrap_or_default().concat().into(),
        })
    }

    /// Whether this log lacks the batch with `crc` that a broker has applied up to `end_offset`. If
    /// that part is purged, there is no telling.
    pub fn contradicts(&self, end_offset: Offset, crc: u32) -> bool {
        let batches = self.member.state.read_batches(end_offset - 1, 0).unwrap_or_default();
        let header = batches.first().and_then(|batch| BatchHeader::parse(batch).ok());
        header.is_some_and(|header| (header.next_offset(), header.crc) != (end_offset, crc))
    }

    /// Reads a part of the checkpoint file that a fetch has named.
    ///
    /// # Errors
    /// [`FetchSnapshotError`].
    pub async fn fetch_snapshot(
        &self,
        id: CheckpointId,
        position: u64,
        bytes_max: usize,
    ) -> Result<SnapshotChunk, FetchSnapshotError> {
        let member = &self.member;
        member.gate.leading_epoch().ok_or(FetchSnapshotError::NotLeader)?;
        if member.log.lock().checkpoint_id() != Some(id) {
            return Err(FetchSnapshotError::NotFound);
        }
        let (files, path) = (member.env.files.clone(), member.dir.join(id.file_name()));
        let reading = member.env.tasks.spawn_blocking(move || {
            if position == 0 {
                checkpoint::verify(files.read(&path)?)?;
            }
            let file = files.open(&path, OpenMode::Read)?;
            let size = file.size_bytes()?;
            if position >= size {
                return Err(FetchSnapshotError::PositionOutOfRange);
            }
            let count = (size - position).min(bytes_max.min(RESULT_BYTES_MAX) as u64);
            let mut bytes = Vec::new();
            file.read_append(&mut bytes, position, count as usize)?;
            Ok(SnapshotChunk { size, bytes: bytes.into() })
        });
        let chunk = reading.await.map_err(io::Error::other)?;
        if let Err(FetchSnapshotError::Io(_)) = chunk {
            // Raft's own read replaces a bad file, so the broker's next attempt succeeds.
            drop(member.raft.get_snapshot().await);
        }
        chunk
    }
}
