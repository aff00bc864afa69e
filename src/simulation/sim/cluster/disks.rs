//! What operators and their hardware do to a node's disk.
//!
//! Each of these lets its node exit with an error, and excuses the batches that it takes from the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::hosts::SimCluster;
use super::model::{Batch, Cause, Damage, PartitionModel, segment_base};
use super::topology::NodeId;
use ottla_base::common::Offset;
use ottla_base::env::{Files, OpenMode, SimFiles};
use ottla_storage::has_corrupt_state;

/// A copy of a data directory, taken in one instant.
#[derive(Clone, Default)]
pub struct Backup {
    /// Each comes after its parent.
    pub dirs: Vec<PathBuf>,
    pub files: BTreeMap<PathBuf, Vec<u8>>,
}

impl Backup {
    fn add_dir(&mut self, disk: &SimFiles, dir: &Path) {
        self.dirs.push(dir.to_owned());
        for path in disk.peek_dir(dir) {
            match disk.peek(&path, <[u8]>::to_vec) {
                Some(content) => _ = self.files.insert(path, content),
                None => self.add_dir(disk, &path),
            }
        }
    }
}

fn write_durably(files: &Files, path: &Path, content: &[u8]) {
    files.write(path, content).expect("written");
    files.open(path, OpenMode::ReadWrite).and_then(|file| file.sync_data()).expect("synced");
}

pub fn is_segment(path: &Path) -> bool {
    segment_base(path).is_some()
}

/// The intact batches of one log's directory, each with the base offset of its segment.
#[derive(Default)]
pub struct LogInventory {
    batches: BTreeMap<Offset, (Offset, Batch)>,
    segments: BTreeSet<Offset>,
    has_topic_id: bool,
    has_corrupt_state: bool,
}

impl LogInventory {
    fn end(&self) -> Offset {
        self.batches.values().next_back().map_or(0, |(_, batch)| batch.offsets().end)
    }

    /// The batches that are gone `after` a fault, each with the base offset of its segment.
    fn lost_batches(&self, after: Option<&Self>) -> Vec<&(Offset, Batch)> {
        let after = after.filter(|it| it.has_topic_id || !self.has_topic_id);
        let is_lost = |base: &Offset| after.is_none_or(|it| !it.batches.contains_key(base));
        self.batches.iter().filter(|it| is_lost(it.0)).map(|it| it.1).collect()
    }

    fn damages(
        &self,
        after: Option<&Self>,
        partition: &PartitionModel,
        fault: DiskFault<'_>,
    ) -> Vec<Damage> {
        let is_power_loss = fault == DiskFault::PowerLoss;
        let cause = if is_power_loss { Cause::PowerLoss } else { Cause::FileDamage };
        let (lost, mut damages) = (self.lost_batches(after), Vec::new());
        if let (Some((segment, first)), Some((_, last))) = (lost.first(), lost.last()) {
            // The offsets in the gaps of compaction go with the batches beside them.
            let first_offset = if is_power_loss { first.offsets().start } else { *segment };
            let previous = self.batches.range(..first_offset).next_back();
            let log_start = if partition.is_compacted() { partition.start_max } else { *segment };
            let start = previous.map_or(log_start.min(*segment), |(_, (_, it))| it.offsets().end);
            let next_segment = self.segments.range(last.offsets().start + 1..).next().copied();
            let offsets = start..next_segment.unwrap_or(self.end());
            damages.push(Damage { cause, offsets, refetch_from: start.min(*segment) });
        }
        let below = match after.filter(|it| it.has_topic_id || !self.has_topic_id) {
            Some(after) => after.lost_below(self, partition.is_compacted()),
            // A log that has deleted all its records still has its offset to lose.
            None => self.segments.first().filter(|_| lost.is_empty()).map(|first| 0..*first),
        };
        if let Some(offsets) = below.filter(|it| is_power_loss && !it.is_empty()) {
            damages.push(Damage { cause, refetch_from: offsets.start, offsets });
        }
        damages
    }

