//! Builds record batches for journals, transaction markers and tests.

use bytes::{BufMut, Bytes, BytesMut};

use super::check::CheckedBatch;
use super::header::{BatchHeader, HEADER_BYTES, LOG_OVERHEAD_BYTES, compute_crc};
use super::{Codec, RecordHeader};
use ottla_base::common::{
    LeaderEpoch, NO_TIMESTAMP, Offset, ProducerEpoch, ProducerId, TxnEnd, varint,
};

/// The header fields that identify an idempotent or transactional producer (KIP-98).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchProducer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    /// The sequence number of the first record, or -1 for a control batch.
    pub base_sequence: i32,
    pub transactional: bool,
}

/// The control record that ends a transaction in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndTxnMarker {
    pub commit: bool,
    pub coordinator_epoch: i32,
}

impl EndTxnMarker {
    /// Encodes the record key: version 0, then type 0 for abort or 1 for commit.
    pub fn key(self) -> [u8; 4] {
        [0, 0, 0, u8::from(self.commit)]
    }

    /// Encodes the record value: version 0, then the coordinator epoch.
    pub fn value(self) -> [u8; 6] {
        let epoch = self.coordinator_epoch.to_be_bytes();
        [0, 0, epoch[0], epoch[1], epoch[2], epoch[3]]
    }

    /// Returns `None` if the control record has another type or is truncated.
    pub fn parse(key: &[u8], value: &[u8]) -> Option<Self> {
        let commit = match key.get(2..4)? {
            [0, 0] => false,
            [0, 1] => true,
            _ => return None,
        };
        let epoch: [u8; 4] = value.get(2..6)?.try_into().ok()?;
        Some(Self { commit, coordinator_epoch: i32::from_be_bytes(epoch) })
    }
}

/// Returns the marker of a control batch that ends a transaction, or `None` for any other batch.
pub fn parse_txn_marker(
    header: &BatchHeader,
    bytes: impl FnOnce() -> Bytes,
) -> Option<EndTxnMarker> {
    if !header.is_control() || !header.has_producer_id() {
        return None;
    }
    let record = super::records(&bytes()).next()?.ok()?;
    EndTxnMarker::parse(&record.key?, &record.value?)
}

/// Builds one batch whose records have consecutive offsets.
pub struct BatchBuilder {
    header: BatchHeader,
    codec: Codec,
    control: bool,
    transactional: bool,
    records: BytesMut,
    max_timestamp: i64,
    offset_delta_of_max_timestamp: i32,
}

impl BatchBuilder {
    pub fn new(base_offset: Offset) -> Self {
        let header = BatchHeader {
            base_offset,
            batch_length: 0,
            leader_epoch: LeaderEpoch::NONE,
            magic: 2,
            crc: 0,
            attributes: 0,
            last_offset_delta: 0,
            base_timestamp: NO_TIMESTAMP,
            max_timestamp: NO_TIMESTAMP,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: -1,
            records_count: 0,
        };
        Self {
            header,
            codec: Codec::NONE,
            control: false,
            transactional: false,
            records: BytesMut::new(),
            max_timestamp: NO_TIMESTAMP,
            offset_delta_of_max_timestamp: 0,
        }
    }

    #[must_use]
    pub fn leader_epoch(mut self, epoch: LeaderEpoch) -> Self {
        self.header.leader_epoch = epoch;
        self
    }

    #[must_use]
    pub fn producer(mut self, producer: BatchProducer) -> Self {
        self.header.producer_id = producer.id;
        self.header.producer_epoch = producer.epoch;
        self.header.base_sequence = producer.base_sequence;
        self.transactional = producer.transactional;
        self
    }

    #[must_use]
    pub fn codec(mut self, codec: Codec) -> Self {
        self.codec = codec;
        self
    }

    /// Marks the batch as a control batch, whose records consumers do not deliver.
    #[must_use]
    pub fn control(mut self) -> Self {
        self.control = true;
        self
    }

    /// Creates a builder that holds one transaction marker.
    pub fn marker(base_offset: Offset, end: &TxnEnd, timestamp_ms: i64) -> Self {
        let marker = EndTxnMarker { commit: end.commit, coordinator_epoch: end.coordinator_epoch };
        let id = end.producer_id;
        let epoch = end.producer_epoch;
        let producer = BatchProducer { id, epoch, base_sequence: -1, transactional: true };
        let mut builder = Self::new(base_offset).producer(producer).control();
        builder.push(timestamp_ms, Some(&marker.key()), Some(&marker.value()), &[]);
        builder
    }

