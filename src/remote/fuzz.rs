//! The fuzz target for the objects in a bucket.

use prost::Message;

use crate::manifest::{Manifest, Page, start_of_run, version_in_name};
use crate::object::{decode, encode};
use crate::owner::Owner;
use ottla_base::common::LeaderEpoch;

/// Takes the input as a whole object, and again as its message, to get past the checksum.
fn decode_both_ways<M: Message + Default>(data: &[u8]) -> Option<M> {
    let _ = decode::<M>(data, 0);
    let object = encode(&M::decode(data).ok()?, 0);
    let message = decode(&object, 0).expect("encoded data decodes");
    assert_eq!(encode(&message, 0), object);
    Some(message)
}

pub fn objects(data: &[u8]) {
    version_in_name(&String::from_utf8_lossy(data));
    if let Some(owner) = decode_both_ways::<Owner>(data) {
        owner.allows_restore(1);
    }
    if let Some(page) = decode_both_ways::<Page>(data) {
        start_of_run(&page.chunks, page.chunks.last().map_or(0, |it| it.end_offset));
    }
    let Some(mut manifest) = decode_both_ways(data).filter(Manifest::is_consistent) else { return };
    manifest.size_bytes();
    manifest.abort_markers(manifest.last_epoch().unwrap_or(LeaderEpoch(0)), manifest.newest_ms());
    manifest.note_start(manifest.end_offset);
    assert!(manifest.is_consistent() && manifest.is_empty());
}
