//! What a connection waits for: bytes either way, acknowledgements, time, the broker's stop.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use super::{Connection, End, Input, NetworkContext};
use crate::env::Instant;
use crate::net::admission::Refused;
use crate::net::frames::FrameBuffer;
use crate::net::memory::Charge;
use crate::net::outbound::Outbound;
use crate::net::{RequestProgress, Reply, Service};

/// Taken at the end of what has arrived but was not read yet; the system holds less by default.
const ARRIVED_BYTES_MAX: usize = 8 << 20;
/// No timer is armed for less, so that a wait always yields.
const MIN_WAIT: Duration = Duration::from_millis(1);

/// While others wait for memory, a large frame has to arrive at this rate after the first seconds.
const ARRIVAL_BYTES_PER_SECOND: u64 = 256 << 10;
const ARRIVAL_START: Duration = Duration::from_secs(15);
/// How often a frame that takes longer looks whether others wait.
const ARRIVAL_CHECK: Duration = Duration::from_secs(1);

pub type BoxedTimer = Pin<Box<dyn Future<Output = ()> + Send>>;

pub fn timer_at(shared: &NetworkContext, at: Instant) -> BoxedTimer {
    let clock = shared.env.clock.clone();
    Box::pin(async move { clock.sleep_until(at).await })
}

/// What happened while the connection waited.
pub enum Event {
    Called(Result<RequestProgress, String>),
    /// Nobody needs the answer any more.
    GivenUp,
    Acked(Reply),
    Wrote(io::Result<()>),
    Read(io::Result<usize>),
    Timer,
    Stop,
}

/// A large frame whose memory is reserved before it is read.
pub enum Arriving {
    Waits(Pin<Box<dyn Future<Output = Charge> + Send>>),
    /// - `timed_from`: when its rate begins to count.
    Paid {
        charge: Charge,
        timed_from: Instant,
    },
}

impl Arriving {
    pub fn paid(self) -> Option<Charge> {
        match self {
            Self::Paid { charge, .. } => Some(charge),
            Self::Waits(_) => None,
        }
    }
}

impl<S: Service> Connection<S> {
    /// Waits for bytes, an acknowledgement, the end of a mute, or the idle limit.
    pub(super) async fn wait(&mut self) -> Result<(), End> {
        if let Some(until) = self.muted_until {
            self.arm_timer(until);
        }
        let event = poll_fn(|cx| {
            let event = self.poll_event(cx);
            // Looking for bytes made space for them.
            if event.is_pending() && self.outbound.is_empty() && self.acks.is_empty() {
                self.inbound.release();
            }
            event
        });
        match event.await {
            Event::Timer => self.timer_fired(),
            event => self.handle(event),
        }
    }

    /// Lets other tasks run after a full turn. Yielding makes the runtime wake a second thread, so
    /// a connection that has to wait for its next request anyway, as a consumer's does, only waits.
    pub(super) async fn make_way(&mut self) -> Result<(), End> {
        let mut has_waited = false;
        if self.input == Input::Open && !self.inbound.has_frame(self.shared.limits.frame_bytes_max)
        {
            let mut waiting = pin!(self.wait());
            let watched = poll_fn(|cx| {
                let outcome = waiting.as_mut().poll(cx);
                has_waited |= outcome.is_pending();
                outcome
            });
            watched.await?;
        }
        if !has_waited {
            tokio::task::yield_now().await;
            self.last_active = self.shared.env.clock.now();
        }
        Ok(())
    }

    pub(super) async fn finish_acks(&mut self) -> Result<(), End> {
        while !self.acks.is_empty() {
            let event = poll_fn(|cx| self.poll_event(cx)).await;
            self.handle_at_work(event)?;
        }
        Ok(())
    }

    /// Writes all answers. Nothing is read meanwhile, however long the peer takes.
    pub(super) async fn flush(&mut self) -> Result<(), End> {
        if !self.outbound.is_empty() && matches!(self.arriving, Some(Arriving::Waits(_))) {
            // Its turn would come unseen, and nobody else's after it.
            self.arriving = None;
        }
        while !self.outbound.is_empty() {
            let event = poll_fn(|cx| {
                // Its frame is held until then.
                if let Poll::Ready(reply) = self.poll_ack(cx) {
                    return Poll::Ready(Event::Acked(reply));
                }
                if let Poll::Ready(wrote) = self.outbound.poll_write(&mut self.stream, cx) {
                    return Poll::Ready(Event::Wrote(wrote));
                }
                self.timer.as_mut().poll(cx).map(|()| Event::Timer)
            });
            match event.await {
                Event::Timer => self.timer_fired()?,
                event => self.handle(event)?,
            }
        }
        Ok(())
    }

    /// Reads what the system has received by now, and no more.
    pub(super) async fn take_arrived(&mut self) {
        let mut left = ARRIVED_BYTES_MAX;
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
        if looks == 0 || self.stopping {
            self.input = Input::Over;
        }
    }

    fn poll_ack(&mut self, cx: &mut Context<'_>) -> Poll<Reply> {
        let Some(front) = self.acks.front_mut() else { return Poll::Pending };
        let reply = ready!(front.reply.as_mut().poll(cx));
        self.acks.pop_front();
        Poll::Ready(reply)
    }

