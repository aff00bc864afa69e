//! The handles of spawned tasks, which behave as tokio's do.
//!
//! tokio compiles about 5 KB for each type of a task's result. So every task returns its result in
//! a box, and only its handle knows the type.

use std::any::Any;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::task::JoinError;

pub(super) type BoxedResult = Box<dyn Any + Send>;

pub(super) fn box_result<T: Send + 'static>(result: T) -> BoxedResult {
    Box::new(result)
}

/// Awaits a task's result. The task goes on if this is dropped.
pub struct JoinHandle<T> {
    task: tokio::task::JoinHandle<BoxedResult>,
    unbox: fn(BoxedResult) -> T,
}

impl<T> JoinHandle<T> {
    /// The `task` must return a `T`.
    pub(super) fn new(task: tokio::task::JoinHandle<BoxedResult>) -> Self
    where
        T: 'static,
    {
        Self { task, unbox: |result| *result.downcast().expect("the type that was spawned") }
    }

    pub fn abort(&self) {
        self.task.abort();
    }

    pub fn is_finished(&self) -> bool {
        self.task.is_finished()
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.task).poll(cx).map_ok(self.unbox)
    }
}

/// Awaits a task's result. The task is aborted if this is dropped.
#[must_use = "dropping it aborts the task"]
pub struct AbortOnDropHandle<T>(JoinHandle<T>);

impl<T> AbortOnDropHandle<T> {
    pub fn new(handle: JoinHandle<T>) -> Self {
        Self(handle)
    }

    pub fn abort(&self) {
        self.0.abort();
    }

    pub fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl<T> Future for AbortOnDropHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx)
    }
}

impl<T> Drop for AbortOnDropHandle<T> {
    fn drop(&mut self) {
        self.abort();
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use crate::env::Tasks;

    #[tokio::test]
    async fn a_handle_gives_the_result_or_the_panic_of_its_task() {
        let tasks = Tasks::current();
        assert_eq!(tasks.spawn_data(async { "text" }).await.unwrap(), "text");
        assert_eq!(tasks.spawn_blocking(|| vec![7]).await.unwrap(), [7]);
        let panicking = tasks.spawn_control(async { panic!("the test requested this panic") });
        assert!(panicking.await.is_err_and(|error| error.is_panic()));
    }

    #[tokio::test]
    async fn only_the_drop_of_an_aborting_handle_ends_its_task() {
        let spawn =
            |sender: oneshot::Sender<()>| Tasks::current().spawn_data(async { sender.send(()) });
        let (sender, detached) = oneshot::channel();
        drop(spawn(sender));
        let (sender, aborted) = oneshot::channel();
        drop(AbortOnDropHandle::new(spawn(sender)));
        assert!(detached.await.is_ok());
        assert!(aborted.await.is_err());
    }
}
