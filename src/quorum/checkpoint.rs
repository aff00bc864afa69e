//! Snapshots as Kafka's `.checkpoint` files: a stream of record batches that starts with a
//! snapshot header, ends with a snapshot footer (both control records), and has the records
//! that make the state from nothing in between. `kafka-dump-log` reads them.

use bytes::Bytes;

use crate::common::{LeaderEpoch, Offset};
use crate::machine::JournalRecord;
use crate::protocol::batch::{self, BatchBuilder, BatchHeader, compute_crc};
use crate::protocol::records::control::{SNAPSHOT_FOOTER, SNAPSHOT_HEADER, control_key};

/// Records go into a batch until it has this size.
const BATCH_TARGET_BYTES: usize = 64 << 10;

/// Which state a snapshot holds: that of the log up to `end` (exclusive), whose last record was
/// written in `epoch`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CheckpointId {
    pub end_offset: Offset,
    pub epoch: i32,
}

impl CheckpointId {
    /// As in the file's name: `00000000000000000123-0000000001`.
    pub fn file_stem(self) -> String {
        format!("{:020}-{:010}", self.end_offset, self.epoch)
    }

    pub fn parse(text: &str) -> Option<Self> {
        let (end, epoch) = text.split_once('-')?;
        Some(Self { end_offset: end.parse().ok()?, epoch: epoch.parse().ok()? })
    }

    pub fn file_name(self) -> String {
        format!("{}.checkpoint", self.file_stem())
    }

    /// The id in a file's name; `None` for a file that is no snapshot.
    pub fn from_file_name(name: &str) -> Option<Self> {
        Self::parse(name.strip_suffix(".checkpoint")?)
    }
}

/// The content of a checkpoint file.
/// - `last_timestamp_ms`: of the last record of the log that went into the state.
pub(super) fn encode(
    id: CheckpointId,
    records: &[JournalRecord],
    last_timestamp_ms: i64,
) -> Vec<u8> {
    encode_with_control_records(id, &[], records, last_timestamp_ms)
}

/// The snapshot that `kafka-storage format` leaves for a metadata log to begin with.
pub struct BootstrapCheckpoint {
    /// Control records that follow the header in its batch: the version and voters of the quorum.
    pub control_records: Vec<JournalRecord>,
    pub records: Vec<JournalRecord>,
}

impl BootstrapCheckpoint {
    const ID: CheckpointId = CheckpointId { end_offset: 0, epoch: 0 };

    pub fn file_name() -> String {
        Self::ID.file_name()
    }

    pub fn encode(&self, now_ms: i64) -> Vec<u8> {
        encode_with_control_records(Self::ID, &self.control_records, &self.records, now_ms)
    }
}

fn encode_with_control_records(
    id: CheckpointId,
    controls: &[JournalRecord],
    records: &[JournalRecord],
    last_timestamp_ms: i64,
) -> Vec<u8> {
    let builder = |base| BatchBuilder::new(base).leader_epoch(LeaderEpoch(id.epoch));
    let mut header = Vec::from([0, 0]);
    header.extend_from_slice(&last_timestamp_ms.to_be_bytes());
    header.push(0);
    let mut first = builder(0).control();
    first.push(last_timestamp_ms, Some(&control_key(SNAPSHOT_HEADER)), Some(&header), &[]);
    for control in controls {
        first.push(last_timestamp_ms, control.key.as_deref(), control.value.as_deref(), &[]);
    }
    let mut base = Offset::from(first.records_count());
    let mut out = Vec::from(first.build());

    let mut open = builder(base);
    for record in records {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        open.push(last_timestamp_ms, key, value, &[]);
        if open.size_bytes() >= BATCH_TARGET_BYTES {
            base += Offset::from(open.records_count());
            out.extend_from_slice(&std::mem::replace(&mut open, builder(base)).build());
        }
    }
    if open.records_count() > 0 {
        base += Offset::from(open.records_count());
        out.extend_from_slice(&open.build());
    }
    let mut last = builder(base).control();
    last.push(last_timestamp_ms, Some(&control_key(SNAPSHOT_FOOTER)), Some(&[0, 0, 0]), &[]);
    out.extend_from_slice(&last.build());
    out
}

