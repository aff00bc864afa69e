//! Serves the API versions that Kafka 4 has removed. The service sees only supported ones.
//!
//! Requests are rewritten here because kafka-protocol has no codecs for removed versions.

use bytes::Bytes;

use super::charges::RequestCharges;
use super::{Connection, DisconnectReason};
use crate::validation::InvalidFrameError;
use crate::{CloseReason, Reply, Service};
use ottla_protocol::removed_versions::RemovedVersion;
use ottla_protocol::wire::ResponseChunk;

/// The copy is made before the guard has run, and no pool is charged for it. This much holds the
/// offsets of 300 000 partitions.
const FRAME_BYTES_MAX: usize = 8 << 20;

impl<S: Service> Connection<S> {
    /// Returns `frame` in a supported version, and has the next reply rewritten in `removed`.
    pub(super) async fn upgrade_request(
        &mut self,
        removed: RemovedVersion,
        frame: Bytes,
        charges: &mut RequestCharges,
    ) -> Result<Bytes, DisconnectReason> {
        // The replies to earlier Produce requests must not be taken for this one's.
        charges.settle_frame(&self.context);
        self.finish_acks().await?;
        self.removed_version = Some(removed);
        let upgraded = match frame.len() {
            ..=FRAME_BYTES_MAX => removed.upgrade_request(&frame).ok_or("ends too early"),
            _ => Err("has more than 8 MiB"),
        };
        upgraded.map_err(|fault| {
            let reason = format!("a request of a removed version {fault}");
            self.reject_frame(&InvalidFrameError::new(reason))
        })
    }
}

#[cold]
pub(super) fn downgrade_reply(removed: RemovedVersion, reply: Reply) -> Reply {
    let Reply::Frame { head, rest, throttle, has_error } = reply else { return reply };
    let mut frame = Vec::from(head);
    for chunk in rest {
        match chunk {
            ResponseChunk::Bytes(bytes) => frame.extend_from_slice(&bytes),
            ResponseChunk::File(_) => unreachable!("no removed version that is served has records"),
        }
    }
    match removed.downgrade_response(&frame) {
        Some(head) => Reply::Frame { head, rest: Vec::new(), throttle, has_error },
        None => Reply::Close(CloseReason::BadRequest("the response cannot be encoded".to_owned())),
    }
}
