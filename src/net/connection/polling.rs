//! Polls and handles a connection's events: socket I/O, acknowledgements, timers and shutdown.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use super::alarm::Alarm;
use super::{Connection, DisconnectReason, InputState, NetworkContext};
use crate::frames::FrameBuffer;
use crate::memory::MemoryCharge;
use crate::response_queue::ResponseQueue;
use crate::validation::InvalidFrameError;
use crate::{Reply, RequestProgress, Service};
use ottla_base::env::{Instant, Stream};

/// The most that one drain of the socket reads. The default receive buffer is smaller.
const DRAIN_BYTES_MAX: usize = 8 << 20;
/// The shortest timer, so that waiting for one always yields.
const MIN_WAIT: Duration = Duration::from_millis(1);

/// While other frames wait for memory, a large frame must arrive at this rate after a grace period.
const ARRIVAL_BYTES_PER_SECOND: u64 = 256 << 10;
const ARRIVAL_GRACE: Duration = Duration::from_secs(15);
/// How often the rate is checked after the grace period.
const ARRIVAL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub fn timer_at(context: &NetworkContext, deadline: Instant) -> Alarm {
    let clock = context.env.clock.clone();
    Alarm::new(async move { clock.sleep_until(deadline).await })
}

/// An event that wakes a connection.
pub enum ConnectionEvent {
    CallFinished(std::thread::Result<RequestProgress>),
    /// The running request's response is no longer needed.
    CallAbandoned,
    Acked(Reply),
    Wrote(io::Result<()>),
    Read(io::Result<usize>),
    Timer,
    Shutdown,
    CredentialDeleted,
}

