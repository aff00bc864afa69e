//! What a log must, may and must not have, whatever has happened to its disk.

use std::collections::BTreeMap;
use std::ops::RangeBounds;

use super::subject::epoch_at;
use crate::Log;
use crate::clean::tests::all_batches;
use crate::formats::file_names::FileKind;
use crate::testing::{TestDisk, abort_marker_offsets, decode_records};
use ottla_base::common::Offset;
use ottla_protocol::batch::CheckedBatch;

/// What has been promised about a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Promise {
    /// It is in the log until the power fails.
    Unflushed,
    Durable,
    /// It is in the log, or in a file of records that were set aside.
    SetAside,
    /// It may be evicted, but the log starts before it, and knows its epoch unless it ends before it.
    InBucket,
    /// Its append has failed, or its deletion has begun.
    Nothing,
    /// It is not in the log.
    Absent,
}

/// The checksum of each batch, which has one record, and its promise.
#[derive(Default)]
pub struct Model(BTreeMap<Offset, (u32, Promise)>);

impl Model {
    pub fn add(&mut self, offset: Offset, batch: &CheckedBatch) {
        self.0.insert(offset, (batch.header.crc, Promise::Nothing));
    }

    pub fn promise(&mut self, offsets: impl RangeBounds<Offset>, promise: Promise) {
        self.0.range_mut(offsets).for_each(|(_, entry)| entry.1 = promise);
    }

    /// Puts `promise` in the place of those that say that the log has a batch from `offset` on.
    pub fn withdraw(&mut self, offset: Offset, promise: Promise) {
        for (_, entry) in self.0.range_mut(offset..) {
            if matches!(entry.1, Promise::Unflushed | Promise::Durable) {
                entry.1 = promise;
            }
        }
    }

    pub fn replace(&mut self, old: Promise, new: Promise) {
        self.0.values_mut().filter(|entry| entry.1 == old).for_each(|entry| entry.1 = new);
    }

    pub fn check(&self, disk: &TestDisk, log: &Log) {
        let headers = all_batches(log).into_iter().map(|(header, _)| (header.base_offset, header));
        let headers = BTreeMap::from_iter(headers);
        for (offset, header) in &headers {
            let (crc, promise) = self.0[offset];
            assert_ne!(promise, Promise::Absent, "the batch at {offset} is back");
            // Compaction rewrites the batches that it empties.
            assert!(header.crc == crc || promise == Promise::Nothing, "another batch at {offset}");
            assert_eq!(log.epoch_for_offset(*offset), Some(header.leader_epoch), "at {offset}");
        }
        // Only the record at 3 displaces the one at 0.
        let has_displaced = log.local_start_offset() == 0 && headers.keys().next() > Some(&0);
        assert!(
            !has_displaced || log.compacted_against().until > 3,
            "a gap has lost what it was compacted against"
        );
        let set_aside = offsets_set_aside(disk, &disk.path);
        for (offset, (_, promise)) in self.0.iter().filter(|it| !headers.contains_key(it.0)) {
            match promise {
                Promise::Unflushed | Promise::Durable => panic!("the batch at {offset} is lost"),
                Promise::SetAside => assert!(set_aside.contains(offset), "{offset} is in no file"),
                Promise::InBucket => {
                    assert!(log.start_offset() <= *offset, "{offset} is given up");
                    assert_eq!(log.lost_start(), None);
                    let epoch = (*offset < log.end_offset()).then(|| epoch_at(*offset));
                    assert!(epoch.is_none() || log.epoch_for_offset(*offset) == epoch);
                }
                Promise::Nothing | Promise::Absent => {}
            }
        }
        let mut in_txn =
            headers.values().filter(|it| it.is_transactional() && it.records_count > 0);
        if let (Some(_), Some(marker)) = (in_txn.next(), in_txn.next()) {
            let markers = [marker].into_iter().chain(in_txn.filter(|it| it.is_control()));
            assert_eq!(
                abort_marker_offsets(log, log.local_start_offset()).unwrap(),
                Vec::from_iter(markers.map(|it| it.base_offset))
            );
        }
        check_files(disk, log);
    }
}

fn offsets_set_aside(disk: &TestDisk, dir: &std::path::Path) -> Vec<Offset> {
    let mut offsets = Vec::new();
    for entry in disk.files.list(dir).unwrap() {
        let path = dir.join(&entry.name);
        if entry.is_dir {
            offsets.extend(offsets_set_aside(disk, &path));
        } else if entry.name.contains(".log.")
            && entry.name.ends_with(".cut")
            && !entry.name.contains("unconfirmed")
        {
            let records = decode_records(&disk.files.read(&path).unwrap().into());
            offsets.extend(records.into_iter().map(|(offset, _)| offset));
        }
    }
    offsets
}

/// The directory must have the log's segments, under their regular names, and no others.
fn check_files(disk: &TestDisk, log: &Log) {
    let entries = disk.files.list(&log.location().dir()).unwrap().into_iter();
    let names =
        entries.map(|it| it.name).filter(|it| it.ends_with(".log") || it.ends_with(".swap"));
    let files = log.sealed().iter().map(|segment| &segment.file).chain([&log.active().file]);
    assert_eq!(Vec::from_iter(names), Vec::from_iter(files.map(|it| it.file_name(FileKind::Log))));
    for segment in log.sealed().iter() {
        let size_bytes = disk.files.file_size(&segment.file.path(FileKind::Log)).unwrap();
        assert_eq!(size_bytes, u64::from(segment.size_bytes));
    }
}
