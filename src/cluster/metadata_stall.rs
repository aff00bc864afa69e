//! A broker whose metadata has stalled has itself fenced. It cannot learn who has taken over, so it
//! also turns its clients away, which would otherwise wait at partitions that it no longer leads.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{OnceLock, Weak};

use ottla_base::common::Offset;
use ottla_controller::BrokerHeartbeatResult;
use ottla_replica::Replicas;

/// Whether the controller has fenced this broker for stalled metadata.
#[derive(Default)]
pub struct MetadataStall {
    is_fenced: AtomicBool,
    is_log_unwritable: AtomicBool,
    /// They hold back the writes that the dispatcher still lets through, so they are told first.
    pub(super) replicas: OnceLock<Weak<Replicas>>,
}

impl MetadataStall {
    #[inline]
    pub fn is_fenced(&self) -> bool {
        self.is_fenced.load(Ordering::Relaxed)
    }

    /// The cause and the remedy, while the broker is fenced.
    pub fn explanation(&self) -> Option<&'static str> {
        self.is_fenced().then(|| match self.is_log_unwritable.load(Ordering::Relaxed) {
            true => {
                "this broker is fenced because it cannot write its metadata log: the disk is full, \
                 or descriptors or memory have run out; it returns by itself once there is room"
            }
            false => {
                "this broker is fenced because its metadata is behind; if it does not catch up, \
                 look for a disk that hangs, and restart it"
            }
        })
    }
}

/// Judges a broker's metadata at each of its heartbeats.
#[derive(Default)]
pub(super) struct StallDetector {
    /// For how many heartbeats in a row the node's own metadata log has not been writable.
    unwritable_count: u32,
    /// The offset that the controller has found too low.
    refused_offset: Option<Offset>,
    was_ever_unfenced: bool,
}

impl StallDetector {
    /// Call it once before each heartbeat. A shortage that passes before the next one is ignored.
    pub fn wants_fence(&mut self, is_log_stalled: bool, metadata_offset: Offset) -> bool {
        self.unwritable_count =
            if is_log_stalled { self.unwritable_count.saturating_add(1) } else { 0 };
        // A new active controller does not know what its predecessor was waiting for.
        self.is_log_unwritable() || self.refused_offset == Some(metadata_offset)
    }

    /// Updates `stall` from the response to the heartbeat that has reported `metadata_offset`.
    pub fn on_response(
        &mut self,
        result: &BrokerHeartbeatResult,
        metadata_offset: Offset,
        stall: &MetadataStall,
    ) {
        self.was_ever_unfenced |= !result.is_fenced;
        if result.is_fenced && !result.is_caught_up && self.was_ever_unfenced {
            self.refused_offset = Some(metadata_offset);
        }
        let is_behind = self.refused_offset == Some(metadata_offset);
        let is_fenced = result.is_fenced && (self.is_log_unwritable() || is_behind);
        stall.is_log_unwritable.store(self.is_log_unwritable(), Ordering::Relaxed);
        if let Some(replicas) = stall.replicas.get().and_then(Weak::upgrade) {
            replicas.log_dirs.set_fenced(is_fenced);
        }
        if stall.is_fenced.swap(is_fenced, Ordering::Relaxed) != is_fenced {
            match stall.explanation() {
                Some(explanation) => tracing::error!("{explanation}"),
                None => tracing::info!("this broker follows the metadata again"),
            }
        }
    }

    fn is_log_unwritable(&self) -> bool {
        self.unwritable_count > 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_stays_fenced_from_a_lasting_stall_until_its_metadata_moves() {
        let (mut detector, stall) = (StallDetector::default(), MetadataStall::default());
        #[rustfmt::skip]
        let table = [
            // log stalled, offset, wants fence, fenced, caught up, explanation
            (false, 4, false, true,  false, None),
            (false, 5, false, false, true,  None),
            (true,  5, false, false, true,  None),
            (false, 6, false, false, true,  None),
            (true,  6, false, false, true,  None),
            (true,  6, true,  true,  true,  Some("cannot write")),
            (false, 6, false, true,  false, Some("is behind")),
            (false, 6, true,  true,  true,  Some("is behind")),
            (false, 9, false, false, true,  None),
        ];
        for row @ (is_log_stalled, offset, wants_fence, is_fenced, is_caught_up, words) in table {
            assert_eq!(detector.wants_fence(is_log_stalled, offset), wants_fence, "{row:?}");
            let result = BrokerHeartbeatResult { is_fenced, is_caught_up, ..Default::default() };
            detector.on_response(&result, offset, &stall);
            assert_eq!(stall.is_fenced(), words.is_some(), "{row:?}");
            assert!(stall.explanation().unwrap_or("").contains(words.unwrap_or("")), "{row:?}");
        }
    }
}
