//! Takes every request through the same steps: decode, authorize, handle, throttle, encode.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::BufMut;
use tracing::error;

use super::activity::ClientObserver;
use super::authorization::{
    AccessContext, AccessDecision, Authority, Authorize, InjectedError, NoRestrictions,
};
use super::handlers::{self, AnyCall, Call, Handler, Serving, api_versions, produce};
use super::request_metrics::{RequestKind, RequestMeasurement, RequestSample};
use super::throttling::{Meter, is_request_of_nodes, mute_after, raise_throttle};
use super::{Broker, Role};
use ottla_base::common::ShardedArc;
use ottla_base::env::{Instant, Stream};
use ottla_net::{
    CloseReason, ConnectionObserver, IncomingRequest, ListenerInfo, Reply, RequestProgress, Service,
};
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::header::{RequestHeader, write_response_header};
use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::wire::{
    DecodeError, EncodeError, ResponseChunks, WireOutput as _, WireRequest, WireResponse,
};
use ottla_security::Authorizer;

/// Serves the requests of all listeners of one role.
pub struct Dispatcher<S = Broker> {
    pub(super) role: Arc<S>,
    /// The same, for requests that keep a reference while they wait.
    role_references: ShardedArc<S>,
    authority: Option<ShardedArc<Authority>>,
    injected: Option<Arc<InjectedError>>,
}

impl<S: Role> Dispatcher<S> {
    /// Without an `authorizer` every request is allowed.
    pub fn new(role: Arc<S>, authorizer: Option<Arc<dyn Authorizer>>) -> Self {
        let authority = authorizer.map(|authorizer| Authority::shared(role.clone(), authorizer));
        Self { role_references: ShardedArc::new(role.clone()), role, authority, injected: None }
    }

    fn authorizer(&self) -> Option<&Arc<dyn Authorizer>> {
        self.authority.as_ref().map(|authority| &authority.authorizer)
    }

    /// A dispatcher for one request, whose authorization step also injects `error`.
    pub(super) fn with_injected_error(&self, error: InjectedError) -> Self {
        let authorizer = self.authorizer().cloned().or_else(|| Some(Arc::new(NoRestrictions)));
        Self { injected: Some(Arc::new(error)), ..Self::new(self.role.clone(), authorizer) }
    }

    /// The authorization step of every API: applies the API's `rule` to the request.
    #[inline]
    pub(super) fn authorize<R: 'static, T: 'static>(
        &self,
        call: &mut Call<R>,
        rule: impl FnOnce(&mut R, AccessContext) -> AccessDecision<T>,
    ) -> AccessDecision<T> {
        let Some(authority) = &self.authority else { return AccessDecision::allow() };
        let access = AccessContext::new(authority.local(), self.injected.clone(), call);
        rule(&mut call.request, access)
    }

    /// See [`Authorizer::revision`]. An injected error must reach every partition of a session.
    #[inline]
    pub(super) fn access_revision(&self) -> Option<u64> {
        self.authorizer().map_or(Some(0), |it| it.revision()).filter(|_| self.injected.is_none())
    }

    /// The time at which a request starts, or `None` if there is no quota to measure it for.
    #[inline]
    pub(super) fn start_measuring(&self) -> Option<Instant> {
        self.role.quotas().has_request_quotas().then(|| self.role.env().clock.now())
    }

