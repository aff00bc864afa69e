//! Decompresses a batch's payload block by block, into a reusable thread-local workspace. Between
//! batches a thread retains at most 1 MB of buffer and 3 MB of zstd context.
//!
//! Each decoder treats the end of its stream as Kafka's Java reader does. Trailing bytes that Java
//! ignores are ignored, and input that Java rejects is rejected, because no Java consumer could
//! read past such a batch.

use std::cell::Cell;
use std::io::{self, Read};

use bytes::buf::Reader;
use bytes::{Buf, Bytes};
use flate2::bufread::GzDecoder;
use xxhash_rust::xxh32::xxh32;
use zstd::zstd_safe::{self, DCtx, InBuffer, OutBuffer, ResetDirective};

use super::codec::{XERIAL_HEADER_BYTES, XERIAL_MAGIC};
use super::{BatchError, Compression};

/// The limit on a batch's decompressed size, which is the most that a Java client can hold.
const OUTPUT_BYTES_MAX: u64 = i32::MAX as u64;
/// The output size per call, for codecs that let the reader choose it.
const OUTPUT_BLOCK_BYTES: usize = 128 << 10;
/// The largest buffer that a thread caches between batches.
const CACHED_BUFFER_BYTES_MAX: usize = 1 << 20;
/// The largest zstd context that a thread caches. It fits the default level's 2 MB window.
const CACHED_ZSTD_BYTES_MAX: usize = 3 << 20;
/// Snappy's densest element expands 3 bytes to 64.
const SNAPPY_RATIO_MAX: usize = 22;

thread_local! {
    /// Allocating and zeroing a workspace per batch costs more than decompressing a small batch.
    static CACHED_WORKSPACE: Cell<DecoderWorkspace> = Cell::default();
}

/// Reusable decoder memory. No state carries over from one batch to the next.
#[derive(Default)]
struct DecoderWorkspace {
    buffer: Vec<u8>,
    gzip: Option<Box<GzDecoder<Reader<Bytes>>>>,
    zstd: Option<DCtx<'static>>,
}

/// Returns the first `size` bytes of `buffer` for overwriting, growing it if necessary.
fn output_slice(buffer: &mut Vec<u8>, size: usize) -> &mut [u8] {
    if buffer.len() < size {
        // Unlike `resize`, this leaves the pages of a large buffer untouched until they are used.
        *buffer = vec![0; size];
    }
    &mut buffer[..size]
}

/// Decompresses a whole payload. Returns `None` as soon as it exceeds `bytes_max`.
///
/// # Errors
/// [`BatchError::Undecodable`] if the payload is corrupt.
pub fn decompress(
    compression: Compression,
    payload: Bytes,
    bytes_max: usize,
) -> Result<Option<Bytes>, BatchError> {
    let mut decompressor = Decompressor::new(compression, payload)?;
    let mut output = Vec::new();
    while decompressor.advance()? {
        if output.len() + decompressor.block().len() > bytes_max {
            return Ok(None);
        }
        output.extend_from_slice(decompressor.block());
    }
    Ok(Some(output.into()))
}

/// The largest block that decompressing `payload` holds at once. zstd also has a window, which
/// takes at most as much as has been decompressed.
pub fn block_bytes_max(compression: Compression, payload: &[u8]) -> usize {
    match compression {
        Compression::None => 0,
        Compression::Gzip | Compression::Zstd => OUTPUT_BLOCK_BYTES,
        Compression::Lz4 => {
            let mut descriptor = Bytes::copy_from_slice(&payload[..payload.len().min(32)]);
            Lz4Frame::open(&mut descriptor).map_or(0, |frame| frame.block_bytes_max)
        }
        Compression::Snappy if has_xerial_header(payload) => largest_xerial_block(payload),
        Compression::Snappy => snap::raw::decompress_len(payload).unwrap_or(0),
    }
}

fn largest_xerial_block(mut payload: &[u8]) -> usize {
    let mut largest = 0;
    loop {
        while has_xerial_header(payload) {
            payload.advance(XERIAL_HEADER_BYTES);
        }
        let Ok(length) = payload.try_get_u32() else { return largest };
        let Some((block, rest)) = payload.split_at_checked(length as usize) else { return largest };
        largest = largest.max(snap::raw::decompress_len(block).unwrap_or(0));
        payload = rest;
    }
}

