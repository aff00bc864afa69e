//! Changing a partition in the bucket: put the new objects, swap the manifest, delete the old ones.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;

use crate::chunk::Chunk;
use crate::folder::{MANIFEST_NAME, PartitionFolder};
use crate::manifest::{
    Cleanup, Compaction, Entry, Manifest, ObjectKind, Page, Stamp, Transaction, abort_markers,
};
use crate::object::{RemoteError, crc_of_key, encode};
use crate::past::{GenerationName, Past, PointName, Points, swap_time};
use crate::store::{Precondition, StoreError, retry};
use ottla_base::common::{EpochStarts, LeaderEpoch, Offset};
use ottla_base::env::Env;
use ottla_base::{invariant, reached};
use ottla_protocol::batch::batches;

/// Every replica keeps up to this many entries in memory. A reader takes pages of any length.
const CHUNKS_PER_PAGE: usize = if cfg!(any(test, feature = "testing")) { 4 } else { 256 };
const LISTED_OBJECT_BYTES: usize = 256;
const PUT_PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(500)];
/// Beyond this, the marks leave the manifest with a point.
const MARKS_BYTES_MAX: usize = if cfg!(any(test, feature = "testing")) { 256 } else { 2 << 10 };

/// What a restore notes in a manifest. A leader's swap removes that.
#[derive(Clone, Copy)]
struct Takeover {
    inherited_end: Offset,
    has_older_disks: bool,
}

/// What the next version no longer has.
#[derive(Default)]
struct Discards {
    chunks: Vec<Entry>,
    pages: Vec<Entry>,
    /// If not, the marks still lead to the earlier states.
    has_records: bool,
}

/// The next version of a manifest. After an error, begin anew.
pub struct ManifestChange<'a> {
    pub(crate) folder: &'a PartitionFolder,
    env: &'a Env,
    stamp: Stamp,
    pub(crate) points: Option<Points>,
    takeover: Option<Takeover>,
    caught_up_ms: Option<i64>,
    precondition: Precondition,
    manifest: Manifest,
    landed: Arc<Manifest>,
    discards: Discards,
}

impl<'a> ManifestChange<'a> {
    pub async fn begin(
        folder: &'a PartitionFolder,
        env: &'a Env,
        stamp: Stamp,
    ) -> Result<Self, RemoteError> {
        let (manifest, precondition) = folder.manifest_to_swap().await?;
        Self::new(folder, env, stamp, manifest, precondition)
    }

    /// Begins with a `manifest` that was just read.
    pub fn new(
        folder: &'a PartitionFolder,
        env: &'a Env,
        stamp: Stamp,
        manifest: Manifest,
        precondition: Precondition,
    ) -> Result<Self, RemoteError> {
        if manifest.stamp > stamp {
            return Err(RemoteError::Fenced);
        }
        let landed = Arc::new(manifest.clone());
        let (points, takeover, caught_up_ms, discards) = Default::default();
        Ok(Self {
            folder,
            env,
            stamp,
            points,
            takeover,
            caught_up_ms,
            precondition,
            landed,
            manifest,
            discards,
        })
    }

    /// Otherwise it keeps no earlier state, and a sweep deletes all points.
    pub fn with_points(self, points: Option<Points>) -> Self {
        Self { points, ..self }
    }

    /// Keeps the manifest for those of the earlier `generations` that have ended with it, until an
    /// operator purges them.
    pub async fn keep_generations(&mut self, generations: &[i64]) -> Result<(), RemoteError> {
        self.notice_loss().await?;
        let Manifest { version, stamp, .. } = *self.landed;
        if version > 0 {
            for &generation in generations.iter().filter(|it| **it >= stamp.generation) {
                self.put_landed(&GenerationName { version, generation }.text()).await?;
            }
            self.manifest.past.kept_version = version;
        }
        Ok(())
    }

    /// A first manifest in the place of a lost one would hide the earlier states, and sweep their objects.
    async fn notice_loss(&mut self) -> Result<(), RemoteError> {
        if self.landed.version == 0
            && let Some(lost) = self.folder.lost_manifest().await?
        {
            // Another leader may have written the first manifest, and more, since this change began.
            if self.folder.manifest().await?.version > 0 {
                return Err(StoreError::Conflict.into());
            }
            self.manifest.version = lost.version;
            self.manifest.past.first_generation = lost.past.first_generation;
            self.discards.has_records = true;
            self.landed = Arc::new(lost);
        }
        Ok(())
    }

