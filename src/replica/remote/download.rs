//! Bringing a chunk into the cache. All readers share one download, which outlives them.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, watch};

use super::cache::{CHUNKS_AHEAD_MAX, Outcome};
use super::stand_in::{empty_batch, is_lost_object};
use super::{RemoteLog, RemoteStorage, TierError};
use crate::partition::BucketDuty;
use ottla_base::common::{IntoBTree, Offset, ProducerId};
use ottla_base::reached;
use ottla_remote::{Entry, Manifest, Transaction};
use ottla_storage::{AbortedTxn, ChunkFile};

const WRITE_BYTES_MIN: usize = 256 << 10;
/// An operator may raise the quota meanwhile.
pub(super) const THROTTLE_STEP: Duration = Duration::from_secs(1);

/// A chunk, and the manifest that names it.
#[derive(Clone)]
pub(super) struct ChunkSource {
    pub log: Arc<RemoteLog>,
    pub manifest: Arc<Manifest>,
    pub chunk: Entry,
}

fn to_aborted_txn(txn: &Transaction) -> AbortedTxn {
    let Transaction { producer_id, first_offset, marker_offset, .. } = *txn;
    AbortedTxn {
        producer_id: ProducerId(producer_id),
        first_offset,
        last_offset: marker_offset,
        last_stable_offset: 0,
    }
}

impl RemoteStorage {
    /// The first log directory that works.
    pub(super) fn cache_dir(&self) -> Option<usize> {
        let dirs = &self.log_dirs;
        (0..dirs.opened().len()).find(|index| !dirs.is_offline(*index) && !dirs.is_stalled(*index))
    }

    fn cached(&self, source: &ChunkSource) -> Option<watch::Receiver<Outcome>> {
        self.cache.get(source.log.id, source.chunk.end_offset - 1)
    }

    pub(super) async fn load(
        self: &Arc<Self>,
        source: ChunkSource,
    ) -> Result<Arc<ChunkFile>, TierError> {
        let mut outcome = match self.cached(&source) {
            Some(outcome) => outcome,
            None => self.start_in_turn(source).await?,
        };
        let outcome = outcome.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        outcome.unwrap_or(Err(TierError::Postponed))
    }

    async fn start_in_turn(
        self: &Arc<Self>,
        source: ChunkSource,
    ) -> Result<watch::Receiver<Outcome>, TierError> {
        let _turn = self.cache.queue.lock().await;
        if let Some(outcome) = self.cached(&source) {
            return Ok(outcome);
        }
        let permit = self.download_permits.clone().acquire_owned().await;
        let permit = permit.map_err(|_| TierError::Postponed)?;
        while !self.fetch_throttle.delay().is_zero() {
            self.env.clock.sleep(self.fetch_throttle.delay().min(THROTTLE_STEP)).await;
        }
        loop {
            if let Some(sender) = self.cache.reserve(source.log.id, &source.chunk) {
                let outcome = sender.subscribe();
                self.start(source, sender, permit);
                return Ok(outcome);
            }
            self.cache.wait_for_room().await;
        }
    }

    /// Downloads the chunks from `offset` on, as far as that keeps no reader waiting.
    pub(super) async fn load_ahead(
        self: &Arc<Self>,
        log: Arc<RemoteLog>,
        mut offset: Offset,
        until: Offset,
    ) -> Option<()> {
        let manifest = log.manifest()?;
        for _ in 0..CHUNKS_AHEAD_MAX {
            let chunk = log.folder.find_chunk(&manifest, offset, i64::MIN).await.ok()?;
            let chunk = chunk.filter(|it| it.base_offset < until)?;
            let source = ChunkSource { log: log.clone(), manifest: manifest.clone(), chunk };
            let _turn = self.cache.queue.try_lock().ok()?;
            if self.cached(&source).is_none() && self.fetch_throttle.delay().is_zero() {
                let permit = self.download_permits.clone().try_acquire_owned().ok()?;
                self.start(source, self.cache.reserve(log.id, &chunk)?, permit);
            }
            offset = chunk.end_offset;
        }
        Some(())
    }

