//! `.snapshot` files: the producer state at one offset, in Kafka's ProducerSnapshot v1 format.
//!
//! All fields are big-endian. The header has the version (i16, 1), the CRC-32C of the rest (u32)
//! and the entry count (i32). Each 46-byte entry has the producer id (i64), epoch (i16), last
//! sequence (i32), last offset (i64), offset delta (i32), timestamp (i64), coordinator epoch (i32)
//! and the first offset of the open transaction (i64, -1 if none).
//!
//! Kafka has one entry for each producer. Here there is one for each batch that the producer may retry,
//! oldest first. Kafka and earlier releases read that too, because their last entry for an id counts.

use bytes::{Buf, BufMut};

use crate::writing::producer_state::{BatchMetadata, ProducerEntry};
use ottla_base::common::{NO_OFFSET, ProducerEpoch, ProducerId};

const VERSION: i16 = 1;
const PREFIX_BYTES: usize = 2 + 4;
const ENTRY_BYTES: usize = 46;

pub(crate) fn encode<'a>(
    producers: impl Iterator<Item = (ProducerId, &'a ProducerEntry)>,
) -> Vec<u8> {
    let entries_start = PREFIX_BYTES + 4;
    let count_max = producers.size_hint().1.unwrap_or(0);
    let mut out = Vec::with_capacity(entries_start + count_max * ENTRY_BYTES);
    out.put_i16(VERSION);
    out.resize(entries_start, 0);
    for (id, producer) in producers {
        let none =
            BatchMetadata { last_sequence: -1, last_offset: NO_OFFSET, ..Default::default() };
        let (last, earlier) = producer.batches().split_last().unwrap_or((&none, &[]));
        let last = BatchMetadata { timestamp: producer.last_timestamp, ..*last };
        for batch in earlier.iter().chain([&last]) {
            out.put_i64(id.0);
            out.put_i16(producer.epoch.0);
            out.put_i32(batch.last_sequence);
            out.put_i64(batch.last_offset);
            out.put_i32(batch.offset_delta);
            out.put_i64(batch.timestamp);
            out.put_i32(producer.coordinator_epoch);
            out.put_i64(producer.txn_first_offset.unwrap_or(NO_OFFSET));
        }
    }
    let count = (out.len() - entries_start) / ENTRY_BYTES;
    out[PREFIX_BYTES..entries_start].copy_from_slice(&(count as i32).to_be_bytes());
    let crc = crc32c::crc32c(&out[PREFIX_BYTES..]);
    out[2..PREFIX_BYTES].copy_from_slice(&crc.to_be_bytes());
    out
}

/// Decodes a snapshot. Returns `None` if the version, CRC or size is wrong; the caller then falls
/// back to an older snapshot.
pub(crate) fn decode(bytes: &[u8]) -> Option<Vec<(ProducerId, ProducerEntry)>> {
    let mut producers: Vec<(ProducerId, ProducerEntry)> = Vec::new();
    for (id, entry) in decode_entries(bytes)? {
        match producers.last_mut().filter(|(last_id, _)| *last_id == id) {
            Some((_, producer)) => {
                entry.batches().iter().for_each(|batch| producer.add_batch(*batch));
                producer.last_timestamp = entry.last_timestamp;
            }
            None => producers.push((id, entry)),
        }
    }
    Some(producers)
}

/// Like [`decode`], with each entry by itself.
pub fn decode_entries(
    mut bytes: &[u8],
) -> Option<impl Iterator<Item = (ProducerId, ProducerEntry)>> {
    if bytes.len() < PREFIX_BYTES + 4 || bytes.get_i16() != VERSION {
        return None;
    }
    if bytes.get_u32() != crc32c::crc32c(bytes) {
        return None;
    }
    let count = usize::try_from(bytes.get_i32()).ok()?;
    if bytes.len() != count.checked_mul(ENTRY_BYTES)? {
        return None;
    }
    Some((0..count).map(move |_| decode_entry(&mut bytes)))
}

fn decode_entry(bytes: &mut &[u8]) -> (ProducerId, ProducerEntry) {
    let id = ProducerId(bytes.get_i64());
    let mut producer = ProducerEntry::new(ProducerEpoch(bytes.get_i16()));
    let last_sequence = bytes.get_i32();
    let last_offset = bytes.get_i64();
    let offset_delta = bytes.get_i32();
    let timestamp = bytes.get_i64();
    if last_offset >= 0 {
        producer.add_batch(BatchMetadata { last_sequence, last_offset, offset_delta, timestamp });
    }
    producer.last_timestamp = timestamp;
    producer.coordinator_epoch = bytes.get_i32();
    producer.txn_first_offset = Some(bytes.get_i64()).filter(|offset| *offset >= 0);
    (id, producer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn encoding_matches_kafka() {
        let mut producer = ProducerEntry::new(ProducerEpoch(3));
        producer.add_batch(BatchMetadata {
            last_sequence: 9,
            last_offset: 109,
            offset_delta: 4,
            timestamp: 5,
        });
        producer.last_timestamp = 5;
        producer.txn_first_offset = Some(100);
        let producers = [(ProducerId(1_000), &producer)];
        let bytes = encode(producers.into_iter());
        #[rustfmt::skip]
        let expected = [
            0, 0, 0, 1,
            0, 0, 0, 0, 0, 0, 3, 0xe8, 0, 3,
            0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 109, 0, 0, 0, 4,
            0, 0, 0, 0, 0, 0, 0, 5, 0xff, 0xff, 0xff, 0xff,
            0, 0, 0, 0, 0, 0, 0, 100,
        ];
        assert_eq!(&bytes[6..], expected);
        assert_eq!(bytes[..2], [0, 1]);
        assert_eq!(bytes[2..6], crc32c::crc32c(&expected).to_be_bytes());
    }

    proptest! {
        #[test]
        fn snapshots_round_trip_and_corruption_is_detected(
            ids in proptest::collection::btree_set(0i64..100, 0..10),
            (epoch, sequence, offset, delta) in any::<(i16, i32, i64, i32)>(),
            (timestamp, coordinator) in any::<(i64, i32)>(),
            txn in proptest::option::of(0i64..1_000),
            (position, bit) in (0usize..1_000, 0u8..8),
        ) {
            let mut producer = ProducerEntry::new(ProducerEpoch(epoch));
            if offset >= 0 {
                producer.add_batch(BatchMetadata { last_sequence: sequence, last_offset: offset, offset_delta: delta, timestamp });
            }
            producer.last_timestamp = timestamp;
            producer.coordinator_epoch = coordinator;
            producer.txn_first_offset = txn;
            let producers: Vec<(ProducerId, ProducerEntry)> = ids.into_iter().map(|id| (ProducerId(id), producer.clone())).collect();
            let mut bytes = encode(producers.iter().map(|(id, producer)| (*id, producer)));
            prop_assert_eq!(decode(&bytes), Some(producers));
            let position = position % bytes.len();
            bytes[position] ^= 1 << bit;
            prop_assert_eq!(decode(&bytes), None);
            prop_assert_eq!(decode(&bytes[..position]), None);
        }
    }
}
