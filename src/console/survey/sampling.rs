//! When surveys are taken: in the background while the console is in use, and on a small cluster
//! also for each page.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use super::Survey;
use crate::ConsoleNode;
use crate::visit::Visit;
use ottla_base::common::lock;
use ottla_base::env::{Env, Instant};

const PAUSE: Duration = Duration::from_secs(3);
/// Larger clusters are sampled less often.
const PAUSE_PER_ITEM: Duration = Duration::from_micros(50);
/// Sampling ends this long after the last visit.
const IDLE_TIME: Duration = Duration::from_secs(300);
/// A page takes a survey of its own if the last one stayed within both of these.
const FRESH_ITEMS_MAX: usize = 2000;
const FRESH_DURATION_MAX: Duration = Duration::from_secs(1);

/// It is empty unless the background task runs.
#[derive(Default)]
pub struct Surveyor(Mutex<Option<Sampling>>);

struct Sampling {
    last_visit: Instant,
    sample: Arc<Survey>,
    /// The sample, or a later survey of a page.
    newest: Arc<Survey>,
}

impl Survey {
    /// The cluster as it is now, or if it is large or a node hangs, as it was some seconds ago.
    pub fn of(visit: &Visit) -> Arc<Self> {
        let start = visit.broker().env.clock.now();
        let recent = Self::recent(visit);
        if recent.time > start
            || recent.item_count > FRESH_ITEMS_MAX
            || recent.duration > FRESH_DURATION_MAX
        {
            return recent;
        }
        let fresh = Arc::new(Self::take(visit, Some(&recent), false));
        if let Some(sampling) =
            lock(&visit.node.survey.0).as_mut().filter(|it| Arc::ptr_eq(&it.newest, &recent))
        {
            sampling.newest = fresh.clone();
        }
        fresh
    }

    /// The newest survey there is. The first visit takes one, for which other visits wait.
    pub fn recent(visit: &Visit) -> Arc<Self> {
        let (env, mut state) = (&visit.broker().env, lock(&visit.node.survey.0));
        let sampling = state.get_or_insert_with(|| {
            let sample = Arc::new(Self::take(visit, None, true));
            env.tasks.spawn_data(keep_sampling(env.clone(), Arc::downgrade(&visit.node)));
            Sampling { last_visit: sample.time, newest: sample.clone(), sample }
        });
        sampling.last_visit = env.clock.now();
        sampling.newest.clone()
    }
}

async fn keep_sampling(env: Env, node: Weak<ConsoleNode>) -> Option<()> {
    let (stopping, mut pause) = (node.upgrade()?.broker.stopping.clone(), PAUSE);
    loop {
        stopping.run_until_cancelled(env.clock.sleep(pause)).await?;
        let visit = Visit::of_node(node.upgrade()?);
        pause =
            env.tasks.spawn_blocking(move || take_sample(&visit)).await.unwrap_or(Some(pause))?;
    }
}

/// Returns the pause before the next sample, or `None` if nobody looks any more.
fn take_sample(visit: &Visit) -> Option<Duration> {
    let (state, now) = (&visit.node.survey.0, visit.broker().env.clock.now());
    if lock(state).take_if(|it| now > it.last_visit + IDLE_TIME).is_some() {
        return None;
    }
    let previous = lock(state).as_ref()?.sample.clone();
    let sample = Arc::new(Survey::take(visit, Some(&previous), true));
    let mut state = lock(state);
    let sampling = state.as_mut()?;
    (sampling.newest, sampling.sample) = (sample.clone(), sample);
    Some(PAUSE + PAUSE_PER_ITEM * sampling.sample.item_count as u32)
}
