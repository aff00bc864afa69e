//! What a connection waits for: bytes either way, acknowledgements, time, the broker's stop.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use super::{Connection, DisconnectReason, InputState, NetworkContext};
use crate::env::Instant;
use crate::net::admission::InvalidFrameError;
use crate::net::frames::FrameBuffer;
use crate::net::memory::MemoryCharge;
use crate::net::outbound::ResponseQueue;
use crate::net::{Reply, RequestProgress, Service};

/// Taken at the end of what has arrived but was not read yet; the system holds less by default.
const DRAIN_BYTES_MAX: usize = 8 << 20;
/// No timer is armed for less, so that a wait always yields.
const MIN_WAIT: Duration = Duration::from_millis(1);

/// While others wait for memory, a large frame has to arrive at this rate after the first seconds.
const ARRIVAL_BYTES_PER_SECOND: u64 = 256 << 10;
const ARRIVAL_GRACE: Duration = Duration::from_secs(15);
/// How often a frame that takes longer looks whether others wait.
const ARRIVAL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub type BoxedTimer = Pin<Box<dyn Future<Output = ()> + Send>>;

pub fn timer_at(shared: &NetworkContext, at: Instant) -> BoxedTimer {
    let clock = shared.env.clock.clone();
    Box::pin(async move { clock.sleep_until(at).await })
}

/// What happened while the connection waited.
pub enum ConnectionEvent {
    CallFinished(Result<RequestProgress, String>),
    /// Nobody needs the answer any more.
    CallAbandoned,
    Acked(Reply),
    Wrote(io::Result<()>),
    Read(io::Result<usize>),
    Timer,
    Shutdown,
}

/// A large frame whose memory is reserved before it is read.
pub enum FrameReservation {
    Pending(Pin<Box<dyn Future<Output = MemoryCharge> + Send>>),
    /// - `timed_from`: when its rate begins to count.
    Granted {
        charge: MemoryCharge,
        grace_end: Instant,
    },
}

impl FrameReservation {
    pub fn into_charge(self) -> Option<MemoryCharge> {
        match self {
            Self::Granted { charge, .. } => Some(charge),
            Self::Pending(_) => None,
        }
    }
}

impl<S: Service> Connection<S> {
    /// Waits for bytes, an acknowledgement, the end of a mute, or the idle limit.
    pub(super) async fn wait_for_event(&mut self) -> Result<(), DisconnectReason> {
        if let Some(until) = self.throttled_until {
            self.arm_timer(until);
        }
        let event = poll_fn(|cx| {
            let event = self.poll_event(cx);
            // Looking for bytes made space for them.
            if event.is_pending() && self.outbound.is_empty() && self.pending_acks.is_empty() {
                self.inbound.release();
            }
            event
        });
        match event.await {
            ConnectionEvent::Timer => self.handle_timer(),
            event => self.handle_event(event),
        }
    }

    /// Lets other tasks run after a full turn. Yielding makes the runtime wake a second thread, so
    /// a connection that has to wait for its next request anyway, as a consumer's does, only waits.
    pub(super) async fn yield_turn(&mut self) -> Result<(), DisconnectReason> {
        let mut has_waited = false;
        if self.input == InputState::Open
            && !self.inbound.has_frame(self.context.limits.frame_bytes_max)
        {
            let mut waiting = pin!(self.wait_for_event());
            let watched = poll_fn(|cx| {
                let outcome = waiting.as_mut().poll(cx);
                has_waited |= outcome.is_pending();
                outcome
            });
            watched.await?;
        }
        if !has_waited {
            tokio::task::yield_now().await;
            self.last_active = self.context.env.clock.now();
        }
        Ok(())
    }

    pub(super) async fn finish_acks(&mut self) -> Result<(), DisconnectReason> {
        while !self.pending_acks.is_empty() {
            let event = poll_fn(|cx| self.poll_event(cx)).await;
            self.handle_event_while_busy(event)?;
        }
        Ok(())
    }

