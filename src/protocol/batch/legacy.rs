//! Reads message formats 0 and 1, which Kafka wrote before 0.11 and still returns from old logs.
//!
//! A message has its offset, length, CRC-32, magic and attributes, in format 1 a timestamp, and then
//! its key and value. The value of a compressed one holds further messages.

use bytes::{Buf, Bytes, BytesMut, TryGetError};
use xxhash_rust::xxh32::xxh32;

use super::{BatchError, Compression, LOG_OVERHEAD_BYTES, Record, TimestampType, decompress};
use ottla_base::common::Offset;

/// It is the same in all formats.
const MAGIC_POSITION: usize = 16;
const CODEC_MASK: u8 = 0b111;
const LOG_APPEND_TIME: u8 = 0b1000;

pub struct LegacyMessage {
    /// For a compressed message, the offset is that of the last one inside.
    record: Record,
    compression: Compression,
    /// Format 0 has no timestamps.
    pub timestamp_type: Option<TimestampType>,
    crc: u32,
    /// What the CRC covers.
    body: Bytes,
}

impl LegacyMessage {
    pub fn is_next(bytes: &[u8]) -> bool {
        matches!(bytes.get(MAGIC_POSITION), Some(0 | 1))
    }

    /// Takes the first message off `rest`. Returns `None` if only a part of it is there.
    ///
    /// # Errors
    /// [`BatchError::Undecodable`] if its fields do not fit its length, or an unknown codec.
    pub fn take(rest: &mut Bytes) -> Result<Option<Self>, BatchError> {
        let Some(mut prefix) = rest.get(..LOG_OVERHEAD_BYTES) else { return Ok(None) };
        let offset = prefix.get_i64();
        let length = usize::try_from(prefix.get_i32()).map_err(|_| malformed_error())?;
        if length > rest.len() - LOG_OVERHEAD_BYTES {
            return Ok(None);
        }
        rest.advance(LOG_OVERHEAD_BYTES);
        Self::parse(offset, rest.split_to(length)).map(Some)
    }

    fn parse(offset: Offset, mut fields: Bytes) -> Result<Self, BatchError> {
        let crc = fields.try_get_u32().map_err(short_error)?;
        let body = fields.clone();
        let [magic, attributes] = fields.try_get_u16().map_err(short_error)?.to_be_bytes();
        let timestamp_type = match magic {
            0 => None,
            1 if attributes & LOG_APPEND_TIME == 0 => Some(TimestampType::CreateTime),
            1 => Some(TimestampType::LogAppendTime),
            _ => return Err(malformed_error()),
        };
        let timestamp = if magic == 0 { -1 } else { fields.try_get_i64().map_err(short_error)? };
        let key = take_field(&mut fields)?;
        let value = take_field(&mut fields)?;
        let record = Record { offset, timestamp, key, value, headers: Vec::new() };
        let compression = Compression::from_id(attributes & CODEC_MASK)?;
        Ok(Self { record, compression, timestamp_type, crc, body })
    }

    pub fn next_offset(&self) -> Offset {
        self.record.offset.saturating_add(1)
    }

    /// # Errors
    /// [`BatchError::Corrupt`] if the message has changed.
    pub fn check_crc(&self) -> Result<(), BatchError> {
        let mut computed = flate2::Crc::new();
        computed.update(&self.body);
        if computed.sum() == self.crc {
            return Ok(());
        }
        Err(BatchError::Corrupt { size_bytes: MAGIC_POSITION + self.body.len(), crc: self.crc })
    }

    /// # Errors
    /// [`BatchError::Undecodable`] if the messages inside are malformed or exceed `bytes_max`.
    pub fn records(&self, bytes_max: usize) -> Result<Vec<Record>, BatchError> {
        if self.compression == Compression::None {
            return Ok(vec![self.record.clone()]);
        }
        let too_large = || BatchError::Undecodable(format!("more than {bytes_max} bytes"));
        let mut rest =
            decompress(self.compression, self.payload(), bytes_max)?.ok_or_else(too_large)?;
        let mut records = Vec::new();
        while !rest.is_empty() {
            let inner = Self::take(&mut rest)?.filter(|it| it.compression == Compression::None);
            records.push(inner.ok_or_else(malformed_error)?.record);
        }
        let last_offset = records.last().ok_or_else(malformed_error)?.offset;
        // Only format 1 has relative offsets inside.
        let base_offset =
            self.timestamp_type.map_or(0, |_| self.record.offset.saturating_sub(last_offset));
        for record in &mut records {
            record.offset = record.offset.saturating_add(base_offset.max(0));
            if self.timestamp_type == Some(TimestampType::LogAppendTime) {
                record.timestamp = self.record.timestamp;
            }
        }
        Ok(records)
    }