    pub(super) fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        if let Poll::Ready(reply) = self.poll_ack(cx) {
            return Poll::Ready(Event::Acked(reply));
        }
        if !self.outbound.is_empty()
            && let Poll::Ready(wrote) = self.outbound.poll_write(&mut self.stream, cx)
        {
            return Poll::Ready(Event::Wrote(wrote));
        }
        if self.may_read(cx)
            && let Poll::Ready(read) = self.inbound.poll_read(&mut self.stream, cx)
        {
            return Poll::Ready(Event::Read(read));
        }
        if self.timer.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Event::Timer);
        }
        if !self.stopping && self.stop.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Event::Stop);
        }
        Poll::Pending
    }

    /// Reading goes on while the frame at the front is paid for; else it waits for memory.
    fn may_read(&mut self, cx: &mut Context<'_>) -> bool {
        if self.input == Input::Over {
            return false;
        }
        if let Some(crowd) = self.shared.limits.crowded_threshold {
            self.inbound.set_crowded(self.shared.shutdown.connection_count() > crowd);
        }
        let buffered = self.inbound.len();
        let Some(claimed) = self.inbound.claimed_bytes() else { return true };
        if claimed > self.shared.limits.frame_bytes_max {
            // It is refused when its turn comes.
            return false;
        }
        let claimed = claimed.max(0) as usize;
        if claimed + 4 <= buffered {
            // Reading ahead while a request waits shows a peer that goes behind pipelined requests.
            return buffered < self.inbound.small_bytes();
        }
        // A frame that began to wait in a crowd has to take its turn, or nobody gets one after it.
        if claimed <= self.inbound.small_bytes() && self.arriving.is_none() {
            return true;
        }
        let frames = &self.shared.frame_memory;
        let arriving =
            self.arriving.get_or_insert_with(|| Arriving::Waits(frames.clone().charged(claimed)));
        if let Arriving::Waits(charging) = arriving {
            let Poll::Ready(charge) = charging.as_mut().poll(cx) else { return false };
            let timed_from = self.shared.env.clock.now() + ARRIVAL_START;
            *arriving = Arriving::Paid { charge, timed_from };
            self.arm_timer(timed_from + ARRIVAL_CHECK);
        }
        true
    }

    pub(super) fn handle(&mut self, event: Event) -> Result<(), End> {
        self.last_active = self.shared.env.clock.now();
        match event {
            Event::Acked(reply) => self.take_reply(reply)?,
            Event::Wrote(Ok(())) if self.outbound.is_empty() => self.unsent = None,
            Event::Wrote(Err(error)) => self.lose_peer(error, Input::Arrived),
            Event::Read(Ok(0)) => self.input = Input::Over,
            Event::Read(Err(error)) => self.lose_peer(error, Input::Over),
            Event::Stop => {
                self.stopping = true;
                if self.input == Input::Open {
                    self.input = Input::Arrived;
                    self.ending = End::Stopping;
                }
            }
            Event::Wrote(_) | Event::Read(_) | Event::Called(_) => {}
            Event::GivenUp | Event::Timer => {}
        }
        Ok(())
    }

    /// As [`Connection::handle`], while requests are outstanding: that is not idleness.
    pub(super) fn handle_at_work(&mut self, event: Event) -> Result<(), End> {
        if !matches!(event, Event::Timer) {
            return self.handle(event);
        }
        self.last_active = self.shared.env.clock.now();
        self.timer_fired()
    }

    /// Nobody takes answers any more; what has arrived is still worked off, as Kafka does: a
    /// producer with acks=0 waits for nothing.
    fn lose_peer(&mut self, error: io::Error, input: Input) {
        self.outbound = Outbound::default();
        self.unsent = None;
        self.acks.clear();
        self.is_mute = true;
        if self.input != Input::Over {
            self.input = input;
        }
        self.ending = End::Io(error);
    }

    fn timer_fired(&mut self) -> Result<(), End> {
        let now = self.shared.env.clock.now();
        let idle = self.shared.limits.idle_timeout;
        let idle_at = self.last_active + idle;
        // Who takes no answers is idle, though others are due to it.
        let is_owed = !self.acks.is_empty() && self.outbound.is_empty();
        if now >= idle_at && !is_owed && !self.muted() {
            return Err(End::Idle);
        }
        let mut next = if now >= idle_at { now + idle } else { idle_at };
        // A frame that is whole waits for its turn, which is not the peer's slowness.
        if let Some(Arriving::Paid { timed_from, .. }) = &self.arriving
            && !self.inbound.has_frame(self.shared.limits.frame_bytes_max)
        {
            let expected = (now - *timed_from).as_secs() * ARRIVAL_BYTES_PER_SECOND;
            if expected > self.inbound.len() as u64 && self.shared.frame_memory.is_short() {
                self.give_up_arriving();
            } else {
                next = next.min(now.max(*timed_from) + ARRIVAL_CHECK);
            }
        }
        self.arm_timer(next);
        Ok(())
    }

    /// Reads nothing more; requests that came before are worked off.
    fn give_up_arriving(&mut self) {
        let reason = "it arrives too slowly while others wait for memory".to_owned();
        self.ending = self.refuse(&Refused { api_key: None, version: None, reason });
        (self.arriving, self.inbound) = (None, FrameBuffer::default());
        self.input = Input::Over;
    }

    fn arm_timer(&mut self, at: Instant) {
        self.timer = timer_at(&self.shared, at.max(self.shared.env.clock.now() + MIN_WAIT));
    }
}
