//! Decompression of a batch's payload, block by block, into memory that the thread reuses.
//!
//! Each codec ends where Kafka's Java reader ends it: what that ignores after the stream is ignored
//! here, and what it refuses is refused, because no Java consumer could read past such a batch.

use std::cell::Cell;
use std::io::{self, Read};

use bytes::buf::Reader;
use bytes::{Buf, Bytes};
use flate2::bufread::GzDecoder;
use xxhash_rust::xxh32::xxh32;
use zstd::zstd_safe::{self, DCtx, InBuffer, OutBuffer, ResetDirective};

use super::codec::{XERIAL_HEADER_BYTES, XERIAL_MAGIC};
use super::{BatchError, Compression};

/// No batch has more bytes of records than a Java client can hold.
const OUTPUT_BYTES_MAX: u64 = i32::MAX as u64;
/// Output of one step, for the codecs that let the reader choose.
const OUTPUT_BLOCK_BYTES: usize = 128 << 10;
/// The largest buffer that a thread keeps between batches.
const CACHED_BUFFER_BYTES_MAX: usize = 1 << 20;
/// The largest zstd context that it keeps: enough for the 2 MB window of the default level.
const CACHED_ZSTD_BYTES_MAX: usize = 3 << 20;
/// Snappy's densest element makes 64 bytes of 3.
const SNAPPY_RATIO_MAX: usize = 22;

thread_local! {
    /// Allocating and zeroing this for each batch costs more than decompressing a small one.
    static CACHED_WORKSPACE: Cell<DecoderWorkspace> = Cell::default();
}

/// The memory of the decoders. Nothing that one batch leaves in it has a meaning for the next.
#[derive(Default)]
struct DecoderWorkspace {
    buffer: Vec<u8>,
    gzip: Option<Box<GzDecoder<Reader<Bytes>>>>,
    zstd: Option<DCtx<'static>>,
}

/// The first `size` bytes of `buffer`, to be written over.
fn output_slice(buffer: &mut Vec<u8>, size: usize) -> &mut [u8] {
    if buffer.len() < size {
        // Unlike `resize`, this leaves the pages of a large buffer untouched until they are used.
        *buffer = vec![0; size];
    }
    &mut buffer[..size]
}

/// The decompressed bytes of a batch's payload.
pub(super) struct Decompressor {
    /// What the decoder has not taken yet.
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
    /// [`BatchError::Undecodable`]: the payload cannot be of this codec.
    pub fn new(compression: Compression, payload: Bytes) -> Result<Self, BatchError> {
        let (decoder, workspace) = (BlockDecoder::Finished, CACHED_WORKSPACE.take());
        let mut this = Self { payload, decoder, workspace, block_bytes: 0, output_bytes: 0 };
        this.decoder = this.open_decoder(compression).map_err(undecodable_error)?;
        Ok(this)
    }

