//! While any disk holds a committed record, it is served, or kept aside and named in the log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use super::super::disks::dir_name;
use super::super::hosts::SimCluster;
use super::super::model::{Batch, PartitionKey};
use super::super::topology::NodeId;
use ottla_base::common::{BrokerId, Offset};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Demand {
    Served,
    ServedOrKeptAside,
}

/// The committed batches that the replicas' disks hold after a fault, except those that a cleaner or retention may take.
pub struct Remains(Vec<HeldLog>);

struct HeldLog {
    key: PartitionKey,
    name: String,
    batches: BTreeMap<Offset, Batch>,
    holder: BrokerId,
    dir: Option<PathBuf>,
    move_count: usize,
}

fn log_dir(cluster: &SimCluster, holder: BrokerId, name: &str) -> Option<PathBuf> {
    Some(cluster.segments(holder.0, name).first()?.parent()?.to_owned())
}

impl Remains {
    pub fn find(cluster: &SimCluster, keys: &[PartitionKey]) -> Self {
        let observer = cluster.observer();
        let mut logs = Vec::new();
        for &key in keys {
            let partition = &observer.records[key];
            let cleanable = if partition.is_compacted() {
                partition.history.cleanable_batches()
            } else {
                BTreeSet::new()
            };
            for id in &partition.registration.replicas {
                let read = |path: &PathBuf| cluster.disk(id.0).peek(path, Batch::salvage);
                let paths = cluster.segments(id.0, &partition.name);
                let mut found =
                    Vec::from_iter(paths.iter().flat_map(|it| read(it).expect("a segment")));
                let mut later_bytes: usize = found.iter().map(|it| it.bytes.len()).sum();
                found.retain(|it| {
                    later_bytes -= it.bytes.len();
                    it.header.base_offset >= partition.start_max
                        && !partition.is_oversized_with(later_bytes)
                        && !cleanable.contains(&it.header.base_offset)
                        && partition.history.contains(it, false)
                });
                let batches = found.into_iter().map(|it| (it.header.base_offset, it)).collect();
                let dir = log_dir(cluster, *id, &partition.name);
                let (name, move_count) = (partition.name.clone(), partition.move_count);
                logs.push(HeldLog { key, name, batches, holder: *id, dir, move_count });
            }
        }
        Self(logs)
    }

    pub fn verify(self, cluster: &SimCluster, demand: Demand) {
        for HeldLog { key, name, mut batches, holder, dir, move_count } in self.0 {
            let mut has_moved = log_dir(cluster, holder, &name) != dir;
            if let Some(partition) = cluster.observer().records.get_mut(key) {
                // A reassignment deletes the log, with its unconfirmed cuts.
                if !partition.registration.replicas.contains(&holder) {
                    continue;
                }
                // It may have moved back since.
                has_moved |= partition.move_count >= move_count + 2;
                // Retention goes on in the part of a log that the history has lost.
                let wall_ms = cluster.wall_ms(holder.0);
                batches.retain(|offset, it| {
                    *offset >= partition.start_max
                        && !partition.history.contains(it, false)
                        && !partition.is_too_old(it, wall_ms)
                });
            }
            let Some(first) = batches.keys().next() else { continue };
            assert!(demand != Demand::Served, "a record is not served\n  offset {first} of {name}");
            // Unconfirmed cuts do not follow their log to another disk.
            let names_cut =
                |line: &String| line.contains(&name) && line.contains("unconfirmed.cut");
            if has_moved && cluster.warnings.of(holder.0).iter().any(names_cut) {
                continue;
            }
            let files = files_of(cluster, &name);
            for (offset, batch) in batches {
                let copies = Vec::from_iter(
                    files.iter().filter(|it| it.batches.iter().any(|it| it.bytes == batch.bytes)),
                );
                assert!(
                    !copies.is_empty(),
                    "a record is neither served nor kept aside\n  offset {offset} of {name}"
                );
                let KeptFile { node, path, .. } = copies[0];
                assert!(
                    copies.iter().any(|it| it.is_named),
                    "no warning names a file that is kept aside\n  {path:?} of node {node}"
                );
            }
        }
    }
}

struct KeptFile {
    node: NodeId,
    path: PathBuf,
    batches: Vec<Batch>,
    /// A warning leads an operator to the file.
    is_named: bool,
}

fn files_of(cluster: &SimCluster, partition: &str) -> Vec<KeptFile> {
    let mut files = Vec::new();
    for node in cluster.topology.nodes() {
        let mut warnings = cluster.warnings.of(node);
        warnings.retain(|line| line.contains(partition));
        for (path, content) in cluster.back_up(node).files {
            if dir_name(&path).starts_with(partition) {
                let marks = Vec::from_iter(
                    [".cut", "stray"].into_iter().filter(|it| path.to_string_lossy().contains(it)),
                );
                let is_named = !marks.is_empty()
                    && warnings.iter().any(|line| marks.iter().all(|it| line.contains(it)));
                files.push(KeptFile { node, path, batches: Batch::salvage(&content), is_named });
            }
        }
    }
    files
}
