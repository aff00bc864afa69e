//! Memory accounting for requests and responses in flight, across all connections. Small charges
//! never wait. When a pool is exhausted larger ones queue; none is rejected.

use std::collections::HashMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use tokio::sync::{Mutex, Notify};

use ottla_base::common::lock;
use ottla_protocol::api::ApiKey;
use ottla_security::Principal;

/// Charges up to this size never wait, so that large requests cannot delay small ones.
pub const SMALL_BYTES: usize = 64 << 10;
/// Charges up to this size, which covers a producer's default, never queue behind larger ones,
/// whose frames can take minutes to arrive.
const MEDIUM_BYTES: usize = 2 << 20;

/// The budgets for requests between brokers and for guests are this many times smaller than the
/// main one.
const SIDE_BUDGET_DIVISOR: usize = 16;
/// A principal's share is this many times smaller than the budget. Like any budget, a share may be
/// exceeded by half. So a principal holds at most half of the budget, or a sixth and one charge.
const SHARE_DIVISOR: usize = 3;

/// A node-wide memory budget. Clones share it.
#[derive(Clone)]
pub struct MemoryPool {
    state: Arc<MemoryPoolState>,
    /// The separate budget of [`MemoryPool::for_request`].
    peer_state: Arc<MemoryPoolState>,
    /// The separate budget of [`MemoryPool::for_guests`].
    guest_state: Arc<MemoryPoolState>,
    /// The further limit of [`MemoryPool::for_principal`].
    share: Option<Arc<MemoryPoolState>>,
}

#[derive(Default)]
struct MemoryPoolState {
    used_bytes: AtomicUsize,
    max_bytes: usize,
    /// One queue for charges up to [`MEDIUM_BYTES`], and one for larger charges.
    queues: [MemoryWaitQueue; 2],
    /// A share lives for as long as its principal holds memory or waits for it.
    shares: std::sync::Mutex<HashMap<Principal, Weak<MemoryPoolState>>>,
}

#[derive(Default)]
struct MemoryWaitQueue {
    waiter_count: AtomicUsize,
    /// Held by the oldest waiter. The others queue on this lock.
    head: Mutex<()>,
    freed: Notify,
}

impl MemoryPool {
    pub fn new(max_bytes: usize) -> Self {
        let [peer_state, guest_state] =
            [max_bytes / SIDE_BUDGET_DIVISOR; 2].map(MemoryPoolState::new);
        Self { state: MemoryPoolState::new(max_bytes), peer_state, guest_state, share: None }
    }

    /// The budget of clients that have no right to hold up the others. The size of a frame is
    /// reserved before it arrives, so a few bytes are enough to fill a budget.
    pub fn for_guests(&self) -> Self {
        Self { state: self.guest_state.clone(), ..self.clone() }
    }

    /// The budget to charge `bytes` of a request with the API key `key` to.
    ///
    /// A transactional write keeps its memory while it waits for another broker. If the requests
    /// that it waits for needed the same memory there, two full brokers would block each other. So
    /// those have a small budget of their own, and they never wait for a third broker.
    pub fn for_request(&self, key: Option<i16>, bytes: usize) -> Self {
        let keys = [ApiKey::AddPartitionsToTxn, ApiKey::WriteTxnMarkers];
        let is_between_brokers = keys.iter().any(|known| key == Some(*known as i16));
        let state = match is_between_brokers && bytes <= MEDIUM_BYTES {
            true => &self.peer_state,
            false => &self.state,
        };
        Self { state: state.clone(), ..self.clone() }
    }

    /// This budget, with a limit on what all connections of `principal` together hold of it. That
    /// leaves room for other principals, however many frames one announces and never completes.
    pub fn for_principal(self, principal: &Principal) -> Self {
        Self { share: Some(self.state.share_of(principal)), ..self }
    }

