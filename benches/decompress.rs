//! Measures bare decompression, a cost that every broker that validates records has to pay.
//!
//! `decompress PASSES FILE…` decompresses the batches in log files with the libraries that Ottla
//! uses, reusing one buffer, and prints the total output size. It supports only the framing that
//! librdkafka writes.

use std::error::Error;
use std::io::Read;

use bytes::Buf;
use flate2::bufread::GzDecoder;
use rustix::fs::{Mode, OFlags};

const BATCH_HEADER_BYTES: usize = 61;
const LENGTH_POSITION: usize = 8;
const CODEC_POSITION: usize = 22;
const LZ4_HEADER_BYTES: usize = 7;
const LZ4_UNCOMPRESSED_FLAG: u32 = 1 << 31;

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args().skip(1);
    let passes: u32 = args.next().ok_or("usage: decompress PASSES FILE...")?.parse()?;
    let mut log = Vec::new();
    for path in args {
        let file = rustix::fs::open(path, OFlags::RDONLY, Mode::empty())?;
        std::fs::File::from(file).read_to_end(&mut log)?;
    }
    let mut out = vec![0; 1 << 20];
    let mut gzip = GzDecoder::new(&[][..]);
    let mut total = 0;
    for _ in 0..passes {
        let mut rest = &log[..];
        while !rest.is_empty() {
            let batch;
            (batch, rest) =
                rest.split_at(LENGTH_POSITION + 4 + (&rest[LENGTH_POSITION..]).get_u32() as usize);
            let payload = &batch[BATCH_HEADER_BYTES..];
            match batch[CODEC_POSITION] & 7 {
                // The client sends a batch uncompressed when compression would not shrink it.
                0 => {}
                1 => {
                    gzip.reset(payload);
                    while let size @ 1.. = gzip.read(&mut out)? {
                        total += size;
                    }
                }
                2 => total += snap::raw::Decoder::new().decompress(payload, &mut out)?,
                3 => total += decompress_lz4_blocks(&payload[LZ4_HEADER_BYTES..], &mut out)?,
                codec => return Err(format!("the client does not write codec {codec}").into()),
            }
        }
    }
    println!("{total}");
    Ok(())
}

fn decompress_lz4_blocks(mut blocks: &[u8], out: &mut [u8]) -> std::io::Result<usize> {
    let mut total = 0;
    while let block_header @ 1.. = blocks.get_u32_le() {
        let block;
        (block, blocks) = blocks.split_at((block_header & !LZ4_UNCOMPRESSED_FLAG) as usize);
        total += match block_header & LZ4_UNCOMPRESSED_FLAG {
            0 => lz4::block::decompress_to_buffer(block, Some(out.len() as i32), out)?,
            _ => block.len(),
        };
    }
    Ok(total)
}
