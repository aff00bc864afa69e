//! Hands one value to a thread that blocks for it.
//!
//! A standard channel compiles to about 10 KB for each type of value, and tokio's refuses to block
//! inside a runtime. So here the standard channel carries only the signal.

use std::sync::{Arc, Mutex, mpsc};

use super::lock;

/// Returns a function that sends the value, and one that waits for it. The wait ends with an error
/// if the first function is dropped.
pub fn handover<T>() -> (impl FnOnce(T), impl FnOnce() -> Result<T, mpsc::RecvError>) {
    let (sender, receiver) = mpsc::channel();
    let slot = Arc::new(Mutex::new(None));
    let sender_slot = slot.clone();
    let send = move |value| {
        *lock(&sender_slot) = Some(value);
        _ = sender.send(());
    };
    let receive = move || {
        receiver.recv()?;
        lock(&slot).take().ok_or(mpsc::RecvError)
    };
    (send, receive)
}
