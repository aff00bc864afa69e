//! A bucket in memory. A change on its way belongs to the bucket and to no task, so it lands even
//! if its caller is gone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_128;

use super::{Object, Precondition, Store, StoreCall, StoreError, Tag};
use ottla_base::common::lock;
use ottla_base::env::{Clock, Instant, Random};

#[derive(Debug, Clone, Copy, Default)]
pub struct StoreFaults {
    /// New calls fail. Those on their way still land.
    pub is_down: bool,
    /// A request and its reply each take up to this long.
    pub latency_max: Duration,
    /// Calls that fail without effect.
    pub failure_percent: u64,
    /// Calls that fail after their effect.
    pub lost_reply_percent: u64,
    /// Calls that fail, and take effect up to `lateness_max` later.
    pub late_percent: u64,
    pub lateness_max: Duration,
    pub broken_body_percent: u64,
    pub ignores_preconditions: bool,
    /// Only objects that exist can be written.
    pub is_full: bool,
}

/// Failed calls count too.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StoreCounts {
    pub gets: u64,
    pub puts: u64,
    pub lists: u64,
    pub deletes: u64,
    pub get_bytes: u64,
    pub put_bytes: u64,
}

/// Clones share the bucket, its faults and its counts.
#[derive(Clone)]
pub struct SimStore {
    clock: Clock,
    random: Random,
    bucket: Arc<Mutex<Bucket>>,
    /// See [`Self::view`].
    is_view: bool,
}

type Effect = Box<dyn FnOnce(&mut Bucket) + Send>;

#[derive(Default)]
struct Bucket {
    objects: BTreeMap<String, Bytes>,
    arrivals: BTreeMap<Instant, Vec<Effect>>,
    faults: StoreFaults,
    counts: StoreCounts,
    /// The key of each put that has landed.
    written_keys: Vec<String>,
    hidden_key: Option<String>,
}

impl SimStore {
    pub fn new(clock: Clock, random: Random) -> Self {
        Self { clock, random, bucket: Arc::default(), is_view: false }
    }

    pub fn set_faults(&self, faults: StoreFaults) {
        self.bucket().faults = faults;
    }

    /// Makes one object seem lost to all gets but those of a view.
    pub fn hide(&self, key: Option<String>) {
        self.bucket().hidden_key = key;
    }

    pub fn counts(&self) -> StoreCounts {
        self.bucket().counts
    }

    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.bucket().objects.clone()
    }

    /// The same bucket for a test's checks. Its reads are ready at once, never fail and are not counted.
    pub fn view(&self) -> Self {
        Self { is_view: true, ..self.clone() }
    }

    /// The keys of the puts that have landed after the first `count`.
    pub fn written_keys_after(&self, count: usize) -> Vec<String> {
        self.bucket().written_keys[count..].to_vec()
    }

    /// Reads or changes the objects without faults.
    pub fn with_objects<T>(&self, access: impl FnOnce(&mut BTreeMap<String, Bytes>) -> T) -> T {
        access(&mut self.bucket().objects)
    }

    /// The bucket after all requests that have arrived by now.
    fn bucket(&self) -> MutexGuard<'_, Bucket> {
        let (now, mut bucket) = (self.clock.now(), lock(&self.bucket));
        while bucket.arrivals.first_key_value().is_some_and(|(time, _)| *time <= now) {
            let (_, effects) = bucket.arrivals.pop_first().unwrap_or_default();
            effects.into_iter().for_each(|effect| effect(&mut bucket));
        }
        bucket
    }

    fn happens(&self, percent: u64) -> bool {
        self.random.below(100) < percent
    }

    fn delay(&self, max: Duration) -> Duration {
        Duration::from_millis(self.random.below(max.as_millis() as u64 + 1))
    }

    async fn call<T: Send + 'static>(
        &self,
        effect: impl FnOnce(&mut Bucket) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let faults = self.bucket().faults;
        let mut arrival = self.clock.deadline_in(self.delay(faults.latency_max));
        let end = arrival + self.delay(faults.latency_max);
        let is_late = self.happens(faults.late_percent);
        if is_late {
            arrival = end + self.delay(faults.lateness_max);
        }
        let (sender, mut reply) = oneshot::channel();
        if !faults.is_down && !self.happens(faults.failure_percent) {
            let effect: Effect = Box::new(move |bucket| _ = sender.send(effect(bucket)));
            self.bucket().arrivals.entry(arrival).or_default().push(effect);
        }
        self.clock.sleep_until(end).await;
        drop(self.bucket());
        let is_lost = is_late || self.happens(faults.lost_reply_percent);
        reply.try_recv().ok().filter(|_| !is_lost).unwrap_or_else(|| Err(outage()))
    }
}