    /// From now on, what is given up is deleted at once.
    pub(crate) fn forget_past(&mut self) {
        self.manifest.past.kept_version = 0;
    }

    /// Goes back to an `earlier` state, after [`Self::keep_generations`].
    pub fn roll_back(&mut self, earlier: Manifest) {
        let Manifest { version, stamp, written_ms, past, .. } = std::mem::take(&mut self.manifest);
        invariant!(past.kept_version == version, "a restore gives up what it has not kept");
        reached!("restore to a point");
        let past = Past { revived_version: version + 1, ..past };
        self.manifest = Manifest { version, stamp, written_ms, past, ..earlier };
        self.discards.has_records = true;
    }

    /// Takes a `shorter` state of the same log, which lacks the `dropped` chunks. A sweep finds their pages.
    pub(crate) fn shorten(&mut self, shorter: Manifest, dropped: Vec<Entry>) {
        self.discards.chunks.extend(dropped);
        self.manifest = shorter;
        self.discards.has_records = true;
    }

    /// Notes where a restore has found the partition, unless an earlier one has done so. See also
    /// [`Manifest::has_older_disks`].
    pub fn note_takeover(&mut self, has_older_disks: bool) {
        let inherited_end = self.manifest.inherited_end.unwrap_or(self.manifest.end_offset);
        self.takeover = Some(Takeover { inherited_end, has_older_disks });
    }

    /// See [`Manifest::cut_epoch`].
    pub fn note_cut(&mut self, epoch: LeaderEpoch) {
        self.manifest.cut_epoch = epoch.0;
    }

    /// This lands with the next swap, and causes none.
    pub fn note_caught_up(&mut self, time_ms: i64) {
        self.caught_up_ms = Some(time_ms);
    }

    /// Notes that the chunks are those of a compacted log as a whole.
    pub fn note_rewrite(&mut self) {
        self.manifest.past.rewrite_ms = self.env.clock.wall_ms();
        self.manifest.past.rewrite_bytes = self.manifest.size_bytes();
    }

    /// The manifest with the changes so far, which the bucket has only after [`Self::commit`].
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The last version that the bucket is known to have had.
    pub fn landed(&self) -> &Arc<Manifest> {
        &self.landed
    }

    fn new_entry(&self, base_offset: Offset) -> Entry {
        let (version, random) = (self.manifest.version, self.env.random.next_u64());
        Entry { version, random, base_offset, max_timestamp: -1, ..Entry::default() }
    }

    /// Uploads a chunk that continues the last one, or that replaces the last ones and ends later. It has
    /// the aborts of all transactions that begin below `stable_offset`.
    pub async fn add_chunk(
        &mut self,
        chunk: Chunk,
        epoch_starts: &EpochStarts,
        stable_offset: Offset,
    ) -> Result<(), RemoteError> {
        let old_end = self.manifest.end_offset;
        let kept_count =
            self.manifest.chunks.partition_point(|it| it.base_offset < chunk.base_offset);
        let replaced = self.manifest.chunks.split_off(kept_count);
        let base_offset = replaced.first().map_or(old_end, |it| it.base_offset);
        invariant!(chunk.base_offset == base_offset, "a chunk leaves a hole");
        let mut entry = self.new_entry(chunk.base_offset);
        let mut repeated_bytes = 0;
        for (header, batch) in batches(&chunk.batches).flatten() {
            entry.max_timestamp = entry.max_timestamp.max(header.max_timestamp);
            if header.next_offset() > old_end {
                self.manifest.note_batch(&header, batch, epoch_starts);
            } else {
                repeated_bytes += batch.len() as u64;
            }
        }
        // The cleaner may have removed some since.
        let replaced_bytes: u64 = replaced.iter().map(|it| it.size_bytes).sum();
        self.discards.has_records |= repeated_bytes != replaced_bytes;
        self.discards.chunks.extend(replaced);
        entry.end_offset = self.manifest.end_offset;
        invariant!(entry.end_offset > old_end, "a chunk has no new record");
        self.manifest.note_outcomes(&entry, &chunk.aborted_txns, stable_offset);
        entry.size_bytes = chunk.batches.len() as u64;
        entry.uploaded_ms = self.env.clock.wall_ms();
        entry.newest_ms =
            if entry.max_timestamp < 0 { entry.uploaded_ms } else { entry.max_timestamp };
        let key = self.folder.key(&entry.name(ObjectKind::Chunk));
        self.put(&key, chunk.into_parts(&key).await).await?;
        if self.manifest.chunks.len() >= CHUNKS_PER_PAGE {
            self.move_chunks_to_page().await?;
        }
        self.manifest.chunks.push(entry);
        Ok(())
    }