/// Yields the decompressed payload of a batch one block at a time.
pub(super) struct Decompressor {
    /// The input that the decoder has not consumed yet.
    payload: Bytes,
    decoder: BlockDecoder,
    workspace: DecoderWorkspace,
    block_bytes: usize,
    output_bytes: u64,
}

enum BlockDecoder {
    Uncompressed,
    Gzip(Box<GzDecoder<Reader<Bytes>>>),
    RawSnappy,
    Xerial,
    Lz4(Lz4Frame),
    Zstd(ZstdFrames),
    Finished,
}

impl Decompressor {
    /// # Errors
    /// [`BatchError::Undecodable`] if the payload does not start like a stream of this codec.
    pub fn new(compression: Compression, payload: Bytes) -> Result<Self, BatchError> {
        let decoder = BlockDecoder::Finished;
        let workspace = CACHED_WORKSPACE.take();
        let mut this = Self { payload, decoder, workspace, block_bytes: 0, output_bytes: 0 };
        this.decoder = this.open_decoder(compression).map_err(undecodable_error)?;
        Ok(this)
    }

    fn open_decoder(&mut self, compression: Compression) -> io::Result<BlockDecoder> {
        let Self { payload, workspace, .. } = self;
        Ok(match compression {
            Compression::None => BlockDecoder::Uncompressed,
            Compression::Gzip => {
                let new_decoder = || Box::new(GzDecoder::new(Bytes::new().reader()));
                let mut decoder = workspace.gzip.take().unwrap_or_else(new_decoder);
                decoder.reset(std::mem::take(payload).reader());
                BlockDecoder::Gzip(decoder)
            }
            Compression::Snappy if payload.is_empty() => return Err(truncated_error()),
            Compression::Snappy if has_xerial_header(payload) => {
                payload.advance(XERIAL_HEADER_BYTES);
                BlockDecoder::Xerial
            }
            Compression::Snappy => BlockDecoder::RawSnappy,
            Compression::Lz4 => BlockDecoder::Lz4(Lz4Frame::open(payload)?),
            Compression::Zstd => {
                BlockDecoder::Zstd(ZstdFrames::open(workspace.zstd.take(), payload)?)
            }
        })
    }

    /// The block produced by the last call to [`Decompressor::advance`].
    #[inline]
    pub fn block(&self) -> &[u8] {
        &self.workspace.buffer[..self.block_bytes]
    }

    /// Decompresses the next non-empty block. Returns `false` at the end of the stream.
    ///
    /// # Errors
    /// [`BatchError::Undecodable`] if the payload is corrupt or exceeds the output limit.
    pub fn advance(&mut self) -> Result<bool, BatchError> {
        self.block_bytes = 0;
        let payload = &mut self.payload;
        let buffer = &mut self.workspace.buffer;
        let size = match &mut self.decoder {
            BlockDecoder::Uncompressed => {
                payload.reader().read(output_slice(buffer, OUTPUT_BLOCK_BYTES))
            }
            BlockDecoder::Gzip(decoder) => {
                read_gzip_block(decoder, output_slice(buffer, OUTPUT_BLOCK_BYTES))
            }
            BlockDecoder::RawSnappy if payload.is_empty() => Ok(0),
            BlockDecoder::RawSnappy => read_snappy_block(&std::mem::take(payload), buffer),
            BlockDecoder::Xerial => read_xerial_block(payload, buffer),
            BlockDecoder::Lz4(frame) => frame.read_block(payload, buffer),
            BlockDecoder::Zstd(frames) => {
                frames.read_block(payload, output_slice(buffer, OUTPUT_BLOCK_BYTES))
            }
            BlockDecoder::Finished => Ok(0),
        };
        let size = size.map_err(undecodable_error)?;
        self.output_bytes += size as u64;
        if self.output_bytes > OUTPUT_BYTES_MAX {
            let reason = format!("more than {OUTPUT_BYTES_MAX} bytes of records");
            return Err(BatchError::Undecodable(reason));
        }
        if size == 0 {
            self.finish();
        }
        self.block_bytes = size;
        Ok(size > 0)
    }

    /// Stops decoding and returns the decoder's memory to the workspace.
    fn finish(&mut self) {
        match std::mem::replace(&mut self.decoder, BlockDecoder::Finished) {
            BlockDecoder::Gzip(mut decoder) => {
                // Even an empty slice of the payload would keep the whole request in memory.
                *decoder.get_mut() = Bytes::new().reader();
                self.workspace.gzip = Some(decoder);
            }
            BlockDecoder::Zstd(frames) if frames.context.sizeof() <= CACHED_ZSTD_BYTES_MAX => {
                self.workspace.zstd = Some(frames.context);
            }
            _ => {}
        }
    }
}

