//! Memory of what is in flight, over all connections. Who needs little never waits; when an
//! account is used up, large things wait for their turn; nothing is refused.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use tokio::sync::{Mutex, Notify};

/// Up to this nobody waits, so that large requests of some cannot hold up small ones of others.
pub const SMALL_BYTES: usize = 64 << 10;
/// Up to this, which holds what producers send unless told otherwise, nobody waits for anything
/// larger: that may take its sender minutes.
const USUAL_BYTES: usize = 2 << 20;

/// One account of a node. Cloning shares it.
#[derive(Clone)]
pub struct MemoryPool {
    shared: Arc<Shared>,
}

struct Shared {
    used_bytes: AtomicUsize,
    max_bytes: usize,
    /// Of the usual sizes, and of the larger ones.
    queues: [Queue; 2],
}

#[derive(Default)]
struct Queue {
    /// How many wait.
    waiting: AtomicUsize,
    /// Held by the one that waits longest; the others wait for it.
    turn: Mutex<()>,
    freed: Notify,
}

impl MemoryPool {
    pub fn new(max_bytes: usize) -> Self {
        let shared =
            Shared { used_bytes: AtomicUsize::new(0), max_bytes, queues: Default::default() };
        Self { shared: Arc::new(shared) }
    }

    /// Waits until `bytes` fit, or half of the account is free: so it is never more than half over,
    /// but for one thing that is larger than that. The usual sizes have that half for themselves.
    pub async fn charge(&self, bytes: usize) -> Charge {
        if bytes <= SMALL_BYTES {
            return self.take(bytes);
        }
        self.charge_in_turn(bytes).await
    }

    async fn charge_in_turn(&self, bytes: usize) -> Charge {
        let queue = &self.shared.queues[usize::from(bytes > USUAL_BYTES)];
        if !queue.is_used()
            && let Some(charge) = self.try_charge(bytes)
        {
            return charge;
        }
        let _waits = Waits::begin(queue);
        let _turn = queue.turn.lock().await;
        loop {
            if let Some(charge) = self.try_charge(bytes) {
                return charge;
            }
            queue.freed.notified().await;
        }
    }

    /// [`RequestMemory::charge`] as a value to keep and poll. Here small amounts wait as well.
    pub fn charged(self, bytes: usize) -> Pin<Box<dyn Future<Output = Charge> + Send>> {
        Box::pin(async move { self.charge_in_turn(bytes).await })
    }

    /// For what is in memory already, whatever the account says.
    pub fn take(&self, bytes: usize) -> Charge {
        self.shared.used_bytes.fetch_add(bytes, SeqCst);
        Charge { shared: self.shared.clone(), bytes }
    }

    fn try_charge(&self, bytes: usize) -> Option<Charge> {
        let max = self.shared.max_bytes;
        let fits = |used: usize| {
            let after = used.saturating_add(bytes);
            let room = if bytes <= USUAL_BYTES { max.saturating_add(max / 2) } else { max };
            (after <= room || used <= max / 2).then_some(after)
        };
        self.shared.used_bytes.fetch_update(SeqCst, SeqCst, fits).ok()?;
        Some(Charge { shared: self.shared.clone(), bytes })
    }

    pub fn used_bytes(&self) -> usize {
        self.shared.used_bytes.load(SeqCst)
    }

    pub fn is_full(&self) -> bool {
        self.used_bytes() >= self.shared.max_bytes
    }

    /// Whether somebody waits.
    pub fn is_short(&self) -> bool {
        self.shared.queues.iter().any(Queue::is_used)
    }
}

impl Queue {
    fn is_used(&self) -> bool {
        self.waiting.load(SeqCst) > 0
    }
}

struct Waits<'a>(&'a Queue);

impl<'a> Waits<'a> {
    fn begin(queue: &'a Queue) -> Self {
        queue.waiting.fetch_add(1, SeqCst);
        Self(queue)
    }
}

impl Drop for Waits<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, SeqCst);
    }
}

/// Bytes taken from an account; dropping gives them back.
pub struct Charge {
    shared: Arc<Shared>,
    bytes: usize,
}

impl Charge {
    /// As [`RequestMemory::take`].
    pub fn add(&mut self, bytes: usize) {
        self.shared.used_bytes.fetch_add(bytes, SeqCst);
        self.bytes += bytes;
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.shared.used_bytes.fetch_sub(self.bytes, SeqCst);
        for queue in self.shared.queues.iter().filter(|queue| queue.is_used()) {
            queue.freed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    const MB: usize = 1 << 20;

    fn is_ready<T>(future: Pin<&mut (impl Future<Output = T> + ?Sized)>) -> bool {
        future.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[tokio::test]
    async fn a_full_account_makes_the_large_wait_and_never_the_small() {
        let memory = MemoryPool::new(10 * MB);
        let held = memory.take(15 * MB);
        assert!(memory.is_full() && !memory.is_short());
        let mut large = memory.clone().charged(SMALL_BYTES + 1);
        assert!(!is_ready(large.as_mut()) && memory.is_short());
        for _ in 0..1000 {
            assert!(is_ready(Box::pin(memory.charge(SMALL_BYTES)).as_mut()));
        }
        drop(held);
        drop(large.await);
        assert_eq!((memory.used_bytes(), memory.is_short()), (0, false));
    }

    #[tokio::test]
    async fn a_giant_gets_its_turn_before_those_that_came_later() {
        let memory = MemoryPool::new(10 * MB);
        let (first, second) = (memory.charge(4 * MB).await, memory.charge(4 * MB).await);
        let mut giant = memory.clone().charged(1000 * MB);
        assert!(!is_ready(giant.as_mut()));
        // It would fit, and so would the next thousand.
        let mut later = memory.clone().charged(3 * MB);
        assert!(!is_ready(later.as_mut()));
        drop(first);
        let giant = giant.await;
        assert!(!is_ready(later.as_mut()));
        drop((second, giant));
        later.await;
    }

    #[tokio::test]
    async fn what_producers_usually_send_does_not_wait_for_giants() {
        let memory = MemoryPool::new(100 * MB);
        let held = memory.charge(100 * MB).await;
        let mut giant = memory.clone().charged(50 * MB);
        assert!(!is_ready(giant.as_mut()));
        let usual: Vec<_> = (0..51).map(|_| memory.clone().charged(MB)).collect();
        let mut usual = usual.into_iter();
        let served: Vec<_> = usual
            .by_ref()
            .take(50)
            .filter_map(|mut one| {
                let mut context = Context::from_waker(Waker::noop());
                match one.as_mut().poll(&mut context) {
                    std::task::Poll::Ready(charge) => Some(charge),
                    std::task::Poll::Pending => None,
                }
            })
            .collect();
        assert_eq!(served.len(), 50);
        let mut last = usual.next().expect("one more");
        assert!(!is_ready(last.as_mut()), "they are bounded, too");
        drop(served);
        drop((last.await, held));
        giant.await;
    }

    #[tokio::test]
    async fn who_gives_up_waiting_leaves_the_turn_to_the_next() {
        let memory = MemoryPool::new(MB);
        let held = memory.take(2 * MB);
        let (mut first, mut second) = (memory.clone().charged(MB), memory.clone().charged(MB));
        assert!(!is_ready(first.as_mut()) && !is_ready(second.as_mut()));
        drop((held, first));
        drop(second.await);
        assert_eq!((memory.used_bytes(), memory.is_short()), (0, false));
    }
}
