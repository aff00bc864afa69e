//! One client connection. Requests start in order and responses are written in order. Every
//! completely received request is processed, even if the peer has disconnected since.
//!
//! This file starts the requests, and `polling.rs` waits for the socket and for acknowledgements.
//! On a secured listener `login.rs` comes first. `runtime.rs` chooses the runtime, `charges.rs`
//! accounts for the memory of a request, and `alarm.rs` watches for rare events.
//! `removed_versions.rs` rewrites the messages of old clients.

mod alarm;
mod charges;
mod login;
mod polling;
mod removed_versions;
mod runtime;

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::thread;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::select;
use tokio::sync::oneshot;

use super::events::WarningRateLimits;
use super::frames::{FrameBuffer, FrameSizeError};
use super::limits::{ConnectionSettings, ConnectionSlot, LimitKind, is_node_client_id};
use super::memory::{MemoryCharge, MemoryPool, SMALL_BYTES};
use super::pending_logins::PendingLogin;
use super::response_queue::ResponseQueue;
use super::sasl::SaslAuthenticator;
use super::validation::{InvalidFrameError, ValidatedRequest, validate_frame};
use super::{
    CloseReason, ConnectionObserver, FetchChannel, IncomingRequest, ListenerInfo, PeerPurpose,
    Reply, RequestProgress, Service, ShutdownSignal, UNEXPECTED_TLS,
};
use alarm::Alarm;
use charges::RequestCharges;
use ottla_base::env::{Env, Instant, Stream};
use ottla_base::telemetry::Metrics;
use ottla_protocol::api::ApiKey;
use ottla_protocol::removed_versions::RemovedVersion;
use ottla_protocol::wire::ResponseChunk;
use ottla_security::{Authorizer, Session};
use polling::{ConnectionEvent, FrameReservation, timer_at};

pub use login::ListenerSecurity;

/// A connection yields to other tasks after this many frames or bytes.
const FRAMES_PER_TURN: usize = 64;
const BYTES_PER_TURN: usize = 1 << 20;
/// It also yields after this much time, which matters when requests are expensive.
const TIME_PER_TURN: Duration = Duration::from_millis(1);
/// The number of Produce requests per connection that may await their acknowledgement.
const PENDING_ACKS_MAX: usize = 64;
/// No new request starts while more response bytes than this are unsent.
const UNSENT_BYTES_MAX: usize = 1 << 20;
/// How long a connection that exceeds a limit has for showing that it is another node's.
const PROBATION: Duration = Duration::from_secs(1);

/// The reply to a Produce that awaits its own acknowledgement or that of an earlier one.
struct PendingReply {
    reply: Pin<Box<dyn Future<Output = Reply> + Send>>,
    /// The frame is gone, but its charge is kept so that a slow disk stops the reading.
    _frame_charge: Option<MemoryCharge>,
}

