//! Flushing: everything that must reach the disk before a log's recovery point can advance.
//!
//! A [`FlushPlan`] is built under the partition lock and runs without it, alone or together with
//! the plans of other logs.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::log::Log;
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::{
    EPOCH_CHECKPOINT, FileKind, LogLocation, PARTITION_METADATA, PLANNED_EPOCH_CHECKPOINT,
    segment_file_name,
};
use crate::formats::segment_list::{ListChange, ListedSegment};
use crate::segments::segment_files::SegmentFiles;
use ottla_base::common::{CompactSort, Offset};
use ottla_base::env::{Disk, File, Files, OpenMode, SyncedVolume, Syncer, try_map_parallel};

/// Files to sync, then temporary files to rename into place, then directories to sync.
///
/// Before the plan runs, the log may be deleted or moved, and retention or the cleaner may remove
/// some of its files. Such files no longer need to be durable and are skipped.
#[derive(Debug, Default)]
#[must_use = "nothing is durable until the plan has run"]
pub struct FlushPlan {
    /// The partition directory that `files` and `renames` are relative to. If `None`, they are full
    /// paths and must exist.
    location: Option<Arc<LogLocation>>,
    pub(crate) segments: Vec<Arc<SegmentFiles>>,
    pub(crate) files: Vec<PathBuf>,
    /// Pairs of old and new name, each within one directory.
    pub(crate) renames: Vec<(PathBuf, PathBuf)>,
    /// The full paths of directories to sync.
    pub(crate) dirs: Vec<PathBuf>,
    pub(crate) syncs_partition_dir: bool,
    replaces_epochs: bool,
    /// The offsets of the producer snapshots in `files`.
    pub(crate) snapshots: Vec<Offset>,
    /// After the plan has run, all segments below this offset are durable, including indexes.
    pub(crate) synced_until: Offset,
    /// After the plan has run, all records below this offset are durable.
    pub(crate) until: Offset,
    /// What the plan syncs of the segment that was active.
    flushed_active: Option<ListedSegment>,
    /// Only the plan of a closed log has these. They follow the syncs of the files.
    list_changes: Vec<ListChange>,
    truncation_count: u32,
    /// An estimate, from the mean size of the log's records.
    pub unflushed_bytes: u64,
}

impl FlushPlan {
    pub(crate) fn for_log(location: &Arc<LogLocation>) -> Self {
        Self { location: Some(location.clone()), ..Self::default() }
    }

    pub(crate) fn for_partition_dir(location: &Arc<LogLocation>) -> Self {
        Self { syncs_partition_dir: true, ..Self::for_log(location) }
    }

    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
            && self.files.is_empty()
            && self.dirs.is_empty()
            && !self.syncs_partition_dir
    }

    /// Runs this plan.
    ///
    /// # Errors
    /// [`DiskError`]; it is then unknown which files are durable. After a
    /// [transient](DiskError::is_transient) error the flush must be planned again; otherwise the
    /// directory must go offline.
    pub fn run(&self, files: &Files) -> Result<(), DiskError> {
        run_flush_plans(&Syncer::new(files), std::slice::from_ref(self))
    }

    /// Writes the segments out ahead of the plan's run, and counts each piece on `disk`.
    ///
    /// # Errors
    /// The same as [`FlushPlan::run`].
    pub fn write_back(&self, disk: &Disk) -> Result<(), DiskError> {
        for segment in &self.segments {
            // The run deals with a file that cannot be opened.
            let Ok(file) = segment.open_log() else { continue };
            let written = file.write_back(|| disk.count_flush());
            written.with_context("sync", || segment.path(FileKind::Log))?;
        }
        Ok(())
    }

    /// Runs `action` on the resolved `path`. Returns `None` if the log no longer has that file.
    fn with_path<T>(
        &self,
        path: &Path,
        operation: &'static str,
        action: impl FnOnce(&Path) -> io::Result<T>,
    ) -> Result<Option<T>, DiskError> {
        let Some(location) = &self.location else {
            return action(path).context(operation, path).map(Some);
        };
        location.with_dir(|dir| {
            let path = dir.join(path);
            match action(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                result => result.context(operation, &path).map(Some),
            }
        })
    }
}

