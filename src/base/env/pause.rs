//! Freezes the tasks of one node, as SIGSTOP does those of a process. Time goes on meanwhile, and
//! so does work that has begun on other threads.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use tokio::sync::{OwnedRwLockWriteGuard, RwLock};

use super::tasks::BoxedWork;
use crate::common::lock;

tokio::task_local! {
    /// The switch of the calling task, which the tasks of libraries inherit.
    static CURRENT: PauseSwitch;
}

#[derive(Clone, Default)]
pub struct PauseSwitch {
    /// A task holds this for reading while it is polled.
    polls: Arc<RwLock<()>>,
    pause: Arc<Mutex<Option<OwnedRwLockWriteGuard<()>>>>,
}

impl PauseSwitch {
    pub(super) fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    /// Returns once no task runs. Callers must take turns, and must not be among those tasks.
    pub async fn pause(&self) {
        if !self.is_paused() {
            let guard = self.polls.clone().write_owned().await;
            *lock(&self.pause) = Some(guard);
        }
    }

    pub fn resume(&self) {
        *lock(&self.pause) = None;
    }

    pub fn is_paused(&self) -> bool {
        lock(&self.pause).is_some()
    }
}

/// Makes `work` stand still while the `switch` is paused.
pub(super) fn govern<T: Send + 'static>(
    switch: Option<&PauseSwitch>,
    mut work: BoxedWork<T>,
) -> BoxedWork<T> {
    let Some(switch) = switch else { return work };
    let polls = switch.polls.clone();
    Box::pin(CURRENT.scope(switch.clone(), async move {
        loop {
            let mut permit = Some(polls.read().await);
            // The first call polls the work, and the second one follows its wake-up.
            let step = poll_fn(|cx| match permit.take() {
                Some(_permit) => work.as_mut().poll(cx).map(Some),
                None => Poll::Ready(None),
            });
            if let Some(output) = step.await {
                return output;
            }
        }
    }))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::sleep;

    use super::*;
    use crate::env::{Tasks, spawn_from_library};

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_pause_freezes_the_tasks_and_those_of_their_libraries() {
        let switch = PauseSwitch::default();
        let tasks = Tasks::current().with_pause_switch(Some(switch.clone()));
        let mut frozen =
            tasks.spawn_data(async { vec![spawn_from_library(sleep(SECOND))] }).await.unwrap();
        frozen.push(tasks.spawn_control(sleep(SECOND)));
        switch.pause().await;
        switch.pause().await;
        frozen.push(tasks.spawn_data(async {}));
        tasks.with_pause_switch(None).spawn_data(sleep(60 * SECOND)).await.unwrap();
        assert!(frozen.iter().all(|task| !task.is_finished()));

        switch.resume();
        sleep(SECOND).await;
        assert!(frozen.iter().all(|task| task.is_finished()));
    }
}