    /// Writes all answers. Nothing is read meanwhile, however long the peer takes.
    pub(super) async fn flush(&mut self) -> Result<(), DisconnectReason> {
        if !self.outbound.is_empty()
            && matches!(self.reservation, Some(FrameReservation::Pending(_)))
        {
            // Its turn would come unseen, and nobody else's after it.
            self.reservation = None;
        }
        while !self.outbound.is_empty() {
            let event = poll_fn(|cx| {
                // Its frame is held until then.
                if let Poll::Ready(reply) = self.poll_ack(cx) {
                    return Poll::Ready(ConnectionEvent::Acked(reply));
                }
                if let Poll::Ready(wrote) = self.outbound.poll_write(&mut self.stream, cx) {
                    return Poll::Ready(ConnectionEvent::Wrote(wrote));
                }
                self.timer.as_mut().poll(cx).map(|()| ConnectionEvent::Timer)
            });
            match event.await {
                ConnectionEvent::Timer => self.handle_timer()?,
                event => self.handle_event(event)?,
            }
        }
        Ok(())
    }

    /// Reads what the system has received by now, and no more.
    pub(super) async fn drain_socket(&mut self) {
        let mut left = DRAIN_BYTES_MAX;
        // The first look may find nothing only because the runtime has not been told yet.
        let mut looks = 2;
        while looks > 0 && left > 0 {
            let read =
                |cx: &mut Context<'_>| Poll::Ready(self.inbound.poll_read(&mut self.stream, cx));
            match poll_fn(read).await {
                Poll::Ready(Ok(count)) if count > 0 => {
                    left = left.saturating_sub(count);
                    looks = 2;
                }
                Poll::Ready(_) => looks = 0,
                Poll::Pending => {
                    looks -= 1;
                    tokio::task::yield_now().await;
                }
            }
        }
        // A peer that is gone sends nothing more, so the rest can be read after this is served.
        if looks == 0 || self.is_shutting_down {
            self.input = InputState::Closed;
        }
    }

    fn poll_ack(&mut self, cx: &mut Context<'_>) -> Poll<Reply> {
        let Some(front) = self.pending_acks.front_mut() else { return Poll::Pending };
        let reply = ready!(front.reply.as_mut().poll(cx));
        self.pending_acks.pop_front();
        Poll::Ready(reply)
    }

    pub(super) fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionEvent> {
        if let Poll::Ready(reply) = self.poll_ack(cx) {
            return Poll::Ready(ConnectionEvent::Acked(reply));
        }
        if !self.outbound.is_empty()
            && let Poll::Ready(wrote) = self.outbound.poll_write(&mut self.stream, cx)
        {
            return Poll::Ready(ConnectionEvent::Wrote(wrote));
        }
        if self.may_read(cx)
            && let Poll::Ready(read) = self.inbound.poll_read(&mut self.stream, cx)
        {
            return Poll::Ready(ConnectionEvent::Read(read));
        }
        if self.timer.as_mut().poll(cx).is_ready() {
            return Poll::Ready(ConnectionEvent::Timer);
        }
        if !self.is_shutting_down && self.shutdown_signal.as_mut().poll(cx).is_ready() {
            return Poll::Ready(ConnectionEvent::Shutdown);
        }
        Poll::Pending
    }

    /// Reading goes on while the frame at the front is paid for; else it waits for memory.
    fn may_read(&mut self, cx: &mut Context<'_>) -> bool {
        if self.input == InputState::Closed {
            return false;
        }
        if let Some(crowd) = self.context.limits.crowded_threshold {
            self.inbound.set_crowded(self.context.shutdown.connection_count() > crowd);
        }
        let buffered = self.inbound.len();
        let Some(claimed) = self.inbound.claimed_bytes() else { return true };
        if claimed > self.context.limits.frame_bytes_max {
            // It is refused when its turn comes.
            return false;
        }
        let claimed = claimed.max(0) as usize;
        if claimed + 4 <= buffered {
            // Reading ahead while a request waits shows a peer that goes behind pipelined requests.
            return buffered < self.inbound.small_bytes();
        }
        // A frame that began to wait in a crowd has to take its turn, or nobody gets one after it.
        if claimed <= self.inbound.small_bytes() && self.reservation.is_none() {
            return true;
        }
        let frames = &self.context.frame_memory;
        let arriving = self
            .reservation
            .get_or_insert_with(|| FrameReservation::Pending(frames.clone().charge_owned(claimed)));
        if let FrameReservation::Pending(charging) = arriving {
            let Poll::Ready(charge) = charging.as_mut().poll(cx) else { return false };
            let timed_from = self.context.env.clock.now() + ARRIVAL_GRACE;
            *arriving = FrameReservation::Granted { charge, grace_end: timed_from };
            self.arm_timer(timed_from + ARRIVAL_CHECK_INTERVAL);
        }
        true
    }

