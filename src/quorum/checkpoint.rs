//! The snapshot file format, which is that of Kafka's `.checkpoint` files, so `kafka-dump-log` can
//! read it.
//!
//! A file is a sequence of record batches: a snapshot header, the records that rebuild the state
//! from scratch, and a snapshot footer. The header and the footer are control records.

use bytes::Bytes;

use ottla_base::common::{LeaderEpoch, Offset};
use ottla_base::machine::JournalRecord;
use ottla_protocol::batch::{self, BatchBuilder, BatchHeader, Compression, compute_crc};
use ottla_protocol::records::control::{SNAPSHOT_FOOTER, SNAPSHOT_HEADER, control_key};

/// A new batch is started once the current one reaches this size.
const BATCH_TARGET_BYTES: usize = 64 << 10;

/// Identifies a snapshot. It covers the log up to `end_offset` (exclusive), and the last record of
/// that range was written in `epoch`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CheckpointId {
    pub end_offset: Offset,
    pub epoch: i32,
}

impl CheckpointId {
    /// The file name without its extension, such as `00000000000000000123-0000000001`. It also
    /// serves as openraft's snapshot id.
    pub fn file_stem(self) -> String {
        format!("{:020}-{:010}", self.end_offset, self.epoch)
    }

    /// The inverse of [`CheckpointId::file_stem`].
    pub fn parse(text: &str) -> Option<Self> {
        let (end_offset, epoch) = text.split_once('-')?;
        Some(Self { end_offset: end_offset.parse().ok()?, epoch: epoch.parse().ok()? })
    }

    pub fn file_name(self) -> String {
        format!("{}.checkpoint", self.file_stem())
    }

    /// Returns `None` if `name` is not the name of a snapshot file.
    pub fn from_file_name(name: &str) -> Option<Self> {
        Self::parse(name.strip_suffix(".checkpoint")?)
    }
}

/// Encodes a checkpoint file. `last_timestamp_ms` is the timestamp of the last log record that the
/// snapshot covers.
pub(super) fn encode(
    id: CheckpointId,
    records: &[JournalRecord],
    last_timestamp_ms: i64,
) -> Vec<u8> {
    encode_with_control_records(id, &[], records, last_timestamp_ms)
}

/// A snapshot that Kafka can start from, as written by the tools.
pub struct KafkaCheckpoint {
    /// It is 0 in the snapshot of `kafka-storage format`, whose records are yet to be appended.
    pub end_offset: Offset,
    /// The quorum's version and voters. They follow the snapshot header in the first batch.
    pub control_records: Vec<JournalRecord>,
    pub records: Vec<JournalRecord>,
}

impl KafkaCheckpoint {
    /// Kafka's first leader has epoch 1, so no record belongs to epoch 0.
    fn id(&self) -> CheckpointId {
        CheckpointId { end_offset: self.end_offset, epoch: i32::from(self.end_offset > 0) }
    }

    pub fn file_name(&self) -> String {
        self.id().file_name()
    }

    pub fn encode(&self, now_ms: i64) -> Vec<u8> {
        encode_with_control_records(self.id(), &self.control_records, &self.records, now_ms)
    }
}

fn encode_with_control_records(
    id: CheckpointId,
    control_records: &[JournalRecord],
    records: &[JournalRecord],
    last_timestamp_ms: i64,
) -> Vec<u8> {
    let new_batch =
        |base_offset| BatchBuilder::new(base_offset).leader_epoch(LeaderEpoch(id.epoch));
    // The header value is version 0, the timestamp, and an empty list of tagged fields.
    let mut header = Vec::from([0, 0]);
    header.extend_from_slice(&last_timestamp_ms.to_be_bytes());
    header.push(0);
    let mut header_batch = new_batch(0).control();
    header_batch.push(last_timestamp_ms, Some(&control_key(SNAPSHOT_HEADER)), Some(&header), &[]);
    for control in control_records {
        header_batch.push(last_timestamp_ms, control.key.as_deref(), control.value.as_deref(), &[]);
    }
    let mut base_offset = Offset::from(header_batch.records_count());
    let mut out = Vec::from(header_batch.build());

    let mut current_batch = new_batch(base_offset);
    for record in records {
        let key = record.key.as_deref();
        let value = record.value.as_deref();
        current_batch.push(last_timestamp_ms, key, value, &[]);
        if current_batch.size_bytes() >= BATCH_TARGET_BYTES {
            base_offset += Offset::from(current_batch.records_count());
            out.extend_from_slice(
                &std::mem::replace(&mut current_batch, new_batch(base_offset)).build(),
            );
        }
    }
    if current_batch.records_count() > 0 {
        base_offset += Offset::from(current_batch.records_count());
        out.extend_from_slice(&current_batch.build());
    }
    let mut footer_batch = new_batch(base_offset).control();
    let footer = [0, 0, 0]; // version 0 and no tagged fields
    footer_batch.push(last_timestamp_ms, Some(&control_key(SNAPSHOT_FOOTER)), Some(&footer), &[]);
    out.extend_from_slice(&footer_batch.build());
    out
}

