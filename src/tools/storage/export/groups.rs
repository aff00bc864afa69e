//! Checks that Kafka can load `__consumer_offsets`. Up to version 0.2.0, Ottla deleted share and
//! streams groups with tombstones in an order that Kafka rejects.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::inspection::NodeDir;
use crate::ToolResult;
use ottla_base::common::{CompactSort, quoted};
use ottla_base::env::{File, Files, OpenMode};
use ottla_coordinator::group::KafkaReplay;
use ottla_metadata::GROUP_TOPIC;
use ottla_protocol::batch::{self, BatchHeader, HEADER_BYTES};
use ottla_protocol::records::group::GroupRecord;

/// Far above any batch that a coordinator writes.
const BATCH_BYTES_MAX: usize = 128 << 20;

/// # Errors
/// Kafka would reject a tombstone. Files that cannot be read are left to its recovery.
pub fn check_tombstones(files: &Files, dir: &NodeDir) -> ToolResult {
    let is_group_partition = |name: &str| {
        let parts = name.rsplit_once('-');
        parts.is_some_and(|(topic, index)| topic == GROUP_TOPIC && index.parse::<u32>().is_ok())
    };
    for partition in sorted_entries(files, &dir.path, is_group_partition) {
        if let Some(group_id) = find_rejected_group(files, &partition) {
            return Err(dir.error(format!(
                "Kafka would not load {}, because of the way in which an earlier Ottla deleted the \
                 share or streams group {}. Start Ottla and let it compact that partition, as \
                 docs/guides/migration.md describes",
                partition.display(),
                quoted(&group_id)
            )));
        }
    }
    Ok(())
}

pub fn sorted_entries(files: &Files, dir: &Path, is_wanted: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let entries = files.list(dir).unwrap_or_default().into_iter();
    let mut paths: Vec<_> =
        entries.filter(|it| is_wanted(&it.name)).map(|it| dir.join(it.name)).collect();
    paths.compact_sort_by(Ord::cmp);
    paths
}

fn find_rejected_group(files: &Files, partition: &Path) -> Option<Arc<str>> {
    let mut replay = KafkaReplay::default();
    for segment in sorted_entries(files, partition, |name| name.ends_with(".log")) {
        let file = files.open(&segment, OpenMode::Read).ok()?;
        let mut position = 0;
        while let Some((header, bytes)) = read_batch(&file, position) {
            position += bytes.len() as u64;
            for record in batch::records_with_limit(&bytes, BATCH_BYTES_MAX) {
                let record = record.ok()?;
                let Some(key) = record.key.filter(|_| !header.is_control()) else { continue };
                if !replay.accepts(&key, record.value.is_some())
                    && let Ok(GroupRecord::Share(_) | GroupRecord::Streams(_)) =
                        GroupRecord::decode(&key, None)
                {
                    // After its type, every key begins with the group id.
                    let (length, rest) = key.get(2..)?.split_first_chunk()?;
                    let group_id = rest.get(..u16::from_be_bytes(*length).into())?;
                    return Some(String::from_utf8_lossy(group_id).into());
                }
            }
        }
    }
    None
}

fn read_batch(file: &File, position: u64) -> Option<(BatchHeader, Bytes)> {
    let mut bytes = vec![0; HEADER_BYTES];
    file.read_exact_at(&mut bytes, position).ok()?;
    let header = BatchHeader::parse(&bytes).ok().filter(|it| it.size_bytes() <= BATCH_BYTES_MAX)?;
    bytes.resize(header.size_bytes(), 0);
    file.read_exact_at(&mut bytes, position).ok()?;
    Some((header, bytes.into()))
}
