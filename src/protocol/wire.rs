//! The codec-independent traits through which dispatch decodes requests and encodes responses, with
//! their errors and output buffers.

use bytes::{Bytes, BytesMut};

use super::api::ApiKey;
use super::error_codes::ErrorCodes;
use crate::env::FileSlice;

/// The way in which a field is malformed.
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

/// The input is not a valid encoding of the expected message.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum DecodeError {
    #[error("`{field}`: {error}")]
    Field { field: &'static str, error: FieldError },
    #[error("{message} has no version {version}")]
    Version { message: &'static str, version: i16 },
    #[error("{kind} {id} is not known")]
    UnknownKind { kind: &'static str, id: i64 },
    /// An error reported by kafka-protocol.
    #[error("{message}: {reason}")]
    Library { message: &'static str, reason: String },
}

impl From<FieldError> for DecodeError {
    fn from(error: FieldError) -> Self {
        Self::Field { field: "", error }
    }
}

impl DecodeError {
    /// Attributes the error to the field `name`, unless it already names a nested field.
    pub(crate) fn in_field(self, name: &'static str) -> Self {
        match self {
            Self::Field { field: "", error } => Self::Field { field: name, error },
            named => named,
        }
    }
}

/// A value cannot be represented in the requested version.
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
    /// An error reported by kafka-protocol.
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

/// A request body, linked to its API key and response type.
pub trait WireRequest: Sized {
    const KEY: ApiKey;
    type Response: WireResponse;

    /// Decodes a body that the guard has accepted. Strings, bytes and records are slices of `body`.
    ///
    /// # Errors
    /// [`DecodeError`] if the body is malformed. As in Kafka, the connection is then closed.
    fn decode(body: &mut Bytes, version: i16) -> Result<Self, DecodeError>;
}

/// A response body.
pub trait WireResponse: ErrorCodes + Sized {
    /// Appends the body, without the header, to `out`.
    ///
    /// # Errors
    /// [`EncodeError`], which indicates a bug in the broker. `out` is then partly written.
    fn encode(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError>;

    /// Like [`WireResponse::encode`], but references large record sets instead of copying them.
    ///
    /// # Errors
    /// The same as [`WireResponse::encode`].
    fn encode_chunks(&self, out: &mut ResponseChunks, version: i16) -> Result<(), EncodeError> {
        self.encode(out.buffer(), version)
    }
}

/// A destination for encoded bytes.
pub trait WireOutput {
    /// The buffer that small values are appended to.
    fn buffer(&mut self) -> &mut BytesMut;

    /// Appends `bytes`, by reference if the output supports that.
    fn put_shared(&mut self, bytes: &Bytes) {
        self.buffer().extend_from_slice(bytes);
    }

    /// Appends a reference to a range of a file.
    ///
    /// # Errors
    /// [`EncodeError::RecordsInFile`] if the output can only hold bytes in memory.
    fn put_file(&mut self, _: &FileSlice) -> Result<(), EncodeError> {
        Err(EncodeError::RecordsInFile)
    }
}

impl WireOutput for BytesMut {
    fn buffer(&mut self) -> &mut BytesMut {
        self
    }
}

/// Below this size, copying bytes is cheaper than writing them as a separate chunk.
const SHARED_BYTES_MIN: usize = 1024;
/// Most Produce and Fetch responses fit in this capacity, not counting their records.
const INITIAL_CAPACITY_BYTES: usize = 160;

/// The records of a response, either in memory or still in the file that they will be sent from.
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

/// A contiguous part of an encoded response.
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

/// An encoded response, split into chunks for vectored writes so that large record sets need not be
/// copied.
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

    /// The total size of the response so far.
    pub fn size_bytes(&self) -> usize {
        self.chunks.iter().map(ResponseChunk::size_bytes).sum::<usize>() + self.buffer.len()
    }

    /// Returns the chunks in order. None of them is empty.
    pub fn finish(mut self) -> Vec<ResponseChunk> {
        self.flush_buffer();
        self.chunks
    }

    /// Returns the first chunk as a mutable buffer, and the remaining chunks. Most responses have
    /// only one chunk, in which case this does not allocate.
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
