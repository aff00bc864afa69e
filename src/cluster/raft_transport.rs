//! Carries the quorum's messages to the controller listeners of its other members.

use std::io;

use bytes::Bytes;

use super::NO_CLUSTER_ACTION;
use ottla_base::env::Instant;
use ottla_net::{PeerConnector, PeerError, PeerPool, PeerPurpose};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{OttlaQuorumRequest, OttlaQuorumResponse};
use ottla_quorum::{ConnectionEnd, QuorumTransport, TransportFuture};

/// Replication, a snapshot, a vote, a check of the leadership and a hello may all be under way.
const CONNECTIONS_MAX: usize = 8;

/// Sends each message as the body of Ottla's private API key.
pub struct RaftTransport(PeerPool);

impl RaftTransport {
    pub fn new(connector: &PeerConnector) -> Self {
        Self(PeerPool::new(connector, PeerPurpose::Quorum, CONNECTIONS_MAX))
    }

    fn read_answer(&self, address: &str, response: OttlaQuorumResponse) -> io::Result<Bytes> {
        self.0.note_verdict(address, response.error_code);
        let reason = match ErrorCode::try_from(response.error_code) {
            Ok(ErrorCode::None) => return Ok(response.message),
            Ok(ErrorCode::ClusterAuthorizationFailed) => NO_CLUSTER_ACTION,
            _ => "the peer rejected the message",
        };
        self.disconnect(address);
        Err(io::Error::new(io::ErrorKind::PermissionDenied, reason))
    }
}

impl QuorumTransport for RaftTransport {
    fn call<'a>(
        &'a self,
        address: &'a str,
        message: Bytes,
        deadline: Instant,
    ) -> TransportFuture<'a, Bytes> {
        Box::pin(async move {
            let request = OttlaQuorumRequest { message };
            let response = self.0.call(address, &request, 0, deadline).await;
            self.read_answer(address, response.map_err(to_io_error)?)
        })
    }

    fn hold<'a>(
        &'a self,
        address: &'a str,
        message: Bytes,
    ) -> TransportFuture<'a, (Bytes, ConnectionEnd)> {
        Box::pin(async move {
            let request = OttlaQuorumRequest { message };
            let (response, end) =
                self.0.hold(address, Some(&request), 0).await.map_err(to_io_error)?;
            let answer = self.read_answer(address, response.unwrap_or_default())?;
            Ok((answer, Box::pin(end) as ConnectionEnd))
        })
    }

    fn disconnect(&self, address: &str) {
        self.0.disconnect(address);
    }
}

pub(super) fn to_io_error(error: PeerError) -> io::Error {
    match error {
        PeerError::Connect(error) => error,
        PeerError::TimedOut => io::ErrorKind::TimedOut.into(),
        PeerError::Login(_) => io::Error::new(io::ErrorKind::PermissionDenied, error),
        other => io::Error::new(io::ErrorKind::InvalidData, other),
    }
}
