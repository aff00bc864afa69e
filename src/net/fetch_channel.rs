//! What a follower's Fetch shares with its connection (D55).
//!
//! The request runs in the connection's task, which polls it again after each change here. So nothing
//! needs a waker.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::Poll;

use crate::Reply;
use ottla_base::common::lock;

#[derive(Default)]
pub struct FetchChannel {
    reply: Mutex<Option<Reply>>,
    /// The follower's next request has begun to arrive.
    is_replaced: AtomicBool,
}

impl FetchChannel {
    /// Responds without ending the request. It takes as long as the follower leaves too much unread.
    pub async fn send(&self, reply: Reply) {
        *lock(&self.reply) = Some(reply);
        poll_fn(|_| if lock(&self.reply).is_some() { Poll::Pending } else { Poll::Ready(()) }).await
    }

    pub fn is_replaced(&self) -> bool {
        self.is_replaced.load(Relaxed)
    }

    /// Returns `None` if `work` has to wait while the follower's next request is there.
    pub async fn unless_replaced<F: Future>(&self, mut work: Pin<&mut F>) -> Option<F::Output> {
        poll_fn(|cx| match work.as_mut().poll(cx) {
            Poll::Pending if self.is_replaced() => Poll::Ready(None),
            poll => poll.map(Some),
        })
        .await
    }

    pub(crate) fn set_replaced(&self, is_replaced: bool) {
        self.is_replaced.store(is_replaced, Relaxed);
    }

    pub(crate) fn take_reply(&self) -> Option<Reply> {
        lock(&self.reply).take()
    }
}
