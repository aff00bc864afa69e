//! State that every request writes, split so that threads do not take cache lines from each other.
//!
//! Threads take the shards in turn. Two may share one, which costs only time.

use std::fmt;
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

pub(crate) const SHARDS: usize = 16;
/// For state of which a node has little, and which each request writes several times.
pub(crate) const WIDE_SHARDS: usize = 64;

#[inline]
fn thread_index() -> usize {
    static THREAD_COUNT: AtomicUsize = AtomicUsize::new(0);
    thread_local!(static INDEX: usize = THREAD_COUNT.fetch_add(1, Relaxed));
    INDEX.with(|index| *index)
}

#[derive(Default)]
#[repr(align(64))]
struct CacheLine<T>(T);

/// A value for each thread.
pub struct Sharded<T, const COUNT: usize = SHARDS>(Box<[CacheLine<T>; COUNT]>);

impl<T: Default, const COUNT: usize> Default for Sharded<T, COUNT> {
    fn default() -> Self {
        Self(Box::new(std::array::from_fn(|_| CacheLine::default())))
    }
}

impl<T, const COUNT: usize> Sharded<T, COUNT> {
    #[inline]
    pub fn local(&self) -> &T {
        self.get(self.local_index())
    }

    /// For work that must return to its shard, on whichever thread.
    #[inline]
    pub(crate) fn local_index(&self) -> usize {
        thread_index() % COUNT
    }

    #[inline]
    pub(crate) fn get(&self, index: usize) -> &T {
        &self.0[index % COUNT].0
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|line| &line.0)
    }
}

/// A counter that takes the memory for shards only once two threads have collided on it.
#[derive(Default)]
pub struct ShardedCounter {
    base: AtomicU64,
    shards: OnceLock<Sharded<AtomicU64>>,
}

impl ShardedCounter {
    #[inline]
    pub fn inc(&self) {
        self.inc_by(1);
    }

    #[inline]
    pub fn inc_by(&self, amount: u64) {
        if self.shards.get().is_none() {
            let base = self.base.load(Relaxed);
            if self.base.compare_exchange(base, base + amount, Relaxed, Relaxed).is_ok() {
                return;
            }
        }
        self.shards.get_or_init(Sharded::default).local().fetch_add(amount, Relaxed);
    }

    pub fn get(&self) -> u64 {
        let shards = self.shards.get().into_iter().flat_map(Sharded::iter);
        shards.chain([&self.base]).map(|count| count.load(Relaxed)).sum()
    }
}

/// Permits that stay with the thread that has used them last. Only a thread that has none looks at
/// the others.
pub(crate) struct ShardedPermits(Sharded<AtomicUsize, WIDE_SHARDS>);

/// It returns to its shard when it is dropped.
pub(crate) struct ShardedPermit<'a>(&'a AtomicUsize);

impl ShardedPermits {
    pub fn new(count: usize) -> Self {
        let permits = Self(Sharded::default());
        permits.0.local().store(count, Relaxed);
        permits
    }

    /// It may miss a permit that moves meanwhile.
    #[inline]
    pub fn try_take(&self) -> Option<ShardedPermit<'_>> {
        let take = |free: &AtomicUsize| free.try_update(Relaxed, Relaxed, |it| it.checked_sub(1));
        let own = self.0.local_index();
        // Workers start together, so their shards are neighbours.
        let neighbours =
            (1..=WIDE_SHARDS / 2).flat_map(|step| [own + step, own + WIDE_SHARDS - step]);
        let mut shards = std::iter::once(own).chain(neighbours).map(|index| self.0.get(index));
        shards.any(|free| take(free).is_ok()).then(|| ShardedPermit(self.0.get(own)))
    }
}

impl Drop for ShardedPermit<'_> {
    #[inline]
    fn drop(&mut self) {
        self.0.fetch_add(1, Relaxed);
    }
}

/// An `Arc` that hands out references with a separate count for each thread.
pub struct ShardedArc<T> {
    value: Arc<T>,
    shards: [OnceLock<LocalArc<T>>; SHARDS],
}

impl<T> ShardedArc<T> {
    pub fn new(value: Arc<T>) -> Self {
        Self { value, shards: Default::default() }
    }

    #[inline]
    pub fn local(&self) -> LocalArc<T> {
        let create = || LocalArc(Arc::new(CacheLine(self.value.clone())));
        self.shards[thread_index() % SHARDS].get_or_init(create).clone()
    }

    /// How many results of [`Self::local`] are alive, with their clones.
    pub fn local_count(&self) -> usize {
        self.shards.iter().filter_map(OnceLock::get).map(|it| Arc::strong_count(&it.0) - 1).sum()
    }
}

impl<T> Deref for ShardedArc<T> {
    type Target = Arc<T>;

    fn deref(&self) -> &Arc<T> {
        &self.value
    }
}

/// A reference from a [`ShardedArc`]. It may move to another thread.
pub struct LocalArc<T>(Arc<CacheLine<Arc<T>>>);

impl<T> Clone for LocalArc<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Deref for LocalArc<T> {
    type Target = Arc<T>;

    fn deref(&self) -> &Arc<T> {
        &self.0.0
    }
}

impl<T: fmt::Debug> fmt::Debug for LocalArc<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on_many_threads<R: Send>(work: impl Fn() -> R + Sync) -> Vec<R> {
        std::thread::scope(|scope| {
            [(); 40].map(|()| scope.spawn(&work)).map(|thread| thread.join().unwrap()).into()
        })
    }

    #[test]
    fn a_counter_keeps_what_was_counted_before_and_after_it_got_shards() {
        let counter = ShardedCounter::default();
        counter.inc();
        assert!(counter.shards.get().is_none());
        on_many_threads(|| (0..1_000).for_each(|_| counter.inc()));
        counter.shards.get_or_init(Sharded::default);
        on_many_threads(|| (0..1_000).for_each(|_| counter.inc_by(2)));
        assert_eq!(counter.get(), 120_001);
    }

    #[test]
    fn a_permit_stays_with_its_thread_until_another_has_none() {
        let permits = ShardedPermits::new(2);
        let held = permits.try_take().unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let taken = permits.try_take().unwrap();
                assert!(permits.try_take().is_none());
                drop(taken);
                assert_eq!(permits.0.local().load(Relaxed), 1);
            });
        });
        drop(held);
        let all = [(); 3].map(|()| permits.try_take());
        assert_eq!(all.iter().flatten().count(), 2);
    }

    #[test]
    fn references_of_all_threads_are_counted_and_keep_the_value_alive() {
        let sharded = ShardedArc::new(Arc::new(7));
        let weak = Arc::downgrade(&sharded);
        let mut references = on_many_threads(|| sharded.local());
        assert_eq!(sharded.local_count(), 40);
        references.truncate(1);
        assert_eq!(sharded.local_count(), 1);
        drop(sharded);
        assert_eq!(**references[0], 7);
        drop(references);
        assert!(weak.upgrade().is_none());
    }
}
