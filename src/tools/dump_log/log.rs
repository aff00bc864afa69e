//! Dumps the batches and records of segments, snapshots and the metadata log.

use std::ops::Range;
use std::path::Path;

use super::input::{FileBatch, InputFile};
use super::{Dumper, decoder, file_name, optional_long};
use crate::{ToolError, ToolResult, java};
use ottla_protocol::batch::{self, BatchHeader, Record};
use ottla_quorum::WalFrameSummary;

impl Dumper<'_> {
    pub(super) fn dump_log(&mut self, path: &Path) -> ToolResult {
        let input = self.open_log(path)?;
        let end = self.dump_batches(&input, 0..input.size_bytes)?;
        self.report_trailing_bytes(&input, end)
    }

    /// Ottla's metadata log has Kafka's batches inside frames of its own.
    pub(super) fn dump_quorum_log(&mut self, path: &Path) -> ToolResult {
        writeln!(self.out, "Ottla metadata log")?;
        let input = self.open_log(path)?;
        let mut position = 0;
        while let Some(frame) = WalFrameSummary::read(&input.file, position..input.size_bytes)
            .map_err(|error| ToolError::from_file_error(path, &error))?
        {
            if let Some(index) = frame.truncate_from_index {
                writeln!(self.out, "Truncation: the Raft entries from {index} on are void")?;
            }
            position = frame.end;
            self.dump_batches(&input, frame.batches_start..frame.end)?;
        }
        self.report_trailing_bytes(&input, position)
    }

    fn open_log(&self, path: &Path) -> ToolResult<InputFile> {
        let mut input = InputFile::open(path)?;
        input.size_bytes = input.size_bytes.min(self.log_bytes_max.unwrap_or(u64::MAX));
        Ok(input)
    }

    fn report_trailing_bytes(&mut self, input: &InputFile, end: u64) -> ToolResult {
        if end < input.size_bytes && self.log_bytes_max.is_none() {
            let count = input.size_bytes - end;
            let name = file_name(&input.path);
            writeln!(self.out, "Found {count} invalid bytes at the end of {name}")?;
        }
        Ok(())
    }

    /// Returns where the last whole batch ends.
    fn dump_batches(&mut self, input: &InputFile, range: Range<u64>) -> ToolResult<u64> {
        let mut position = range.start;
        let mut last_offset = None;
        while position < range.end
            && let Some(batch) = input.batch_at(position)?
        {
            self.dump_batch(input, &batch)?;
            if self.decoder.is_some() || self.options.has("deep-iteration") {
                self.dump_records(input, &batch, &mut last_offset)?;
            }
            position = batch.end();
        }
        Ok(position)
    }

    fn dump_batch(&mut self, input: &InputFile, batch: &FileBatch) -> ToolResult {
        let FileBatch { header, position } = batch;
        let compression =
            header.compression().map_err(|error| input.corruption_error(*position, error))?;
        writeln!(
            self.out,
            "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} \
             producerId: {} producerEpoch: {} partitionLeaderEpoch: {} isTransactional: {} \
             isControl: {} deleteHorizonMs: {} position: {position} {:?}: {} size: {} magic: {} \
             compresscodec: {} crc: {} isvalid: {}",
            header.base_offset,
            header.last_offset(),
            header.records_count,
            header.base_sequence,
            sequence(header, header.last_offset()),
            header.producer_id,
            header.producer_epoch,
            header.leader_epoch,
            header.is_transactional(),
            header.is_control(),
            optional_long(header.delete_horizon()),
            header.timestamp_type(),
            header.max_timestamp,
            header.size_bytes(),
            header.magic,
            format!("{compression:?}").to_lowercase(),
            header.crc,
            input.has_valid_crc(batch)?,
        )
    }

    fn dump_records(
        &mut self,
        input: &InputFile,
        batch: &FileBatch,
        last_offset: &mut Option<i64>,
    ) -> ToolResult {
        let limit = self.message_bytes_max;
        let bytes = input.read_bounded(batch.position, batch.header.size_bytes(), limit)?;
        for record in batch::records_with_limit(&bytes, limit) {
            let record = record.map_err(|error| input.corruption_error(batch.position, error))?;
            let previous = last_offset.replace(record.offset);
            if let Some(previous) = previous.filter(|it| it.wrapping_add(1) != record.offset) {
                let line = format!("  {previous} is followed by {}", record.offset);
                self.findings.add("Non-consecutive offsets in ", &input.path, line);
            }
            self.dump_record(&batch.header, &record)?;
        }
        Ok(())
    }

    fn dump_record(&mut self, header: &BatchHeader, record: &Record) -> ToolResult {
        let mut prefix = "|";
        if !self.options.has("skip-record-metadata") {
            let size = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| bytes.len() as i64);
            write!(
                self.out,
                "{} offset: {} {:?}: {} keySize: {} valueSize: {} sequence: {} headerKeys: [{}]",
                std::mem::take(&mut prefix),
                record.offset,
                header.timestamp_type(),
                record.timestamp,
                size(record.key.as_deref()),
                size(record.value.as_deref()),
                sequence(header, record.offset),
                java::join(record.headers.iter().map(|it| String::from_utf8_lossy(&it.key)), ","),
            )?;
            if header.is_control() {
                write!(self.out, " {}", decoder::format_control_record(record)?)?;
            }
        }
        if let Some(decoder) = self.decoder.as_ref().filter(|_| !header.is_control()) {
            let texts = decoder.decode(record)?;
            if let Some(key) = texts.key {
                write!(self.out, "{} key: {key}", std::mem::take(&mut prefix))?;
            }
            if let Some(payload) = texts.payload {
                write!(self.out, "{prefix} payload: {payload}")?;
            }
        }
        writeln!(self.out)
    }
}

/// Sequences wrap from 2³¹−1 to 0.
fn sequence(header: &BatchHeader, offset: i64) -> i32 {
    match header.base_sequence {
        ..0 => -1,
        base => base.wrapping_add(offset.wrapping_sub(header.base_offset) as i32) & i32::MAX,
    }
}