/// The records of a checkpoint file, without header and footer.
///
/// # Errors
/// Where the file is damaged or cut short, and why.
pub(super) fn decode(file: &Bytes) -> Result<Vec<JournalRecord>, (usize, String)> {
    let (mut records, mut at, mut controls) = (Vec::new(), 0, Vec::new());
    for item in batch::batches(file) {
        let (header, bytes) = item.map_err(|error| (at, error.to_string()))?;
        if compute_crc(&bytes) != header.crc {
            return Err((at, "a batch's CRC is wrong".into()));
        }
        let is_last = at + bytes.len() == file.len();
        decode_batch(&header, &bytes, &mut records, &mut controls)
            .map_err(|reason| (at, reason))?;
        at += bytes.len();
        if controls.contains(&SNAPSHOT_FOOTER) && !is_last {
            return Err((at, "records behind the snapshot footer".into()));
        }
    }
    match controls[..] {
        [SNAPSHOT_HEADER, .., SNAPSHOT_FOOTER] if at == file.len() => Ok(records),
        _ => Err((at, "the snapshot has no header, or no footer".into())),
    }
}

fn decode_batch(
    header: &BatchHeader,
    bytes: &Bytes,
    records: &mut Vec<JournalRecord>,
    controls: &mut Vec<i16>,
) -> Result<(), String> {
    for record in batch::records(bytes) {
        let record = record.map_err(|error| error.to_string())?;
        if !header.is_control() {
            records.push(JournalRecord { key: record.key, value: record.value });
            continue;
        }
        match record.key.as_deref() {
            Some([_, _, high, low]) => controls.push(i16::from_be_bytes([*high, *low])),
            _ => return Err("a control record without a type".into()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: CheckpointId = CheckpointId { end_offset: 123, epoch: 7 };

    fn records(count: usize) -> Vec<JournalRecord> {
        let value = |n: usize| Some(Bytes::from(format!("record {n} {}", "x".repeat(n % 700))));
        (0..count).map(|n| JournalRecord { key: None, value: value(n) }).collect()
    }

    #[test]
    fn file_names_follow_kafkas_format() {
        assert_eq!(ID.file_name(), "00000000000000000123-0000000007.checkpoint");
        assert_eq!(CheckpointId::from_file_name(&ID.file_name()), Some(ID));
        for other in ["quorum.log", "123.checkpoint", "1-2.checkpoint.tmp", "a-b.checkpoint"] {
            assert_eq!(CheckpointId::from_file_name(other), None, "{other}");
        }
    }

    #[test]
    fn any_number_of_records_round_trips_in_order() {
        for count in [0, 1, 2, 1_000] {
            let records = records(count);
            let file = Bytes::from(encode(ID, &records, 1_700_000_000_000));
            assert_eq!(decode(&file).as_ref(), Ok(&records), "{count} records");
        }
    }

    #[test]
    fn a_truncated_or_corrupt_file_is_rejected() {
        let file = encode(ID, &records(300), 5);
        for cut in [0, 1, 61, 80, file.len() / 2, file.len() - 1] {
            let found = decode(&Bytes::copy_from_slice(&file[..cut]));
            assert!(found.is_err(), "cut at {cut}");
        }
        for spoilt in [30, 200, file.len() - 3] {
            let mut file = file.clone();
            file[spoilt] ^= 1;
            assert!(decode(&Bytes::from(file)).is_err(), "byte {spoilt}");
        }
        let twice = Bytes::from([file.clone(), file].concat());
        assert!(decode(&twice).is_err(), "two snapshots in one file");
    }
}
