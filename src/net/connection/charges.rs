//! Charges a running request to the node's memory pools.
//!
//! A small request is charged only once it waits. Until then each thread holds just one, and most
//! never wait, so they do not write the pools' counters, which all threads share.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use super::{Connection, DisconnectReason, NetworkContext};
use crate::Service;
use crate::memory::{MemoryCharge, MemoryPool};
use ottla_protocol::api::ApiKey;

/// The memory of a request, with the charges that have been made for it.
pub(super) struct RequestCharges {
    frame_bytes: usize,
    frame: Option<MemoryCharge>,
    pub decoded_bytes: usize,
    decoded: Option<MemoryCharge>,
}

impl RequestCharges {
    /// A large frame was `reserved` before it was read.
    #[inline]
    pub fn new(frame_bytes: usize, reserved: Option<MemoryCharge>) -> Self {
        Self { frame_bytes, frame: reserved, decoded_bytes: 0, decoded: None }
    }

    /// Charges what is not charged yet. Call this before the request waits.
    pub fn settle(&mut self, context: &NetworkContext) {
        self.settle_frame(context);
        self.decoded.get_or_insert_with(|| context.decoded_memory.force_charge(self.decoded_bytes));
    }

    pub fn settle_frame(&mut self, context: &NetworkContext) {
        self.frame.get_or_insert_with(|| context.frame_memory.force_charge(self.frame_bytes));
    }

    pub fn into_frame(mut self, context: &NetworkContext) -> Option<MemoryCharge> {
        self.settle_frame(context);
        self.frame
    }
}

impl<S: Service> Connection<S> {
    /// The part of `pool` that a large request waits for. Guests cannot fill the main one: on a
    /// controller listener all but the nodes, and elsewhere clients without any right.
    pub(super) fn budget_in(
        &self,
        pool: &MemoryPool,
        key: Option<i16>,
        bytes: usize,
    ) -> MemoryPool {
        let is_guest = match &self.context.authorizer {
            None => false,
            Some(_) if self.listener.is_controller => !self.may_act_as_node(),
            Some(authorizer) => !authorizer.may_allow_anything(&self.session.identity(self.peer)),
        };
        let budget = if is_guest { pool.for_guests() } else { pool.for_request(key, bytes) };
        let principal = self.session.principal();
        // A share would only slow down the quorum, or clients that nothing tells apart.
        let has_share = match self.listener.is_controller {
            true => is_guest,
            false => self.context.authorizer.is_some() || !principal.is_anonymous(),
        };
        if has_share { budget.for_principal(principal) } else { budget }
    }

    /// Waits for the memory to decode a large request. Earlier requests keep making progress
    /// meanwhile, because other connections may be waiting for their memory or their disk access.
    pub(super) async fn wait_to_decode(
        &mut self,
        key: ApiKey,
        charges: &mut RequestCharges,
    ) -> Result<(), DisconnectReason> {
        charges.settle_frame(&self.context);
        let bytes = charges.decoded_bytes;
        let memory = self.budget_in(&self.context.decoded_memory, Some(key as i16), bytes);
        let mut charging = pin!(memory.charge(bytes));
        while charges.decoded.is_none() {
            let event = poll_fn(|cx| match charging.as_mut().poll(cx) {
                Poll::Ready(charge) => Poll::Ready(Ok(charge)),
                Poll::Pending => self.poll_event(cx).map(Err),
            });
            match event.await {
                Ok(charge) => charges.decoded = Some(charge),
                Err(event) => self.handle_event_while_busy(event)?,
            }
        }
        Ok(())
    }
}
