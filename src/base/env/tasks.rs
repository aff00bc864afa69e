//! Spawning tasks and threads, and aborting the process.
//!
//! A real node has a data runtime and a control runtime. In simulation everything is a task on one
//! runtime, and an abort only sets a flag.

use std::future::{Future, poll_fn};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::Handle;
#[cfg(any(test, feature = "testing"))]
use tokio::sync::watch;

use super::job_thread::{JobThread, PoolThread};
use super::pause::{PauseSwitch, govern};
#[cfg(any(test, feature = "testing"))]
use super::random::Random;
#[cfg(any(test, feature = "testing"))]
use super::scheduler::{SimProcess, SimThread};
use super::standby_thread::StandbyThread;
use super::task_handle::{BoxedResult, JoinHandle, box_result};
use super::workers::{SocketId, WorkerLeave, Workers};

#[cfg(any(test, feature = "testing"))]
const BLOCKING_DELAY_US_MAX: u64 = 3_000;

/// Spawns and counts a node's tasks.
///
/// The `data` runtime serves clients. The `control` runtime runs the quorum, the controller and the
/// broker's heartbeats, so that busy clients never cost a node its session.
#[derive(Clone)]
pub struct Tasks {
    data: Handle,
    control: Handle,
    counts: Arc<TaskCounts>,
    process: ProcessMode,
    /// Keeps blocking work running when the system cannot spawn threads. `None` in tests and tools.
    standby: Option<Arc<StandbyThread>>,
    workers: Option<Arc<Workers>>,
    pause_switch: Option<PauseSwitch>,
    /// The owner of the tasks, if several simulated nodes share the runtime.
    #[cfg(any(test, feature = "testing"))]
    owner: Option<SimProcess>,
}

#[derive(Default)]
struct TaskCounts {
    running: AtomicUsize,
    panicked: AtomicUsize,
}

#[derive(Clone)]
enum ProcessMode {
    Real,
    /// Holds the abort flag and the source of the delays of blocking work.
    #[cfg(any(test, feature = "testing"))]
    Simulated(Arc<watch::Sender<bool>>, Random),
}

/// With the types of its work and its result erased, the code of a task is compiled once.
pub(super) type BoxedWork<T = BoxedResult> = std::pin::Pin<Box<dyn Future<Output = T> + Send>>;
type Task = tokio::task::JoinHandle<BoxedResult>;

/// The work gets a box of its own first, so that `map` is compiled only once for each type of result.
fn box_work<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> BoxedWork {
    let work: BoxedWork<T> = Box::pin(work);
    Box::pin(work.map(box_result))
}

struct RunningTaskGuard(Arc<TaskCounts>);