    /// The late aborts go along, or a partition with frequent ones would have an ever larger manifest.
    async fn move_chunks_to_page(&mut self) -> Result<(), RemoteError> {
        let chunks = std::mem::take(&mut self.manifest.chunks);
        let span = Entry { end_offset: chunks[chunks.len() - 1].end_offset, ..chunks[0] };
        let is_moved = |it: &mut Transaction| it.is_within(&span);
        let late_aborts = self.manifest.late_aborts.extract_if(.., is_moved).collect();
        let page = self.put_page(Page { chunks, late_aborts }).await?;
        self.manifest.pages.push(page);
        Ok(())
    }

    async fn put_page(&self, content: Page) -> Result<Entry, RemoteError> {
        let mut page = self.new_entry(content.chunks[0].base_offset);
        for chunk in &content.chunks {
            page.end_offset = chunk.end_offset;
            page.size_bytes += chunk.size_bytes;
            page.max_timestamp = page.max_timestamp.max(chunk.max_timestamp);
            page.newest_ms = page.newest_ms.max(chunk.newest_ms);
            page.uploaded_ms = page.uploaded_ms.max(chunk.uploaded_ms);
        }
        let key = self.folder.key(&page.name(ObjectKind::Page));
        self.put(&key, vec![encode(&content, crc_of_key(&key))]).await?;
        Ok(page)
    }

