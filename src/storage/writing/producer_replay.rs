//! Rebuilding a log's producer state from a snapshot and the batches around it.

use std::collections::BTreeSet;

use super::log::Log;
use super::producer_state::{BATCHES_RETAINED, ProducerTable};
use crate::error::{DiskError, IoContext, unless_corrupt};
use crate::formats::file_names::{FileKind, segment_file_name};
use crate::formats::producer_snapshot;
use crate::optional_files::read_entry;
use crate::segments::batch_reader::HeaderReader;
use crate::startup::reindex::replay_segment;
use ottla_base::common::{NO_OFFSET, Offset};
use ottla_base::env::Dir;

/// How many offset index entries before a snapshot are searched for recent batches. They span at
/// least as many batches, and at least 256 KiB at the default index interval.
const LOOKBACK_INDEX_ENTRIES: usize = 64;

/// Rebuilds the producer state at the log end offset: loads the newest valid one of `snapshots`,
/// then replays the batches after it.
pub(super) fn rebuild_producers(
    log: &mut Log,
    dir: &Dir,
    snapshots: &BTreeSet<Offset>,
) -> Result<(), DiskError> {
    log.producers = ProducerTable::new(log.first_base_offset());
    // An earlier snapshot lacks deleted batches, so its sequences are behind and its transactions never end.
    let replayable = log.first_base_offset()..=log.end_offset;
    for offset in snapshots.iter().rev().filter(|it| replayable.contains(it)) {
        let name = segment_file_name(*offset, FileKind::Snapshot);
        // An earlier call may have removed this snapshot as corrupt.
        let Some(bytes) = read_entry(dir, &name)? else { continue };
        if let Some(producers) = producer_snapshot::decode(&bytes) {
            // No replay would end a transaction whose marker has been purged since.
            let is_open = producers.iter().any(|(_, it)| it.txn_first_offset.is_some());
            if is_open && *offset < log.purged_below() {
                continue;
            }
            log.producers = ProducerTable::restored(*offset, producers);
            restore_recent_batches(log, *offset)?;
            break;
        }
        let path = dir.path().join(name);
        tracing::warn!(file = %path.display(), "removing a corrupt producer snapshot");
        log.dir.files.remove_file(&path).context("remove", &path)?;
    }
    let from = log.producers.end_offset;
    log.findings.replayed_from = from;
    if from < log.end_offset {
        for segment in log.sealed.iter().filter(|it| it.next_base_offset > from) {
            replay_segment(&mut log.producers, &segment.file, segment.size_bytes, from)?;
        }
        replay_segment(&mut log.producers, &log.active.file, log.active.size_bytes, from)?;
    }
    log.producers.end_offset = log.end_offset;
    Ok(())
}

/// Restores from the log what a snapshot lacks: the leader epochs of each producer's recent batches
/// and, if Kafka or an earlier release has written it, all but the last of them.
fn restore_recent_batches(log: &mut Log, snapshot_offset: Offset) -> Result<(), DiskError> {
    if log.producers.by_id.is_empty() {
        return Ok(());
    }
    let mut remaining_entries = LOOKBACK_INDEX_ENTRIES;
    let mut segments = Vec::new();
    if log.active.base_offset() < snapshot_offset {
        let (position, entry_count) =
            log.active.lookback_position(snapshot_offset, remaining_entries);
        remaining_entries -= entry_count;
        segments.push((log.active.file.clone(), position, log.active.size_bytes));
    }
    for sealed in log.sealed.iter().rev().filter(|s| s.base_offset() < snapshot_offset) {
        if remaining_entries == 0 || segments.len() == BATCHES_RETAINED {
            break;
        }
        let (position, entry_count) =
            sealed.lookback_position(snapshot_offset, remaining_entries)?;
        remaining_entries -= entry_count;
        segments.push((sealed.file.clone(), position, sealed.size_bytes));
    }
    let mut tail = ProducerTable::new(NO_OFFSET);
    for (file, position, end) in segments.into_iter().rev() {
        let mut headers = HeaderReader::new(&file, position, end)?;
        // A fetch of corrupt bytes reports them; here they only limit the lookback.
        while let Some((_, header)) = unless_corrupt(headers.next())?.flatten()
            && header.base_offset < snapshot_offset
        {
            if !header.is_control() {
                tail.apply(&header, None);
            }
        }
        file.close();
    }
    log.producers.adopt_recent_batches(&tail);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::testing::{EPOCH, NOW, TestDisk, append, marker, producer_batch, small_config};

    #[test]
    fn a_snapshot_from_before_the_first_segment_opens_no_transaction_again() {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        append(&mut log, &producer_batch(1, 0, 0, 1, true)).unwrap();
        log.roll(NOW).unwrap();
        log.append_marker(&marker(1, 0, true, 0), None, 0, EPOCH, NOW).unwrap();
        log.seal_active(false, NOW).unwrap();
        log.delete_segments_below(2).unwrap().remove().unwrap();
        drop((dir, log));
        disk.sim.kill();
        assert_eq!(disk.reopen(None).1.first_unstable_offset(2), None);
    }
}