/// The bytes are not a complete checkpoint file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the snapshot is corrupt at byte {position}: {reason}")]
pub struct CheckpointError {
    position: usize,
    reason: String,
}

/// Decodes a checkpoint file that has been fetched from the leader.
///
/// # Errors
/// [`CheckpointError`].
pub fn decode_checkpoint(file: &Bytes) -> Result<Vec<JournalRecord>, CheckpointError> {
    decode(file).map_err(|(position, reason)| CheckpointError { position, reason })
}

/// Returns the content of a checkpoint file, unless it has gone bad on its disk. This is much quicker
/// than [`decode`].
pub(super) fn verify(file: Vec<u8>) -> std::io::Result<Bytes> {
    let file = Bytes::from(file);
    let (mut intact_bytes, mut ends_with_footer) = (0, false);
    for (header, bytes) in batch::batches(&file).flatten() {
        if compute_crc(&bytes) == header.crc {
            ends_with_footer = header.is_control() && intact_bytes > 0;
            intact_bytes += bytes.len();
        }
    }
    if intact_bytes < file.len() || !ends_with_footer {
        return Err(std::io::Error::new(
            std::io::ErrorKind::InvalidData,
            "it is corrupt or cut short",
        ));
    }
    Ok(file)
}

/// Decodes the records of a checkpoint file, leaving out the control records.
///
/// # Errors
/// The byte position and the reason if the file is corrupt or truncated.
pub(super) fn decode(file: &Bytes) -> Result<Vec<JournalRecord>, (usize, String)> {
    let mut records = Vec::new();
    let mut position = 0;
    let mut control_types = Vec::new();
    for item in batch::batches(file) {
        let (header, bytes) = item.map_err(|error| (position, error.to_string()))?;
        if compute_crc(&bytes) != header.crc {
            return Err((position, "the batch CRC does not match".into()));
        }
        if header.compression() != Ok(Compression::None) {
            return Err((position, "a batch is compressed".into()));
        }
        let is_last = position + bytes.len() == file.len();
        decode_batch(&header, &bytes, &mut records, &mut control_types)
            .map_err(|reason| (position, reason))?;
        position += bytes.len();
        if control_types.contains(&SNAPSHOT_FOOTER) && !is_last {
            return Err((position, "data follows the snapshot footer".into()));
        }
    }
    match control_types[..] {
        [SNAPSHOT_HEADER, .., SNAPSHOT_FOOTER] if position == file.len() => Ok(records),
        _ => Err((position, "the snapshot header or footer is missing".into())),
    }
}

fn decode_batch(
    header: &BatchHeader,
    bytes: &Bytes,
    records: &mut Vec<JournalRecord>,
    control_types: &mut Vec<i16>,
) -> Result<(), String> {
    for record in batch::records(bytes) {
        let record = record.map_err(|error| error.to_string())?;
        if !header.is_control() {
            records.push(JournalRecord { key: record.key, value: record.value });
            continue;
        }
        match record.key.as_deref() {
            Some([_, _, high, low]) => control_types.push(i16::from_be_bytes([*high, *low])),
            _ => return Err("a control record has no valid type".into()),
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
        for length in [0, 1, 61, 80, file.len() / 2, file.len() - 1] {
            let result = decode(&Bytes::copy_from_slice(&file[..length]));
            assert!(result.is_err(), "truncated at {length}");
        }
        for position in [30, 200, file.len() - 3] {
            let mut file = file.clone();
            file[position] ^= 1;
            assert!(decode(&Bytes::from(file)).is_err(), "byte {position}");
        }
        let twice = Bytes::from([file.clone(), file].concat());
        assert!(decode(&twice).is_err(), "two snapshots in one file");
    }
}
