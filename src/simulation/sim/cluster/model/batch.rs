//! Batches as the checks see them. They come from the files, past the log engine and the disk's faults.

use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::sim::model::RecordValue;
use ottla_base::common::Offset;
use ottla_base::env::SimFiles;
use ottla_protocol::batch::{BatchHeader, EndTxnMarker, Record, batches, compute_crc, records};
use ottla_storage::Log;

#[derive(Clone)]
pub struct Batch {
    pub header: BatchHeader,
    pub bytes: Bytes,
}

impl Batch {
    /// The batches that begin in `bytes`, up to the first that is not whole.
    pub fn split(bytes: &Bytes) -> Vec<Self> {
        batches(bytes).map_while(Result::ok).map(|(header, bytes)| Self { header, bytes }).collect()
    }

    /// All batches with a valid CRC, wherever in `content` they are.
    pub fn salvage(content: &[u8]) -> Vec<Self> {
        let mut rest = Bytes::copy_from_slice(content);
        let mut found = Vec::new();
        while !rest.is_empty() {
            let first = batches(&rest).next().and_then(Result::ok);
            let batch = first.map(|(header, bytes)| Self { header, bytes }).filter(Self::is_intact);
            rest = rest.slice(batch.as_ref().map_or(1, |it| it.bytes.len())..);
            found.extend(batch);
        }
        found
    }

    pub fn is_intact(&self) -> bool {
        self.header.crc == compute_crc(&self.bytes)
    }

    pub fn offsets(&self) -> Range<Offset> {
        self.header.base_offset..self.header.next_offset()
    }

    pub fn records(&self) -> Vec<Record> {
        records(&self.bytes).map(|record| record.expect("a valid record")).collect()
    }

    /// The first value, by which the workload knows its batches.
    pub fn number(&self) -> Option<RecordValue> {
        let value = records(&self.bytes).next()?.ok()?.value?;
        Some(RecordValue::from_be_bytes(value[..].try_into().ok()?))
    }

    pub fn has_in_key(&self, part: &[u8]) -> bool {
        let mut keys = self.records().into_iter().filter_map(|it| it.key);
        keys.any(|key| key.windows(part.len()).any(|it| it == part))
    }

    pub fn marker(&self) -> Option<EndTxnMarker> {
        if !self.header.is_control() {
            return None;
        }
        let record = records(&self.bytes).next()?.ok()?;
        EndTxnMarker::parse(&record.key?, &record.value?)
    }

    /// Whether both are intact forms of one batch, whichever records compaction has left in each.
    pub fn is_form_of(&self, original: &Self) -> bool {
        let identity = |Self { header, .. }: &Self| {
            let producer = (header.producer_id, header.producer_epoch, header.base_sequence);
            (header.base_offset, header.last_offset_delta, header.leader_epoch, producer)
        };
        identity(self) == identity(original) && self.is_intact()
    }

    /// Whether compaction can have made this batch of `original`.
    pub fn is_part_of(&self, original: &Self) -> bool {
        if !self.is_form_of(original) {
            return false;
        }
        let records = original.records();
        self.records().iter().all(|record| records.contains(record))
    }
}

/// The batches of the log's segments that overlap `offsets`.
pub fn read_log(disk: &SimFiles, log: &Log, offsets: Range<Offset>) -> Vec<Batch> {
    let overlaps = |own: Range<Offset>| own.start < offsets.end && own.end > offsets.start;
    let mut found = Vec::new();
    if offsets.is_empty() {
        return found;
    }
    let dir = log.dir_path();
    for segment in log.segments().iter().filter(|it| overlaps(it.base_offset..it.next_base_offset))
    {
        let path = dir.join(format!("{:020}.log", segment.base_offset));
        let mut bytes = disk.peek(&path, Bytes::copy_from_slice).unwrap_or_default();
        bytes.truncate(segment.size_bytes as usize);
        let mut batches = Batch::split(&bytes);
        // A log goes on appending behind a broken header that nobody has read yet.
        let framed_bytes: usize = batches.iter().map(|it| it.bytes.len()).sum();
        batches.extend(Batch::salvage(&bytes[framed_bytes..]));
        found.extend(batches.into_iter().filter(|it| overlaps(it.offsets())));
    }
    found
}

/// Whether a segment from the log's start on has bytes that are no intact batch of its offsets.
pub fn has_bad_bytes(disk: &SimFiles, log: &Log) -> bool {
    let mut segments = log.segments();
    segments.retain(|it| it.base_offset >= log.start_offset());
    segments.iter().any(|segment| {
        let mut batches = read_log(disk, log, segment.base_offset..segment.next_base_offset);
        batches.retain(Batch::is_intact);
        batches.iter().map(|it| it.bytes.len() as u64).sum::<u64>() < segment.size_bytes
    })
}

/// Like [`read_log`], for the log in a directory such as `t-0`, which need not be open.
pub fn read_files(disk: &SimFiles, name: &str, offsets: Range<Offset>) -> Vec<Batch> {
    let segments = segment_paths(disk, name).into_iter().filter(|_| !offsets.is_empty());
    let contents = segments.filter_map(|path| disk.peek(&path, Bytes::copy_from_slice));
    let batches = contents.flat_map(|bytes| Batch::split(&bytes));
    batches.filter(|it| offsets.contains(&it.header.base_offset)).collect()
}

/// The segments in a directory such as `t-0`, in order.
pub fn segment_paths(disk: &SimFiles, name: &str) -> Vec<PathBuf> {
    let log_dirs = disk.peek_dir(Path::new("/"));
    let paths = log_dirs.iter().flat_map(|dir| disk.peek_dir(&dir.join(name)));
    paths.filter(|path| segment_base(path).is_some()).collect()
}

/// The base offset of the segment at `path`, if that is one.
pub fn segment_base(path: &Path) -> Option<Offset> {
    path.file_name()?.to_str()?.strip_suffix(".log")?.parse().ok()
}