/// Runs several plans together: syncs all files, performs the renames, then syncs each
/// directory once (partition directories in parallel).
///
/// # Errors
/// The same as [`FlushPlan::run`].
pub fn run_flush_plans(syncer: &Syncer, plans: &[FlushPlan]) -> Result<(), DiskError> {
    let files = syncer.files();
    let file_count = plans.iter().map(|plan| plan.segments.len() + plan.files.len()).sum();
    let size_bytes = plans.iter().map(|plan| plan.unflushed_bytes).fold(0, u64::saturating_add);
    let volume = syncer.try_sync_volume(file_count, size_bytes);
    let mut batch = SyncBatch { syncer, volume, has_file_of_volume: false, pending: Vec::new() };
    for plan in plans {
        for segment in &plan.segments {
            batch.add(|| match segment.open_log() {
                Err(error) if error.is_deleted() => Ok(None),
                result => result.map(|file| Some((file, segment.path(FileKind::Log)))),
            })?;
        }
        for path in &plan.files {
            batch.add(|| {
                plan.with_path(path, "open", |path| {
                    let file = files.open(path, OpenMode::ReadWrite)?;
                    Ok((Arc::new(file), path.to_owned()))
                })
            })?;
        }
    }
    batch.sync()?;
    for plan in plans {
        for (from, to) in &plan.renames {
            let name = to.file_name().unwrap_or_default();
            plan.with_path(from, "rename", |from| files.rename(from, &from.with_file_name(name)))?;
        }
        let Some(location) = &plan.location else { continue };
        for change in &plan.list_changes {
            // After an error, the list says less than it could until the next startup.
            drop(change.write(files, &location.dir()));
        }
    }
    let mut dirs: Vec<&PathBuf> = plans.iter().flat_map(|plan| &plan.dirs).collect();
    dirs.compact_sort_by(Ord::cmp);
    dirs.dedup();
    dirs.into_iter().try_for_each(|dir| files.sync_dir(dir).context("sync", dir))?;
    let dir_plans: Vec<&FlushPlan> = plans.iter().filter(|plan| plan.syncs_partition_dir).collect();
    let sync = |plan: &FlushPlan| plan.with_path(Path::new(""), "sync", |dir| files.sync_dir(dir));
    try_map_parallel(files.sync_threads(), dir_plans, sync).map(drop)
}

const REWRITE_CHUNK_BYTES: usize = 1 << 20;

impl Log {
    /// Plans a flush of everything below `until`, usually the log end offset or, after a roll, the
    /// active segment's base offset. Run the plan without the partition lock, then call
    /// [`Log::complete_flush`] or [`Log::abort_flush`].
    ///
    /// # Errors
    /// [`DiskError`] if the leader epoch checkpoint cannot be written.
    pub fn plan_flush(&mut self, until: Offset) -> Result<FlushPlan, DiskError> {
        let mut plan = FlushPlan::for_log(&self.location);
        plan.until = until;
        plan.truncation_count = self.truncation_count();
        self.plan_epoch_checkpoint(&mut plan)?;
        let needs_sync = |base: Offset| base >= self.unsynced_from() && base < until;
        for segment in self.sealed.iter().filter(|segment| needs_sync(segment.base_offset())) {
            plan.segments.push(segment.file.clone());
            plan.files.extend(segment.file.index_file_names());
            plan.synced_until = segment.next_base_offset;
        }
        // If the unflushed records have been deleted, only the active segment stands for their
        // offsets. Nobody would complete an empty plan.
        let needs_active = until > self.active.base_offset() || plan.segments.is_empty();
        if needs_active && until > self.durable_until() {
            plan.segments.push(self.active.file.clone());
            plan.flushed_active = Some(self.active_as_flushed());
            self.take_recovery_mark();
        }
        if plan.segments.is_empty() && self.durability.unsynced_snapshots().is_empty() {
            return Ok(plan);
        }
        let mean_bytes =
            self.size_bytes() / (self.end_offset - self.first_base_offset()).max(1) as u64;
        plan.unflushed_bytes =
            mean_bytes.saturating_mul((until - self.durable_until()).max(0) as u64);
        plan.snapshots = self.durability.unsynced_snapshots().to_vec();
        let name = |offset: &Offset| segment_file_name(*offset, FileKind::Snapshot).into();
        plan.files.extend(plan.snapshots.iter().map(name));
        if self.durability.take_metadata_change() {
            plan.files.push(PARTITION_METADATA.into());
            // The log's creator may not have synced the parent directory yet.
            plan.dirs.extend(self.location.dir().parent().map(Path::to_path_buf));
        }
        plan.syncs_partition_dir |= self.durability.take_dir_change();
        Ok(plan)
    }

    /// Adds the leader epoch checkpoint to `plan` if it has changed.
    fn plan_epoch_checkpoint(&mut self, plan: &mut FlushPlan) -> Result<(), DiskError> {
        let epochs = self.epochs.to_checkpoint(self.end_offset);
        if Some(&epochs) == self.checkpointed_epochs.as_ref() {
            return Ok(());
        }
        let temporary = self.location.file_path(PLANNED_EPOCH_CHECKPOINT);
        self.dir.files.write(&temporary, &epochs.encode()).context("write", &temporary)?;
        plan.files.push(PLANNED_EPOCH_CHECKPOINT.into());
        plan.renames.push((PLANNED_EPOCH_CHECKPOINT.into(), EPOCH_CHECKPOINT.into()));
        plan.syncs_partition_dir = true;
        plan.replaces_epochs = true;
        self.checkpointed_epochs = Some(epochs);
        Ok(())
    }