    /// Waits until `bytes` fit or half of the pool is free. The pool is therefore exceeded by at
    /// most half, unless a single charge is larger than that. Medium charges may always use that
    /// extra half.
    pub async fn charge(&self, bytes: usize) -> MemoryCharge {
        if bytes <= SMALL_BYTES {
            return self.force_charge(bytes);
        }
        self.charge_queued(bytes).await
    }

    async fn charge_queued(&self, bytes: usize) -> MemoryCharge {
        // The share comes first, so that a principal has no more than that in the common queue.
        let share = match &self.share {
            Some(share) => Some(Box::new(share.charge_queued(bytes).await)),
            None => None,
        };
        let mut charge = self.state.charge_queued(bytes).await;
        charge.share = share;
        charge
    }

    /// Like [`MemoryPool::charge`], as a future that can be stored. Small charges wait too.
    pub fn charge_owned(self, bytes: usize) -> Pin<Box<dyn Future<Output = MemoryCharge> + Send>> {
        Box::pin(async move { self.charge_queued(bytes).await })
    }

    /// Charges memory that is already allocated, even if the pool is full.
    pub fn force_charge(&self, bytes: usize) -> MemoryCharge {
        self.state.used_bytes.fetch_add(bytes, SeqCst);
        MemoryCharge { pool: self.state.clone(), bytes, share: None }
    }

    pub fn used_bytes(&self) -> usize {
        self.state.used_bytes.load(SeqCst)
    }

    pub fn is_full(&self) -> bool {
        self.used_bytes() >= self.state.max_bytes
    }

    #[cfg(test)]
    pub fn has_waiters(&self) -> bool {
        self.state.has_waiters()
    }
}

impl MemoryPoolState {
    fn new(max_bytes: usize) -> Arc<Self> {
        Arc::new(Self { max_bytes, ..Self::default() })
    }

    fn share_of(&self, principal: &Principal) -> Arc<Self> {
        let mut shares = lock(&self.shares);
        if let Some(share) = shares.get(principal).and_then(Weak::upgrade) {
            return share;
        }
        // The spare capacity makes the next sweep wait for as many insertions as it costs.
        if shares.len() == shares.capacity() {
            shares.retain(|_, share| share.strong_count() > 0);
            let count = shares.len();
            shares.reserve(count);
        }
        let share = Self::new(self.max_bytes / SHARE_DIVISOR);
        shares.insert(principal.clone(), Arc::downgrade(&share));
        share
    }

    async fn charge_queued(self: &Arc<Self>, bytes: usize) -> MemoryCharge {
        let queue = &self.queues[usize::from(bytes > MEDIUM_BYTES)];
        if !queue.has_waiters()
            && let Some(charge) = self.try_charge(bytes)
        {
            return charge;
        }
        let _waiter = MemoryWaiterGuard::new(queue);
        let _head = queue.head.lock().await;
        loop {
            if let Some(charge) = self.try_charge(bytes) {
                return charge;
            }
            queue.freed.notified().await;
        }
    }

    fn try_charge(self: &Arc<Self>, bytes: usize) -> Option<MemoryCharge> {
        let max = self.max_bytes;
        let fits = |used: usize| {
            let after = used.saturating_add(bytes);
            let limit = if bytes <= MEDIUM_BYTES { max.saturating_add(max / 2) } else { max };
            (after <= limit || used <= max / 2).then_some(after)
        };
        self.used_bytes.try_update(SeqCst, SeqCst, fits).ok()?;
        Some(MemoryCharge { pool: self.clone(), bytes, share: None })
    }