impl Drop for Decompressor {
    fn drop(&mut self) {
        self.finish();
        let mut workspace = std::mem::take(&mut self.workspace);
        if workspace.buffer.len() > CACHED_BUFFER_BYTES_MAX {
            workspace.buffer = Vec::new();
        }
        // This fails only if the thread is exiting, when there is no need to cache anything.
        let _ = CACHED_WORKSPACE.try_with(|cached| cached.set(workspace));
    }
}

fn undecodable_error(error: io::Error) -> BatchError {
    BatchError::Undecodable(error.to_string())
}

fn truncated_error() -> io::Error {
    io::Error::other("the compressed stream is truncated")
}

/// Reads across concatenated gzip members and ignores any other trailing bytes.
fn read_gzip_block(decoder: &mut GzDecoder<Reader<Bytes>>, out: &mut [u8]) -> io::Result<usize> {
    const MAGIC_AND_METHOD: [u8; 3] = [0x1f, 0x8b, 8];
    const HEADER_AND_TRAILER_BYTES: usize = 18;
    loop {
        let size = decoder.read(out)?;
        let rest = decoder.get_mut().get_mut();
        if size > 0 || rest.len() <= HEADER_AND_TRAILER_BYTES || rest[..3] != MAGIC_AND_METHOD {
            return Ok(size);
        }
        let member = std::mem::take(rest);
        decoder.reset(member.reader());
    }
}

fn has_xerial_header(payload: &[u8]) -> bool {
    payload.len() >= XERIAL_HEADER_BYTES && payload.starts_with(XERIAL_MAGIC)
}

/// Reads across concatenated streams and ignores trailing bytes too short for a length field.
fn read_xerial_block(payload: &mut Bytes, buffer: &mut Vec<u8>) -> io::Result<usize> {
    loop {
        while has_xerial_header(payload) {
            // Kafka's reader checks the version of every stream except the first.
            if (&payload[XERIAL_MAGIC.len()..]).get_i32() < 1 {
                return Err(io::Error::other("snappy stream of an unknown version"));
            }
            payload.advance(XERIAL_HEADER_BYTES);
        }
        let Ok(length) = payload.try_get_u32() else { return Ok(0) };
        let size =
            read_snappy_block(payload.get(..length as usize).ok_or_else(truncated_error)?, buffer)?;
        payload.advance(length as usize);
        if size > 0 {
            return Ok(size);
        }
    }
}

fn read_snappy_block(compressed: &[u8], buffer: &mut Vec<u8>) -> io::Result<usize> {
    let size = snap::raw::decompress_len(compressed)?;
    if size > compressed.len() * SNAPPY_RATIO_MAX {
        return Err(io::Error::other("snappy block claims an impossible size"));
    }
    Ok(snap::raw::Decoder::new().decompress(compressed, output_slice(buffer, size))?)
}

/// The descriptor of an lz4 frame (see "LZ4 Frame Format Description").
///
/// Frames are parsed here because the libraries' readers allocate their own buffers and behave
/// differently from Kafka's. Kafka requires the end mark, ignores everything after the first frame,
/// and verifies neither the content size nor the content checksum.
struct Lz4Frame {
    flags: u8,
    block_bytes_max: usize,
}

impl Lz4Frame {
    const MAGIC: u32 = 0x184d_2204;
    const VERSION_1: u8 = 1 << 6;
    const INDEPENDENT_BLOCKS: u8 = 1 << 5;
    const BLOCK_CHECKSUMS: u8 = 1 << 4;
    const CONTENT_SIZE: u8 = 1 << 3;
    const CONTENT_CHECKSUM: u8 = 1 << 2;
    /// This bit of a block's length field marks the block as uncompressed.
    const UNCOMPRESSED: u32 = 1 << 31;