    /// Measures a request from its `start`, if it has one.
    #[inline]
    pub(super) fn meter(&self, call: &AnyCall, start: Option<Instant>) -> Meter<'_> {
        match start {
            Some(start) if !self.is_exempt(call) => Meter::new(&*self.role, call, start),
            _ => Meter::default(),
        }
    }

    /// Quotas spare the requests of nodes, and those that precede a login. A stranger must neither
    /// use up the quota of a client id nor create an entry for each id that it invents.
    fn is_exempt(&self, call: &AnyCall) -> bool {
        let Call { session, peer, .. } = call;
        session.precedes_login()
            || is_request_of_nodes(call)
                && session.may_act_as_node(*peer, self.authorizer().map(Arc::as_ref))
    }

    /// Serves an API that has a [`Handler`].
    pub(super) async fn serve<R: Handler<S>>(&self, incoming: IncomingRequest) -> RequestProgress {
        let start = self.start_measuring();
        let mut call = match decode_request::<R>(incoming) {
            Ok(call) => call,
            Err(reply) => return RequestProgress::Done(reply),
        };
        let mut meter = self.meter(&call, start);
        let mut response = meter.excluding_waits(pin!(self.respond(&mut call))).await;
        let throttle = meter.charge_time();
        RequestProgress::Done(self.throttled_reply(&call.header, &mut response, throttle))
    }

    /// Encodes a response after which the client must wait for at least `throttle`.
    #[inline]
    pub(super) fn throttled_reply(
        &self,
        header: &RequestHeader,
        response: &mut impl WireResponse,
        throttle: Duration,
    ) -> Reply {
        let throttle = raise_throttle(response.throttle_time_ms(), throttle);
        mute_after(encode_response(&*self.role, header, response), throttle)
    }

    /// Authorizes a decoded request and runs its handler.
    pub(super) async fn respond<R: Handler<S>>(&self, call: &mut Call<R>) -> R::Response {
        if let Some(refusal) = R::TOKEN_REFUSAL
            && !call.session.allows_token_requests()
        {
            return refusal(call, ErrorCode::DelegationTokenRequestNotAllowed);
        }
        match self.authorize(call, Authorize::authorize) {
            AccessDecision::Proceed(amendment) => {
                let mut response = R::handle(&self.role, call).await;
                amendment.apply(&mut response);
                response
            }
            AccessDecision::Deny(response) => response,
        }
    }

    /// Responds to an unsupported version of ApiVersions.
    pub(super) fn reject_version(&self, header: &RequestHeader) -> RequestProgress {
        let response = api_versions::unsupported_version_response(&*self.role);
        let v0_header = RequestHeader { version: 0, ..header.clone() };
        RequestProgress::Done(encode_response(&*self.role, &v0_header, &response))
    }

    /// Counts a request. Returns a sample if it should go through [`Self::serve_timed`].
    #[inline]
    pub(super) fn count(&self, header: &RequestHeader) -> Option<RequestSample> {
        self.role.request_counters().count(
            RequestKind::of(header),
            header.version,
            &self.role.env().clock,
        )
    }

    /// Serves a sampled request by `route` and records its times once the response is ready.
    pub(super) async fn serve_timed<'a>(
        &self,
        incoming: IncomingRequest,
        sample: RequestSample,
        route: impl FnOnce(IncomingRequest) -> Serving<'a>,
    ) -> RequestProgress {
        let kind = RequestKind::of(&incoming.header);
        let body_bytes = incoming.body.len();
        let mut serving = route(incoming);
        let mut first_poll_end = None;
        let served = poll_fn(|cx| {
            let progress = serving.as_mut().poll(cx);
            let now = self.role.env().clock.now();
            let local_end = *first_poll_end.get_or_insert(now);
            progress
                .map(|progress| (progress, RequestMeasurement { body_bytes, local_end, end: now }))
        });
        let (progress, measurement) = served.await;
        let RequestProgress::Deferred { reply, holds_frame_charge } = progress else {
            self.role.request_counters().record(kind, sample, &measurement);
            return progress;
        };
        let role = self.role.clone();
        let reply = Box::pin(async move {
            let reply = reply.await;
            let end = role.env().clock.now();
            role.request_counters().record(
                kind,
                sample,
                &RequestMeasurement { end, ..measurement },
            );
            reply
        });
        RequestProgress::Deferred { reply, holds_frame_charge }
    }
}

impl Dispatcher {
    /// The answer to a request that no handler gets.
    #[inline(always)]
    pub(super) fn refusal(&self, incoming: &IncomingRequest) -> Option<RequestProgress> {
        if !incoming.is_version_supported {
            return Some(self.reject_version(&incoming.header));
        }
        // A client that is new here must still learn of the other brokers.
        if self.role.controller.stall().is_fenced()
            && !matches!(incoming.header.key, ApiKey::ApiVersions | ApiKey::Metadata)
            && !produce::has_no_other_taker(&self.role, incoming)
        {
            return Some(RequestProgress::Done(Reply::Close(CloseReason::MetadataStalled)));
        }
        None
    }

    /// Passes a request to its handler, with the `sample` that [`Self::count`] has returned for it.
    #[inline(always)]
    pub(super) fn route(
        &self,
        incoming: IncomingRequest,
        sample: Option<RequestSample>,
    ) -> Serving<'_> {
        let route = move |incoming| handlers::route_on_broker(self, incoming);
        match sample {
            None => route(incoming),
            Some(sample) => Box::pin(self.serve_timed(incoming, sample, route)),
        }
    }

    /// Serves a Produce. Its handler encodes the response, which may be deferred or not sent.
    pub(super) async fn serve_produce(&self, incoming: IncomingRequest) -> RequestProgress {
        let start = self.start_measuring();
        let body_bytes = incoming.body.len();
        let mut call = match decode_request::<ProduceRequest>(incoming) {
            Ok(call) => call,
            Err(reply) => return RequestProgress::Done(reply),
        };
        let mut meter = self.meter(&call, start);
        let quota = meter.charge_produce(&call, body_bytes);
        match self.authorize(&mut call, Authorize::authorize) {
            AccessDecision::Proceed(denied) => {
                let handling =
                    pin!(produce::handle(&self.role_references, &mut call, denied, quota));
                meter.excluding_waits(handling).await
            }
            AccessDecision::Deny(response) => {
                let reply =
                    produce::denial_reply(&self.role, &call, response, quota.throttle_time_ms);
                RequestProgress::Done(reply)
            }
        }
    }
}

