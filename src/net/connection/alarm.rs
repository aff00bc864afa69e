//! A connection looks at its timer and at the shutdown signal between all requests, and they almost
//! never have news. Polling the signal would also take a lock that connections share.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// A future that is polled again only after it has woken its task.
pub struct Alarm {
    future: Pin<Box<dyn Future<Output = ()> + Send>>,
    waker: Option<Arc<AlarmWaker>>,
}

struct AlarmWaker {
    has_rung: AtomicBool,
    task: Waker,
}

impl Wake for AlarmWaker {
    fn wake(self: Arc<Self>) {
        self.has_rung.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

impl Alarm {
    pub fn new(future: impl Future<Output = ()> + Send + 'static) -> Self {
        Self { future: Box::pin(future), waker: None }
    }

    #[inline]
    pub fn poll(&mut self, cx: &Context<'_>) -> Poll<()> {
        match &self.waker {
            Some(it) if !it.has_rung.load(Ordering::Acquire) && it.task.will_wake(cx.waker()) => {
                Poll::Pending
            }
            _ => self.poll_future(cx),
        }
    }

    #[cold]
    fn poll_future(&mut self, cx: &Context<'_>) -> Poll<()> {
        let waker = AlarmWaker { has_rung: false.into(), task: cx.waker().clone() };
        let waker = Waker::from(self.waker.insert(Arc::new(waker)).clone());
        self.future.as_mut().poll(&mut Context::from_waker(&waker))
    }
}
