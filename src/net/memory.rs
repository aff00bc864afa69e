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
const MEDIUM_BYTES: usize = 2 << 20;

/// One account of a node. Cloning shares it.
#[derive(Clone)]
pub struct MemoryPool {
    state: Arc<MemoryPoolState>,
}

struct MemoryPoolState {
    used_bytes: AtomicUsize,
    max_bytes: usize,
    /// Of the usual sizes, and of the larger ones.
    queues: [MemoryWaitQueue; 2],
}

#[derive(Default)]
struct MemoryWaitQueue {
    /// How many wait.
    waiter_count: AtomicUsize,
    /// Held by the one that waits longest; the others wait for it.
    head: Mutex<()>,
    freed: Notify,
}

impl MemoryPool {
    pub fn new(max_bytes: usize) -> Self {
        let shared = MemoryPoolState {
            used_bytes: AtomicUsize::new(0),
            max_bytes,
            queues: Default::default(),
        };
        Self { state: Arc::new(shared) }
    }

    /// Waits until `bytes` fit, or half of the account is free: so it is never more than half over,
    /// but for one thing that is larger than that. The usual sizes have that half for themselves.
    pub async fn charge(&self, bytes: usize) -> MemoryCharge {
        if bytes <= SMALL_BYTES {
            return self.force_charge(bytes);
        }
        self.charge_queued(bytes).await
    }

    async fn charge_queued(&self, bytes: usize) -> MemoryCharge {
        let queue = &self.state.queues[usize::from(bytes > MEDIUM_BYTES)];
        if !queue.has_waiters()
            && let Some(charge) = self.try_charge(bytes)
        {
            return charge;
        }
        let _waits = MemoryWaiterGuard::new(queue);
        let _turn = queue.head.lock().await;
        loop {
            if let Some(charge) = self.try_charge(bytes) {
                return charge;
            }
            queue.freed.notified().await;
        }
    }

    /// [`RequestMemory::charge`] as a value to keep and poll. Here small amounts wait as well.
    pub fn charge_owned(self, bytes: usize) -> Pin<Box<dyn Future<Output = MemoryCharge> + Send>> {
        Box::pin(async move { self.charge_queued(bytes).await })
    }

    /// For what is in memory already, whatever the account says.
    pub fn force_charge(&self, bytes: usize) -> MemoryCharge {
        self.state.used_bytes.fetch_add(bytes, SeqCst);
        MemoryCharge { pool: self.state.clone(), bytes }
    }

    fn try_charge(&self, bytes: usize) -> Option<MemoryCharge> {
        let max = self.state.max_bytes;
        let fits = |used: usize| {
            let after = used.saturating_add(bytes);
            let room = if bytes <= MEDIUM_BYTES { max.saturating_add(max / 2) } else { max };
            (after <= room || used <= max / 2).then_some(after)
        };
        self.state.used_bytes.fetch_update(SeqCst, SeqCst, fits).ok()?;
        Some(MemoryCharge { pool: self.state.clone(), bytes })
    }

    pub fn used_bytes(&self) -> usize {
        self.state.used_bytes.load(SeqCst)
    }

    pub fn is_full(&self) -> bool {
        self.used_bytes() >= self.state.max_bytes
    }

    /// Whether somebody waits.
    pub fn has_waiters(&self) -> bool {
        self.state.queues.iter().any(MemoryWaitQueue::has_waiters)
    }
}

impl MemoryWaitQueue {
    fn has_waiters(&self) -> bool {
        self.waiter_count.load(SeqCst) > 0
    }
}

struct MemoryWaiterGuard<'a>(&'a MemoryWaitQueue);

impl<'a> MemoryWaiterGuard<'a> {
    fn new(queue: &'a MemoryWaitQueue) -> Self {
        queue.waiter_count.fetch_add(1, SeqCst);
        Self(queue)
    }
}

impl Drop for MemoryWaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.waiter_count.fetch_sub(1, SeqCst);
    }
}

/// Bytes taken from an account; dropping gives them back.
pub struct MemoryCharge {
    pool: Arc<MemoryPoolState>,
    bytes: usize,
}

impl MemoryCharge {
    /// As [`RequestMemory::take`].
    pub fn add(&mut self, bytes: usize) {
        self.pool.used_bytes.fetch_add(bytes, SeqCst);
        self.bytes += bytes;
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.pool.used_bytes.fetch_sub(self.bytes, SeqCst);
        for queue in self.pool.queues.iter().filter(|queue| queue.has_waiters()) {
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
    async fn a_full_pool_delays_large_charges_but_never_small_ones() {
        let memory = MemoryPool::new(10 * MB);
        let held = memory.force_charge(15 * MB);
        assert!(memory.is_full() && !memory.has_waiters());
        let mut large = memory.clone().charge_owned(SMALL_BYTES + 1);
        assert!(!is_ready(large.as_mut()) && memory.has_waiters());
        for _ in 0..1000 {
            assert!(is_ready(Box::pin(memory.charge(SMALL_BYTES)).as_mut()));
        }
        drop(held);
        drop(large.await);
        assert_eq!((memory.used_bytes(), memory.has_waiters()), (0, false));
    }

    #[tokio::test]
    async fn a_huge_charge_is_not_overtaken_by_later_large_ones() {
        let memory = MemoryPool::new(10 * MB);
        let (first, second) = (memory.charge(4 * MB).await, memory.charge(4 * MB).await);
        let mut giant = memory.clone().charge_owned(1000 * MB);
        assert!(!is_ready(giant.as_mut()));
        // It would fit, and so would the next thousand.
        let mut later = memory.clone().charge_owned(3 * MB);
        assert!(!is_ready(later.as_mut()));
        drop(first);
        let giant = giant.await;
        assert!(!is_ready(later.as_mut()));
        drop((second, giant));
        later.await;
    }

    #[tokio::test]
    async fn medium_charges_do_not_queue_behind_huge_ones() {
        let memory = MemoryPool::new(100 * MB);
        let held = memory.charge(100 * MB).await;
        let mut giant = memory.clone().charge_owned(50 * MB);
        assert!(!is_ready(giant.as_mut()));
        let usual: Vec<_> = (0..51).map(|_| memory.clone().charge_owned(MB)).collect();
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
    async fn a_cancelled_waiter_does_not_block_the_queue() {
        let memory = MemoryPool::new(MB);
        let held = memory.force_charge(2 * MB);
        let (mut first, mut second) =
            (memory.clone().charge_owned(MB), memory.clone().charge_owned(MB));
        assert!(!is_ready(first.as_mut()) && !is_ready(second.as_mut()));
        drop((held, first));
        drop(second.await);
        assert_eq!((memory.used_bytes(), memory.has_waiters()), (0, false));
    }
}
