//! The place where a client's connection, Produce and Fetch become machine code (D26).
//!
//! A future is compiled in the crate that boxes it, with the `#[inline]` functions that it calls.
//! This crate is optimized for speed, so `broker` with its many other handlers need not be.

use std::pin::Pin;
use std::sync::Arc;

use ottla_broker::Dispatcher;
use ottla_net::Acceptor;

/// Serves the connections of a broker's listener.
#[inline(never)]
pub fn serve(
    acceptor: Acceptor,
    dispatcher: Arc<Dispatcher>,
) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(ottla_net::serve(acceptor, dispatcher))
}