    /// A change may need thousands of puts in a row, of which a sound store fails a few.
    pub(crate) async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), StoreError> {
        let attempt = || self.folder.store.put(key, parts.clone(), Precondition::None);
        let is_transient = |error: &StoreError| matches!(error, StoreError::Unavailable(_));
        retry(&self.env.clock, &PUT_PAUSES, is_transient, attempt).await.map(drop)
    }

    /// Gives up the records below `offset`, which may lie beyond the end.
    pub async fn raise_start(&mut self, offset: Offset) -> Result<(), RemoteError> {
        if offset <= self.manifest.start_offset {
            return Ok(());
        }
        self.discards.has_records = true;
        while let Some(&page) = self.manifest.pages.first().filter(|it| it.base_offset < offset) {
            let Page { chunks, late_aborts } = match self.folder.page(&page).await {
                // A lost page must not stop retention. A sweep finds its chunks.
                Err(error) if error.is_loss() => {
                    Page { chunks: vec![page], late_aborts: Vec::new() }
                }
                content => Arc::unwrap_or_clone(content?),
            };
            let (old, rest) = chunks.split_at(chunks.partition_point(|it| it.end_offset <= offset));
            if old.is_empty() {
                break;
            }
            self.discards.chunks.extend(old);
            self.discards.pages.push(page);
            if !rest.is_empty() {
                self.manifest.pages[0] =
                    self.put_page(Page { chunks: rest.to_vec(), late_aborts }).await?;
                break;
            }
            self.manifest.pages.remove(0);
        }
        let old = self.manifest.chunks.extract_if(.., |it| it.end_offset <= offset);
        self.discards.chunks.extend(old);
        self.manifest.note_start(offset);
        Ok(())
    }

    /// Gives up all records, so that uploads can begin again at `offset`.
    pub async fn clear(&mut self, offset: Offset) -> Result<(), RemoteError> {
        self.manifest.cleared_until = self.manifest.cleared_until.max(self.manifest.end_offset);
        self.begin_anew(offset, Compaction::default()).await
    }

    /// Drops all chunks, for those of a log that starts at `offset`.
    pub async fn begin_anew(
        &mut self,
        offset: Offset,
        compaction: Compaction,
    ) -> Result<(), RemoteError> {
        self.raise_start(self.manifest.end_offset).await?;
        self.discards.has_records |= offset != self.manifest.start_offset;
        let Manifest { version, stamp, cleared_until, written_ms, past, cut_epoch, .. } =
            std::mem::take(&mut self.manifest);
        self.manifest = Manifest {
            written_ms,
            past,
            cut_epoch,
            cleared_until,
            version,
            stamp,
            start_offset: offset,
            end_offset: offset,
            compaction,
            ..Manifest::default()
        };
        Ok(())
    }

    /// Keeps any shorter copy from being continued, because the gaps hide records that nothing replaces.
    pub fn note_lost_records(&mut self) {
        self.manifest.compaction.purged_below = self.manifest.end_offset;
    }

    /// A partition without records costs no put.
    pub fn note_cleanup(&mut self, cleanup: Cleanup) {
        if !self.manifest.is_empty() {
            self.manifest.cleanup = Some(cleanup);
        }
    }

    /// Takes back what is not committed. Its objects are orphans then.
    pub fn abandon(&mut self) {
        self.manifest.clone_from(&self.landed);
        let has_records = std::mem::take(&mut self.manifest.past.is_lost);
        self.discards = Discards { has_records, ..Discards::default() };
    }

    /// Notes of which open transactions the bucket has all that was written.
    pub fn note_whole_txns(&mut self, is_whole: impl Fn(&Transaction) -> bool) {
        self.manifest.open_txns.iter_mut().for_each(|txn| txn.is_whole = is_whole(txn));
    }

    /// For a leader that may lack the markers from which the chunks have taken these outcomes.
    pub fn reopen_outcomes(&mut self) {
        self.manifest.open_txns.iter_mut().for_each(|txn| txn.is_undecided = true);
    }

    /// See [`Transaction::is_revoked`].
    pub(crate) fn revoke_outcomes(&mut self) {
        self.reopen_outcomes();
        self.manifest.open_txns.iter_mut().for_each(|txn| txn.is_revoked = true);
    }

    /// Ends the open transactions whose rest `is_lost`. The markers land together with the note that
    /// the earlier chunks need, so no later leader can decide otherwise. Returns those transactions.
    pub async fn abort_open_txns(
        &mut self,
        is_lost: fn(&Transaction) -> bool,
    ) -> Result<Vec<Transaction>, RemoteError> {
        let epoch = LeaderEpoch(self.stamp.leader_epoch);
        let txns = Vec::from_iter(self.manifest.open_txns.iter().copied().filter(is_lost));
        let markers =
            abort_markers(&txns, self.manifest.end_offset, epoch, self.env.clock.wall_ms());
        // Whatever their chunks say, each marker then yields a late abort.
        self.manifest.open_txns.iter_mut().for_each(|it| it.is_undecided |= is_lost(it));
        self.append(markers).await?;
        Ok(txns)
    }

    /// Adds batches that no log has, and that begin at the end.
    pub async fn append(&mut self, batches: Bytes) -> Result<(), RemoteError> {
        if batches.is_empty() {
            return Ok(());
        }
        let base_offset = self.manifest.end_offset;
        let chunk = Chunk { base_offset, batches, aborted_txns: Vec::new() };
        self.add_chunk(chunk, &EpochStarts::UNKNOWN, Offset::MAX).await
    }

    /// Swaps the manifest if anything has changed. Returns how many objects that has deleted.
    pub async fn commit(&mut self) -> Result<usize, RemoteError> {
        if self.manifest != *self.landed { self.swap().await } else { Ok(0) }
    }

    /// Like [`Self::commit`], but in any case. No swap from an earlier version can land afterwards.
    pub async fn swap(&mut self) -> Result<usize, RemoteError> {
        invariant!(self.manifest.is_consistent(), "{:?} has a hole", self.manifest);
        if self.points.is_some() {
            self.notice_loss().await?;
        }
        if self.landed.version == 0 {
            self.manifest.past.first_generation = self.stamp.generation;
            // A new folder has nothing that an earlier cut could concern.
            self.manifest.cut_epoch = self.stamp.leader_epoch;
        }
        let now_ms = swap_time(self.landed.written_ms, self.env.clock.wall_ms());
        self.keep_landed(now_ms).await?;
        self.manifest.past.limit_times(now_ms);
        let garbage = self.retire_discards();
        self.manifest.version += 1;
        self.manifest.stamp = self.stamp;
        self.manifest.written_ms = now_ms;
        self.manifest.caught_up_ms = self.caught_up_ms.unwrap_or(self.landed.caught_up_ms);
        self.manifest.inherited_end = self.takeover.map(|it| it.inherited_end);
        self.manifest.has_older_disks = self.takeover.is_some_and(|it| it.has_older_disks);
        let key = self.folder.key(MANIFEST_NAME);
        let parts = vec![encode(&self.manifest, crc_of_key(&key))];
        let tag = self.folder.store.put(&key, parts, self.precondition.clone()).await?;
        self.precondition = Precondition::Unchanged(tag);
        self.landed = Arc::new(self.manifest.clone());
        let count = garbage.len();
        if count > 0 {
            self.folder.store.delete(garbage).await?;
        }
        Ok(count)
    }

    /// Keeps the state that the swap at `now_ms` replaces, as a mark or as a point.
    async fn keep_landed(&mut self, now_ms: i64) -> Result<(), StoreError> {
        let (landed, version) = (self.landed.clone(), self.landed.version);
        let is_extended = !self.discards.has_records
            && landed.compaction == self.manifest.compaction
            && (landed.cleanup == self.manifest.cleanup || landed.is_empty());
        if !is_extended {
            self.manifest.past.reduced_version = version;
        }
        let marks_bytes: usize = landed.past.marks.iter().map(Message::encoded_len).sum();
        if self.points.is_some() && (version == 0 || (is_extended && marks_bytes < MARKS_BYTES_MAX))
        {
            let has_grown = landed.end_offset != self.manifest.end_offset;
            self.manifest.past.marks.extend(has_grown.then(|| landed.mark(now_ms)));
            return Ok(());
        }
        if self.points.is_some() {
            reached!("point");
            let name = PointName { version, since_ms: landed.past.since_ms, until_ms: now_ms };
            self.put_landed(&name.text()).await?;
            self.manifest.past.kept_version = version;
        }
        self.manifest.past.since_ms = now_ms;
        self.manifest.past.marks.clear();
        Ok(())
    }

    async fn put_landed(&self, name: &str) -> Result<(), StoreError> {
        let key = self.folder.key(name);
        self.put(&key, vec![encode(&*self.landed, crc_of_key(&key))]).await
    }

    /// Returns the keys of the discarded objects that no kept state can name. The others are left to a sweep.
    fn retire_discards(&mut self) -> Vec<String> {
        let Discards { chunks, pages, .. } = std::mem::take(&mut self.discards);
        let past = &mut self.manifest.past;
        let kept_version = past.kept_version;
        let kept = chunks.iter().filter(|it| it.version < kept_version).map(|it| it.size_bytes);
        past.retired_bytes = kept.fold(past.retired_bytes, u64::saturating_add);
        let chunks = chunks.iter().map(|it| (it, ObjectKind::Chunk));
        let objects = chunks.chain(pages.iter().map(|it| (it, ObjectKind::Page)));
        let garbage = objects.filter(|(it, _)| it.version >= kept_version);
        garbage.map(|(it, kind)| self.folder.key(&it.name(kind))).collect()
    }

    /// About how much memory [`Self::sweep`] needs.
    pub fn listing_bytes(&self) -> usize {
        self.manifest.pages.len() * CHUNKS_PER_PAGE * LISTED_OBJECT_BYTES
    }

    /// Puts a lost chunk again under its name, which changes no manifest.
    pub async fn put_again(&self, entry: &Entry, chunk: Chunk) -> Result<(), RemoteError> {
        invariant!(chunk.batches.len() as u64 == entry.size_bytes, "a chunk has other batches");
        let key = self.folder.key(&entry.name(ObjectKind::Chunk));
        Ok(self.put(&key, chunk.into_parts(&key).await).await?)
    }
}
