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

use super::admission::{Admitted, Refused, admit};
use super::events::{ConnectionClosed, FrameRefused, HandlerPanicked, WarningRateLimits};
use super::frames::FrameBuffer;
use super::limits::ConnectionSettings;
use super::memory::{Charge, MemoryPool, SMALL_BYTES};
use super::outbound::Outbound;
use super::panics::catch_panic;
use super::{CloseReason, IncomingRequest, ListenerInfo, RequestProgress, Reply, Service, ShutdownSignal};
use crate::env::{Env, Instant, Stream};
use crate::protocol::api::ApiKey;
use crate::protocol::wire::ResponseChunk;
use crate::security::Session;
use crate::telemetry::{Event as _, Metrics};
use waiting::{Arriving, BoxedTimer, Event, timer_at};

/// Frames and bytes taken in one turn, before other tasks get theirs.
const FRAMES_PER_TURN: usize = 64;
const BYTES_PER_TURN: usize = 1 << 20;
/// And how long, when each of them is much work.
const TURN: Duration = Duration::from_millis(1);
/// Produces of one connection that may await their acknowledgement together.
const ACKS_MAX: usize = 64;
/// Unwritten answers above which nothing new is started.
const UNSENT_BYTES_MAX: usize = 1 << 20;

/// The answer to a Produce that is not acknowledged yet, or that one before it is not.
struct Due {
    reply: Pin<Box<dyn Future<Output = Reply> + Send>>,
    /// For the frame, which the answer is made from; a slow disk has many of them wait.
    _frame: Option<Charge>,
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
enum End {
    #[error("closed by the peer")]
    PeerClosed,
    #[error("idle for longer than connections.max.idle.ms")]
    Idle,
    #[error("the broker stops")]
    Stopping,
    #[error(transparent)]
    Closed(#[from] CloseReason),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// What may still come in.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Input {
    Open,
    /// What has arrived already: the broker stops, or the peer takes no answers any more.
    Arrived,
    Over,
}

pub struct Connection<S> {
    stream: Stream,
    peer: SocketAddr,
    listener: Arc<ListenerInfo>,
    session: Session,
    service: Arc<S>,
    shared: Arc<NetworkContext>,
    inbound: FrameBuffer,
    input: Input,
    outbound: Outbound,
    /// Pays for what is in `outbound`, above a small amount.
    unsent: Option<Charge>,
    /// One answer was given up, so none may leave after it.
    is_mute: bool,
    acks: VecDeque<Due>,
    /// The large frame at the front, until its turn comes.
    arriving: Option<Arriving>,
    last_active: Instant,
    muted_until: Option<Instant>,
    timer: BoxedTimer,
    stop: BoxedTimer,
    stopping: bool,
    /// Why it ends, once what was received is worked off.
    ending: End,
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
            input: Input::Open,
            outbound: Outbound::default(),
            unsent: None,
            is_mute: false,
            acks: VecDeque::new(),
            arriving: None,
            last_active: now,
            muted_until: None,
            timer: timer_at(&shared, now + shared.limits.idle_timeout),
            stop: Box::pin(async move { stop.triggered().await }),
            stopping: false,
            ending: End::PeerClosed,
            shared,
        }
    }

    /// Serves until either side ends it.
    pub async fn run(mut self) {
        let Err(mut end) = self.serve().await;
        if matches!(end, End::Closed(_)) {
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
            idle: matches!(end, End::Idle),
        };
        closed.emit(&self.shared.metrics);
    }

    async fn serve(&mut self) -> Result<std::convert::Infallible, End> {
        loop {
            if self.input == Input::Arrived {
                self.take_arrived().await;
            }
            if self.turn().await? {
                self.flush().await?;
                self.make_way().await?;
                continue;
            }
            match self.input {
                Input::Open => self.wait().await?,
                Input::Arrived => {}
                Input::Over => {
                    self.finish_acks().await?;
                    self.flush().await?;
                    return Err(std::mem::replace(&mut self.ending, End::PeerClosed));
                }
            }
        }
    }

    /// Starts the requests that are complete in the buffer; true when a further turn has work.
    async fn turn(&mut self) -> Result<bool, End> {
        // A turn begins right after an event, which has read the clock.
        let (begun, mut started_bytes) = (self.last_active, 0);
        for _ in 0..FRAMES_PER_TURN {
            if self.input == Input::Open && self.muted() {
                return Ok(false);
            }
            if started_bytes > BYTES_PER_TURN || self.owes_much() {
                return Ok(true);
            }
            if started_bytes > 0 && self.shared.env.clock.now() - begun >= TURN {
                return Ok(true);
            }
            let frame = match self.inbound.next_frame(self.shared.limits.frame_bytes_max) {
                Ok(Some(frame)) => frame,
                Ok(None) => return Ok(false),
                Err(error) => {
                    let reason = error.to_string();
                    return Err(self.refuse(&Refused { api_key: None, version: None, reason }));
                }
            };
            started_bytes += frame.len();
            let paid = self.arriving.take().and_then(Arriving::paid);
            let charge = paid.unwrap_or_else(|| self.shared.frame_memory.take(frame.len()));
            let admitted = admit(frame, self.shared.limits.decoded_bytes_max)
                .map_err(|refused| self.refuse(&refused))?;
            self.start(admitted, charge).await?;
        }
        Ok(true)
    }

    /// Whether the peer has to take answers before anything new is started.
    fn owes_much(&self) -> bool {
        self.outbound.bytes() > UNSENT_BYTES_MAX
            || self.unsent.is_some() && self.shared.response_memory.is_full()
    }