    /// Adds a record at the next offset.
    pub fn push(
        &mut self,
        timestamp_ms: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[RecordHeader],
    ) {
        let index = self.header.records_count;
        if index == 0 {
            self.header.base_timestamp = timestamp_ms;
        }
        if timestamp_ms > self.max_timestamp {
            self.max_timestamp = timestamp_ms;
            self.offset_delta_of_max_timestamp = index;
        }
        let timestamp_delta = timestamp_ms.wrapping_sub(self.header.base_timestamp);
        put_record(&mut self.records, timestamp_delta, index, key, value, headers);
        self.header.records_count = index + 1;
        self.header.last_offset_delta = index;
    }

    pub fn records_count(&self) -> i32 {
        self.header.records_count
    }

    /// The current size of the batch before compression.
    pub fn size_bytes(&self) -> usize {
        HEADER_BYTES + self.records.len()
    }

    /// The header so far. The length and CRC are set only by [`BatchBuilder::build`].
    #[cfg(test)]
    pub fn header(&self) -> BatchHeader {
        self.header
    }

    pub fn build(self) -> Bytes {
        self.build_checked().bytes
    }

    /// Builds the batch in the form that a log accepts.
    pub fn build_checked(mut self) -> CheckedBatch {
        // Compressing into memory fails only when memory runs out, which aborts the process anyway.
        // An uncompressed batch is a valid fallback.
        let compressed = match self.codec.compression {
            super::Compression::None => None,
            _ => self.codec.compress(&self.records).ok(),
        };
        let compression =
            compressed.as_ref().map_or(super::Compression::None, |_| self.codec.compression);
        let payload = compressed.as_deref().unwrap_or(&self.records);
        self.header.attributes =
            BatchHeader::encode_attributes(compression, self.transactional, self.control);
        self.header.max_timestamp = self.max_timestamp;
        let bytes = assemble(&mut self.header, payload);
        CheckedBatch {
            bytes,
            header: self.header,
            max_timestamp: self.max_timestamp,
            offset_delta_of_max_timestamp: self.offset_delta_of_max_timestamp,
        }
    }
}

/// Writes one length-prefixed record.
fn put_record(
    out: &mut BytesMut,
    timestamp_delta: i64,
    offset_delta: i32,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[RecordHeader],
) {
    let headers_size: usize = headers
        .iter()
        .map(|header| field_size(Some(&header.key)) + field_size(header.value.as_deref()))
        .sum();
    let size = 1
        + varint::size_i64(timestamp_delta)
        + varint::size_i32(offset_delta)
        + field_size(key)
        + field_size(value)
        + varint::size_i32(headers.len() as i32)
        + headers_size;
    out.reserve(5 + size);
    varint::write_i32(out, size as i32);
    out.put_u8(0);
    varint::write_i64(out, timestamp_delta);
    varint::write_i32(out, offset_delta);
    put_field(out, key);
    put_field(out, value);
    varint::write_i32(out, headers.len() as i32);
    for header in headers {
        put_field(out, Some(&header.key));
        put_field(out, header.value.as_deref());
    }
}

/// Sets the length and CRC in `header` and returns it encoded, followed by `payload`.
pub(super) fn assemble(header: &mut BatchHeader, payload: &[u8]) -> Bytes {
    header.batch_length = (HEADER_BYTES - LOG_OVERHEAD_BYTES + payload.len()) as i32;
    let mut header_bytes = [0; HEADER_BYTES];
    header.write(&mut header_bytes);
    let mut bytes = BytesMut::with_capacity(HEADER_BYTES + payload.len());
    bytes.extend_from_slice(&header_bytes);
    bytes.extend_from_slice(payload);
    header.crc = compute_crc(&bytes);
    bytes[17..21].copy_from_slice(&header.crc.to_be_bytes());
    bytes.freeze()
}

fn field_size(field: Option<&[u8]>) -> usize {
    match field {
        Some(bytes) => varint::size_i32(bytes.len() as i32) + bytes.len(),
        None => 1,
    }
}

fn put_field(out: &mut BytesMut, field: Option<&[u8]>) {
    match field {
        Some(bytes) => {
            varint::write_i32(out, bytes.len() as i32);
            out.extend_from_slice(bytes);
        }
        None => varint::write_i32(out, -1),
    }
}