    fn open_decoder(&mut self, compression: Compression) -> io::Result<BlockDecoder> {
        let Self { payload, workspace, .. } = self;
        Ok(match compression {
            Compression::None => BlockDecoder::Uncompressed,
            Compression::Gzip => {
                let fresh = || Box::new(GzDecoder::new(Bytes::new().reader()));
                let mut decoder = workspace.gzip.take().unwrap_or_else(fresh);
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

    /// What [`Decompressed::advance`] has decompressed last.
    #[inline]
    pub fn block(&self) -> &[u8] {
        &self.workspace.buffer[..self.block_bytes]
    }

    /// Decompresses the next block, which is not empty; false at the end of the records.
    ///
    /// # Errors
    /// [`BatchError::Undecodable`]: broken payload, or more output than a batch may have.
    pub fn advance(&mut self) -> Result<bool, BatchError> {
        self.block_bytes = 0;
        let (payload, buffer) = (&mut self.payload, &mut self.workspace.buffer);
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
            let why = format!("more than {OUTPUT_BYTES_MAX} bytes of records");
            return Err(BatchError::Undecodable(why));
        }
        if size == 0 {
            self.finish();
        }
        self.block_bytes = size;
        Ok(size > 0)
    }

    /// Reads no further, and puts the decoder's memory back into the workspace.
    fn finish(&mut self) {
        match std::mem::replace(&mut self.decoder, BlockDecoder::Finished) {
            BlockDecoder::Gzip(mut decoder) => {
                // Even an empty rest of the payload would keep its whole request in memory.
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
        // A thread that is ending keeps nothing.
        let _ = CACHED_WORKSPACE.try_with(|kept| kept.set(workspace));
    }
}

fn undecodable_error(error: io::Error) -> BatchError {
    BatchError::Undecodable(error.to_string())
}

fn truncated_error() -> io::Error {
    io::Error::other("the compressed stream is cut short")
}

/// Members may follow each other. Whatever else follows a member is ignored.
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

/// Streams may follow each other. Bytes at the end that are too few for a length are ignored.
fn read_xerial_block(payload: &mut Bytes, buffer: &mut Vec<u8>) -> io::Result<usize> {
    loop {
        while has_xerial_header(payload) {
            // Kafka's reader looks at the version of every stream but the first.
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

fn read_snappy_block(packed: &[u8], buffer: &mut Vec<u8>) -> io::Result<usize> {
    let size = snap::raw::decompress_len(packed)?;
    if size > packed.len() * SNAPPY_RATIO_MAX {
        return Err(io::Error::other("snappy block claims an impossible size"));
    }
    Ok(snap::raw::Decoder::new().decompress(packed, output_slice(buffer, size))?)
}

/// The descriptor of an lz4 frame ("LZ4 Frame Format Description"). The libraries' readers of frames
/// bring buffers of their own and differ from Kafka's, which demands the end mark, ignores all that
/// follows the first frame, and verifies neither the size nor the checksum of the content.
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
    /// In the length of a block that is not compressed.
    const UNCOMPRESSED: u32 = 1 << 31;

    fn open(payload: &mut Bytes) -> io::Result<Self> {
        if Self::read_u32(payload)? != Self::MAGIC {
            return Err(io::Error::other("no lz4 frame"));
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
        let word = Self::read_u32(payload)?;
        let length = (word & !Self::UNCOMPRESSED) as usize;
        if length == 0 {
            if self.flags & Self::CONTENT_CHECKSUM != 0 {
                Self::read_u32(payload)?;
            }
            return Ok(0);
        }
        if length > self.block_bytes_max {
            return Err(io::Error::other("lz4 block larger than its frame allows"));
        }
        let (packed, mut rest) = payload.split_at_checked(length).ok_or_else(truncated_error)?;
        if self.flags & Self::BLOCK_CHECKSUMS != 0 && Self::read_u32(&mut rest)? != xxh32(packed, 0)
        {
            return Err(io::Error::other("lz4 block with a wrong checksum"));
        }
        let size = if word & Self::UNCOMPRESSED == 0 {
            self.decompress_block(packed, buffer)?
        } else {
            output_slice(buffer, length).copy_from_slice(packed);
            length
        };
        payload.advance(payload.len() - rest.len());
        Ok(size)
    }

    /// Some clients announce blocks of 4 MB for any batch, so a buffer that is kept is tried first.
    fn decompress_block(&self, packed: &[u8], buffer: &mut Vec<u8>) -> io::Result<usize> {
        let usual = self.block_bytes_max.min(buffer.len().max(CACHED_BUFFER_BYTES_MAX));
        let mut within = |size: usize| {
            lz4::block::decompress_to_buffer(packed, Some(size as i32), output_slice(buffer, size))
        };
        match within(usual) {
            Err(_) if usual < self.block_bytes_max => within(self.block_bytes_max),
            done => done,
        }
    }

    fn read_u32(bytes: &mut impl Buf) -> io::Result<u32> {
        bytes.try_get_u32_le().map_err(|_| truncated_error())
    }
}

/// Frames may follow each other, and nothing else may. Kafka's reader takes its input in pieces, and
/// overlooks that the last frame is cut short if another one has ended in the last piece.
struct ZstdFrames {
    context: DCtx<'static>,
    last_chunk_bytes: usize,
    may_end: bool,
}

impl ZstdFrames {
    fn open(kept: Option<DCtx<'static>>, payload: &[u8]) -> io::Result<Self> {
        let mut context = kept.or_else(DCtx::try_create).ok_or(io::ErrorKind::OutOfMemory)?;
        context.reset(ResetDirective::SessionOnly).map_err(Self::to_io_error)?;
        let last_piece_bytes = payload.len().saturating_sub(1) % DCtx::in_size() + 1;
        Ok(Self { context, last_chunk_bytes: last_piece_bytes, may_end: payload.is_empty() })
    }

    fn read_block(&mut self, payload: &mut Bytes, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let (mut input, mut output) = (InBuffer::around(payload), OutBuffer::around(out));
            let wanted = self.context.decompress_stream(&mut output, &mut input);
            let is_frame_whole = wanted.map_err(Self::to_io_error)? == 0;
            payload.advance(input.pos());
            self.may_end |= is_frame_whole && payload.len() < self.last_chunk_bytes;
            match output.pos() {
                0 if !payload.is_empty() => {}
                0 if !self.may_end => return Err(truncated_error()),
                size => return Ok(size),
            }
        }
    }

    fn to_io_error(code: usize) -> io::Error {
        io::Error::other(zstd_safe::get_error_name(code))
    }
}

#[cfg(test)]
#[path = "decompress_tests.rs"]
mod tests;
