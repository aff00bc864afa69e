//! Typed requests. Each request type names its response type, and a [`Ticket`] carries that type to
//! wherever the response is produced, so responding with the wrong type does not compile.
//!
//! The runtime queues responses of different types until they commit, so it stores them boxed. Only
//! a ticket can box a response, and the same ticket unboxes it.

use std::any::{Any, type_name};
use std::fmt;
use std::marker::PhantomData;

use super::{Context, Decision, Machine};

/// A machine that takes requests of the type `R`. The machine implements this, not the request,
/// because only then may its crate cover a whole family of requests at once.
pub trait RequestHandler<R>: Machine {
    type Response: Send + 'static;

    /// Decides the request. The decision either responds to `ticket`, or parks the ticket in `soft`
    /// so that a later decision can respond.
    ///
    /// If the decision writes on behalf of a producer, the journal may reject it. Changes to `soft`
    /// are not rolled back in that case, so they must be valid either way.
    fn decide(
        &self,
        request: R,
        soft: &mut Self::SoftState,
        ticket: Ticket<Self::Response>,
        cx: &Context<'_, Self::Inputs>,
    ) -> Decision<Self>;
}

/// Identifies a request within one runtime. Ids ascend in submission order and are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct RequestId(u64);

impl RequestId {
    /// Advances this counter and returns the new id.
    pub fn advance(&mut self) -> Self {
        self.0 += 1;
        *self
    }

    pub fn ticket<R>(self) -> Ticket<R> {
        Ticket { request_id: self, response_type: PhantomData }
    }
}

/// Identifies a request that waits for a response of type `R`; see [`Decision::respond`].
pub struct Ticket<R> {
    pub(super) request_id: RequestId,
    response_type: PhantomData<fn(R) -> R>,
}

/// A response whose type has been erased, with the request that it belongs to.
#[derive(Debug)]
pub struct BoxedResponse {
    pub(super) request_id: RequestId,
    value: Box<dyn Any + Send>,
}

impl<R: Send + 'static> Ticket<R> {
    pub(super) fn box_response(self, response: R) -> BoxedResponse {
        BoxedResponse { request_id: self.request_id, value: Box::new(response) }
    }

    pub(super) fn unbox_response(self, response: BoxedResponse) -> R {
        match response.value.downcast() {
            Ok(response) => *response,
            Err(_) => crate::common::broken_invariant(
                concat!(file!(), ":", line!()),
                "a ticket is used only with the runtime that issued it",
                type_name::<R>(),
            ),
        }
    }
}

// These traits are implemented by hand because deriving them would require them of `R` too.
impl<R> Clone for Ticket<R> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<R> Copy for Ticket<R> {}

impl<R> PartialEq for Ticket<R> {
    fn eq(&self, other: &Self) -> bool {
        self.request_id == other.request_id
    }
}

impl<R> Eq for Ticket<R> {}

impl<R> fmt::Debug for Ticket<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Ticket").field(&self.request_id.0).finish()
    }
}