impl Drop for RunningTaskGuard {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Ordering::Relaxed);
        if std::thread::panicking() {
            self.0.panicked.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Tasks {
    /// Creates the spawner of a real node.
    pub fn new(data: Handle, control: Handle) -> Self {
        let standby = Some(Arc::new(StandbyThread::start(&data)));
        Self { standby, ..Self::on_runtimes(data, control) }
    }

    #[must_use]
    pub fn with_workers(self, workers: Option<Arc<Workers>>) -> Self {
        Self { workers, ..self }
    }

    /// The switch applies to the tasks that are spawned from now on.
    #[must_use]
    pub fn with_pause_switch(self, pause_switch: Option<PauseSwitch>) -> Self {
        Self { pause_switch, ..self }
    }

    pub fn pause_switch(&self) -> Option<&PauseSwitch> {
        self.pause_switch.as_ref()
    }

    /// Boxes `work`, which is then paused with these tasks, as are those that libraries spawn in it.
    pub fn govern<F>(&self, work: F) -> BoxedWork<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        govern(self.pause_switch(), Box::pin(work))
    }

    /// Present if the node goes on serving while a disk hangs.
    #[inline]
    pub fn workers(&self) -> Option<&Workers> {
        self.workers.as_deref()
    }

    /// Runs data and control tasks on the current runtime. Meant for tests and tools.
    pub fn current() -> Self {
        Self::on_runtimes(Handle::current(), Handle::current())
    }

    fn on_runtimes(data: Handle, control: Handle) -> Self {
        Self {
            data,
            control,
            counts: Arc::default(),
            process: ProcessMode::Real,
            standby: None,
            workers: None,
            pause_switch: None,
            #[cfg(any(test, feature = "testing"))]
            owner: None,
        }
    }

    /// Like [`Tasks::current`], but without threads. Blocking work runs in a task, after a random
    /// delay of up to [`BLOCKING_DELAY_US_MAX`] that imitates a busy pool.
    #[cfg(any(test, feature = "testing"))]
    pub fn simulated(random: Random) -> Self {
        let process = ProcessMode::Simulated(Arc::new(watch::Sender::new(false)), random);
        Self { process, ..Self::current() }
    }

    /// Like [`Tasks::simulated`], but the tasks are paused and killed with `process`.
    #[cfg(any(test, feature = "testing"))]
    pub fn in_process(process: SimProcess, random: Random) -> Self {
        Self { owner: Some(process), ..Self::simulated(random) }
    }

    /// Whether threads may be used. In simulation they may not, because virtual time would race
    /// ahead while a thread works.
    pub fn has_threads(&self) -> bool {
        matches!(self.process, ProcessMode::Real)
    }

    /// Aborts the process immediately, like `kill -9`. In simulation this sets a flag and returns;
    /// the test must disregard whatever the node does afterwards.
    pub fn abort_process(&self) {
        match &self.process {
            ProcessMode::Real => std::process::abort(),
            #[cfg(any(test, feature = "testing"))]
            ProcessMode::Simulated(aborted, _) => _ = aborted.send_replace(true),
        }
    }

    /// Whether the simulated process has aborted.
    #[cfg(any(test, feature = "testing"))]
    pub fn is_aborted(&self) -> bool {
        match &self.process {
            ProcessMode::Real => false,
            ProcessMode::Simulated(aborted, _) => *aborted.borrow(),
        }
    }

    /// Completes when the simulated process aborts.
    #[cfg(any(test, feature = "testing"))]
    pub async fn wait_for_abort(&self) {
        match &self.process {
            ProcessMode::Real => std::future::pending().await,
            // The sender lives in `self`, so waiting cannot fail.
            ProcessMode::Simulated(aborted, _) => {
                _ = aborted.subscribe().wait_for(|aborted| *aborted).await
            }
        }
    }

    pub fn spawn_data<F>(&self, work: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        self.spawn_connection(None, work)
    }

    /// Spawns a data task whose `socket` is closed if it is stuck at a stalled disk.
    pub fn spawn_connection<F>(&self, socket: Option<SocketId>, work: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        JoinHandle::new(self.spawn_boxed_data(socket, box_work(work)))
    }

    fn spawn_boxed_data(&self, socket: Option<SocketId>, work: BoxedWork) -> Task {
        let mut work = govern(self.pause_switch(), work);
        #[cfg(any(test, feature = "testing"))]
        if let Some(owner) = &self.owner {
            return owner.spawn(SimThread::Pool, work);
        }
        if let Some(workers) = &self.workers {
            work = Box::pin(workers.clone().track(socket, work));
        }
        self.spawn_on(&self.data, work)
    }

    pub fn spawn_control<F>(&self, work: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        JoinHandle::new(self.spawn_boxed_control(box_work(work)))
    }

    fn spawn_boxed_control(&self, work: BoxedWork) -> Task {
        let work = govern(self.pause_switch(), work);
        #[cfg(any(test, feature = "testing"))]
        if let Some(owner) = &self.owner {
            return owner.spawn(SimThread::Control, work);
        }
        self.spawn_on(&self.control, work)
    }

    /// Spawns a control task without which the node would look alive but be of no use. If it
    /// panics, the process aborts, so that its supervisor restarts it.
    pub fn spawn_essential(
        &self,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        let (tasks, mut work) = (self.clone(), Box::pin(work));
        self.spawn_control(poll_fn(move |cx| {
            catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(cx))).unwrap_or_else(|_| {
                tracing::error!("a task that the node cannot do without has panicked, stopping");
                tasks.counts.panicked.fetch_add(1, Ordering::Relaxed);
                tasks.abort_process();
                Poll::Ready(())
            })
        }))
    }

    fn spawn_on(&self, runtime: &Handle, work: BoxedWork) -> Task {
        self.counts.running.fetch_add(1, Ordering::Relaxed);
        let guard = RunningTaskGuard(self.counts.clone());
        runtime.spawn(async move {
            let _guard = guard;
            work.await
        })
    }

    /// Runs disk-bound or CPU-heavy work on the data runtime's blocking pool.
    pub fn spawn_blocking<R: Send + 'static>(
        &self,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> JoinHandle<R> {
        JoinHandle::new(self.spawn_boxed_blocking(Box::new(|| box_result(work()))))
    }

    /// Like [`Self::spawn_blocking`], for work that a simulation should not take for one step.
    pub fn spawn_job<R: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn JobThread) -> R + Send + 'static,
    ) -> JoinHandle<R> {
        #[cfg(any(test, feature = "testing"))]
        if let ProcessMode::Simulated(_, random) = &self.process
            && self.owner.is_some()
        {
            return self.spawn_data(super::job_thread::simulated::run(random.clone(), work));
        }
        self.spawn_blocking(|| work(&PoolThread))
    }

    fn spawn_boxed_blocking(&self, work: Box<dyn FnOnce() -> BoxedResult + Send>) -> Task {
        match &self.process {
            ProcessMode::Real => {
                let queued = self.standby.as_ref().map(|standby| standby.register_job());
                self.data.spawn_blocking(move || {
                    drop(queued);
                    let _leave = WorkerLeave::take();
                    work()
                })
            }
            #[cfg(any(test, feature = "testing"))]
            ProcessMode::Simulated(_, random) => {
                let delay_us = random.below(BLOCKING_DELAY_US_MAX);
                let delayed = async move {
                    tokio::time::sleep(Duration::from_micros(delay_us)).await;
                    work()
                };
                self.spawn_boxed_data(None, Box::pin(delayed))
            }
        }
    }

    /// Spawns a dedicated, named thread, such as the quorum's log writer or the flusher.
    pub fn spawn_thread(&self, name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let builder = std::thread::Builder::new().name(name.to_owned()).stack_size(256 << 10);
        // The data runtime's shutdown waits for the standby job, and so for this thread to release
        // its files and locks.
        let standby = self.standby.clone();
        let span = tracing::Span::current();
        let run = move || {
            span.in_scope(work);
            drop(standby);
        };
        builder.spawn(run).map(|_| ()).map_err(|error| thread_error(&error))
    }

    pub fn data_thread_count(&self) -> usize {
        self.data.metrics().num_workers()
    }

    /// The cumulative busy time of each worker thread of the data runtime.
    pub fn busy_times(&self) -> Vec<Duration> {
        let runtime = self.data.metrics();
        (0..runtime.num_workers())
            .map(|thread| runtime.worker_total_busy_duration(thread))
            .collect()
    }

    /// The number of spawned tasks that have not finished. Work on threads is not counted.
    #[cfg(any(test, feature = "testing"))]
    pub fn running_count(&self) -> usize {
        self.counts.running.load(Ordering::Relaxed)
    }

    /// The number of spawned tasks that have panicked.
    #[cfg(any(test, feature = "testing"))]
    pub fn panicked_count(&self) -> usize {
        self.counts.panicked.load(Ordering::Relaxed)
    }
}

