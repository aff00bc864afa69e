//! A file that is being dumped, and the batches in it. Nothing that it says of lengths is trusted.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};

use crate::env::{File, Files, OpenMode};
use crate::protocol::batch::{BatchHeader, HEADER_BYTES, LOG_OVERHEAD_BYTES, compute_crc};
use crate::tools::{ToolError, ToolResult};

/// Offset, length, four bytes and the magic byte: how a batch of any format begins.
const PREFIX_BYTES: usize = 17;
/// The least length of a message of the oldest format.
const LENGTH_MIN: i32 = 14;
const PIECE_BYTES: usize = 256 << 10;
const CORRUPT_RECORD: &str = "org.apache.kafka.common.errors.CorruptRecordException";

pub struct Input {
    pub path: PathBuf,
    pub file: File,
    /// Reading ends here, whatever a running broker appends meanwhile.
    pub size_bytes: u64,
}

pub struct Batch {
    pub header: BatchHeader,
    pub position: u64,
}

impl Batch {
    pub fn end(&self) -> u64 {
        self.position + self.header.size_bytes() as u64
    }
}

impl Input {
    pub fn open(path: &Path) -> ToolResult<Self> {
        let open = || {
            let metadata = path.metadata()?;
            if !metadata.is_file() {
                return Err(io::Error::other("not a regular file"));
            }
            let file = Files::Real.open(path, OpenMode::Read)?;
            Ok(Self { path: path.to_owned(), file, size_bytes: metadata.len() })
        };
        open().map_err(|error| ToolError::of_file(path, &error))
    }

    pub fn read(&self, position: u64, count: usize) -> ToolResult<Bytes> {
        let mut bytes = vec![0; count];
        match self.file.read_exact_at(&mut bytes, position) {
            Ok(()) => Ok(bytes.into()),
            Err(error) => Err(ToolError::of_file(&self.path, &error)),
        }
    }

    /// Reads as much as the file itself asks for, up to a limit.
    pub fn read_bounded(&self, position: u64, count: usize, limit: usize) -> ToolResult<Bytes> {
        if count > limit {
            let reason = format!("{count} bytes are more than --max-message-size allows");
            return Err(self.damage(position, reason));
        }
        self.read(position, count)
    }

    /// `None` if the file ends before the batch does.
    pub fn batch_at(&self, position: u64) -> ToolResult<Option<Batch>> {
        let rest = self.size_bytes.saturating_sub(position);
        if rest <= PREFIX_BYTES as u64 {
            return Ok(None);
        }
        let front = self.read(position, rest.min(HEADER_BYTES as u64) as usize)?;
        let length = front.slice(size_of::<i64>()..).get_i32();
        if length < LENGTH_MIN {
            let message = format!(
                "Found record size {length} smaller than minimum record overhead ({LENGTH_MIN}) in \
                 file {}.",
                self.path.display()
            );
            return Err(ToolError::exception(CORRUPT_RECORD, message));
        }
        if LOG_OVERHEAD_BYTES as u64 + u64::from(length.unsigned_abs()) > rest {
            return Ok(None);
        }
        if let magic @ (0 | 1) = front[PREFIX_BYTES - 1] {
            let reason =
                format!("message format {magic}, from before Kafka 0.11, is not supported");
            return Err(self.damage(position, reason));
        }
        let header = BatchHeader::parse(&front).map_err(|error| self.damage(position, error))?;
        Ok(Some(Batch { header, position }))
    }

    pub fn has_valid_crc(&self, batch: &Batch) -> ToolResult<bool> {
        let mut crc = None;
        for position in (batch.position..batch.end()).step_by(PIECE_BYTES) {
            let piece = self.read(position, PIECE_BYTES.min((batch.end() - position) as usize))?;
            crc = Some(
                crc.map_or_else(|| compute_crc(&piece), |crc| crc32c::crc32c_append(crc, &piece)),
            );
        }
        Ok(crc == Some(batch.header.crc))
    }

    pub fn damage(&self, position: u64, reason: impl Display) -> ToolError {
        let message = format!("{} at position {position}: {reason}", self.path.display());
        ToolError::exception(CORRUPT_RECORD, message)
    }
}
