//! A map that forgets what has not been used lately, because clients choose the keys.

use std::collections::HashMap;
use std::hash::Hash;
use std::mem;
use std::time::Duration;

use ottla_base::env::Instant;

/// Keeps its entries in two generations. Use moves an entry to the young one. When that is full or
/// old, the other is dropped, so every operation takes constant time on average and needs no timer.
#[derive(Debug)]
pub(super) struct RecentMap<K, V> {
    young: HashMap<K, V>,
    old: HashMap<K, V>,
    young_bytes: usize,
    young_since: Instant,
    bytes_max: usize,
    lifetime: Duration,
}

impl<K: Eq + Hash, V: Default> RecentMap<K, V> {
    /// An unused entry stays for one to two `lifetime`s, or until others that amount to half of
    /// `bytes_max` have been used.
    pub fn new(bytes_max: usize, lifetime: Duration) -> Self {
        let (young, old, young_since) = Default::default();
        Self { young, old, young_bytes: 0, young_since, bytes_max, lifetime }
    }

    /// The value of `key`, which is new if it was forgotten. The entry counts as `size_bytes`.
    pub fn touch(&mut self, key: K, size_bytes: usize, now: Instant) -> &mut V {
        self.expire(now);
        if self.young.contains_key(&key) {
            return self.young.entry(key).or_default();
        }
        let value = self.old.remove(&key).unwrap_or_default();
        if self.young_bytes + size_bytes > self.bytes_max / 2 {
            self.start_generation(now);
        }
        self.young_bytes += size_bytes;
        self.young.entry(key).or_insert(value)
    }

    /// All entries, in no particular order. This does not count as using them.
    pub fn iter_mut(&mut self, now: Instant) -> impl Iterator<Item = (&K, &mut V)> {
        self.expire(now);
        self.young.iter_mut().chain(&mut self.old)
    }

    pub fn clear(&mut self) {
        *self = Self::new(self.bytes_max, self.lifetime);
    }

    fn expire(&mut self, now: Instant) {
        if now - self.young_since >= self.lifetime {
            self.start_generation(self.young_since + self.lifetime);
        }
        if now - self.young_since >= self.lifetime {
            self.start_generation(now);
        }
    }

    fn start_generation(&mut self, since: Instant) {
        self.old = mem::take(&mut self.young);
        self.young_bytes = 0;
        self.young_since = since;
    }
}
