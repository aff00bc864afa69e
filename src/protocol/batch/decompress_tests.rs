//! Tests of end-of-stream handling and of the thread-local workspace. The expected results are
//! those of the readers in kafka-clients 4.4.0.

use std::io::Write;

use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
use proptest::prelude::*;

use super::Compression::{Gzip, Lz4, Snappy, Zstd};
use super::*;
use crate::batch::Codec;

const CODECS: [Compression; 4] = [Gzip, Snappy, Lz4, Zstd];
const TEXT: &[u8] = b"one two three, one two three, one two three, one two three";

fn compress(compression: Compression, data: &[u8]) -> Vec<u8> {
    Codec::with_default_level(compression).compress(data).expect("bytes in memory")
}

fn raw_snappy(data: &[u8]) -> Vec<u8> {
    snap::raw::Encoder::new().compress_vec(data).expect("bytes in memory")
}

fn lz4_frame(info: FrameInfo, data: &[u8]) -> Vec<u8> {
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(data).expect("bytes in memory");
    encoder.finish().expect("bytes in memory")
}

fn decompress(compression: Compression, payload: impl Into<Bytes>) -> Result<Vec<u8>, BatchError> {
    let mut stream = Decompressor::new(compression, payload.into())?;
    let mut out = Vec::new();
    while stream.advance()? {
        out.extend_from_slice(stream.block());
    }
    assert_eq!(stream.advance(), Ok(false), "the end stays the end");
    Ok(out)
}

#[test]
fn bytes_after_the_stream_are_ignored_where_kafka_ignores_them() {
    #[rustfmt::skip]
    let table = [
        // codec  stream                  trailing bytes allowed
        (Gzip,    compress(Gzip, TEXT),   usize::MAX),
        (Snappy,  compress(Snappy, TEXT), 3),
        (Snappy,  raw_snappy(TEXT),       0),
        (Lz4,     compress(Lz4, TEXT),    usize::MAX),
        (Zstd,    compress(Zstd, TEXT),   0),
    ];
    for (compression, stream, ignored) in table {
        for count in [0, 1, 2, 3, 4, 5, 8, 16, 40, 20_000] {
            for junk in [&b"\0"[..], b"junk"] {
                let output =
                    decompress(compression, [&stream, &junk.repeat(count)[..count]].concat());
                let expected = (count <= ignored).then_some(TEXT);
                assert_eq!(
                    output.ok().as_deref(),
                    expected,
                    "{compression:?}, {count} of {junk:?}"
                );
            }
        }
    }
}

#[test]
fn concatenated_streams_are_read_as_one_except_for_lz4() {
    for compression in CODECS {
        let joined = ["one ", "", "two"].map(|text| compress(compression, text.as_bytes()));
        let expected = if compression == Lz4 { "one " } else { "one two" };
        assert_eq!(decompress(compression, joined.concat()), Ok(expected.into()));
    }
}

#[test]
fn the_first_bytes_of_a_second_stream_are_ignored_where_kafka_ignores_them() {
    for compression in CODECS {
        let stream = compress(compression, TEXT);
        for count in 1..=18 {
            let output = decompress(compression, [&stream, &stream[..count]].concat());
            let is_rejected = compression == Snappy && (4..XERIAL_HEADER_BYTES).contains(&count);
            let expected = (!is_rejected).then_some(TEXT);
            assert_eq!(output.ok().as_deref(), expected, "{compression:?}, {count} bytes");
        }
    }
}

#[test]
fn the_snappy_version_is_checked_for_all_but_the_first_stream() {
    for version in [-1_i32, 0, 1, 9] {
        let mut stream = compress(Snappy, TEXT);
        stream[8..12].copy_from_slice(&version.to_be_bytes());
        assert_eq!(decompress(Snappy, stream.repeat(2)).is_ok(), version >= 1, "{version}");
        assert_eq!(decompress(Snappy, stream), Ok(TEXT.into()));
    }
}

#[test]
fn a_truncated_stream_is_rejected_and_does_not_affect_the_next() {
    for compression in CODECS {
        let stream = compress(compression, TEXT);
        for missing in 1..=20 {
            let output = decompress(compression, stream[..stream.len() - missing].to_vec());
            assert!(output.is_err(), "{compression:?} without {missing} bytes");
            assert_eq!(decompress(compression, stream.clone()), Ok(TEXT.into()));
        }
    }
}

#[test]
fn an_lz4_frame_is_verified_except_for_its_content_checksum() {
    let info = FrameInfo::new().block_checksums(true).content_checksum(true);
    for data in [TEXT, b"stored as it is"] {
        let frame = lz4_frame(info.clone().content_size(Some(data.len() as u64)), data);
        for index in 0..frame.len() {
            let mut corrupt = frame.clone();
            corrupt[index] ^= 1;
            let expected = (index >= frame.len() - 4).then_some(data);
            assert_eq!(decompress(Lz4, corrupt).ok().as_deref(), expected, "byte {index}");
            assert!(decompress(Lz4, frame[..index].to_vec()).is_err(), "{index} bytes");
        }
    }
    assert!(decompress(Lz4, lz4_frame(info.block_mode(BlockMode::Linked), TEXT)).is_err());
}

