//! Fuzz targets for the decoders of index, snapshot, checkpoint and metadata files.

use crate::formats::clean_shutdown::CleanShutdownMarker;
use crate::formats::index::{ActiveIndex, IndexEntry, OffsetEntry, TimeEntry, last_entry, lookup};
use crate::formats::meta_properties::MetaProperties;
use crate::formats::partition_metadata::{LogState, decode_partition_metadata};
use crate::formats::{file_names, producer_snapshot};
use crate::writing::leader_epochs::LeaderEpochs;

fn check_index<E: IndexEntry>(data: &[u8]) {
    let last_sealed = last_entry::<E>(data);
    let active = ActiveIndex::<E>::decode(data);
    if let Some(entry) = last_sealed {
        lookup::<E>(data, entry.key());
    }
    if let Some(active) = active {
        assert_eq!(active.last(), last_sealed);
        for entry in active.entries() {
            assert_eq!(active.lookup(entry.key()), Some(*entry));
            assert_eq!(lookup::<E>(data, entry.key()), Some(*entry));
        }
    }
}

pub fn offset_index(data: &[u8]) {
    check_index::<OffsetEntry>(data);
}

pub fn time_index(data: &[u8]) {
    check_index::<TimeEntry>(data);
}

pub fn txn_index(data: &[u8]) {
    let Some(entries) = crate::formats::txn_index::decode(data) else { return };
    let mut bytes = Vec::new();
    entries.iter().for_each(|entry| entry.encode(&mut bytes));
    assert_eq!(bytes, data);
}

/// Decodes the input as it is, and again with a valid version and CRC to reach the entry decoder.
pub fn producer_snapshot(data: &[u8]) {
    assert!(producer_snapshot::decode(data).is_none_or(|producers| producers.len() <= data.len()));
    if data.len() < 10 {
        return;
    }
    let mut bytes = data.to_vec();
    bytes[..2].copy_from_slice(&[0, 1]);
    let crc = crc32c::crc32c(&bytes[6..]);
    bytes[2..6].copy_from_slice(&crc.to_be_bytes());
    let Some(producers) = producer_snapshot::decode(&bytes) else { return };
    let encoded = producer_snapshot::encode(producers.iter().map(|(id, producer)| (*id, producer)));
    let decoded = producer_snapshot::decode(&encoded).expect("encoded data decodes");
    assert_eq!(decoded.len(), producers.len());
}

pub fn checkpoint(data: &[u8]) {
    let Ok(offsets) = crate::formats::checkpoint::decode_offsets(data) else { return };
    let encoded = crate::formats::checkpoint::encode_offsets(&offsets);
    assert_eq!(
        crate::formats::checkpoint::decode_offsets(&encoded).expect("encoded data decodes"),
        offsets
    );
}

pub fn leader_epochs(data: &[u8]) {
    let Ok(epochs) = LeaderEpochs::decode(data) else { return };
    let decoded = LeaderEpochs::decode(&epochs.encode()).expect("encoded data decodes");
    assert_eq!(decoded.entries(), epochs.entries());
}

/// Covers `meta.properties`, `partition.metadata`, the clean shutdown marker and file names.
pub fn small_files(data: &[u8]) {
    if let Some(marker) = CleanShutdownMarker::decode(data) {
        let decoded = CleanShutdownMarker::decode(marker.encode().as_bytes());
        assert_eq!(decoded.map(|decoded| decoded.encode()), Some(marker.encode()));
    }
    let text = String::from_utf8_lossy(data);
    if let Ok(meta) = MetaProperties::decode(data) {
        assert!(MetaProperties::decode(meta.encode().as_bytes()).is_ok());
    }
    let _ = decode_partition_metadata(&text);
    let _ = LogState::decode(&text);
    let _ = crate::LocalBase::decode(data);
    let _ = file_names::parse_segment_file(&text);
    let _ = file_names::parse_dir(&text);
}
