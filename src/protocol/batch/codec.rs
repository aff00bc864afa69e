//! The four codecs of a batch: gzip, snappy (raw or in xerial's framing), lz4 frames, zstd.
//! This is how they are named and written; `decompress.rs` reads them.

use std::io::{self, Write};

use super::BatchError;

/// `compression.lz4.level`, if nobody sets it.
const LZ4_DEFAULT_LEVEL: i32 = 9;
/// Xerial's stream magic, followed by two version words.
pub(super) const XERIAL_MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
pub(super) const XERIAL_HEADER_BYTES: usize = 16;
/// Kafka's block size for snappy.
const XERIAL_BLOCK_BYTES: usize = 32 << 10;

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
    pub fn of(compression: Compression) -> Self {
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
        match self.compression {
            Compression::None => Ok(records.to_vec()),
            Compression::Gzip => {
                let level = u32::try_from(self.level)
                    .map_or(flate2::Compression::default(), |l| flate2::Compression::new(l.min(9)));
                let mut encoder = flate2::write::GzEncoder::new(Vec::new(), level);
                encoder.write_all(records)?;
                encoder.finish()
            }
            Compression::Snappy => xerial(records),
            Compression::Lz4 if self.level != LZ4_DEFAULT_LEVEL => lz4_high(records, self.level),
            Compression::Lz4 => {
                let info = lz4_flex::frame::FrameInfo::new()
                    .block_size(lz4_flex::frame::BlockSize::Max64KB)
                    .block_mode(lz4_flex::frame::BlockMode::Independent);
                let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, Vec::new());
                encoder.write_all(records)?;
                encoder.finish().map_err(io::Error::other)
            }
            Compression::Zstd => zstd::stream::encode_all(records, self.level),
        }
    }
}

/// As Kafka: the default level is the fast compressor, every other one the thorough one.
fn lz4_high(records: &[u8], level: i32) -> io::Result<Vec<u8>> {
    let mut encoder = lz4::EncoderBuilder::new()
        .block_size(lz4::BlockSize::Max64KB)
        .block_mode(lz4::BlockMode::Independent)
        .checksum(lz4::ContentChecksum::NoChecksum)
        .level(level.clamp(3, 12) as u32)
        .build(Vec::new())?;
    encoder.write_all(records)?;
    let (packed, done) = encoder.finish();
    done.map(|()| packed)
}

fn xerial(records: &[u8]) -> io::Result<Vec<u8>> {
    let mut out = Vec::with_capacity(XERIAL_HEADER_BYTES + records.len() / 2);
    out.extend_from_slice(XERIAL_MAGIC);
    out.extend_from_slice(&1_i32.to_be_bytes());
    out.extend_from_slice(&1_i32.to_be_bytes());
    let mut encoder = snap::raw::Encoder::new();
    for block in records.chunks(XERIAL_BLOCK_BYTES) {
        let packed = encoder.compress_vec(block).map_err(io::Error::other)?;
        out.extend_from_slice(&(packed.len() as u32).to_be_bytes());
        out.extend_from_slice(&packed);
    }
    Ok(out)
}
