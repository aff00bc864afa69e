//! Fuzz targets for the decoders of the WAL, of snapshots and of messages.

use bytes::Bytes;

use super::frame::scan;
use super::message::{Request, Response};
use super::{batches, checkpoint, codec};

/// Scans `data` as it is, then again split into frames with a valid length and CRC, so that the
/// input reaches the frame decoder. One input byte gives the length of each frame.
pub fn log(data: &[u8]) {
    // Errors are expected; only a panic is a finding.
    let _ = scan(&Bytes::copy_from_slice(data));
    let mut file = Vec::new();
    let mut rest = data;
    while let [length, after @ ..] = rest {
        let (content, after) = after.split_at(usize::from(*length).min(after.len()));
        file.extend_from_slice(&(content.len() as u32).to_le_bytes());
        file.extend_from_slice(&crc32c::crc32c(content).to_le_bytes());
        file.extend_from_slice(content);
        rest = after;
    }
    let _ = scan(&Bytes::from(file));
}

pub fn checkpoint(data: &[u8]) {
    let bytes = Bytes::copy_from_slice(data);
    let _ = checkpoint::decode(&bytes);
    let mut entries = Vec::new();
    let _ = batches::decode(&bytes, &mut entries);
    let _ = batches::decode_batches(&bytes);
    let _ = checkpoint::CheckpointId::from_file_name(&String::from_utf8_lossy(data));
}

/// Decodes `data` as a whole message, and as a bare body, which spares the fuzzer the header.
pub fn message(data: &[u8]) {
    let bytes = Bytes::copy_from_slice(data);
    let _ = codec::decode::<Request>(bytes.clone());
    let _ = codec::decode::<Response>(bytes.clone());
    let _ = <Request as codec::MessageBody>::decode(&mut bytes.clone());
    let _ = <Response as codec::MessageBody>::decode(&mut bytes.clone());
}
