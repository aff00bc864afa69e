//! What must reach the disk before the recovery point may move. A plan is made under the
//! partition's lock and run without it, alone or with those of other logs.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::error::{DiskError, IoContext};
use super::fd_cache::SegmentFiles;
use super::leader_epochs::LeaderEpochs;
use super::log::Log;
use super::names::{FileKind, LogLocation};
use crate::common::Offset;
use crate::env::{File, Files, OpenMode, try_map_parallel};

/// Files to sync, then temporary files to rename into place, then directories to sync.
///
/// A log does not stand still between plan and run: it may be deleted or moved as a whole, and
/// retention or the cleaner may take files of it. What is gone by then has to last no longer.
#[derive(Debug, Default)]
#[must_use = "nothing is on disk before it has run"]
pub struct FlushPlan {
    /// The log that the names below are in; without one they are paths that must be there.
    location: Option<Arc<LogLocation>>,
    pub(super) segments: Vec<Arc<SegmentFiles>>,
    pub(super) files: Vec<PathBuf>,
    /// Within one directory.
    pub(super) renames: Vec<(PathBuf, PathBuf)>,
    /// Absolute paths.
    pub(super) dirs: Vec<PathBuf>,
    /// The log's own directory, too.
    pub(super) syncs_partition_dir: bool,
    /// What the file of epochs says until the plan has run, if it is among them.
    pub(super) previous_epochs: Option<LeaderEpochs>,
    /// Offsets of the snapshots among the files.
    pub(super) snapshots: Vec<Offset>,
    /// All segments below it are wholly durable once the plan has run.
    pub(super) synced_until: Offset,
    /// All data below it is durable once the plan has run.
    pub(super) until: Offset,
}

impl FlushPlan {
    pub(super) fn for_log(place: &Arc<LogLocation>) -> Self {
        Self { location: Some(place.clone()), ..Self::default() }
    }

    /// Nothing needs to be done.
    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
            && self.files.is_empty()
            && self.dirs.is_empty()
            && !self.syncs_partition_dir
    }

    pub fn until(&self) -> Offset {
        self.until
    }

    /// Runs this plan.
    ///
    /// # Errors
    /// [`DiskError`]: what of it is durable is unknown. After one that [passes](DiskError::passes) it
    /// is to be planned again; else the directory must go offline.
    pub fn run(&self, files: &Files) -> Result<(), DiskError> {
        run_flush_plans(files, std::slice::from_ref(self))
    }

    /// Does something with what is at `path`; `None` where that is gone.
    fn with_path<T>(
        &self,
        path: &Path,
        doing: &'static str,
        act: impl FnOnce(&Path) -> io::Result<T>,
    ) -> Result<Option<T>, DiskError> {
        let Some(place) = &self.location else { return act(path).context(doing, path).map(Some) };
        place.with_dir(|dir| {
            let path = dir.join(path);
            match act(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                outcome => outcome.context(doing, &path).map(Some),
            }
        })
    }
}

/// Runs several plans as one: all files are synced side by side, then come the renames, then
/// every directory once, those of logs side by side too.
///
/// # Errors
/// [`DiskError`], as [`FlushPlan::run`].
pub fn run_flush_plans(files: &Files, plans: &[FlushPlan]) -> Result<(), DiskError> {
    let mut open = SyncBatch { files, pending: Vec::new() };
    for plan in plans {
        for segment in &plan.segments {
            open.add(|| match segment.open_log() {
                Err(error) if error.is_deleted() => Ok(None),
                outcome => outcome.map(|file| Some((file, segment.path(FileKind::Log)))),
            })?;
        }
        for path in &plan.files {
            open.add(|| {
                plan.with_path(path, "open", |path| {
                    let file = files.open(path, OpenMode::ReadWrite)?;
                    Ok((Arc::new(file), path.to_owned()))
                })
            })?;
        }
    }
    open.sync()?;
    for plan in plans {
        for (from, to) in &plan.renames {
            let name = to.file_name().unwrap_or_default();
            plan.with_path(from, "rename", |from| files.rename(from, &from.with_file_name(name)))?;
        }
    }
    let mut dirs: Vec<&PathBuf> = plans.iter().flat_map(|plan| &plan.dirs).collect();
    dirs.sort();
    dirs.dedup();
    dirs.into_iter().try_for_each(|dir| files.sync_dir(dir).context("sync", dir))?;
    let own_dirs: Vec<&FlushPlan> = plans.iter().filter(|plan| plan.syncs_partition_dir).collect();
    let sync = |plan: &FlushPlan| plan.with_path(Path::new(""), "sync", |dir| files.sync_dir(dir));
    try_map_parallel(files.sync_threads(), own_dirs, sync).map(drop)
}

/// Bytes that are read and written again in one go.
const REWRITE_CHUNK_BYTES: usize = 1 << 20;

impl Log {
    /// Writes all data again that no flush has covered as far as a start can tell.
    pub(super) fn rewrite_unflushed(&mut self) -> Result<(), DiskError> {
        let sealed = self.sealed.iter().filter(|one| one.base_offset() >= self.verified_from);
        let files = sealed.map(|one| &one.file).chain([&self.active.file]);
        let mut bytes = vec![0; REWRITE_CHUNK_BYTES];
        for segment in files {
            let (file, path) = (segment.open_log()?, segment.path(FileKind::Log));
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
        self.dir_unsynced = true;
        Ok(())
    }
}

/// Files that a flush of many logs holds open: few, since they come out of the reserve that the
/// process keeps (see `node/descriptors.rs`).
const SYNC_BATCH_FILES: usize = 32;

/// Files on their way to the disk.
struct SyncBatch<'a> {
    files: &'a Files,
    pending: Vec<(Arc<File>, PathBuf)>,
}

impl SyncBatch<'_> {
    /// Opens one more, if it is there; where nothing can be opened those before it go first.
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
        self.pending.extend(opened?);
        if self.pending.len() >= SYNC_BATCH_FILES { self.sync() } else { Ok(()) }
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        let list: Vec<&File> = self.pending.iter().map(|(file, _)| &**file).collect();
        if let Err((at, source)) = self.files.sync_many(&list) {
            return Err(source).context("sync", &self.pending[at].1);
        }
        self.pending.clear();
        Ok(())
    }
}