    fn start(
        self: &Arc<Self>,
        source: ChunkSource,
        sender: watch::Sender<Outcome>,
        permit: OwnedSemaphorePermit,
    ) {
        let storage = self.clone();
        self.fetch_throttle.record(source.chunk.size_bytes as usize);
        self.spawn(async move {
            let result = match storage.download(&source).await {
                Err(loss) if is_lost_object(&loss) => storage.skip(&source, loss).await,
                result => result,
            };
            storage.count(&source.log.partition, |counts| {
                counts.fetch_requests += 1;
                counts.fetch_bytes += result.as_ref().map_or(0, |_| source.chunk.size_bytes);
            });
            match result {
                Ok(_) => storage.cache.note_loaded(source.log.id, source.chunk.end_offset),
                Err(_) => storage.cache.remove(source.log.id, source.chunk.end_offset),
            }
            drop(permit);
            sender.send_replace(Some(result.map(Arc::new)));
        });
    }

    /// Gives readers a batch without records for a lost chunk, if the operator wants that.
    async fn skip(&self, source: &ChunkSource, loss: TierError) -> Result<ChunkFile, TierError> {
        let ChunkSource { log, manifest, chunk } = source;
        if !self.config.load().remote.skips_lost_records {
            return Err(loss.into_lost_chunk(chunk.end_offset));
        }
        // The chunk may only have been replaced.
        let newest = self.read_manifest(log).await?;
        if log.folder.known_chunk(&newest, chunk.end_offset - 1).is_none_or(|it| it.0 != *chunk) {
            return Err(loss);
        }
        let (from, to) = (chunk.base_offset, chunk.end_offset);
        tracing::error!(partition = %log.partition.name(), from, to, %loss, "lost records are skipped");
        let batch = empty_batch(manifest, to - 1, manifest.newest_ms());
        let (dirs, dir_index) =
            (self.log_dirs.clone(), self.cache_dir().ok_or(TierError::Postponed)?);
        let writing = self.on_disk(dir_index, move || {
            let mut file = dirs.opened()[dir_index].storage().create_chunk_file(to - 1)?;
            file.append(&batch)?;
            file.index(Vec::new(), Offset::MAX).map(|()| file)
        });
        writing.await
    }

    async fn download(&self, source: &ChunkSource) -> Result<ChunkFile, TierError> {
        let dir_index = self.cache_dir().ok_or(TierError::Postponed)?;
        let mut download = source.log.folder.download(&source.manifest, &source.chunk).await?;
        // One buffer serves for all writes, and lets the connection use its own again.
        let mut buffer = Vec::new();
        download.read_into(&mut buffer, WRITE_BYTES_MIN).await?;
        // A batch begins with its offset.
        let base_offset =
            buffer.first_chunk().map_or(0, |head| Offset::from_be_bytes(*head).max(0));
        let dirs = self.log_dirs.clone();
        let create = move || dirs.opened()[dir_index].storage().create_chunk_file(base_offset);
        let mut file = self.on_disk(dir_index, create).await?;
        while !buffer.is_empty() {
            let append = move || file.append(&buffer).map(|()| (file, buffer));
            (file, buffer) = self.on_disk(dir_index, append).await?;
            buffer.clear();
            download.read_into(&mut buffer, WRITE_BYTES_MIN).await?;
        }
        reached!("read of evicted records");
        let mut aborted_txns = Vec::from_iter(download.finish().await?.iter().map(to_aborted_txn));
        let stable_offset = self.add_local_aborts(source, &mut aborted_txns).await?;
        self.on_disk(dir_index, move || file.index(aborted_txns, stable_offset).map(|()| file))
            .await
    }

    /// Adds the aborts that the bucket cannot tell, and returns the offset below which no more can come.
    async fn add_local_aborts(
        &self,
        source: &ChunkSource,
        txns: &mut Vec<AbortedTxn>,
    ) -> Result<Offset, TierError> {
        let ChunkSource { log, manifest, chunk } = source;
        // An opened log has aborted what was open at its end, whatever the owner has decided since.
        if !manifest.has_undecided_txn_below(chunk.end_offset) && log.term.duty != BucketDuty::Read
        {
            return Ok(Offset::MAX);
        }
        let (bucket_end, chunk_end) = (manifest.end_offset, chunk.end_offset);
        let reading = self.with_log(log, move |log, stable_offset| {
            let aborts = log.local_aborts_below(chunk_end)?;
            // A marker may have been evicted since the manifest was read.
            Ok((log.local_start_offset() <= bucket_end).then_some((aborts, stable_offset)))
        });
        let (aborts, stable_offset) = reading.await?.ok_or(TierError::Postponed)?;
        let key = |txn: &AbortedTxn| (txn.first_offset, txn.producer_id);
        let local = aborts.iter().map(key).into_btree_set();
        txns.retain(|txn| !local.contains(&key(txn)));
        txns.extend(aborts);
        Ok(stable_offset)
    }
}
