//! The compression codecs and their encoders: gzip, snappy in xerial's framing, lz4 frames and
//! zstd. The decoders, which also accept raw snappy, are in `decompress.rs`.

use std::io::{self, Write};

use super::BatchError;

/// The default of `compression.lz4.level`.
const LZ4_DEFAULT_LEVEL: i32 = 9;
/// Xerial's stream magic, followed by two version words.
pub(super) const XERIAL_MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
pub(super) const XERIAL_HEADER_BYTES: usize = 16;
/// Kafka's snappy block size, which is also a sufficient write size for the other codecs.
pub(super) const CHUNK_BYTES: usize = 32 << 10;

/// How the records of a batch are compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Compression {
    #[default]
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl Compression {
    /// All codecs, indexed by id.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// # Errors
    /// [`BatchError::UnknownCodec`] if `id` is greater than 4.
    pub fn from_id(id: u8) -> Result<Self, BatchError> {
        let unknown = || BatchError::UnknownCodec(i16::from(id));
        Self::ALL.get(usize::from(id)).copied().ok_or_else(unknown)
    }

    /// The id stored in the low three bits of the batch attributes.
    pub fn id(self) -> u8 {
        self as u8
    }
}

/// A codec with its level (`compression.<codec>.level`); codecs without levels ignore it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Codec {
    pub compression: Compression,
    pub level: i32,
}

impl Codec {
    pub const NONE: Self = Self { compression: Compression::None, level: 0 };

    /// Uses the level that Kafka defaults to for `compression`.
    pub fn with_default_level(compression: Compression) -> Self {
        let level = match compression {
            Compression::None | Compression::Snappy => 0,
            Compression::Gzip => -1,
            Compression::Lz4 => LZ4_DEFAULT_LEVEL,
            Compression::Zstd => 3,
        };
        Self { compression, level }
    }

    /// # Errors
    /// The encoder's error, which is not expected when writing to memory.
    pub(super) fn compress(self, records: &[u8]) -> io::Result<Vec<u8>> {
        self.compress_into(Vec::new(), &mut |encoder| encoder.write_all(records))
    }

    /// Compresses the output of `write_input` into `out`. The input should be written in chunks of
    /// at least [`CHUNK_BYTES`].
    ///
    /// # Errors
    /// Any error from `write_input` or `out`.
    pub(super) fn compress_into<W: Write>(
        self,
        mut out: W,
        write_input: InputWriter<'_>,
    ) -> io::Result<W> {
        match self.compression {
            Compression::None => feed_encoder(out, write_input),
            Compression::Gzip => {
                let level = u32::try_from(self.level)
                    .map_or(flate2::Compression::default(), |l| flate2::Compression::new(l.min(9)));
                feed_encoder(flate2::write::GzEncoder::new(out, level), write_input)?.finish()
            }
            Compression::Snappy => {
                out.write_all(XERIAL_MAGIC)?;
                out.write_all([1_i32.to_be_bytes(); 2].as_flattened())?;
                let encoder = XerialBlockWriter { out, encoder: snap::raw::Encoder::new() };
                Ok(feed_encoder(encoder, write_input)?.out)
            }
            Compression::Lz4 => compress_lz4(out, self.level, write_input),
            Compression::Zstd => {
                feed_encoder(zstd::Encoder::new(out, self.level)?, write_input)?.finish()
            }
        }
    }
}

/// A callback that writes the uncompressed input to an encoder.
type InputWriter<'a> = &'a mut dyn FnMut(&mut dyn Write) -> io::Result<()>;

fn feed_encoder<W: Write>(mut encoder: W, write_input: InputWriter<'_>) -> io::Result<W> {
    write_input(&mut encoder).map(|()| encoder)
}

/// As in Kafka, the default level selects the fast mode, and any other the high-compression mode.
fn compress_lz4<W: Write>(out: W, level: i32, write_input: InputWriter<'_>) -> io::Result<W> {
    let mut builder = lz4::EncoderBuilder::new();
    if level == LZ4_DEFAULT_LEVEL {
        builder.block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum);
    } else {
        builder.level(level.clamp(3, 12) as u32);
    }
    let encoder = builder
        .block_size(lz4::BlockSize::Max64KB)
        .block_mode(lz4::BlockMode::Independent)
        .checksum(lz4::ContentChecksum::NoChecksum)
        .build(out)?;
    let (compressed, result) = feed_encoder(encoder, write_input)?.finish();
    result.map(|()| compressed)
}

/// Compresses each write into one length-prefixed snappy block.
struct XerialBlockWriter<W> {
    out: W,
    encoder: snap::raw::Encoder,
}

impl<W: Write> Write for XerialBlockWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let block = &bytes[..bytes.len().min(CHUNK_BYTES)];
        let compressed = self.encoder.compress_vec(block)?;
        self.out.write_all(&(compressed.len() as u32).to_be_bytes())?;
        self.out.write_all(&compressed).map(|()| block.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