    fn open(payload: &mut Bytes) -> io::Result<Self> {
        if Self::read_u32(payload)? != Self::MAGIC {
            return Err(io::Error::other("invalid lz4 frame magic"));
        }
        let &[flags, sizes] = payload.first_chunk().ok_or_else(truncated_error)?;
        let optional = Self::BLOCK_CHECKSUMS | Self::CONTENT_SIZE | Self::CONTENT_CHECKSUM;
        if flags & !optional != Self::VERSION_1 | Self::INDEPENDENT_BLOCKS {
            return Err(io::Error::other("lz4 frame with dependent blocks or unknown flags"));
        }
        let block_bytes_max = match sizes {
            0x40 => 64 << 10,
            0x50 => 256 << 10,
            0x60 => 1 << 20,
            0x70 => 4 << 20,
            _ => return Err(io::Error::other("lz4 frame with an unknown block size")),
        };
        let length = if flags & Self::CONTENT_SIZE == 0 { 2 } else { 10 };
        let checksum = *payload.get(length).ok_or_else(truncated_error)?;
        if checksum != (xxh32(&payload[..length], 0) >> 8) as u8 {
            return Err(io::Error::other("lz4 frame descriptor with a wrong checksum"));
        }
        payload.advance(length + 1);
        Ok(Self { flags, block_bytes_max })
    }

    fn read_block(&self, payload: &mut Bytes, buffer: &mut Vec<u8>) -> io::Result<usize> {
        let length_field = Self::read_u32(payload)?;
        let length = (length_field & !Self::UNCOMPRESSED) as usize;
        if length == 0 {
            if self.flags & Self::CONTENT_CHECKSUM != 0 {
                Self::read_u32(payload)?;
            }
            return Ok(0);
        }
        if length > self.block_bytes_max {
            return Err(io::Error::other("lz4 block larger than its frame allows"));
        }
        let (compressed, mut rest) =
            payload.split_at_checked(length).ok_or_else(truncated_error)?;
        if self.flags & Self::BLOCK_CHECKSUMS != 0
            && Self::read_u32(&mut rest)? != xxh32(compressed, 0)
        {
            return Err(io::Error::other("lz4 block with a wrong checksum"));
        }
        let size = if length_field & Self::UNCOMPRESSED == 0 {
            self.decompress_block(compressed, buffer)?
        } else {
            output_slice(buffer, length).copy_from_slice(compressed);
            length
        };
        payload.advance(payload.len() - rest.len());
        Ok(size)
    }

    /// Tries a cacheable buffer size first, since some clients declare 4 MB blocks for every batch.
    fn decompress_block(&self, compressed: &[u8], buffer: &mut Vec<u8>) -> io::Result<usize> {
        let cacheable_bytes = self.block_bytes_max.min(buffer.len().max(CACHED_BUFFER_BYTES_MAX));
        let mut try_with_size = |size: usize| {
            lz4::block::decompress_to_buffer(
                compressed,
                Some(size as i32),
                output_slice(buffer, size),
            )
        };
        match try_with_size(cacheable_bytes) {
            Err(_) if cacheable_bytes < self.block_bytes_max => try_with_size(self.block_bytes_max),
            result => result,
        }
    }

    fn read_u32(bytes: &mut impl Buf) -> io::Result<u32> {
        bytes.try_get_u32_le().map_err(|_| truncated_error())
    }
}

/// Decodes concatenated zstd frames; no other trailing bytes are allowed.
///
/// Kafka's reader consumes its input in chunks and overlooks a truncated last frame if another
/// frame ended in the last chunk. `may_end` reproduces that.
struct ZstdFrames {
    context: DCtx<'static>,
    last_chunk_bytes: usize,
    may_end: bool,
}

impl ZstdFrames {
    fn open(cached: Option<DCtx<'static>>, payload: &[u8]) -> io::Result<Self> {
        let mut context = cached.or_else(DCtx::try_create).ok_or(io::ErrorKind::OutOfMemory)?;
        context.reset(ResetDirective::SessionOnly).map_err(Self::io_error)?;
        let last_chunk_bytes = payload.len().saturating_sub(1) % DCtx::in_size() + 1;
        Ok(Self { context, last_chunk_bytes, may_end: payload.is_empty() })
    }

    fn read_block(&mut self, payload: &mut Bytes, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let mut input = InBuffer::around(payload);
            let mut output = OutBuffer::around(out);
            let input_hint = self.context.decompress_stream(&mut output, &mut input);
            let is_frame_complete = input_hint.map_err(Self::io_error)? == 0;
            payload.advance(input.pos());
            self.may_end |= is_frame_complete && payload.len() < self.last_chunk_bytes;
            match output.pos() {
                0 if !payload.is_empty() => {}
                0 if !self.may_end => return Err(truncated_error()),
                size => return Ok(size),
            }
        }
    }

    fn io_error(code: usize) -> io::Error {
        io::Error::other(zstd_safe::get_error_name(code))
    }
}

#[cfg(test)]
#[path = "decompress_tests.rs"]
mod tests;
