//! One connection: starts requests in order, writes answers in order. What was received whole is
//! worked off, whatever becomes of the peer.

mod waiting;

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use super::admission::{InvalidFrameError, ValidatedRequest, validate_frame};
use super::events::{ConnectionClosed, FrameRejected, HandlerPanicked, WarningRateLimits};
use super::frames::FrameBuffer;
use super::limits::ConnectionSettings;
use super::memory::{MemoryCharge, MemoryPool, SMALL_BYTES};
use super::outbound::ResponseQueue;
use super::panics::catch_panic;
use super::{
    CloseReason, IncomingRequest, ListenerInfo, Reply, RequestProgress, Service, ShutdownSignal,
};
use crate::env::{Env, Instant, Stream};
use crate::protocol::api::ApiKey;
use crate::protocol::wire::ResponseChunk;
use crate::security::Session;
use crate::telemetry::{Event as _, Metrics};
use waiting::{BoxedTimer, ConnectionEvent, FrameReservation, timer_at};

/// Frames and bytes taken in one turn, before other tasks get theirs.
const FRAMES_PER_TURN: usize = 64;
const BYTES_PER_TURN: usize = 1 << 20;
/// And how long, when each of them is much work.
const TIME_PER_TURN: Duration = Duration::from_millis(1);
/// Produces of one connection that may await their acknowledgement together.
const PENDING_ACKS_MAX: usize = 64;
/// Unwritten answers above which nothing new is started.
const UNSENT_BYTES_MAX: usize = 1 << 20;

/// The answer to a Produce that is not acknowledged yet, or that one before it is not.
struct PendingReply {
    reply: Pin<Box<dyn Future<Output = Reply> + Send>>,
    /// For the frame, which the answer is made from; a slow disk has many of them wait.
    _frame_charge: Option<MemoryCharge>,
}

/// What the connections of a node share.
pub struct NetworkContext {
    pub env: Env,
    pub limits: ConnectionSettings,
    /// Frames that arrive or are served (`queued.max.request.bytes`).
    pub frame_memory: MemoryPool,
    /// What decoded requests may take together while they are worked on.
    pub decoded_memory: MemoryPool,
    /// Answers that peers have not taken yet; when it is full, who has not taken one gets no other.
    pub response_memory: MemoryPool,
    pub metrics: Arc<Metrics>,
    pub warn_limits: WarningRateLimits,
    pub shutdown: ShutdownSignal,
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
enum DisconnectReason {
    #[error("closed by the peer")]
    PeerClosed,
    #[error("idle for longer than connections.max.idle.ms")]
    Idle,
    #[error("the broker stops")]
    Shutdown,
    #[error(transparent)]
    Closed(#[from] CloseReason),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// What may still come in.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InputState {
    Open,
    /// What has arrived already: the broker stops, or the peer takes no answers any more.
    Draining,
    Closed,
}

pub struct Connection<S> {
    stream: Stream,
    peer: SocketAddr,
    listener: Arc<ListenerInfo>,
    session: Session,
    service: Arc<S>,
    context: Arc<NetworkContext>,
    inbound: FrameBuffer,
    input: InputState,
    outbound: ResponseQueue,
    /// Pays for what is in `outbound`, above a small amount.
    unsent_charge: Option<MemoryCharge>,
    /// One answer was given up, so none may leave after it.
    discards_responses: bool,
    pending_acks: VecDeque<PendingReply>,
    /// The large frame at the front, until its turn comes.
    reservation: Option<FrameReservation>,
    last_active: Instant,
    throttled_until: Option<Instant>,
    timer: BoxedTimer,
    shutdown_signal: BoxedTimer,
    is_shutting_down: bool,
    /// Why it ends, once what was received is worked off.
    disconnect_reason: DisconnectReason,
}

impl<S: Service> Connection<S> {
    pub fn new(
        stream: Stream,
        peer: SocketAddr,
        listener: Arc<ListenerInfo>,
        service: Arc<S>,
        shared: Arc<NetworkContext>,
    ) -> Self {
        let now = shared.env.clock.now();
        let stop = shared.shutdown.clone();
        Self {
            stream,
            peer,
            session: Session::anonymous(listener.name.clone()),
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
            timer: timer_at(&shared, now + shared.limits.idle_timeout),
            shutdown_signal: Box::pin(async move { stop.triggered().await }),
            is_shutting_down: false,
            disconnect_reason: DisconnectReason::PeerClosed,
            context: shared,
        }
    }

