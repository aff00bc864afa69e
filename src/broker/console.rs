//! What the console needs of a broker: requests in a user's name, and the queries of other brokers
//! (OttlaConsole).
//!
//! Brokers exchange only typed queries, because raw requests would let CLUSTER_ACTION call any API
//! as any user.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use crate::envelope::FORWARDED_BYTES_MAX;
use crate::handlers::{Call, Handler};
use crate::transactions::losses;
use crate::{Broker, Dispatcher};
use ottla_net::{
    CloseReason, IncomingRequest, ListenerInfo, Reply, RequestProgress, Service, ValidatedRequest,
    validate_frame,
};
use ottla_protocol::messages::OttlaConsoleRequest;
use ottla_security::{ClientIdentity, Session};

/// The message of an OttlaConsole request, which is sent as JSON.
#[derive(Serialize, Deserialize)]
pub struct QueryMessage {
    pub user: Option<(String, IpAddr)>,
    pub name: String,
    pub json: String,
}

pub(crate) type QueryHandler =
    Box<dyn Fn(QueryMessage) -> BoxFuture<'static, Option<Bytes>> + Send + Sync>;

impl Broker {
    async fn answer_query(&self, message: &[u8]) -> Option<Bytes> {
        let message: QueryMessage = serde_json::from_slice(message).ok()?;
        match message.name.as_str() {
            losses::QUERY_NAME => self.answer_loss_query(&message.json).await,
            _ => self.console_queries.get()?(message).await,
        }
    }

    /// Whether another broker can have sent a request on `listener`. The private APIs trust their
    /// sender to name the user or to have checked the rights, so nobody else may use them.
    pub(crate) fn expects_brokers_on(&self, listener: &ListenerInfo) -> bool {
        *listener.name == *self.config.load().listeners.inter_broker
            && self.image().has_several_brokers()
    }
}

impl Handler for OttlaConsoleRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let message = match broker.expects_brokers_on(&call.listener) {
            true => broker.answer_query(&call.request.message).await,
            false => None,
        };
        Self::Response::default().with_message(message.unwrap_or_default())
    }
}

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