    /// A power loss can undo the deletion of segments, and bring them back without their unflushed
    /// batches. Returns the offsets that the log then lacks, although it had passed them `before`.
    fn lost_below(&self, before: &Self, is_compacted: bool) -> Option<Range<Offset>> {
        let first = *before.segments.first()?;
        let is_loss = |offset: &Offset| match self.batches.range(offset..).next() {
            Some((next, _)) if next == offset => false,
            // Compaction explains a gap inside a segment.
            Some((_, (segment, _))) if segment <= offset => !is_compacted,
            _ => true,
        };
        let ends = self.batches.values().map(|(_, batch)| batch.offsets().end);
        let seams = ends.chain(self.segments.iter().copied()).filter(|it| *it < first);
        Some(seams.filter(is_loss).min()?..first)
    }
}

/// By the name of the directory.
type Inventory = BTreeMap<String, LogInventory>;

/// The name of the directory that has `path`, which is `t-0` for the files of that partition.
pub fn dir_name(path: &Path) -> &str {
    path.parent().and_then(Path::file_name).and_then(|name| name.to_str()).unwrap_or_default()
}

impl SimCluster {
    pub fn files(&self, node: NodeId) -> Files {
        Files::Sim(self.disk(node).clone())
    }

    /// The node may be running, as under a snapshot of its volume.
    pub fn back_up(&self, node: NodeId) -> Backup {
        let mut backup = Backup::default();
        self.topology.log_dirs().for_each(|dir| backup.add_dir(self.disk(node), dir));
        backup
    }

    /// Kills the node and gives it a disk with the content of `backup`.
    pub async fn restore(&mut self, node: NodeId, backup: &Backup) {
        let disk = self.topology.empty_disk();
        let files = Files::Sim(disk.clone());
        backup.dirs.iter().for_each(|dir| files.create_dir_all(dir).expect("created"));
        backup.files.iter().for_each(|(path, content)| write_durably(&files, path, content));
        backup.dirs.iter().for_each(|dir| files.sync_dir(dir).expect("synced"));
        self.mount(node, disk).await;
    }

    /// Kills the node and leaves it an empty directory. Returns the real disk.
    pub async fn unmount(&mut self, node: NodeId) -> SimFiles {
        let disk = self.disk(node).clone();
        self.mount(node, self.topology.empty_disk()).await;
        disk
    }

    /// Kills the node and gives it `disk`.
    pub async fn mount(&mut self, node: NodeId, disk: SimFiles) {
        self.replace_disk(node, disk).await;
        self.excuse_exit(node);
    }

    /// Something else takes the last byte of the disk. Clients that are made afterwards expect that.
    pub fn fill_disk(&mut self, node: NodeId) {
        self.disk(node).set_full(true);
        self.expects_storage_errors = true;
        self.excuse_exit(node);
    }

    pub fn free_disk(&self, node: NodeId) {
        self.disk(node).set_full(false);
    }

    /// The segments of a partition such as `t-0`, oldest first.
    pub fn segments(&self, node: NodeId, partition: &str) -> Vec<PathBuf> {
        let paths =
            self.topology.log_dirs().flat_map(|dir| self.disk(node).peek_dir(&dir.join(partition)));
        paths.filter(|path| is_segment(path)).collect()
    }

    pub fn flip_byte(&mut self, node: NodeId, path: &Path, position: usize) {
        tracing::info!(node, ?path, position, "flip");
        let mut content = self.files(node).read(path).expect("read");
        content[position] ^= 0xff;
        self.overwrite_file(node, path, &content);
    }

    pub fn shorten_file(&mut self, node: NodeId, path: &Path, size_bytes: usize) {
        tracing::info!(node, ?path, size_bytes, "shorten");
        let content = self.files(node).read(path).expect("read");
        self.overwrite_file(node, path, &content[..size_bytes]);
    }

    fn overwrite_file(&self, node: NodeId, path: &Path, content: &[u8]) {
        let before = self.inventory(node);
        let files = self.files(node);
        // A test's snapshot may have a link to the file, and no second copy that could repair it.
        files.unshare(path).expect("copied");
        write_durably(&files, path, content);
        self.excuse_exit(node);
        self.excuse_difference(node, &before, DiskFault::File(path));
    }

    pub fn remove_file(&mut self, node: NodeId, path: &Path) {
        let files = self.files(node);
        tracing::info!(node, ?path, "remove");
        let before = self.inventory(node);
        files.remove_file(path).expect("removed");
        files.sync_dir(path.parent().expect("a directory")).expect("synced");
        self.excuse_exit(node);
        self.excuse_difference(node, &before, DiskFault::File(path));
    }

