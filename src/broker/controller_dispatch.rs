//! Serves the controller listeners. They open before the quorum does, because its members must talk
//! in order to found it.
//!
//! Until a controller has caught up, its ACLs are those that its own log knows to be committed. It
//! judges the quorum's messages by them, since it could never catch up otherwise. Kafka's APIs are
//! then served to super users only. Others lose their connection rather than get a denial, which
//! they would take for final.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};

use super::authorization::authorize_quorum_message;
use super::dispatch::{decode_request, encode_frame, refuse};
use super::envelope::FORWARDED_BYTES_MAX;
use super::handlers::{self, Serving};
use super::{ControllerApis, Dispatcher, zookeeper_words};
use ottla_base::env::Env;
use ottla_config::ZOOKEEPER_LISTENER;
use ottla_net::{IncomingRequest, ListenerInfo, RequestProgress, Service};
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{OttlaQuorumRequest, OttlaQuorumResponse};
use ottla_protocol::wire::WireResponse as _;
use ottla_quorum::QuorumInbox;
use ottla_security::Authorizer;

/// How long a request waits for a controller that is starting. Nodes that start together then need
/// no retry, while a controller that still looks for its cluster does not hold a peer for long.
const ACTIVATION_WAIT_MAX: Duration = Duration::from_millis(500);

/// Serves the requests of all controller listeners of one node.
pub struct ControllerDispatcher {
    env: Env,
    inbox: QuorumInbox,
    authorizer: Option<Arc<dyn Authorizer>>,
    dispatcher: watch::Sender<Option<Arc<Dispatcher<ControllerApis>>>>,
    /// Has a permit for each byte that the decoded contents of envelopes may take.
    forwarded_memory: Semaphore,
}

impl ControllerDispatcher {
    /// Serves only the messages of the quorum until [`Self::activate`]. Without an `authorizer`
    /// every request is allowed.
    pub fn new(env: Env, inbox: QuorumInbox, authorizer: Option<Arc<dyn Authorizer>>) -> Self {
        let forwarded_memory = Semaphore::new(FORWARDED_BYTES_MAX);
        Self { env, inbox, authorizer, dispatcher: watch::Sender::new(None), forwarded_memory }
    }

    /// Starts serving Kafka's APIs.
    pub fn activate(&self, controller: Arc<ControllerApis>) {
        let dispatcher = Dispatcher::new(controller, self.authorizer.clone());
        self.dispatcher.send_replace(Some(Arc::new(dispatcher)));
    }

    async fn wait_for_activation(&self) -> Option<Arc<Dispatcher<ControllerApis>>> {
        let clock = &self.env.clock;
        let mut dispatcher = self.dispatcher.subscribe();
        let activated = async { dispatcher.wait_for(Option::is_some).await.ok()?.clone() };
        clock.timeout_at(clock.deadline_in(ACTIVATION_WAIT_MAX), activated).await?
    }

    /// Serves the private API. It is not among the request metrics, whose names are Kafka's.
    async fn serve_quorum_message(&self, incoming: IncomingRequest) -> RequestProgress {
        let call = match decode_request::<OttlaQuorumRequest>(incoming) {
            Ok(call) => call,
            Err(reply) => return RequestProgress::Done(reply),
        };
        let message = match authorize_quorum_message(self.authorizer.as_deref(), &call) {
            Ok(()) => self.inbox.handle(call.request.message).await.map_err(|error| {
                tracing::debug!(peer = %call.peer, %error, "invalid message for the quorum");
                ErrorCode::InvalidRequest
            }),
            Err(code) => Err(code),
        };
        let response = match message {
            Ok(message) => OttlaQuorumResponse::default().with_message(message),
            Err(code) => OttlaQuorumResponse::default().with_error_code(code as i16),
        };
        let reply = encode_frame(&call.header, response.error_code != 0, &|out| {
            response.encode_chunks(out, call.header.version)
        });
        RequestProgress::Done(reply)
    }

    fn is_ready_for(&self, controller: &ControllerApis, incoming: &IncomingRequest) -> bool {
        let Some(authorizer) = &self.authorizer else { return true };
        incoming.header.key == ApiKey::ApiVersions
            || authorizer.is_ready_for(incoming.session.principal())
            || is_active(controller)
    }

    fn route<'a>(
        &'a self,
        dispatcher: &'a Dispatcher<ControllerApis>,
        incoming: IncomingRequest,
    ) -> Serving<'a> {
        match incoming.header.key {
            ApiKey::Envelope => {
                // A standby's ACLs may lag, and its denial would reach the client.
                let may_judge = self.authorizer.is_none() || is_active(&dispatcher.role);
                Box::pin(dispatcher.serve_envelope(incoming, &self.forwarded_memory, may_judge))
            }
            _ => handlers::route_on_controller(dispatcher, incoming),
        }
    }
}

impl Service for ControllerDispatcher {
    async fn call(&self, incoming: IncomingRequest) -> RequestProgress {
        let key = incoming.header.key;
        if key == ApiKey::OttlaQuorum {
            return self.serve_quorum_message(incoming).await;
        }
        if !key.spec().is_some_and(|spec| spec.scope.has_controller()) {
            return refuse(format!("{key} is not served on a controller listener"));
        }
        let Some(dispatcher) = self.wait_for_activation().await else {
            return refuse(format!(
                "{key} is not served until this controller has joined a cluster"
            ));
        };
        if !self.is_ready_for(&dispatcher.role, &incoming) {
            return refuse(format!(
                "{key} is served only to super users until this controller has caught up"
            ));
        }
        if !incoming.is_version_supported {
            return dispatcher.reject_version(&incoming.header);
        }
        let route = |incoming| self.route(&dispatcher, incoming);
        match dispatcher.count(&incoming.header) {
            Some(sample) => dispatcher.serve_timed(incoming, sample, route).await,
            None => route(incoming).await,
        }
    }

    fn answer_word(&self, listener: &ListenerInfo, word: [u8; 4]) -> Option<String> {
        let dispatcher = self.dispatcher.borrow().clone();
        let controller = dispatcher.as_ref().map(|dispatcher| &*dispatcher.role);
        zookeeper_words::answer(word, controller).filter(|_| *listener.name == *ZOOKEEPER_LISTENER)
    }
}

/// Whether `controller` leads the quorum, and so has applied all that is committed.
fn is_active(controller: &ControllerApis) -> bool {
    controller.quorum.leader().borrow().node_id == Some(controller.id.0)
}