fn outage() -> StoreError {
    StoreError::Unavailable("the simulated store does not answer".to_owned())
}

/// As in S3, equal bytes have equal tags.
fn tag_of(content: &Bytes) -> Tag {
    Tag(format!("{:x}", xxh3_128(content)))
}

impl Store for SimStore {
    fn get<'a>(&'a self, key: &'a str) -> StoreCall<'a, Option<Object>> {
        if self.is_view {
            let content = self.bucket().objects.get(key).cloned();
            let object =
                content.map(|it| Object { tag: tag_of(&it), body: stream::iter([Ok(it)]).boxed() });
            return Box::pin(std::future::ready(Ok(object)));
        }
        self.bucket().counts.gets += 1;
        let (key, random) = (key.to_owned(), self.random.clone());
        Box::pin(self.call(move |bucket| {
            if bucket.hidden_key.as_ref() == Some(&key) {
                return Ok(None);
            }
            let Some(mut rest) = bucket.objects.get(&key).cloned() else { return Ok(None) };
            bucket.counts.get_bytes += rest.len() as u64;
            let tag = tag_of(&rest);
            let first = rest.split_to(random.below(rest.len().max(1) as u64) as usize);
            let breaks = random.below(100) < bucket.faults.broken_body_percent;
            let body = stream::iter([Ok(first), if breaks { Err(outage()) } else { Ok(rest) }]);
            Ok(Some(Object { tag, body: body.boxed() }))
        }))
    }

    fn put<'a>(
        &'a self,
        key: &'a str,
        parts: Vec<Bytes>,
        only: Precondition,
    ) -> StoreCall<'a, Tag> {
        let (key, content) = (key.to_owned(), Bytes::from(parts.concat()));
        self.bucket().counts.puts += 1;
        self.bucket().counts.put_bytes += content.len() as u64;
        Box::pin(self.call(move |bucket| {
            let old_tag = bucket.objects.get(&key).map(tag_of);
            if bucket.faults.is_full && old_tag.is_none() {
                return Err(StoreError::Refused("the simulated store is full".to_owned()));
            }
            let state = old_tag.map_or(Precondition::Absent, Precondition::Unchanged);
            if only != Precondition::None && only != state && !bucket.faults.ignores_preconditions {
                return Err(StoreError::Conflict);
            }
            bucket.written_keys.push(key.clone());
            bucket.objects.insert(key, content.clone());
            Ok(tag_of(&content))
        }))
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreCall<'a, Vec<String>> {
        let folder = folder.trim_start_matches('/').to_owned();
        let listing = move |bucket: &mut Bucket| {
            let paths = bucket.objects.keys().filter_map(|key| key.strip_prefix(&folder));
            let names = BTreeSet::from_iter(paths.filter_map(|it| it.split_inclusive('/').next()));
            Ok(Vec::from_iter(names.into_iter().map(str::to_owned)))
        };
        if self.is_view {
            return Box::pin(std::future::ready(listing(&mut self.bucket())));
        }
        self.bucket().counts.lists += 1;
        Box::pin(self.call(listing))
    }

    fn delete(&self, keys: Vec<String>) -> StoreCall<'_, ()> {
        self.bucket().counts.deletes += 1;
        Box::pin(self.call(move |bucket| {
            keys.iter().for_each(|key| _ = bucket.objects.remove(key));
            Ok(())
        }))
    }
}
