//! Requests in the name of the console's user.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::Dispatcher;
use crate::envelope::FORWARDED_BYTES_MAX;
use ottla_net::{
    CloseReason, IncomingRequest, ListenerInfo, Reply, RequestProgress, Service, ValidatedRequest,
    validate_frame,
};
use ottla_security::{ClientIdentity, Session};

impl Dispatcher {
    /// Serves a frame as if `client` had sent it. The caller enforces the throttle time.
    pub fn call_as(&self, client: ClientIdentity, frame: Bytes) -> BoxFuture<'_, Reply> {
        Box::pin(async move {
            let ValidatedRequest { header, body, is_version_supported, .. } =
                match validate_frame(frame, FORWARDED_BYTES_MAX) {
                    Ok(request) => request,
                    Err(error) => return Reply::Close(CloseReason::BadRequest(error.reason)),
                };
            let name = self.role.config.load().listeners.inter_broker.as_str().into();
            let listener =
                Arc::new(ListenerInfo { name, is_controller: false, host: Default::default() });
            let (peer, session) =
                (SocketAddr::new(client.host, 0), Session::from_login(client.principal, false));
            let pass = match &self.role.test_hooks {
                Some(hooks) => hooks.gate.admit(header.key).await,
                None => None,
            };
            let progress = self
                .call(IncomingRequest {
                    channel: None,
                    header,
                    body,
                    is_version_supported,
                    peer,
                    listener,
                    session,
                })
                .await;
            drop(pass);
            match progress {
                RequestProgress::Done(reply) => reply,
                RequestProgress::Deferred { reply, .. } => reply.await,
            }
        })
    }
}
