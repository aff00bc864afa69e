//! The traits by which dispatch reads requests and writes answers, whichever codec serves them,
//! and where encoded bytes go.

use bytes::{Bytes, BytesMut};

use super::api::ApiKey;
use super::error_codes::ErrorCodes;
use crate::env::FileSlice;

/// What is wrong with bytes that a peer sent.
#[derive(Debug, Clone, Copy, thiserror::Error, PartialEq, Eq)]
pub enum FieldError {
    #[error("the bytes end inside it")]
    Truncated,
    #[error("its length is negative or longer than what follows")]
    InvalidLength,
    #[error("it is null, which this version does not allow")]
    UnexpectedNull,
    #[error("a varint is longer than its type allows")]
    VarintTooLong,
    #[error("the byte that says whether it is null is neither 1 nor -1")]
    InvalidPresenceByte,
    #[error("it does not fill the size that its tag names")]
    TagSizeMismatch,
    #[error("it has more than 1000000 elements")]
    TooManyElements,
    #[error("it has more than 10000 tagged fields")]
    TooManyTags,
}

/// The bytes are not the message that their sender says they are.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum DecodeError {
    #[error("`{field}`: {error}")]
    Field { field: &'static str, error: FieldError },
    #[error("{message} has no version {version}")]
    Version { message: &'static str, version: i16 },
    #[error("{kind} {id} is not known")]
    UnknownKind { kind: &'static str, id: i64 },
    /// kafka-protocol's own words.
    #[error("{message}: {reason}")]
    Library { message: &'static str, reason: String },
}

impl From<FieldError> for DecodeError {
    fn from(fault: FieldError) -> Self {
        Self::Field { field: "", error: fault }
    }
}

impl DecodeError {
    /// Names the field, unless an inner one is already named.
    pub(crate) fn in_field(self, name: &'static str) -> Self {
        match self {
            Self::Field { field: "", error: fault } => Self::Field { field: name, error: fault },
            named => named,
        }
    }
}

/// We tried to say what the protocol cannot.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum EncodeError {
    #[error("`{field}` is null, which version {version} does not allow")]
    Null { field: &'static str, version: i16 },
    #[error("`{field}` has {length} bytes or elements, more than its length field can say")]
    TooLong { field: &'static str, length: usize },
    #[error("{message} has no version {version}")]
    Version { message: &'static str, version: i16 },
    #[error("its records are still in their file")]
    RecordsInFile,
    /// kafka-protocol's own words.
    #[error("{message}: {reason}")]
    Library { message: &'static str, reason: String },
}

impl EncodeError {
    pub(crate) fn in_field(self, name: &'static str) -> Self {
        match self {
            Self::Null { field: "", version } => Self::Null { field: name, version },
            Self::TooLong { field: "", length } => Self::TooLong { field: name, length },
            named => named,
        }
    }
}

/// A request as dispatch sees it.
pub trait WireRequest: Sized {
    const KEY: ApiKey;
    type Response: WireResponse;

    /// Reads a body that the guard has passed. Strings, bytes and records are slices of `body`.
    ///
    /// # Errors
    /// [`DecodeError`]: the connection is closed, as Kafka does.
    fn decode(body: &mut Bytes, version: i16) -> Result<Self, DecodeError>;
}

/// An answer as dispatch sees it.
pub trait WireResponse: ErrorCodes + Sized {
    /// Appends the body, without the header, to `out`.
    ///
    /// # Errors
    /// [`EncodeError`]: our mistake; `out` then holds half a body.
    fn encode(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError>;

    /// As [`WireResponse::encode`], but large records are passed on instead of copied.
    ///
    /// # Errors
    /// As [`WireResponse::encode`].
    fn encode_chunks(&self, out: &mut ResponseChunks, version: i16) -> Result<(), EncodeError> {
        self.encode(out.buffer(), version)
    }
}

/// Where encoded bytes go.
pub trait WireOutput {
    /// The buffer that small values are appended to.
    fn buffer(&mut self) -> &mut BytesMut;

    /// Appends bytes that somebody else may go on holding.
    fn put_shared(&mut self, bytes: &Bytes) {
        self.buffer().extend_from_slice(bytes);
    }

    /// Appends bytes of a file.
    ///
    /// # Errors
    /// [`EncodeError::NotRead`] where only bytes can go.
    fn put_file(&mut self, _: &FileSlice) -> Result<(), EncodeError> {
        Err(EncodeError::RecordsInFile)
    }
}

impl WireOutput for BytesMut {
    fn buffer(&mut self) -> &mut BytesMut {
        self
    }
}

/// From this size on bytes are passed on; below, a copy is cheaper than a piece more to write.
const SHARED_BYTES_MIN: usize = 1024;
/// Most answers to Produce and Fetch, their records left aside, fit without growing.
const INITIAL_CAPACITY_BYTES: usize = 160;

/// Records of an answer, read or left in the file that they are sent from.
#[derive(Debug, Clone, PartialEq)]
pub enum ResponseRecords {
    InMemory(Bytes),
    InFile(FileSlice),
}

impl Default for ResponseRecords {
    fn default() -> Self {
        Self::InMemory(Bytes::new())
    }
}

/// A part of an answer.
#[derive(Debug, Clone, PartialEq)]
pub enum ResponseChunk {
    Bytes(Bytes),
    File(FileSlice),
}

impl ResponseChunk {
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::File(slice) => slice.size_bytes,
        }
    }
}

/// An answer as pieces for few writes; large records stay where they are.
#[derive(Debug)]
pub struct ResponseChunks {
    chunks: Vec<ResponseChunk>,
    buffer: BytesMut,
}

impl Default for ResponseChunks {
    fn default() -> Self {
        Self::new()
    }
}

impl ResponseChunks {
    pub fn new() -> Self {
        Self { chunks: Vec::new(), buffer: BytesMut::with_capacity(INITIAL_CAPACITY_BYTES) }
    }

    /// Bytes of all pieces.
    pub fn size_bytes(&self) -> usize {
        self.chunks.iter().map(ResponseChunk::size_bytes).sum::<usize>() + self.buffer.len()
    }

    /// The pieces in order; none is empty.
    pub fn finish(mut self) -> Vec<ResponseChunk> {
        self.flush_buffer();
        self.chunks
    }

    /// The first piece, to be written to again, and those after it. Most answers are one piece, which
    /// is handed over without an allocation.
    pub fn into_head_and_rest(self) -> (BytesMut, Vec<ResponseChunk>) {
        if self.chunks.is_empty() {
            return (self.buffer, self.chunks);
        }
        let mut rest = self.finish();
        let Some(ResponseChunk::Bytes(head)) = rest.first_mut() else {
            return (BytesMut::new(), rest);
        };
        let head = BytesMut::from(std::mem::take(head));
        rest.remove(0);
        (head, rest)
    }

    fn flush_buffer(&mut self) {
        if !self.buffer.is_empty() {
            self.chunks.push(ResponseChunk::Bytes(self.buffer.split().freeze()));
        }
    }
}

impl WireOutput for ResponseChunks {
    fn buffer(&mut self) -> &mut BytesMut {
        &mut self.buffer
    }

    fn put_shared(&mut self, bytes: &Bytes) {
        if bytes.len() < SHARED_BYTES_MIN {
            self.buffer.extend_from_slice(bytes);
        } else {
            self.flush_buffer();
            self.chunks.push(ResponseChunk::Bytes(bytes.clone()));
        }
    }

    fn put_file(&mut self, slice: &FileSlice) -> Result<(), EncodeError> {
        self.flush_buffer();
        self.chunks.push(ResponseChunk::File(slice.clone()));
        Ok(())
    }
}
