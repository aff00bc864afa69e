//! Background tasks that end with their owner.

use tokio::task::JoinHandle;

/// Cancels its tasks when it is dropped, whether the node stops or its startup fails.
#[derive(Default)]
pub struct TaskGroup(Vec<JoinHandle<()>>);

impl TaskGroup {
    pub fn push(&mut self, task: JoinHandle<()>) {
        self.0.push(task);
    }
}

impl Drop for TaskGroup {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}