/// The settings and resources that connections share.
pub struct NetworkContext {
    pub env: Env,
    pub limits: ConnectionSettings,
    /// Memory of the frames being received or served (`queued.max.request.bytes`).
    pub frame_memory: MemoryPool,
    /// Memory of the decoded requests being processed.
    pub decoded_memory: MemoryPool,
    /// Memory of unsent responses. While it is full, a connection with a charged response starts no
    /// new request.
    pub response_memory: MemoryPool,
    pub headroom: ottla_base::env::Headroom,
    pub sendfile_seats: crate::SendfileSeats,
    pub metrics: Arc<Metrics>,
    pub warn_limits: WarningRateLimits,
    pub shutdown: ShutdownSignal,
    /// `None` on a plaintext listener.
    pub security: Option<ListenerSecurity>,
    /// Decides whether a connection may have a place that is reserved for nodes, and which budget
    /// its large requests wait for.
    pub authorizer: Option<Arc<dyn Authorizer>>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum DisconnectReason {
    #[error("closed by the peer")]
    PeerClosed,
    #[error("idle for longer than connections.max.idle.ms")]
    Idle,
    #[error("the broker is shutting down")]
    Shutdown,
    #[error("over the limit of {}", .0.name())]
    OverLimit(LimitKind),
    #[error("the login was not completed in time")]
    LoginTimedOut,
    #[error("the login was not completed, and others need the room")]
    Evicted,
    #[error(transparent)]
    Closed(#[from] CloseReason),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Whether more requests can arrive.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InputState {
    Open,
    /// Only bytes that have already arrived are read, because of a shutdown or a failed write.
    Draining,
    Closed,
}

pub struct Connection<S> {
    stream: Stream,
    peer: SocketAddr,
    listener: Arc<ListenerInfo>,
    session: Session,
    /// The connection's place among those that have not logged in. The login takes it.
    pending_login: Option<Box<PendingLogin>>,
    /// Handles re-authentication, so it is kept only for a SASL session that has a lifetime.
    authenticator: Option<Box<SaslAuthenticator>>,
    service: Arc<S>,
    observer: Option<Box<dyn ConnectionObserver>>,
    context: Arc<NetworkContext>,
    inbound: FrameBuffer,
    input: InputState,
    outbound: ResponseQueue,
    /// The charge for the bytes in `outbound`, once they exceed [`SMALL_BYTES`].
    unsent_charge: Option<MemoryCharge>,
    /// Set once a response was dropped: sending later ones would break the response order.
    discards_responses: bool,
    pending_acks: VecDeque<PendingReply>,
    /// The memory reserved for the large frame at the front of `inbound`, until its request starts.
    reservation: Option<FrameReservation>,
    last_active: Instant,
    throttled_until: Option<Instant>,
    timer: Alarm,
    shutdown_signal: Alarm,
    /// Rings when the user or the token of the login has been deleted.
    credential_deletion: Option<Alarm>,
    is_shutting_down: bool,
    /// The reason to report once all received requests are processed.
    disconnect_reason: DisconnectReason,
    is_first_request: bool,
    has_sent_share_fetch: bool,
    /// The version in which the client has sent the current request, if that was rewritten.
    removed_version: Option<RemovedVersion>,
    /// Moves the connection from the control runtime to the data runtime.
    control_exit: Option<oneshot::Sender<()>>,
    /// Declared after `stream`, so that the descriptor is free before another connection is let in.
    slot: Option<ConnectionSlot>,
}

impl<S: Service> Connection<S> {
    pub fn new(
        stream: Stream,
        peer: SocketAddr,
        listener: Arc<ListenerInfo>,
        service: Arc<S>,
        context: Arc<NetworkContext>,
    ) -> Self {
        let now = context.env.clock.now();
        let shutdown = context.shutdown.clone();
        let shutdown = async move { shutdown.triggered().await };
        let shutdown_signal = match service.disconnection(&listener, peer) {
            Some(other) => Alarm::new(select(Box::pin(shutdown), other).map(drop)),
            None => Alarm::new(shutdown),
        };
        Self {
            observer: service.observer(&listener, peer, &stream),
            stream,
            peer,
            session: Session::anonymous(),
            pending_login: None,
            authenticator: None,
            listener,
            service,
            inbound: FrameBuffer::default(),
            input: InputState::Open,
            outbound: ResponseQueue::default(),
            unsent_charge: None,
            discards_responses: false,
            pending_acks: VecDeque::new(),
            reservation: None,
            last_active: now,
            throttled_until: None,
            timer: timer_at(&context, now + context.limits.idle_timeout),
            shutdown_signal,
            credential_deletion: None,
            is_shutting_down: false,
            disconnect_reason: DisconnectReason::PeerClosed,
            is_first_request: true,
            has_sent_share_fetch: false,
            removed_version: None,
            control_exit: None,
            slot: None,
            context,
        }
    }

    /// Counts the connection against the node's limits for as long as it is open.
    pub fn with_slot(mut self, slot: ConnectionSlot) -> Self {
        self.slot = Some(slot);
        self
    }

    /// A connection of a secured listener needs this, and is closed without it.
    pub fn with_login(mut self, login: Option<PendingLogin>) -> Self {
        self.pending_login = login.map(Box::new);
        self
    }

    /// Serves requests until either side closes the connection.
    pub async fn run(mut self) {
        let Err(mut reason) = self.serve().await;
        if let Some((observer, failure)) = self.observer.as_mut().zip(reason.failure()) {
            observer.note_failure(failure, &reason.to_string());
        }
        if self.has_sent_share_fetch {
            self.service.end_share_sessions(&self.listener, self.peer);
        }
        if matches!(reason, DisconnectReason::Closed(_)) {
            // Responses to earlier requests are still sent.
            let finish = async {
                self.finish_acks().await?;
                self.flush().await
            };
            reason = finish.await.err().unwrap_or(reason);
        }
        self.context.connection_closed(&self.listener.name, self.peer, &reason);
    }

    async fn serve(&mut self) -> Result<std::convert::Infallible, DisconnectReason> {
        if self.context.security.is_some() {
            let pending = self.pending_login.take().ok_or(CloseReason::LoginFailed)?;
            Box::pin(self.log_in(*pending)).await?;
        }
        if self.control_exit.is_some() && !self.may_act_as_node() {
            Box::pin(self.leave_control_runtime()).await;
        }
        if self.is_on_probation() {
            // Boxed, so that the task of every other connection does not grow by a timer.
            Box::pin(self.wait_on_probation()).await?;
        }
        let service = self.service.clone();
        loop {
            if self.input == InputState::Draining {
                self.drain_socket().await;
            }
            if self.run_turn(&service).await? {
                self.flush().await?;
                self.yield_turn().await?;
                continue;
            }
            match self.input {
                InputState::Open => self.wait_for_event().await?,
                InputState::Draining => {}
                InputState::Closed => {
                    self.finish_acks().await?;
                    self.flush().await?;
                    return Err(std::mem::replace(
                        &mut self.disconnect_reason,
                        DisconnectReason::PeerClosed,
                    ));
                }
            }
        }
    }

    fn is_on_probation(&self) -> bool {
        self.slot.as_ref().is_some_and(|slot| slot.exceeded_limit().is_some())
    }

    fn may_act_as_node(&self) -> bool {
        self.session.may_act_as_node(self.peer, self.context.authorizer.as_deref())
    }

    /// Waits for the first request, which decides whether the connection may stay.
    async fn wait_on_probation(&mut self) -> Result<(), DisconnectReason> {
        let clock = self.context.env.clock.clone();
        let deadline = clock.deadline_in(PROBATION);
        while self.input == InputState::Open
            && !self.inbound.has_frame(self.context.limits.frame_bytes_max)
        {
            let outcome = clock.timeout_at(deadline, self.wait_for_event()).await;
            match outcome {
                Some(result) => result?,
                None => return self.check_limits(),
            }
        }
        Ok(())
    }

    /// Rejects the connection if it is still on probation.
    fn check_limits(&self) -> Result<(), DisconnectReason> {
        let Some(limit) = self.slot.as_ref().and_then(ConnectionSlot::exceeded_limit) else {
            return Ok(());
        };
        self.context.connection_rejected(&self.listener.name, self.peer, limit);
        Err(DisconnectReason::OverLimit(limit))
    }

    /// Starts the complete requests in the buffer. Returns true if it stopped at a limit and may
    /// have more work.
    async fn run_turn(&mut self, service: &S) -> Result<bool, DisconnectReason> {
        // A turn starts right after an event, so `last_active` saves a clock read.
        let turn_start = self.last_active;
        let mut started_bytes = 0;
        for _ in 0..FRAMES_PER_TURN {
            if self.input == InputState::Open && self.is_throttled() {
                return Ok(false);
            }
            if started_bytes > BYTES_PER_TURN || self.has_response_backlog() {
                return Ok(true);
            }
            if started_bytes > 0
                && !self.inbound.is_empty()
                && self.context.env.clock.now() - turn_start >= TIME_PER_TURN
            {
                return Ok(true);
            }
            let mut frame = match self.inbound.next_frame(self.context.limits.frame_bytes_max) {
                Ok(Some(frame)) => frame,
                Ok(None) => return Ok(false),
                Err(error) => return self.handle_invalid_size(error).map(|()| false),
            };
            started_bytes += frame.len();
            let reserved = self.reservation.take().and_then(FrameReservation::into_charge);
            let mut charges = RequestCharges::new(frame.len(), reserved);
            if self.authenticator.is_some() && self.is_reauthentication(&frame)? {
                Box::pin(self.reauthenticate(frame)).await?;
                continue;
            }
            if self.context.limits.serves_removed_versions
                && let Some(removed) = RemovedVersion::of_frame(&frame)
            {
                frame = Box::pin(self.upgrade_request(removed, frame, &mut charges)).await?;
            }
            let request = validate_frame(frame, self.context.limits.decoded_bytes_max)
                .map_err(|invalid| self.reject_frame(&invalid))?;
            self.start_request(service, request, charges).await?;
        }
        Ok(true)
    }

    /// Rejects the frame, unless its size is a word that the service answers.
    #[cold]
    fn handle_invalid_size(&mut self, error: FrameSizeError) -> Result<(), DisconnectReason> {
        let word = self.inbound.claimed_bytes().unwrap_or_default().to_be_bytes();
        let Some(text) = self.service.answer_word(&self.listener, word) else {
            if let [0x16, 3, ..] = word {
                let invalid = InvalidFrameError::new(format!("{UNEXPECTED_TLS}: {error}"));
                self.context.frame_rejected(self.peer, &invalid);
                return Err(CloseReason::UnexpectedTls.into());
            }
            return Err(self.reject_frame(&InvalidFrameError::new(error.to_string())));
        };
        (self.inbound, self.input) = (FrameBuffer::default(), InputState::Closed);
        self.enqueue_reply(Reply::frame(text.into()))
    }

    /// Whether the peer must read some responses before another request starts.
    fn has_response_backlog(&self) -> bool {
        self.outbound.unsent_bytes() > UNSENT_BYTES_MAX
            || self.unsent_charge.is_some() && self.context.response_memory.is_full()
    }

    fn reject_frame(&self, invalid: &InvalidFrameError) -> DisconnectReason {
        self.context.frame_rejected(self.peer, invalid);
        CloseReason::BadRequest(invalid.reason.clone()).into()
    }

    fn is_throttled(&mut self) -> bool {
        self.throttled_until =
            self.throttled_until.filter(|until| *until > self.context.env.clock.now());
        self.throttled_until.is_some()
    }

    async fn start_request(
        &mut self,
        service: &S,
        request: ValidatedRequest,
        mut charges: RequestCharges,
    ) -> Result<(), DisconnectReason> {
        if std::mem::take(&mut self.is_first_request) {
            if request.header.client_id.as_deref().is_some_and(is_node_client_id)
                && self.may_act_as_node()
                && let Some(slot) = &mut self.slot
            {
                slot.mark_as_node();
            }
            self.check_limits()?;
            if self.control_exit.is_some() && !runtime::is_own_request(&request.header) {
                Box::pin(self.leave_control_runtime()).await;
            }
        }
        let key = request.header.key;
        let is_produce = key == ApiKey::Produce;
        if !self.pending_acks.is_empty()
            && (!is_produce || self.pending_acks.len() >= PENDING_ACKS_MAX)
        {
            charges.settle_frame(&self.context);
            self.finish_acks().await?;
        }
        charges.decoded_bytes = request.decoded_bytes;
        if request.decoded_bytes > SMALL_BYTES {
            Box::pin(self.wait_to_decode(key, &mut charges)).await?;
        }
        if let Some(observer) = &mut self.observer {
            observer.note_request(&request, &self.session);
        }
        let incoming = self.to_incoming(request);
        let mut charges = Some(charges);
        let progress = self.call_service(service, incoming, &mut charges).await?;
        match progress {
            Ok(RequestProgress::Done(reply)) if self.pending_acks.is_empty() => {
                self.enqueue_reply(reply)
            }
            // Queued behind the acknowledgements, this would let later requests start.
            Ok(RequestProgress::Done(Reply::Close(reason))) => Err(reason.into()),
            Ok(RequestProgress::Done(reply)) => {
                let reply = Box::pin(std::future::ready(reply));
                self.pending_acks.push_back(PendingReply { reply, _frame_charge: None });
                Ok(())
            }
            Ok(RequestProgress::Deferred { reply, holds_frame_charge }) => {
                let _frame_charge = charges
                    .filter(|_| holds_frame_charge)
                    .and_then(|charges| charges.into_frame(&self.context));
                self.pending_acks.push_back(PendingReply { reply, _frame_charge });
                Ok(())
            }
            Err(panic) => {
                let formatted = panic.downcast_ref::<String>().map(String::as_str);
                let panic = formatted.or(panic.downcast_ref::<&str>().copied()).unwrap_or("?");
                self.context.handler_panicked(key, panic);
                Err(CloseReason::Panicked.into())
            }
        }
    }

    #[inline]
    fn to_incoming(&self, request: ValidatedRequest) -> IncomingRequest {
        let is_of_follower = request.header.key == ApiKey::Fetch
            && request.header.client_id.as_deref() == Some(PeerPurpose::ReplicaFetcher.client_id());
        IncomingRequest {
            channel: is_of_follower.then(Arc::<FetchChannel>::default),
            header: request.header,
            body: request.body,
            is_version_supported: request.is_version_supported,
            peer: self.peer,
            listener: self.listener.clone(),
            session: self.session.clone(),
        }
    }

    /// Runs the service call while sending earlier responses and watching the socket. `charges` is
    /// released early if the request waits for other clients.
    ///
    /// A panic ends the request, not the process. Locks that were held are poisoned, though, and a
    /// poisoned partition or machine lock stops the process.
    async fn call_service(
        &mut self,
        service: &S,
        incoming: IncomingRequest,
        charges: &mut Option<RequestCharges>,
    ) -> Result<thread::Result<RequestProgress>, DisconnectReason> {
        let key = incoming.header.key;
        self.has_sent_share_fetch |= key == ApiKey::ShareFetch;
        let channel = incoming.channel.clone();
        let call = pin!(service.call(incoming));
        let mut call = AssertUnwindSafe(call).catch_unwind();
        loop {
            let event = poll_fn(|cx| {
                if let Some(channel) = &channel {
                    channel.set_replaced(!self.inbound.is_empty());
                }
                if let Poll::Ready(progress) = call.poll_unpin(cx) {
                    return Poll::Ready(ConnectionEvent::CallFinished(progress));
                }
                if waits_for_other_clients(key) {
                    // The wait can be long, and other requests need the memory to start.
                    *charges = None;
                    let has_left = key == ApiKey::ShareFetch && self.input == InputState::Closed;
                    if self.discards_responses || self.is_shutting_down || has_left {
                        self.discards_responses = true;
                        return Poll::Ready(ConnectionEvent::CallAbandoned);
                    }
                    if let Some(reply) = channel.as_ref().and_then(|it| it.take_reply()) {
                        return Poll::Ready(ConnectionEvent::Acked(reply));
                    }
                } else if let Some(charges) = charges {
                    charges.settle(&self.context);
                }
                self.poll_event(cx)
            });
            match event.await {
                ConnectionEvent::CallFinished(progress) => return Ok(progress),
                ConnectionEvent::CallAbandoned => {
                    return Ok(Ok(RequestProgress::Done(Reply::NoResponse)));
                }
                event => self.handle_event_while_busy(event)?,
            }
            if channel.is_some() && self.has_response_backlog() {
                Box::pin(self.flush()).await?;
            }
        }
    }

    fn enqueue_reply(&mut self, mut reply: Reply) -> Result<(), DisconnectReason> {
        if let Some(observer) = &mut self.observer {
            observer.note_reply(&reply);
        }
        if let Some(removed) = self.removed_version.take() {
            reply = removed_versions::downgrade_reply(removed, reply);
        }
        match reply {
            Reply::Frame { .. } if self.discards_responses => Ok(()),
            Reply::Frame { head, rest, throttle, .. } => {
                let mut in_memory = head.len();
                self.outbound.push(ResponseChunk::Bytes(head));
                for chunk in rest {
                    if let ResponseChunk::Bytes(bytes) = &chunk {
                        in_memory += bytes.len();
                    } else if let Some(connections_max) =
                        self.context.limits.sendfile_connections_max
                    {
                        let seats = &self.context.sendfile_seats;
                        self.outbound.claim_seat(&self.stream, seats, connections_max);
                    }
                    self.outbound.push(chunk);
                }
                match &mut self.unsent_charge {
                    Some(unsent) => unsent.add(in_memory),
                    None if self.outbound.unsent_bytes() <= SMALL_BYTES => {}
                    None => {
                        self.unsent_charge =
                            Some(self.context.response_memory.force_charge(in_memory))
                    }
                }
                if !throttle.is_zero() {
                    self.throttle(throttle);
                }
                Ok(())
            }
            Reply::NoResponse => Ok(()),
            Reply::Throttle(duration) => {
                self.throttle(duration);
                Ok(())
            }
            Reply::Close(reason) => Err(reason.into()),
        }
    }

    fn throttle(&mut self, duration: Duration) {
        let until = self.context.env.clock.deadline_in(duration);
        self.throttled_until = self.throttled_until.max(Some(until));
    }
}

/// Whether a request's completion depends on other clients. Such a request is abandoned on a
/// connection error or at shutdown, and the changes it has made remain. All other requests run to
/// completion.
fn waits_for_other_clients(key: ApiKey) -> bool {
    matches!(key, ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup)
}

#[cfg(test)]
mod tests;
