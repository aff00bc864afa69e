//! The folder of a log directory in which committed records that were cut outlive their log.
//!
//! A cut leaves its files in the partition's directory, because a rename within one directory is
//! atomic and cannot cross file systems. They come here later, at the latest when the log is removed.

use std::io;
use std::path::Path;

use super::log_dir::LogDir;
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::{DirName, parse_dir};
use crate::optional_files::remove_if_exists;
use crate::writing::set_aside::{CommittedCuts, SetAsideSegment};
use ottla_base::env::{DirEntry, Files, OpenMode, if_found};

pub const CUT_RECORDS_DIR_NAME: &str = "__ottla_cut_records";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Leftovers {
    /// Of logs that await their removal.
    pub deleted_bytes: u64,
    /// Of logs that only an operator removes.
    pub stray_bytes: u64,
}

impl LogDir {
    /// Moves `cuts` into the folder, which takes a sync for each file. Their log then forgets them.
    ///
    /// # Errors
    /// [`DiskError`]; each file is then in at least one of the two places.
    pub fn collect_cuts(&self, cuts: &CommittedCuts) -> Result<(), DiskError> {
        let is_listed = |entry: &DirEntry| {
            SetAsideSegment::parse(&entry.name).is_some_and(|it| cuts.segments.contains(&it))
        };
        cuts.location.with_dir(|dir| {
            let (mut entries, _) = self.list_committed_cuts(dir)?;
            entries.retain(is_listed);
            // The log may have been removed meanwhile.
            if entries.is_empty() { Ok(()) } else { self.move_cuts(dir, &entries) }
        })
    }

    /// The size of all files in the folder. It is measured anew, since the operator removes them.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn cut_records_bytes(&self) -> Result<u64, DiskError> {
        let folder = self.path.join(CUT_RECORDS_DIR_NAME);
        tree_bytes(&self.context.files, &folder).context("list", &folder)
    }

    /// Measures the folders that belong to no replica.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn leftovers(&self) -> Result<Leftovers, DiskError> {
        let (files, mut leftovers) = (&self.context.files, Leftovers::default());
        for entry in files.list(&self.path).context("list", &self.path)? {
            let sum = match parse_dir(&entry.name) {
                DirName::Deleted if entry.is_dir => &mut leftovers.deleted_bytes,
                DirName::Stray if entry.is_dir => &mut leftovers.stray_bytes,
                _ => continue,
            };
            let dir = self.path.join(&entry.name);
            *sum += tree_bytes(files, &dir).context("list", &dir)?;
        }
        Ok(leftovers)
    }

    /// The folders with records that no log serves: committed cuts and strays. This lists every log.
    pub fn set_aside_folders(&self) -> Result<Vec<String>, DiskError> {
        let (files, mut names) = (&self.context.files, Vec::new());
        for entry in files.list(&self.path).context("list", &self.path)? {
            let dir = self.path.join(&entry.name);
            let has_records = match entry.name.as_str() {
                name if !entry.is_dir || name.starts_with("__cluster_metadata") => false,
                name if name == CUT_RECORDS_DIR_NAME || name.ends_with("-stray") => {
                    tree_bytes(files, &dir).context("list", &dir)? > 0
                }
                // Any other name without a dash, such as `lost+found`, is no log's.
                name => name.contains('-') && !self.list_committed_cuts(&dir)?.0.is_empty(),
            };
            names.extend(has_records.then_some(entry.name));
        }
        Ok(names)
    }

    /// Removes the directory of a log, if it exists, and keeps its committed cuts.
    pub(super) fn remove_partition_dir(&self, dir: &Path) -> Result<(), DiskError> {
        let files = &self.context.files;
        let (cuts, others) = self.list_committed_cuts(dir)?;
        if !cuts.is_empty() {
            // On a full disk, this makes the room that the folder needs.
            for entry in others.iter().filter(|entry| !entry.is_dir) {
                remove_if_exists(files, &dir.join(&entry.name))?;
            }
            self.move_cuts(dir, &cuts)?;
        }
        if_found(files.remove_dir_all(dir)).map(drop).context("remove", dir)
    }

    /// Returns the files of committed cuts and stray segments, and the other entries.
    fn list_committed_cuts(&self, dir: &Path) -> Result<(Vec<DirEntry>, Vec<DirEntry>), DiskError> {
        let entries = if_found(self.context.files.list(dir)).context("list", dir)?;
        Ok(entries.unwrap_or_default().into_iter().partition(outlives_log))
    }

    fn move_cuts(&self, dir: &Path, cuts: &[DirEntry]) -> Result<(), DiskError> {
        let files = &self.context.files;
        let folder = self.path.join(CUT_RECORDS_DIR_NAME);
        let target = folder.join(partition_name(dir));
        let sync = |dir: &Path| files.sync_dir(dir).context("sync", dir);
        // A segment that a crash put back into the log would change the file that it shares.
        sync(dir)?;
        files.create_dir_all(&target).context("create", &target)?;
        for cut in cuts {
            add_copy(files, dir, &target, &cut.name).context("copy", &dir.join(&cut.name))?;
        }
        [&target, &folder, &self.path].into_iter().try_for_each(|dir| sync(dir))?;
        tracing::warn!(
            files = %target.join("*.cut").display(),
            "committed records that were cut from a log stay here until you remove them"
        );
        cuts.iter().try_for_each(|cut| remove_if_exists(files, &dir.join(&cut.name)))
    }
}