#[test]
fn a_thread_allocates_no_buffer_for_its_second_batch() {
    let declares_large_blocks = lz4_frame(FrameInfo::new().block_size(BlockSize::Max4MB), TEXT);
    let usual = CODECS.map(|compression| (compression, compress(compression, TEXT)));
    for (compression, payload) in usual.into_iter().chain([(Lz4, declares_large_blocks)]) {
        let output = || assert_eq!(decompress(compression, payload.clone()), Ok(TEXT.into()));
        output();
        let allocated = allocation_counter::measure(output).bytes_total;
        assert!(allocated < 1000, "{compression:?}: {allocated} bytes");
    }
    assert!(CACHED_WORKSPACE.take().zstd.is_some(), "its memory is not seen by the counter");
}

#[test]
fn a_thread_keeps_neither_large_buffers_nor_the_request() {
    let large = vec![7; 3 << 20];
    let mut wide = zstd::stream::Encoder::new(Vec::new(), 1).expect("an encoder");
    wide.window_log(24).expect("a valid window");
    wide.write_all(&large).expect("bytes in memory");
    for (compression, payload) in [
        (Gzip, [compress(Gzip, &large), b"junk".to_vec()].concat()),
        (Snappy, raw_snappy(&large)),
        (Lz4, lz4_frame(FrameInfo::new().block_size(BlockSize::Max4MB), &large)),
        (Zstd, wide.finish().expect("bytes in memory")),
    ] {
        let payload = Bytes::from(payload);
        assert!(decompress(compression, payload.clone()).is_ok_and(|output| output == large));
        assert!(payload.is_unique(), "{compression:?}");
        let cached = CACHED_WORKSPACE.take();
        assert!(cached.buffer.capacity() <= CACHED_BUFFER_BYTES_MAX, "{compression:?}");
        assert!(cached.zstd.is_none_or(|context| context.sizeof() <= CACHED_ZSTD_BYTES_MAX));
    }
}

#[test]
fn higher_levels_compress_better_and_every_level_round_trips() {
    let text: String = (0_u64..9000)
        .map(|index| format!("word-{} ", index.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 55))
        .collect();
    #[rustfmt::skip]
    let table = [
        // codec             levels, by increasing compression
        (Compression::Gzip,  &[1, -1, 9][..]),
        (Compression::Lz4,   &[9, 3, 17][..]),
        (Compression::Zstd,  &[-131_072, 1, 19][..]),
    ];
    for (compression, levels) in table {
        let compressed = |level: &i32| {
            let compressed = Codec { compression, level: *level }.compress(text.as_bytes());
            let compressed = compressed.expect("compress");
            assert_eq!(decompress(compression, compressed.clone()), Ok(text.clone().into_bytes()));
            compressed.len()
        };
        let sizes: Vec<usize> = levels.iter().map(compressed).collect();
        assert!(sizes.is_sorted_by(|a, b| a > b), "{compression:?} {levels:?}: {sizes:?}");
    }
}

#[test]
fn a_snappy_block_cannot_claim_memory_it_does_not_fill() {
    let mut claim = vec![0xff, 0xff, 0xff, 0xff, 0x0f];
    claim.extend_from_slice(&[0; 8]);
    assert!(matches!(
        decompress(Compression::Snappy, claim),
        Err(BatchError::Undecodable(text)) if text.contains("impossible size")
    ));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256 / ottla_base::env::seeds::stride()))]

    #[test]
    fn compressed_data_round_trips(data in proptest::collection::vec(0_u8..4, 0..100_000)) {
        for compression in Compression::ALL {
            let compressed = Codec::with_default_level(compression).compress(&data).expect("compress");
            prop_assert_eq!(decompress(compression, compressed), Ok(data.clone()));
        }
    }
}

proptest! {
    #[test]
    fn random_input_never_panics(data in proptest::collection::vec(any::<u8>(), 0..2000)) {
        for compression in Compression::ALL {
            let _ = decompress(compression, data.clone());
        }
    }
}

#[test]
fn the_largest_block_is_known_before_decompressing() {
    let data = vec![7; 300_000];
    let framed = CODECS.map(|compression| (compression, compress(compression, &data)));
    for (compression, payload) in framed.into_iter().chain([(Snappy, raw_snappy(&data))]) {
        let bound = block_bytes_max(compression, &payload);
        let mut stream = Decompressor::new(compression, payload.into()).expect("a stream");
        let mut largest = 0;
        while stream.advance().expect("a block") {
            largest = largest.max(stream.block().len());
        }
        assert!((largest..=4 * largest).contains(&bound), "{compression:?}: {largest}, {bound}");
    }
}