    fn refuse(&self, refused: &Refused) -> End {
        let told = FrameRefused {
            peer: self.peer,
            api_key: refused.api_key,
            version: refused.version,
            reason: &refused.reason,
            limits: &self.shared.warn_limits,
            now: self.shared.env.clock.now(),
        };
        told.emit(&self.shared.metrics);
        CloseReason::BadRequest(refused.reason.clone()).into()
    }

    fn muted(&mut self) -> bool {
        self.muted_until = self.muted_until.filter(|until| *until > self.shared.env.clock.now());
        self.muted_until.is_some()
    }

    async fn start(&mut self, admitted: Admitted, frame: Charge) -> Result<(), End> {
        let key = admitted.header.key;
        let is_produce = key == ApiKey::Produce;
        if !self.acks.is_empty() && (!is_produce || self.acks.len() >= ACKS_MAX) {
            self.finish_acks().await?;
        }
        let decoded = self.charge_decoded(admitted.decoded_bytes).await?;
        let incoming = IncomingRequest {
            header: admitted.header,
            body: admitted.body,
            is_version_supported: admitted.version_known,
            peer: self.peer,
            listener: self.listener.clone(),
            session: self.session.clone(),
        };
        let mut charges = Some((frame, decoded));
        let progress = self.call(incoming, &mut charges).await?;
        let frame = charges.map(|(frame, _)| frame);
        match progress {
            Ok(RequestProgress::Done(reply)) if self.acks.is_empty() => self.take_reply(reply),
            Ok(RequestProgress::Done(reply)) => {
                let reply = Box::pin(std::future::ready(reply));
                self.acks.push_back(Due { reply, _frame: None });
                Ok(())
            }
            Ok(RequestProgress::AwaitingAcks(reply)) => {
                self.acks.push_back(Due { reply, _frame: frame });
                Ok(())
            }
            Err(panic) => {
                let told = HandlerPanicked { api_key: key.name(), panic: &panic };
                told.emit(&self.shared.metrics);
                Err(CloseReason::Panicked.into())
            }
        }
    }

    /// Waits for the memory that a decoded request takes. Earlier answers leave meanwhile: what they
    /// hold, and their turn at the disk, others may be waiting for.
    async fn charge_decoded(&mut self, bytes: usize) -> Result<Charge, End> {
        if bytes <= SMALL_BYTES {
            return Ok(self.shared.decoded_memory.take(bytes));
        }
        let memory = self.shared.decoded_memory.clone();
        let mut charging = pin!(memory.charge(bytes));
        loop {
            let event = poll_fn(|cx| match charging.as_mut().poll(cx) {
                Poll::Ready(charge) => Poll::Ready(Ok(charge)),
                Poll::Pending => self.poll_event(cx).map(Err),
            });
            match event.await {
                Ok(charge) => return Ok(charge),
                Err(event) => self.handle_at_work(event)?,
            }
        }
    }

    /// Runs the request to its progress; meanwhile earlier answers leave and the peer is watched.
    /// - `charges`: for the request's memory; given back early where it waits for others.
    async fn call(
        &mut self,
        incoming: IncomingRequest,
        charges: &mut Option<(Charge, Charge)>,
    ) -> Result<Result<RequestProgress, String>, End> {
        let waits_for_others = waits_for_others(incoming.header.key);
        let service = self.service.clone();
        let mut call = pin!(service.call(incoming));
        let mut call = pin!(catch_panic(call.as_mut()));
        loop {
            let event = poll_fn(|cx| {
                if let Poll::Ready(progress) = call.as_mut().poll(cx) {
                    return Poll::Ready(Event::Called(progress));
                }
                if waits_for_others {
                    // It may be long, and others need the memory to start.
                    *charges = None;
                    if self.is_mute || self.stopping {
                        return Poll::Ready(Event::GivenUp);
                    }
                }
                self.poll_event(cx)
            });
            match event.await {
                Event::Called(progress) => return Ok(progress),
                Event::GivenUp => {
                    self.is_mute = true;
                    return Ok(Ok(RequestProgress::Done(Reply::NoResponse)));
                }
                event => self.handle_at_work(event)?,
            }
        }
    }

    fn take_reply(&mut self, reply: Reply) -> Result<(), End> {
        match reply {
            Reply::Frame { .. } if self.is_mute => Ok(()),
            Reply::Frame { head, rest, throttle } => {
                let mut in_memory = head.len();
                self.outbound.push(ResponseChunk::Bytes(head));
                for piece in rest {
                    if let ResponseChunk::Bytes(bytes) = &piece {
                        in_memory += bytes.len();
                    } else if let Some(most) = self.shared.limits.sendfile_connections_max
                        && self.shared.shutdown.connection_count() > most
                    {
                        self.outbound.copy_files(&self.stream);
                    }
                    self.outbound.push(piece);
                }
                match &mut self.unsent {
                    Some(unsent) => unsent.add(in_memory),
                    None if self.outbound.bytes() <= SMALL_BYTES => {}
                    None => self.unsent = Some(self.shared.response_memory.take(in_memory)),
                }
                if !throttle.is_zero() {
                    self.muted_until = Some(self.shared.env.clock.now() + throttle);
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
fn waits_for_others(key: ApiKey) -> bool {
    matches!(key, ApiKey::Fetch | ApiKey::JoinGroup | ApiKey::SyncGroup)
}

#[cfg(test)]
#[path = "connection_tests.rs"]
mod tests;