    pub(super) fn handle_event(&mut self, event: ConnectionEvent) -> Result<(), DisconnectReason> {
        self.last_active = self.context.env.clock.now();
        match event {
            ConnectionEvent::Acked(reply) => self.enqueue_reply(reply)?,
            ConnectionEvent::Wrote(Ok(())) if self.outbound.is_empty() => self.unsent_charge = None,
            ConnectionEvent::Wrote(Err(error)) => self.handle_io_error(error, InputState::Draining),
            ConnectionEvent::Read(Ok(0)) => self.input = InputState::Closed,
            ConnectionEvent::Read(Err(error)) => self.handle_io_error(error, InputState::Closed),
            ConnectionEvent::Shutdown => {
                self.is_shutting_down = true;
                if self.input == InputState::Open {
                    self.input = InputState::Draining;
                    self.disconnect_reason = DisconnectReason::Shutdown;
                }
            }
            ConnectionEvent::Wrote(_)
            | ConnectionEvent::Read(_)
            | ConnectionEvent::CallFinished(_) => {}
            ConnectionEvent::CallAbandoned | ConnectionEvent::Timer => {}
        }
        Ok(())
    }

    /// As [`Connection::handle`], while requests are outstanding: that is not idleness.
    pub(super) fn handle_event_while_busy(
        &mut self,
        event: ConnectionEvent,
    ) -> Result<(), DisconnectReason> {
        if !matches!(event, ConnectionEvent::Timer) {
            return self.handle_event(event);
        }
        self.last_active = self.context.env.clock.now();
        self.handle_timer()
    }

    /// Nobody takes answers any more; what has arrived is still worked off, as Kafka does: a
    /// producer with acks=0 waits for nothing.
    fn handle_io_error(&mut self, error: io::Error, input: InputState) {
        self.outbound = ResponseQueue::default();
        self.unsent_charge = None;
        self.pending_acks.clear();
        self.discards_responses = true;
        if self.input != InputState::Closed {
            self.input = input;
        }
        self.disconnect_reason = DisconnectReason::Io(error);
    }

    fn handle_timer(&mut self) -> Result<(), DisconnectReason> {
        let now = self.context.env.clock.now();
        let idle = self.context.limits.idle_timeout;
        let idle_at = self.last_active + idle;
        // Who takes no answers is idle, though others are due to it.
        let is_owed = !self.pending_acks.is_empty() && self.outbound.is_empty();
        if now >= idle_at && !is_owed && !self.is_throttled() {
            return Err(DisconnectReason::Idle);
        }
        let mut next = if now >= idle_at { now + idle } else { idle_at };
        // A frame that is whole waits for its turn, which is not the peer's slowness.
        if let Some(FrameReservation::Granted { grace_end: timed_from, .. }) = &self.reservation
            && !self.inbound.has_frame(self.context.limits.frame_bytes_max)
        {
            let expected = (now - *timed_from).as_secs() * ARRIVAL_BYTES_PER_SECOND;
            if expected > self.inbound.len() as u64 && self.context.frame_memory.has_waiters() {
                self.drop_slow_frame();
            } else {
                next = next.min(now.max(*timed_from) + ARRIVAL_CHECK_INTERVAL);
            }
        }
        self.arm_timer(next);
        Ok(())
    }

    /// Reads nothing more; requests that came before are worked off.
    fn drop_slow_frame(&mut self) {
        let reason = "it arrives too slowly while others wait for memory".to_owned();
        self.disconnect_reason =
            self.reject_frame(&InvalidFrameError { api_key: None, version: None, reason });
        (self.reservation, self.inbound) = (None, FrameBuffer::default());
        self.input = InputState::Closed;
    }

    fn arm_timer(&mut self, at: Instant) {
        self.timer = timer_at(&self.context, at.max(self.context.env.clock.now() + MIN_WAIT));
    }
}