/// The memory of a large frame, which is reserved before the frame is read.
pub enum FrameReservation {
    Pending(Pin<Box<dyn Future<Output = MemoryCharge> + Send>>),
    /// The frame's arrival rate is measured from `grace_end`.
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
    /// Waits for bytes, an acknowledgement, the end of throttling or the idle timeout.
    pub(super) async fn wait_for_event(&mut self) -> Result<(), DisconnectReason> {
        // A throttle can last for days, and a peer that has gone meanwhile is not noticed. So, as
        // in Kafka, the idle timeout still applies.
        if let Some(until) = self.throttled_until
            && until < self.last_active + self.context.limits.idle_timeout
        {
            self.arm_timer(until);
        }
        let event = poll_fn(|cx| {
            let event = self.poll_event(cx);
            // The read attempt allocated a buffer, which an idle connection should not hold.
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
    /// a connection that must wait for its next request anyway, as a consumer's does, just waits.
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

    /// Writes all queued responses. Nothing is read meanwhile, however slow the peer is.
    pub(super) async fn flush(&mut self) -> Result<(), DisconnectReason> {
        if !self.outbound.is_empty()
            && matches!(self.reservation, Some(FrameReservation::Pending(_)))
        {
            // The reservation is not polled here, so it would block the queue behind it.
            self.reservation = None;
        }
        while !self.outbound.is_empty() {
            let event = poll_fn(|cx| {
                // A pending Produce holds its frame until its acknowledgement is polled.
                if let Poll::Ready(reply) = self.poll_ack(cx) {
                    return Poll::Ready(ConnectionEvent::Acked(reply));
                }
                if let Poll::Ready(result) = self.outbound.poll_write(&mut self.stream, cx) {
                    return Poll::Ready(ConnectionEvent::Wrote(result));
                }
                self.timer.poll(cx).map(|()| ConnectionEvent::Timer)
            });
            match event.await {
                ConnectionEvent::Timer => self.handle_timer()?,
                event => self.handle_event(event)?,
            }
        }
        Ok(())
    }

    /// Reads the bytes that the kernel has already received, without waiting for more.
    pub(super) async fn drain_socket(&mut self) {
        let mut remaining_bytes = DRAIN_BYTES_MAX;
        // The first read may be pending only because the runtime has not polled for readiness yet.
        let mut attempts_left = 2;
        while attempts_left > 0 && remaining_bytes > 0 {
            let read =
                |cx: &mut Context<'_>| Poll::Ready(self.inbound.poll_read(&mut self.stream, cx));
            match poll_fn(read).await {
                Poll::Ready(Ok(count)) if count > 0 => {
                    remaining_bytes = remaining_bytes.saturating_sub(count);
                    attempts_left = 2;
                }
                Poll::Ready(_) => attempts_left = 0,
                Poll::Pending => {
                    attempts_left -= 1;
                    tokio::task::yield_now().await;
                }
            }
        }
        // A disconnected peer sends nothing more, so the rest can be drained in a later round.
        if attempts_left == 0 || self.is_shutting_down {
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
        // This comes before the read, or a client could stay by sending without a pause.
        if self.credential_deletion.take_if(|it| it.poll(cx).is_ready()).is_some() {
            return Poll::Ready(ConnectionEvent::CredentialDeleted);
        }
        if let Poll::Ready(reply) = self.poll_ack(cx) {
            return Poll::Ready(ConnectionEvent::Acked(reply));
        }
        if !self.outbound.is_empty()
            && let Poll::Ready(result) = self.outbound.poll_write(&mut self.stream, cx)
        {
            return Poll::Ready(ConnectionEvent::Wrote(result));
        }
        if self.may_read(cx)
            && let Poll::Ready(read) = self.inbound.poll_read(&mut self.stream, cx)
        {
            return Poll::Ready(ConnectionEvent::Read(read));
        }
        if self.timer.poll(cx).is_ready() {
            return Poll::Ready(ConnectionEvent::Timer);
        }
        if !self.is_shutting_down && self.shutdown_signal.poll(cx).is_ready() {
            return Poll::Ready(ConnectionEvent::Shutdown);
        }
        Poll::Pending
    }

    /// Whether to read now. A large frame is read only once its memory is reserved.
    fn may_read(&mut self, cx: &mut Context<'_>) -> bool {
        if self.input == InputState::Closed {
            return false;
        }
        // A frame that has its memory, or its place in the queue for it, is still completed.
        if self.throttled_until.is_some() && self.reservation.is_none() {
            return false;
        }
        if let Some(threshold) = self.context.limits.crowded_threshold {
            self.inbound.set_crowded(self.context.shutdown.connection_count() > threshold);
            if let Stream::Tls(stream) = &mut self.stream {
                stream.limit_writes(self.inbound.small_bytes());
            }
        }
        if let Stream::Tls(stream) = &mut self.stream {
            stream.expect(self.inbound.missing_bytes());
        }
        let buffered = self.inbound.len();
        let Some(claimed) = self.inbound.claimed_bytes() else { return true };
        if claimed > self.context.limits.frame_bytes_max {
            // The frame is rejected once the requests before it have started.
            return false;
        }
        let claimed = claimed.max(0) as usize;
        if claimed + 4 <= buffered {
            // Reading ahead detects a disconnect that follows pipelined requests.
            return buffered < self.inbound.small_bytes();
        }
        // A reservation that was queued while the node was crowded must still be polled, or it
        // would block the queue.
        if claimed <= self.inbound.small_bytes() && self.reservation.is_none() {
            return true;
        }
        if self.reservation.is_none() {
            let key = self.inbound.claimed_key();
            let frames = self.budget_in(&self.context.frame_memory, key, claimed);
            self.reservation = Some(FrameReservation::Pending(frames.charge_owned(claimed)));
        }
        if let Some(FrameReservation::Pending(charging)) = &mut self.reservation {
            let Poll::Ready(charge) = charging.as_mut().poll(cx) else { return false };
            let grace_end = self.context.env.clock.now() + ARRIVAL_GRACE;
            self.reservation = Some(FrameReservation::Granted { charge, grace_end });
            self.arm_timer(grace_end + ARRIVAL_CHECK_INTERVAL);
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
            ConnectionEvent::CredentialDeleted => self.stop_serving_deleted_user(),
            ConnectionEvent::Wrote(_)
            | ConnectionEvent::Read(_)
            | ConnectionEvent::CallFinished(_) => {}
            ConnectionEvent::CallAbandoned | ConnectionEvent::Timer => {}
        }
        Ok(())
    }

    /// As at a shutdown, a waiting Fetch is abandoned. Requests that have not started are dropped.
    #[cold]
    fn stop_serving_deleted_user(&mut self) {
        self.is_shutting_down = true;
        self.input = InputState::Closed;
        self.inbound = Default::default();
        self.reservation = None;
        self.disconnect_reason = crate::CloseReason::CredentialDeleted.into();
    }

    /// Like [`Connection::handle_event`], but a connection with outstanding requests is not idle.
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

    /// Discards all responses. As in Kafka, received requests are still processed, because a
    /// producer with acks=0 does not wait before it disconnects.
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
        // A peer that does not read its responses is idle, even with acknowledgements pending.
        let is_awaiting_acks = !self.pending_acks.is_empty() && self.outbound.is_empty();
        if now >= idle_at && !is_awaiting_acks {
            return Err(DisconnectReason::Idle);
        }
        let mut next = if now >= idle_at { now + idle } else { idle_at };
        // A complete frame only waits for earlier requests, so the peer is not being slow.
        if let Some(FrameReservation::Granted { grace_end, charge }) = &self.reservation
            && !self.inbound.has_frame(self.context.limits.frame_bytes_max)
        {
            let expected = (now - *grace_end).as_secs() * ARRIVAL_BYTES_PER_SECOND;
            if expected > self.inbound.len() as u64 && charge.has_waiters() {
                self.drop_slow_frame();
            } else {
                next = next.min(now.max(*grace_end) + ARRIVAL_CHECK_INTERVAL);
            }
        }
        self.arm_timer(next);
        Ok(())
    }

    /// Drops the partial frame and stops reading. Earlier requests are still processed.
    fn drop_slow_frame(&mut self) {
        let reason = "the frame arrives too slowly while others wait for memory".to_owned();
        self.disconnect_reason = self.reject_frame(&InvalidFrameError::new(reason));
        (self.reservation, self.inbound) = (None, FrameBuffer::default());
        self.input = InputState::Closed;
    }

    fn arm_timer(&mut self, deadline: Instant) {
        self.timer = timer_at(&self.context, deadline.max(self.context.env.clock.now() + MIN_WAIT));
    }
}