    /// Serves until either side ends it.
    pub async fn run(mut self) {
        let Err(mut end) = self.serve().await;
        if matches!(end, DisconnectReason::Closed(_)) {
            // What was answered before still goes out.
            let last = async {
                self.finish_acks().await?;
                self.flush().await
            };
            end = last.await.err().unwrap_or(end);
        }
        let closed = ConnectionClosed {
            listener: &self.listener.name,
            peer: self.peer,
            reason: &end.to_string(),
            was_idle: matches!(end, DisconnectReason::Idle),
        };
        closed.emit(&self.context.metrics);
    }

    async fn serve(&mut self) -> Result<std::convert::Infallible, DisconnectReason> {
        loop {
            if self.input == InputState::Draining {
                self.drain_socket().await;
            }
            if self.run_turn().await? {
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

    /// Starts the requests that are complete in the buffer; true when a further turn has work.
    async fn run_turn(&mut self) -> Result<bool, DisconnectReason> {
        // A turn begins right after an event, which has read the clock.
        let (begun, mut started_bytes) = (self.last_active, 0);
        for _ in 0..FRAMES_PER_TURN {
            if self.input == InputState::Open && self.is_throttled() {
                return Ok(false);
            }
            if started_bytes > BYTES_PER_TURN || self.has_response_backlog() {
                return Ok(true);
            }
            if started_bytes > 0 && self.context.env.clock.now() - begun >= TIME_PER_TURN {
                return Ok(true);
            }
            let frame = match self.inbound.next_frame(self.context.limits.frame_bytes_max) {
                Ok(Some(frame)) => frame,
                Ok(None) => return Ok(false),
                Err(error) => {
                    let reason = error.to_string();
                    return Err(self.reject_frame(&InvalidFrameError {
                        api_key: None,
                        version: None,
                        reason,
                    }));
                }
            };
            started_bytes += frame.len();
            let paid = self.reservation.take().and_then(FrameReservation::into_charge);
            let charge =
                paid.unwrap_or_else(|| self.context.frame_memory.force_charge(frame.len()));
            let admitted = validate_frame(frame, self.context.limits.decoded_bytes_max)
                .map_err(|refused| self.reject_frame(&refused))?;
            self.start_request(admitted, charge).await?;
        }
        Ok(true)
    }

    /// Whether the peer has to take answers before anything new is started.
    fn has_response_backlog(&self) -> bool {
        self.outbound.unsent_bytes() > UNSENT_BYTES_MAX
            || self.unsent_charge.is_some() && self.context.response_memory.is_full()
    }

    fn reject_frame(&self, refused: &InvalidFrameError) -> DisconnectReason {
        let told = FrameRejected {
            peer: self.peer,
            api_key: refused.api_key,
            version: refused.version,
            reason: &refused.reason,
            limits: &self.context.warn_limits,
            now: self.context.env.clock.now(),
        };
        told.emit(&self.context.metrics);
        CloseReason::BadRequest(refused.reason.clone()).into()
    }

    fn is_throttled(&mut self) -> bool {
        self.throttled_until =
            self.throttled_until.filter(|until| *until > self.context.env.clock.now());
        self.throttled_until.is_some()
    }

    async fn start_request(
        &mut self,
        admitted: ValidatedRequest,
        frame: MemoryCharge,
    ) -> Result<(), DisconnectReason> {
        let key = admitted.header.key;
        let is_produce = key == ApiKey::Produce;
        if !self.pending_acks.is_empty()
            && (!is_produce || self.pending_acks.len() >= PENDING_ACKS_MAX)
        {
            self.finish_acks().await?;
        }
        let decoded = self.charge_decoded(admitted.decoded_bytes).await?;
        let incoming = IncomingRequest {
            header: admitted.header,
            body: admitted.body,
            is_version_supported: admitted.is_version_supported,
            peer: self.peer,
            listener: self.listener.clone(),
            session: self.session.clone(),
        };
        let mut charges = Some((frame, decoded));
        let progress = self.call_service(incoming, &mut charges).await?;
        let frame = charges.map(|(frame, _)| frame);
        match progress {
            Ok(RequestProgress::Done(reply)) if self.pending_acks.is_empty() => {
                self.enqueue_reply(reply)
            }
            Ok(RequestProgress::Done(reply)) => {
                let reply = Box::pin(std::future::ready(reply));
                self.pending_acks.push_back(PendingReply { reply, _frame_charge: None });
                Ok(())
            }
            Ok(RequestProgress::AwaitingAcks(reply)) => {
                self.pending_acks.push_back(PendingReply { reply, _frame_charge: frame });
                Ok(())
            }
            Err(panic) => {
                let told = HandlerPanicked { api_key: key.name(), panic: &panic };
                told.emit(&self.context.metrics);
                Err(CloseReason::Panicked.into())
            }
        }
    }

    /// Waits for the memory that a decoded request takes. Earlier answers leave meanwhile: what they
    /// hold, and their turn at the disk, others may be waiting for.
    async fn charge_decoded(&mut self, bytes: usize) -> Result<MemoryCharge, DisconnectReason> {
        if bytes <= SMALL_BYTES {
            return Ok(self.context.decoded_memory.force_charge(bytes));
        }
        let memory = self.context.decoded_memory.clone();
        let mut charging = pin!(memory.charge(bytes));
        loop {
            let event = poll_fn(|cx| match charging.as_mut().poll(cx) {
                Poll::Ready(charge) => Poll::Ready(Ok(charge)),
                Poll::Pending => self.poll_event(cx).map(Err),
            });
            match event.await {
                Ok(charge) => return Ok(charge),
                Err(event) => self.handle_event_while_busy(event)?,
            }
        }
    }

    /// Runs the request to its progress; meanwhile earlier answers leave and the peer is watched.
    /// - `charges`: for the request's memory; given back early where it waits for others.
    async fn call_service(
        &mut self,
        incoming: IncomingRequest,
        charges: &mut Option<(MemoryCharge, MemoryCharge)>,
    ) -> Result<Result<RequestProgress, String>, DisconnectReason> {
        let waits_for_others = waits_for_other_clients(incoming.header.key);
        let service = self.service.clone();
        let mut call = pin!(service.call(incoming));
        let mut call = pin!(catch_panic(call.as_mut()));
        loop {
            let event = poll_fn(|cx| {
                if let Poll::Ready(progress) = call.as_mut().poll(cx) {
                    return Poll::Ready(ConnectionEvent::CallFinished(progress));
                }
                if waits_for_others {
                    // It may be long, and others need the memory to start.
                    *charges = None;
                    if self.discards_responses || self.is_shutting_down {
                        return Poll::Ready(ConnectionEvent::CallAbandoned);
                    }
                }
                self.poll_event(cx)
            });
            match event.await {
                ConnectionEvent::CallFinished(progress) => return Ok(progress),
                ConnectionEvent::CallAbandoned => {
                    self.discards_responses = true;
                    return Ok(Ok(RequestProgress::Done(Reply::NoResponse)));
                }
                event => self.handle_event_while_busy(event)?,
            }
        }
    }

    fn enqueue_reply(&mut self, reply: Reply) -> Result<(), DisconnectReason> {
        match reply {
            Reply::Frame { .. } if self.discards_responses => Ok(()),
            Reply::Frame { head, rest, throttle } => {
                let mut in_memory = head.len();
                self.outbound.push(ResponseChunk::Bytes(head));
                for piece in rest {
                    if let ResponseChunk::Bytes(bytes) = &piece {
                        in_memory += bytes.len();
                    } else if let Some(most) = self.context.limits.sendfile_connections_max
                        && self.context.shutdown.connection_count() > most
                    {
                        self.outbound.disable_sendfile(&self.stream);
                    }
                    self.outbound.push(piece);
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
                    self.throttled_until = Some(self.context.env.clock.now() + throttle);
                }
                Ok(())
            }
            Reply::NoResponse => Ok(()),
            Reply::Close(reason) => Err(reason.into()),
        }
    }
}

/// Requests whose answer is due when other clients do something. Nobody needs it when the peer is
/// gone or the broker stops; what they have changed by then stays. All others are run to their end.
fn waits_for_other_clients(key: ApiKey) -> bool {
    matches!(key, ApiKey::Fetch | ApiKey::JoinGroup | ApiKey::SyncGroup)
}

#[cfg(test)]
#[path = "connection_tests.rs"]
mod tests;
