//! Reads a file and its batches without trusting any length field in it.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};

use crate::{ToolError, ToolResult};
use ottla_base::env::{File, Files, OpenMode};
use ottla_protocol::batch::{BatchHeader, HEADER_BYTES, LOG_OVERHEAD_BYTES, compute_crc};

/// The prefix common to all batch formats: offset, length, four more bytes and the magic byte.
const PREFIX_BYTES: usize = 17;
/// The minimum length of a message in the oldest format.
const LENGTH_MIN: i32 = 14;
const CHUNK_BYTES: usize = 256 << 10;
const CORRUPT_RECORD: &str = "org.apache.kafka.common.errors.CorruptRecordException";

pub struct InputFile {
    pub path: PathBuf,
    pub file: File,
    /// Reading stops here, even if a running broker appends more.
    pub size_bytes: u64,
}

pub struct FileBatch {
    pub header: BatchHeader,
    pub position: u64,
}

impl FileBatch {
    pub fn end(&self) -> u64 {
        self.position + self.header.size_bytes() as u64
    }
}

impl InputFile {
    pub fn open(path: &Path) -> ToolResult<Self> {
        let open = || {
            let metadata = path.metadata()?;
            if !metadata.is_file() {
                return Err(io::Error::other("not a regular file"));
            }
            let file = Files::Real.open(path, OpenMode::Read)?;
            Ok(Self { path: path.to_owned(), file, size_bytes: metadata.len() })
        };
        open().map_err(|error| ToolError::from_file_error(path, &error))
    }

    pub fn read(&self, position: u64, count: usize) -> ToolResult<Bytes> {
        let mut bytes = vec![0; count];
        match self.file.read_exact_at(&mut bytes, position) {
            Ok(()) => Ok(bytes.into()),
            Err(error) => Err(ToolError::from_file_error(&self.path, &error)),
        }
    }

    /// Reads `count` bytes, where `count` comes from the file and must not exceed `limit`.
    pub fn read_bounded(&self, position: u64, count: usize, limit: usize) -> ToolResult<Bytes> {
        if count > limit {
            let reason = format!("{count} bytes are more than --max-message-size allows");
            return Err(self.corruption_error(position, reason));
        }
        self.read(position, count)
    }

    /// `None` if the file ends before the batch does.
    pub fn batch_at(&self, position: u64) -> ToolResult<Option<FileBatch>> {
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
            return Err(self.corruption_error(position, reason));
        }
        let header =
            BatchHeader::parse(&front).map_err(|error| self.corruption_error(position, error))?;
        Ok(Some(FileBatch { header, position }))
    }

    pub fn has_valid_crc(&self, batch: &FileBatch) -> ToolResult<bool> {
        let mut crc = None;
        for position in (batch.position..batch.end()).step_by(CHUNK_BYTES) {
            let chunk = self.read(position, CHUNK_BYTES.min((batch.end() - position) as usize))?;
            crc = Some(
                crc.map_or_else(|| compute_crc(&chunk), |crc| crc32c::crc32c_append(crc, &chunk)),
            );
        }
        Ok(crc == Some(batch.header.crc))
    }

    pub fn corruption_error(&self, position: u64, reason: impl Display) -> ToolError {
        let message = format!("{} at position {position}: {reason}", self.path.display());
        ToolError::exception(CORRUPT_RECORD, message)
    }
}
