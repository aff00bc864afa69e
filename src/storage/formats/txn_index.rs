//! `.txnindex` files: the aborted transactions whose markers are in a segment. Read-committed
//! consumers use them to skip aborted records.
//!
//! Each big-endian, 34-byte entry has the version (i16, 0) and four i64 fields in the order of
//! [`AbortedTxn`]. The file exists only if it has entries.

use std::path::Path;

use bytes::{Buf, BufMut};

use crate::error::{DiskError, IoContext};
use ottla_base::common::{Offset, ProducerId};
use ottla_base::env::{Files, OpenMode};

const VERSION: i16 = 0;
pub const ENTRY_BYTES: usize = 34;

/// One aborted transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTxn {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// The offset of the abort marker.
    pub last_offset: Offset,
    /// No transaction was open below this offset once the marker was written.
    pub last_stable_offset: Offset,
}

impl AbortedTxn {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_i16(VERSION);
        out.put_i64(self.producer_id.0);
        out.put_i64(self.first_offset);
        out.put_i64(self.last_offset);
        out.put_i64(self.last_stable_offset);
    }

    /// Checks the fields for consistency, since the file has no checksum.
    fn is_plausible(&self) -> bool {
        let is_ordered = 0 <= self.first_offset && self.first_offset <= self.last_offset;
        let stable =
            0 <= self.last_stable_offset && self.last_stable_offset <= self.last_offset + 1;
        is_ordered && stable && self.producer_id.0 >= 0
    }

    /// Decodes one entry. Returns `None` if it is truncated or has an unknown version.
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        (bytes.len() >= ENTRY_BYTES && bytes.get_i16() == VERSION).then(|| Self {
            producer_id: ProducerId(bytes.get_i64()),
            first_offset: bytes.get_i64(),
            last_offset: bytes.get_i64(),
            last_stable_offset: bytes.get_i64(),
        })
    }
}

/// Decodes a file, which is ordered by marker offset. Returns `None` if it is corrupt.
pub(crate) fn decode(bytes: &[u8]) -> Option<Vec<AbortedTxn>> {
    let (whole, rest) = bytes.as_chunks::<ENTRY_BYTES>();
    let entries = whole.iter().map(|entry| AbortedTxn::decode(entry));
    let entries: Vec<AbortedTxn> = entries.collect::<Option<_>>()?;
    let is_valid = rest.is_empty()
        && entries.iter().all(AbortedTxn::is_plausible)
        && entries.is_sorted_by(|previous, next| previous.last_offset < next.last_offset);
    is_valid.then_some(entries)
}

/// Writes `entries[from..]` to a file that already holds the first `from` entries.
///
/// # Errors
/// [`DiskError`] if a file operation fails.
pub(crate) fn append(
    files: &Files,
    path: &Path,
    entries: &[AbortedTxn],
    from: usize,
) -> Result<(), DiskError> {
    let bytes = encode(&entries[from..]);
    let file = files.open(path, OpenMode::Create).context("open", path)?;
    let position = (from * ENTRY_BYTES) as u64;
    file.write_all_at(&[&bytes], position).context("write", path)?;
    file.set_len(position + bytes.len() as u64).context("truncate", path)
}

/// Writes a new file in place of a sealed segment's, which a snapshot may share.
///
/// # Errors
/// [`DiskError`] if a file operation fails.
pub(crate) fn replace(files: &Files, path: &Path, entries: &[AbortedTxn]) -> Result<(), DiskError> {
    files.write_atomic(path, &encode(entries)).context("write", path)
}

fn encode(entries: &[AbortedTxn]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(entries.len() * ENTRY_BYTES);
    entries.iter().for_each(|entry| entry.encode(&mut bytes));
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn aborted(producer: i64, first: Offset, last: Offset, stable: Offset) -> AbortedTxn {
        AbortedTxn {
            producer_id: ProducerId(producer),
            first_offset: first,
            last_offset: last,
            last_stable_offset: stable,
        }
    }

    #[test]
    fn encoding_matches_kafka() {
        let mut out = Vec::new();
        aborted(5, 100, 258, 90).encode(&mut out);
        #[rustfmt::skip]
        assert_eq!(out, [
            0, 0,
            0, 0, 0, 0, 0, 0, 0, 5,  0, 0, 0, 0, 0, 0, 0, 100,
            0, 0, 0, 0, 0, 0, 1, 2,  0, 0, 0, 0, 0, 0, 0, 90,
        ]);
        assert_eq!(decode(&out), Some(vec![aborted(5, 100, 258, 90)]));
        assert_eq!(decode(&out[1..]), None);
        out[1] = 1;
        assert_eq!(decode(&out), None, "an unknown version");
    }

    proptest! {
        #[test]
        fn appended_entries_round_trip(rows in proptest::collection::vec((0..i64::MAX, 0i64..99, 0i64..99), 0..9), split in 0usize..9) {
            let mut last = 0;
            let entry = |(producer, first, more): (i64, i64, i64)| {
                last += first + more + 1;
                aborted(producer, last - more - 1, last, last - more)
            };
            let entries: Vec<_> = rows.into_iter().map(entry).collect();
            let (files, path) = (Files::Sim(Default::default()), Path::new("/0.txnindex"));
            let split = split.min(entries.len());
            append(&files, path, &entries[..split], 0).unwrap();
            append(&files, path, &entries, split).unwrap();
            prop_assert_eq!(decode(&files.read(path).unwrap()), Some(entries));
        }
    }
}
