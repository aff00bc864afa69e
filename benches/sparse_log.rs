//! Generates a log far larger than the disk. Usage: `sparse_log DATA_DIR TOPIC SEGMENTS`.
//!
//! Fills the empty partition 0 of a topic, in a cleanly shut down directory, with 1 GiB segments.
//! Batches, indexes and checkpoints are all valid. The files are sparse because the large values
//! are zeros that are never written. The log consists of *steps*: a short batch followed by a long
//! one, each step a millisecond after the last.

#[allow(dead_code, reason = "shared with the benches, which use the rest")]
#[path = "support/mod.rs"]
mod support;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use bytes::{BufMut, Bytes};
use ottla_base::common::LeaderEpoch;
use ottla_base::env::{Files, OpenMode};
use ottla_protocol::batch::{BatchBuilder, HEADER_BYTES};
use support::NOW_MS;

const SEGMENT_BYTES: usize = 1 << 30;
const STEP_BYTES: usize = 16 << 20;
const STEPS: usize = SEGMENT_BYTES / STEP_BYTES;
const OFFSETS_PER_STEP: usize = 2;
const SHORT_VALUE_BYTES: usize = 100;
/// Covers the long batch's header and record header. Only zeros follow.
const PREFIX_BYTES: usize = 96;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().collect();
    let segments = args.get(3).and_then(|arg| arg.parse().ok());
    let (Some(dir), Some(topic), Some(segments)) = (args.get(1), args.get(2), segments) else {
        eprintln!("usage: sparse_log DATA_DIR TOPIC SEGMENTS");
        return ExitCode::from(2);
    };
    match fill(Path::new(dir), topic, segments) {
        Ok(()) => {
            println!("{} steps from {NOW_MS} ms", segments * STEPS);
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn fill(dir: &Path, topic: &str, segments: usize) -> std::io::Result<()> {
    let partition_dir = dir.join(format!("{topic}-0"));
    let file = |base: usize, extension: &str| partition_dir.join(format!("{base:020}.{extension}"));
    let short = batch(SHORT_VALUE_BYTES);
    let long = batch(long_value_bytes(short.len()));
    let short = BatchPrefix::new(&short, short.len());
    let long = BatchPrefix::new(&long, PREFIX_BYTES);
    for segment in 0..segments {
        let base = segment * STEPS * OFFSETS_PER_STEP;
        write_segment(base, &short, &long, |extension| file(base, extension))?;
    }
    let end = segments * STEPS * OFFSETS_PER_STEP;
    let files = Files::Real;
    files.write(&partition_dir.join("leader-epoch-checkpoint"), b"0\n1\n0 0\n")?;
    files.write(&file(end, "snapshot"), &empty_producer_snapshot())?;
    for name in ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"] {
        let end = format!("{topic} 0 {end}");
        replace_checkpoint_row(&files, &dir.join(name), &format!("{topic} 0 0"), &end)?;
    }
    Ok(())
}

/// Builds a one-record batch at offset 0 and timestamp `NOW_MS`.
fn batch(value_bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(0).leader_epoch(LeaderEpoch(0));
    builder.push(NOW_MS, None, Some(&vec![0; value_bytes]), &[]);
    builder.build()
}

/// Returns the value size at which a short and a long batch add up to exactly one step.
fn long_value_bytes(short_bytes: usize) -> usize {
    let guess = STEP_BYTES - short_bytes - HEADER_BYTES;
    guess - (batch(guess).len() + short_bytes - STEP_BYTES)
}

/// The start of a batch whose remaining bytes are all zeros.
struct BatchPrefix {
    bytes: Vec<u8>,
    zeros: usize,
    zeros_crc: u32,
}

impl BatchPrefix {
    fn new(batch: &[u8], prefix_bytes: usize) -> Self {
        let (prefix, zeros) = batch.split_at(prefix_bytes);
        assert!(zeros.iter().all(|byte| *byte == 0), "only zeros follow the prefix");
        Self { bytes: prefix.to_vec(), zeros: zeros.len(), zeros_crc: crc32c::crc32c(zeros) }
    }

    /// Returns the prefix with the given offset and timestamp, and a matching CRC.
    fn encode_at(&self, offset: usize, timestamp: i64) -> Vec<u8> {
        let mut bytes = self.bytes.clone();
        bytes[..8].copy_from_slice(&(offset as i64).to_be_bytes());
        bytes[27..35].copy_from_slice(&timestamp.to_be_bytes());
        bytes[35..43].copy_from_slice(&timestamp.to_be_bytes());
        let crc = crc32c::crc32c_combine(crc32c::crc32c(&bytes[21..]), self.zeros_crc, self.zeros);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        bytes
    }
}

/// Writes a segment and its indexes. As with Kafka's 4 KiB index interval, each batch that follows
/// a long one gets an entry with its last offset.
fn write_segment(
    base: usize,
    short: &BatchPrefix,
    long: &BatchPrefix,
    path: impl Fn(&str) -> PathBuf,
) -> std::io::Result<()> {
    let files = Files::Real;
    let mut offsets = Vec::new();
    let mut times = Vec::new();
    let log = files.open(&path("log"), OpenMode::Create)?;
    log.set_len(SEGMENT_BYTES as u64)?;
    for step in 0..STEPS {
        let relative = step * OFFSETS_PER_STEP;
        let position = step * STEP_BYTES;
        let offset = base + relative;
        let timestamp = NOW_MS + (offset / OFFSETS_PER_STEP) as i64;
        let short = short.encode_at(offset, timestamp);
        let long = long.encode_at(offset + 1, timestamp);
        log.write_all_at(&[&short, &long], position as u64)?;
        if step > 0 {
            offsets.put_u32(relative as u32);
            offsets.put_u32(position as u32);
            times.put_i64(timestamp);
            times.put_u32(relative as u32);
        }
    }
    files.write(&path("index"), &offsets)?;
    files.write(&path("timeindex"), &times)
}

/// Builds an empty producer snapshot in Kafka's format, version 1.
fn empty_producer_snapshot() -> Vec<u8> {
    let count = [0; 4];
    let mut out = Vec::new();
    out.put_i16(1);
    out.put_u32(crc32c::crc32c(&count));
    out.put_slice(&count);
    out
}

fn replace_checkpoint_row(files: &Files, path: &Path, row: &str, new: &str) -> std::io::Result<()> {
    let text = String::from_utf8_lossy(&files.read(path)?).into_owned();
    if !text.lines().any(|line| line == row) {
        return Err(std::io::Error::other(format!("{} has no row `{row}`", path.display())));
    }
    let lines = text.lines().map(|line| if line == row { new } else { line });
    let lines: Vec<&str> = lines.collect();
    files.write(path, format!("{}\n", lines.join("\n")).as_bytes())
}