/// The system's own text, "Resource temporarily unavailable", does not say which resource.
fn thread_error(error: &io::Error) -> io::Error {
    let advice = "raise `ulimit -u` or the container's pids limit";
    io::Error::new(error.kind(), format!("cannot start a thread: {error}; {advice}"))
}

/// Spawns a task for a library that cannot be given a [`Tasks`], or for code that serves both
/// runtimes. It runs on the caller's runtime, and in simulation it belongs to the caller's process.
pub fn spawn_from_library<F>(work: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    JoinHandle::new(spawn_boxed_from_library(box_work(work)))
}

fn spawn_boxed_from_library(work: BoxedWork) -> Task {
    let work = govern(PauseSwitch::current().as_ref(), work);
    #[cfg(any(test, feature = "testing"))]
    if let Some((process, thread)) = SimProcess::current() {
        return process.spawn(thread, work);
    }
    tokio::spawn(work)
}

#[cfg(test)]
mod tests {
    use super::{Random, Tasks};

    #[tokio::test]
    async fn the_panic_of_an_essential_task_aborts_the_process() {
        let tasks = Tasks::simulated(Random::seeded(1));
        tasks.spawn_essential(async {}).await.unwrap();
        assert!(!tasks.is_aborted());
        tasks.spawn_essential(async { panic!("the test requested this panic") }).await.unwrap();
        assert!(tasks.is_aborted());
    }

    #[test]
    fn a_shortage_of_threads_names_the_limits() {
        let error = super::thread_error(&std::io::ErrorKind::WouldBlock.into()).to_string();
        assert!(error.contains("cannot start a thread") && error.contains("ulimit -u"), "{error}");
    }
}