fn outlives_log(entry: &DirEntry) -> bool {
    let is_committed = SetAsideSegment::parse(&entry.name).is_some_and(|it| it.is_committed());
    !entry.is_dir && (is_committed || entry.name.ends_with("-stray"))
}

fn partition_name(dir: &Path) -> String {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    match (parse_dir(&name), name.rsplit_once('.')) {
        (DirName::Deleted, Some((partition, _))) => partition.to_owned(),
        _ => name.into_owned(),
    }
}

/// Gives `target` a flushed link to the file `name` of `dir`, or a copy of it. It replaces nothing.
fn add_copy(files: &Files, dir: &Path, target: &Path, name: &str) -> io::Result<()> {
    let (from, mut to) = (dir.join(name), target.join(name));
    // The operator may have removed it.
    let Some(size_bytes) = if_found(files.file_size(&from))? else { return Ok(()) };
    while let Some(taken_bytes) = if_found(files.file_size(&to))? {
        // The name has the offset and the millisecond of the cut, so this is an earlier attempt's.
        if taken_bytes == size_bytes {
            return Ok(());
        }
        to.as_mut_os_string().push(".cut");
    }
    let unfinished = target.join(format!("{name}.tmp"));
    if_found(files.remove_file(&unfinished))?;
    files.link_or_copy(&from, files, &unfinished)?;
    files.open(&unfinished, OpenMode::Read)?.sync_data()?;
    files.rename(&unfinished, &to)
}

fn tree_bytes(files: &Files, dir: &Path) -> io::Result<u64> {
    let size = |entry: DirEntry| match entry.is_dir {
        true => tree_bytes(files, &dir.join(entry.name)),
        false => if_found(files.file_size(&dir.join(entry.name))).map(Option::unwrap_or_default),
    };
    if_found(files.list(dir))?.unwrap_or_default().into_iter().map(size).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{NOW, TestDisk, fill, row, small_config};
    use crate::{CutCause, Log};

    #[test]
    fn a_stray_segment_outlives_its_replica_and_is_found() {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let log = disk.create(&dir);
        assert!(dir.set_aside_folders().unwrap().is_empty());
        disk.files.write(&disk.path.join("orders-0/7.log.1-stray"), b"records").unwrap();
        assert_eq!(dir.set_aside_folders().unwrap(), ["orders-0"]);
        dir.remove_log(&log).unwrap();
        assert_eq!(dir.set_aside_folders().unwrap(), [CUT_RECORDS_DIR_NAME]);
    }

    #[test]
    fn only_committed_cuts_outlive_their_log_however_it_is_removed() {
        let removals: [fn(&LogDir, &mut Log) -> _; 3] = [
            |dir, log| dir.remove_log(log),
            |dir, log| dir.remove_deleted(&dir.delete_log(&row(log).partition, log)?),
            |dir, log| {
                dir.collect_cuts(&log.committed_cuts().unwrap()).and_then(|()| dir.remove_log(log))
            },
        ];
        for remove in removals {
            let disk = TestDisk::new(small_config());
            let dir = disk.open().unwrap();
            let mut log = disk.create(&dir);
            fill(&mut log, 4);
            log.set_aside_from(3, CutCause::Committed, NOW).unwrap();
            log.set_aside_from(2, CutCause::Unconfirmed, NOW).unwrap();
            let name = format!("orders-0/{:020}.log.{NOW}.committed.cut", 3);
            let records = disk.files.read(&disk.path.join(&name)).unwrap();
            assert_eq!(dir.cut_records_bytes().unwrap(), 0);

            remove(&dir, &mut log).unwrap();
            let kept = disk.path.join(CUT_RECORDS_DIR_NAME).join(name);
            assert_eq!(disk.files.read(&kept).unwrap(), records);
            assert_eq!(dir.cut_records_bytes().unwrap(), records.len() as u64);
            assert!(!disk.files.try_exists(&log.location().dir()).unwrap());
        }
    }
}