    pub fn inventory(&self, node: NodeId) -> Inventory {
        let disk = self.disk(node);
        let mut inventory = Inventory::new();
        let dirs = self.topology.log_dirs().flat_map(|dir| disk.peek_dir(dir));
        for path in dirs.flat_map(|dir| disk.peek_dir(&dir)) {
            let log = inventory.entry(dir_name(&path).to_owned()).or_default();
            let is_swap = path.extension().is_some_and(|it| it == "swap");
            if let Some(base) =
                segment_base(&if is_swap { path.with_extension("") } else { path.clone() })
            {
                log.segments.insert(base);
                let batches = disk.peek(&path, Batch::salvage).unwrap_or_default();
                log.batches
                    .extend(batches.into_iter().map(|it| (it.header.base_offset, (base, it))));
            } else if path.ends_with("partition.metadata") {
                let is_whole =
                    |it: &[u8]| it.ends_with(b"\n") && !it.contains(&0) && it != b"version: 0\n";
                log.has_topic_id = disk.peek(&path, is_whole) == Some(true);
                let is_corrupt = |it: &[u8]| has_corrupt_state(&String::from_utf8_lossy(it));
                log.has_corrupt_state = disk.peek(&path, is_corrupt) == Some(true);
            }
        }
        inventory
    }

    /// Excuses what the disk of `node` had `before` a fault, and has no more.
    pub fn excuse_difference(&self, node: NodeId, before: &Inventory, fault: DiskFault<'_>) {
        let after = self.inventory(node);
        for partition in self.observer().records.iter_mut() {
            let (before, after) = (before.get(&partition.name), after.get(&partition.name));
            let damages = before.map_or(Vec::new(), |it| it.damages(after, partition, fault));
            let is_flushed = partition.config.as_ref().is_some_and(|it| it.flush_messages == 1);
            if fault != DiskFault::PowerLoss || !is_flushed || partition.may_lead_unflushed(node) {
                damages.into_iter().for_each(|it| partition.excuse_damage(node, it));
            } else if let Some(from) = damages.iter().map(|it| it.refetch_from).min() {
                partition.excuse_unflushed_copy(node, from);
            }
            if fault != DiskFault::PowerLoss && partition.registration.replicas.len() > 1 {
                for (_, batch) in before.iter().flat_map(|it| it.lost_batches(after)) {
                    partition.replicas.entry(node).or_default().taken.push(batch.clone());
                }
            }
            if let Some(from) = fault.refetch_offset(partition, node, after) {
                partition.excuse_damage(node, partition.refetch(node, from));
            }
            match fault {
                DiskFault::File(path) if is_state_of(partition, path) => {
                    partition.unknown_purges_end = partition.history.end();
                }
                // It may have any part of the logs, also of a history that was lost.
                DiskFault::OtherDisk if let Some(replica) = partition.replicas.get_mut(&node) => {
                    replica.stale_from = partition.losses.iter().map(|it| it.from).min();
                    replica.last_high_watermark = None;
                }
                _ => {}
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DiskFault<'a> {
    PowerLoss,
    /// This file was changed or removed.
    File(&'a Path),
    OtherDisk,
}

impl DiskFault<'_> {
    /// From where the replica may be fetched again even if it has lost no batch.
    fn refetch_offset(
        self,
        partition: &PartitionModel,
        node: NodeId,
        after: Option<&LogInventory>,
    ) -> Option<Offset> {
        match self {
            // The state is overwritten in place, so it can be torn.
            Self::PowerLoss => after?.has_corrupt_state.then_some(0),
            Self::File(path) if is_state_of(partition, path) => Some(0),
            // The offsets of a removed segment fall to the one before it.
            Self::File(path) if dir_name(path) == partition.name => {
                let base = segment_base(path)?;
                Some(*after.and_then(|it| it.segments.range(..=base).next_back()).unwrap_or(&0))
            }
            Self::File(_) => None,
            Self::OtherDisk => partition.replicas.contains_key(&node).then_some(0),
        }
    }
}

fn is_state_of(partition: &PartitionModel, path: &Path) -> bool {
    dir_name(path) == partition.name && path.ends_with("partition.metadata")
}