    /// Records that `plan` succeeded. Only one plan per log may be in flight at a time.
    pub fn complete_flush(&mut self, plan: &FlushPlan) {
        if plan.truncation_count != self.truncation_count() {
            return;
        }
        self.note_flush(plan);
        self.update_segment_list(plan.flushed_active);
    }

    /// Like [`Self::complete_flush`], before the last `plan` of a closed log has run. That is safe, since
    /// the checkpoints are written only after it, and it changes the list of segments itself.
    pub(super) fn complete_last_flush(&mut self, plan: &mut FlushPlan) {
        self.note_flush(plan);
        plan.list_changes = self.plan_list_changes(None);
        plan.list_changes.iter().for_each(|change| self.note_list_change(*change));
    }

    fn note_flush(&mut self, plan: &FlushPlan) {
        self.durability.note_synced_records(plan.until.min(self.end_offset));
        self.durability.note_synced_segments(plan.synced_until.min(self.active.base_offset()));
        self.durability.note_synced_snapshots(&plan.snapshots);
    }

    /// Records that `plan` failed, so that the next plan repeats all of its work.
    pub fn abort_flush(&mut self, plan: &FlushPlan) {
        if plan.syncs_partition_dir {
            self.durability.note_dir_change();
        }
        if plan.files.iter().any(|file| file.as_os_str() == PARTITION_METADATA) {
            self.durability.note_metadata_change();
        }
        if plan.replaces_epochs {
            self.checkpointed_epochs = None;
        }
    }

    /// Has the next flush sync the name of the log's directory.
    pub(crate) fn note_new_name(&mut self) {
        self.durability.note_metadata_change();
    }

    /// Flushes the whole log without releasing the partition lock.
    ///
    /// # Errors
    /// The same as [`FlushPlan::run`].
    pub fn flush(&mut self) -> Result<(), DiskError> {
        let plan = self.plan_flush(self.end_offset)?;
        plan.run(&self.dir.files).inspect_err(|_| self.abort_flush(&plan))?;
        self.complete_flush(&plan);
        Ok(())
    }

    /// Rewrites in place all data that recovery had to scan, so that the next flush writes it out.
    pub(crate) fn rewrite_unflushed(&mut self) -> Result<(), DiskError> {
        let sealed =
            self.sealed.iter().filter(|segment| segment.next_base_offset > self.verified_from);
        let files = sealed.map(|segment| &segment.file).chain([&self.active.file]);
        let mut bytes = vec![0; REWRITE_CHUNK_BYTES];
        for segment in files {
            let file = segment.open_log()?;
            let path = segment.path(FileKind::Log);
            let mut position = 0;
            loop {
                let count = file.read_at(&mut bytes, position).context("read", &path)?;
                if count == 0 {
                    break;
                }
                file.write_all_at(&[&bytes[..count]], position).context("write", &path)?;
                position += count as u64;
            }
        }
        self.durability.note_dir_change();
        Ok(())
    }
}

/// The number of files that a flush holds open at once. It is small because the descriptors come
/// from the process's reserve (see `node/descriptors.rs`).
const SYNC_BATCH_FILES: usize = 32;

/// Open files that are waiting to be synced together.
struct SyncBatch<'a> {
    syncer: &'a Syncer,
    /// Of the files on this volume, only one still needs a sync.
    volume: Option<SyncedVolume<'a>>,
    has_file_of_volume: bool,
    pending: Vec<(Arc<File>, PathBuf)>,
}

impl SyncBatch<'_> {
    /// Adds the file that `open` returns, if any. On a descriptor shortage, syncs and closes the
    /// pending files and retries.
    fn add(
        &mut self,
        open: impl Fn() -> Result<Option<(Arc<File>, PathBuf)>, DiskError>,
    ) -> Result<(), DiskError> {
        let opened = match open() {
            Err(error) if error.is_shortage() && !self.pending.is_empty() => {
                self.sync()?;
                open()
            }
            opened => opened,
        };
        let Some((file, path)) = opened? else { return Ok(()) };
        if self.volume.is_some_and(|volume| volume.has(&file))
            && std::mem::replace(&mut self.has_file_of_volume, true)
        {
            return Ok(());
        }
        self.pending.push((file, path));
        if self.pending.len() >= SYNC_BATCH_FILES { self.sync() } else { Ok(()) }
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        let handles = self.pending.iter().map(|(file, _)| file.clone()).collect();
        if let Err((index, source)) = self.syncer.sync_each(handles) {
            return Err(source).context("sync", &self.pending[index].1);
        }
        self.pending.clear();
        Ok(())
    }
}
