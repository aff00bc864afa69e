//! The four codecs of a batch: gzip, snappy (raw or in xerial's framing), lz4 frames, zstd.
//! This is how they are named and written; `decompress.rs` reads them.

use std::io::{self, Write};

use super::BatchError;

/// `compression.lz4.level`, if nobody sets it.
const LZ4_DEFAULT_LEVEL: i32 = 9;
/// Xerial's stream magic, followed by two version words.
pub(super) const XERIAL_MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
pub(super) const XERIAL_HEADER_BYTES: usize = 16;
/// Kafka's block size for snappy, and enough at a time for the other codecs.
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
    /// By number.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// # Errors
    /// [`BatchError::UnknownCodec`] above 4.
    pub fn from_id(id: u8) -> Result<Self, BatchError> {
        let unknown = || BatchError::UnknownCodec(i16::from(id));
        Self::ALL.get(usize::from(id)).copied().ok_or_else(unknown)
    }

    /// As in the low three bits of the attributes.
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

    /// With Kafka's default level.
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
    /// What the codec says; for bytes in memory it has no reason to.
    pub(super) fn compress(self, records: &[u8]) -> io::Result<Vec<u8>> {
        self.compress_into(Vec::new(), &mut |plain| plain.write_all(records))
    }

    /// Compresses into `out` what `fill` writes, which should come in pieces of [`PIECE_BYTES`] or more.
    ///
    /// # Errors
    /// Those of `fill` and of `out`.
    pub(super) fn compress_into<W: Write>(
        self,
        mut out: W,
        fill: InputWriter<'_>,
    ) -> io::Result<W> {
        match self.compression {
            Compression::None => feed_encoder(out, fill),
            Compression::Gzip => {
                let level = u32::try_from(self.level)
                    .map_or(flate2::Compression::default(), |l| flate2::Compression::new(l.min(9)));
                feed_encoder(flate2::write::GzEncoder::new(out, level), fill)?.finish()
            }
            Compression::Snappy => {
                out.write_all(XERIAL_MAGIC)?;
                out.write_all([1_i32.to_be_bytes(); 2].as_flattened())?;
                Ok(feed_encoder(
                    XerialBlockWriter { out, encoder: snap::raw::Encoder::new() },
                    fill,
                )?
                .out)
            }
            Compression::Lz4 if self.level != LZ4_DEFAULT_LEVEL => {
                compress_lz4_high(out, self.level, fill)
            }
            Compression::Lz4 => {
                let info = lz4_flex::frame::FrameInfo::new()
                    .block_size(lz4_flex::frame::BlockSize::Max64KB)
                    .block_mode(lz4_flex::frame::BlockMode::Independent);
                let encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, out);
                feed_encoder(encoder, fill)?.finish().map_err(io::Error::other)
            }
            Compression::Zstd => feed_encoder(zstd::Encoder::new(out, self.level)?, fill)?.finish(),
        }
    }
}

/// Writes the bytes that are to be compressed.
type InputWriter<'a> = &'a mut dyn FnMut(&mut dyn Write) -> io::Result<()>;

fn feed_encoder<W: Write>(mut encoder: W, fill: InputWriter<'_>) -> io::Result<W> {
    fill(&mut encoder).map(|()| encoder)
}

/// As Kafka: the default level is the fast compressor, every other one the thorough one.
fn compress_lz4_high<W: Write>(out: W, level: i32, fill: InputWriter<'_>) -> io::Result<W> {
    let encoder = lz4::EncoderBuilder::new()
        .block_size(lz4::BlockSize::Max64KB)
        .block_mode(lz4::BlockMode::Independent)
        .checksum(lz4::ContentChecksum::NoChecksum)
        .level(level.clamp(3, 12) as u32)
        .build(out)?;
    let (packed, done) = feed_encoder(encoder, fill)?.finish();
    done.map(|()| packed)
}

/// Makes a block of each write.
struct XerialBlockWriter<W> {
    out: W,
    encoder: snap::raw::Encoder,
}

impl<W: Write> Write for XerialBlockWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let block = &bytes[..bytes.len().min(CHUNK_BYTES)];
        let packed = self.encoder.compress_vec(block)?;
        self.out.write_all(&(packed.len() as u32).to_be_bytes())?;
        self.out.write_all(&packed).map(|()| block.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
