//! Carries the quorum's messages to the controller listeners of its other members.

use std::io;
use std::pin::Pin;

use bytes::Bytes;

use crate::env::{Env, Instant};
use crate::net::{PeerError, PeerPool};
use crate::protocol::error::ErrorCode;
use crate::protocol::messages::OttlaQuorumRequest;
use crate::quorum::QuorumTransport;

/// Replication, a snapshot, a vote, a check of the leadership and a hello may all be under way.
const CONNECTIONS_MAX: usize = 8;

/// Sends each message as the body of Ottla's private API key.
pub struct RaftTransport(PeerPool);

impl RaftTransport {
    pub fn new(env: &Env) -> Self {
        Self(PeerPool::new(env, "ottla-quorum", CONNECTIONS_MAX))
    }
}

impl QuorumTransport for RaftTransport {
    fn call<'a>(
        &'a self,
        address: &'a str,
        message: Bytes,
        deadline: Instant,
    ) -> Pin<Box<dyn Future<Output = io::Result<Bytes>> + Send + 'a>> {
        Box::pin(async move {
            let request = OttlaQuorumRequest { message };
            let response =
                self.0.call(address, &request, 0, deadline).await.map_err(to_io_error)?;
            match response.error_code == ErrorCode::None as i16 {
                true => Ok(response.message),
                false => {
                    self.disconnect(address);
                    Err(io::Error::other("the peer rejected the message"))
                }
            }
        })
    }

    fn disconnect(&self, address: &str) {
        self.0.disconnect(address);
    }
}

fn to_io_error(error: PeerError) -> io::Error {
    match error {
        PeerError::Connect(error) => error,
        PeerError::TimedOut => io::ErrorKind::TimedOut.into(),
        other => io::Error::other(other),
    }
}