    /// Format 0 computed the checksum of an lz4 frame's descriptor over the wrong bytes (KIP-57).
    fn payload(&self) -> Bytes {
        const CONTENT_SIZE: u8 = 1 << 3;
        let payload = self.record.value.clone().unwrap_or_default();
        if self.compression != Compression::Lz4 || self.timestamp_type.is_some() {
            return payload;
        }
        let mut frame = BytesMut::from(payload);
        let has_size = frame.get(4).is_some_and(|flags| flags & CONTENT_SIZE != 0);
        if let Some([descriptor @ .., checksum]) = frame.get_mut(4..if has_size { 15 } else { 7 }) {
            *checksum = (xxh32(descriptor, 0) >> 8) as u8;
        }
        frame.freeze()
    }
}

fn take_field(fields: &mut Bytes) -> Result<Option<Bytes>, BatchError> {
    match usize::try_from(fields.try_get_i32().map_err(short_error)?) {
        Ok(length) if length > fields.len() => Err(malformed_error()),
        Ok(length) => Ok(Some(fields.split_to(length))),
        Err(_) => Ok(None),
    }
}

fn malformed_error() -> BatchError {
    BatchError::Undecodable("a message of format 0 or 1 is malformed".to_owned())
}

fn short_error(_: TryGetError) -> BatchError {
    malformed_error()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples() -> impl Iterator<Item = (&'static str, Vec<u8>)> {
        let lines = include_str!("legacy_samples.txt").lines().filter(|it| !it.starts_with('#'));
        lines.map(|line| {
            let (name, hex) = line.rsplit_once(' ').unwrap();
            (name, data_encoding::HEXLOWER.decode(hex.as_bytes()).unwrap())
        })
    }

    /// Decodes before it checks, so that damage reaches the decoder.
    fn read(bytes: &[u8]) -> Result<Vec<Record>, BatchError> {
        let (mut rest, mut records) = (Bytes::copy_from_slice(bytes), Vec::new());
        while let Some(message) = LegacyMessage::take(&mut rest)? {
            records.extend(message.records(1000)?);
            message.check_crc()?;
        }
        Ok(records)
    }

    #[test]
    fn what_kafka_writes_is_read_in_both_formats_with_each_codec() {
        for (name, bytes) in samples() {
            let [first, second] = match name.rsplit_once(' ').unwrap().1 {
                "CreateTime" => [10, 11],
                "LogAppendTime" => [99, 99],
                _ => [-1, -1],
            };
            let found = read(&bytes)
                .unwrap()
                .into_iter()
                .map(|it| (it.offset, it.timestamp, it.key, it.value));
            let expected = [
                (5, first, None, Some(Bytes::from("v"))),
                (8, second, Some(Bytes::from("k")), None),
            ];
            assert_eq!(Vec::from_iter(found), expected, "{name}");
        }
    }

    #[test]
    fn a_cut_gives_the_whole_messages_and_a_flipped_bit_no_other_value() {
        let content = |it: &Record| (it.timestamp, it.key.clone(), it.value.clone());
        for (name, bytes) in samples() {
            let whole = read(&bytes).unwrap();
            for bit in 0..bytes.len() * 8 {
                assert!(whole[..1].starts_with(&read(&bytes[..bit / 8]).unwrap()), "{name}");
                let mut damaged = bytes.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                for (found, expected) in read(&damaged).iter().flatten().zip(&whole) {
                    assert_eq!(content(found), content(expected), "{name}, bit {bit}");
                }
            }
        }
    }
}