    fn has_waiters(&self) -> bool {
        self.queues.iter().any(MemoryWaitQueue::has_waiters)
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

/// Bytes charged to a pool until this is dropped.
pub struct MemoryCharge {
    pool: Arc<MemoryPoolState>,
    bytes: usize,
    /// The same bytes in the share of a principal.
    share: Option<Box<MemoryCharge>>,
}

impl MemoryCharge {
    /// Whether another charge waits for a budget or a share that this one takes up.
    pub fn has_waiters(&self) -> bool {
        self.pool.has_waiters() || self.share.as_ref().is_some_and(|share| share.has_waiters())
    }

    /// Increases the charge without waiting, like [`MemoryPool::force_charge`].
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
        let first = memory.charge(4 * MB).await;
        let second = memory.charge(4 * MB).await;
        let mut huge = memory.clone().charge_owned(1000 * MB);
        assert!(!is_ready(huge.as_mut()));
        // A later charge must queue behind it, or a stream of them could starve it.
        let mut later = memory.clone().charge_owned(3 * MB);
        assert!(!is_ready(later.as_mut()));
        drop(first);
        let huge = huge.await;
        assert!(!is_ready(later.as_mut()));
        drop((second, huge));
        later.await;
    }

    #[tokio::test]
    async fn medium_charges_do_not_queue_behind_huge_ones() {
        let memory = MemoryPool::new(100 * MB);
        let held = memory.charge(100 * MB).await;
        let mut huge = memory.clone().charge_owned(50 * MB);
        assert!(!is_ready(huge.as_mut()));
        let medium: Vec<_> = (0..51).map(|_| memory.clone().charge_owned(MB)).collect();
        let mut medium = medium.into_iter();
        let served: Vec<_> = medium
            .by_ref()
            .take(50)
            .filter_map(|mut pending| {
                let mut context = Context::from_waker(Waker::noop());
                match pending.as_mut().poll(&mut context) {
                    std::task::Poll::Ready(charge) => Some(charge),
                    std::task::Poll::Pending => None,
                }
            })
            .collect();
        assert_eq!(served.len(), 50);
        let mut last = medium.next().expect("one more");
        assert!(!is_ready(last.as_mut()), "they are bounded, too");
        drop(served);
        drop((last.await, held));
        huge.await;
    }

    #[test]
    fn a_principal_that_takes_all_it_can_leaves_room_for_the_largest_frame_of_another() {
        let mut context = Context::from_waker(Waker::noop());
        for sizes in [[MB, MB], [3 * MB, MB], [100 * MB, 2 * MB], [42 * MB, 100 * MB]] {
            let memory = MemoryPool::new(256 * MB);
            let of = |name: &str| memory.clone().for_principal(&Principal::user(name));
            let sizes_in_turn = sizes.into_iter().cycle().take(1_000);
            let mut greedy: Vec<_> = sizes_in_turn.map(|it| of("eve").charge_owned(it)).collect();
            let held: Vec<_> = greedy.iter_mut().map(|it| it.as_mut().poll(&mut context)).collect();
            assert!(held[0].is_ready() && held[999].is_pending(), "{sizes:?}");
            for bytes in [MB, 100 * MB] {
                assert!(is_ready(of("ann").charge_owned(bytes).as_mut()), "{bytes} of {sizes:?}");
            }
            drop((greedy, held));
            assert_eq!(memory.used_bytes(), 0);
        }
    }

    #[tokio::test]
    async fn the_shares_of_principals_that_hold_nothing_are_forgotten() {
        let memory = MemoryPool::new(3 * MB);
        let of = |name: &str| memory.clone().for_principal(&Principal::user(name));
        let _held = of("eve").charge(MB).await;
        for number in 0..1_000 {
            drop(of(&number.to_string()).charge(MB).await);
        }
        assert!(lock(&memory.state.shares).len() < 20);
        assert!(!is_ready(of("eve").charge_owned(MB).as_mut()));
    }

    #[tokio::test]
    async fn a_cancelled_waiter_does_not_block_the_queue() {
        let memory = MemoryPool::new(MB);
        let held = memory.force_charge(2 * MB);
        let mut first = memory.clone().charge_owned(MB);
        let mut second = memory.clone().charge_owned(MB);
        assert!(!is_ready(first.as_mut()) && !is_ready(second.as_mut()));
        drop((held, first));
        drop(second.await);
        assert_eq!((memory.used_bytes(), memory.has_waiters()), (0, false));
    }
}
