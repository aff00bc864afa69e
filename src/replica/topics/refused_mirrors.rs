//! The topics that this broker has lately refused to mirror. They have no partition that could
//! show the failure in the metrics and the console.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_base::common::{IntoBTree, TopicName, lock};
use ottla_base::env::Instant;

/// A tool that still wants the topic asks again within this time.
const AGE_MAX: Duration = Duration::from_secs(60);
const TOPICS_MAX: usize = 1_000;

struct Refusal {
    reason: Arc<str>,
    time: Instant,
}

#[derive(Default)]
pub struct RefusedMirrors(Mutex<BTreeMap<TopicName, Refusal>>);

impl RefusedMirrors {
    /// A declaration without a `reason` has succeeded.
    pub fn record(&self, topic: TopicName, reason: Option<Arc<str>>, time: Instant) {
        let mut refusals = lock(&self.0);
        refusals.remove(&topic);
        let Some(reason) = reason else { return };
        if refusals.len() >= TOPICS_MAX {
            refusals.pop_last();
        }
        refusals.insert(topic, Refusal { reason, time });
    }

    pub fn reasons(&self, now: Instant) -> BTreeMap<TopicName, Arc<str>> {
        let mut refusals = lock(&self.0);
        refusals.retain(|_, it| now - it.time < AGE_MAX);
        refusals.iter().map(|(topic, it)| (topic.clone(), it.reason.clone())).into_btree_map()
    }
}