impl Service for Dispatcher {
    async fn call(&self, incoming: IncomingRequest) -> RequestProgress {
        if let Some(hooks) = &self.role.test_hooks {
            return self.serve_under_test(hooks, incoming).await;
        }
        if let Some(refusal) = self.refusal(&incoming) {
            return refusal;
        }
        let header = &incoming.header;
        match self.count(header) {
            // Produce is the hottest request, so it avoids the allocation in `route`.
            None if header.key == ApiKey::Produce => self.serve_produce(incoming).await,
            // Boxed here and not in `route`, so that the crate `hot` compiles it.
            None if header.key == ApiKey::Fetch => {
                // With the memory at hand, the future is built there instead of being copied.
                Box::into_pin(Box::write(Box::new_uninit(), self.serve_fetch(incoming))).await
            }
            sample => self.route(incoming, sample).await,
        }
    }

    fn observer(
        &self,
        listener: &Arc<ListenerInfo>,
        peer: SocketAddr,
        stream: &Stream,
    ) -> Option<Box<dyn ConnectionObserver>> {
        let activity = self.role.activity.clone()?;
        Some(Box::new(ClientObserver::new(&self.role, activity, listener, peer, stream.local_ip())))
    }

    fn end_share_sessions(&self, listener: &ListenerInfo, peer: SocketAddr) {
        self.end_sessions_of(listener, peer);
    }

    fn disconnection(
        &self,
        listener: &ListenerInfo,
        peer: SocketAddr,
    ) -> Option<Pin<Box<dyn Future<Output = ()> + Send>>> {
        let hooks = self.role.test_hooks.as_ref()?;
        // The nodes of a local cluster have a listener to themselves.
        let config = self.role.config.load();
        if config.ottla.brokers.is_some() && *listener.name == *config.listeners.inter_broker {
            return None;
        }
        Some(Box::pin(hooks.gate.disconnection((self.role.id, peer))))
    }
}

/// Closes the connection instead of responding.
pub(super) fn refuse(reason: String) -> RequestProgress {
    RequestProgress::Done(Reply::Close(CloseReason::BadRequest(reason)))
}

/// # Errors
/// Returns a reply that closes the connection if the body is not valid for its key and version.
#[inline]
pub(super) fn decode_request<R: WireRequest>(incoming: IncomingRequest) -> Result<Call<R>, Reply> {
    let IncomingRequest { header, mut body, peer, listener, session, .. } = incoming;
    match R::decode(&mut body, header.version).and_then(R::checked) {
        Ok(request) => Ok(Call { header, request, peer, listener, session }),
        Err(error) => Err(reject_body(header, error)),
    }
}

#[cold]
fn reject_body(header: RequestHeader, error: DecodeError) -> Reply {
    Reply::Close(CloseReason::BadRequest(format!("{} v{}: {error}", header.key, header.version)))
}

/// Encodes a complete response frame and counts its error codes.
pub(super) fn encode_response<R: WireResponse>(
    role: &impl Role,
    header: &RequestHeader,
    response: &R,
) -> Reply {
    let has_error = role.request_counters().count_errors(header.key, header.version, response);
    encode_frame(header, has_error, &|out| response.encode_chunks(out, header.version))
}

/// Puts a frame around a body. It is not generic, so that all APIs share one copy.
#[inline]
pub(super) fn encode_frame(
    header: &RequestHeader,
    has_error: bool,
    encode_body: &dyn Fn(&mut ResponseChunks) -> Result<(), EncodeError>,
) -> Reply {
    let mut chunks = ResponseChunks::new();
    chunks.buffer().put_i32(0); // The size is filled in below.
    write_response_header(header.key, header.version, header.correlation_id, chunks.buffer());
    if let Err(error) = encode_body(&mut chunks) {
        error!(api_key = %header.key, version = header.version, %error, "cannot encode response");
        let reason = format!("the response cannot be encoded: {error}");
        return Reply::Close(CloseReason::BadRequest(reason));
    }
    let size = chunks.size_bytes() - 4;
    let (mut head, rest) = chunks.into_head_and_rest();
    head[..4].copy_from_slice(&(size as u32).to_be_bytes());
    Reply::Frame { head: head.freeze(), rest, throttle: Duration::ZERO, has_error }
}
