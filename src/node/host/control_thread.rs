//! Runs a node on threads and runtimes of its own, so that it can end without its process.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread::JoinHandle;

use futures_util::future::LocalBoxFuture;
use tokio::sync::watch;
use tracing::Span;

use crate::NodeOptions;
use crate::{Node, NodeError, Runtimes, SHUTDOWN_GRACE};
use ottla_base::env::Env;

/// With the type of their work erased, the code that runs the runtimes is compiled once.
type BoxedWork = Box<dyn FnOnce(NodeOptions, Env, StopSignal) -> WorkFuture + Send>;
type WorkFuture = LocalBoxFuture<'static, Result<(), NodeError>>;

/// How a node is to end. A later variant overrides an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StopMode {
    /// It hands its leaderships over, and shuts down.
    Controlled,
    /// It shuts down without a handover, because all other nodes do so too.
    WithCluster,
    /// Its tasks are dropped wherever they are, and nothing is flushed or announced.
    Kill,
}

/// Tells the work on a [`ControlThread`] when to end.
pub struct StopSignal(watch::Receiver<Option<StopMode>>);

impl StopSignal {
    pub async fn wait(&mut self) -> StopMode {
        let mode = self.0.wait_for(Option::is_some).await.ok().and_then(|mode| *mode);
        mode.unwrap_or(StopMode::Controlled)
    }

    /// Runs `work`, but drops it and returns `None` if a stop is requested first.
    pub async fn interrupt<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            _ = self.wait() => None,
            output = work => Some(output),
        }
    }
}

impl StopMode {
    pub async fn shut_down(self, node: Node) -> Result<(), NodeError> {
        match self {
            Self::Controlled => node.shut_down(SHUTDOWN_GRACE).await,
            Self::WithCluster => node.shut_down_with_cluster(SHUTDOWN_GRACE).await,
            Self::Kill => Ok(()),
        }
    }
}

/// A control thread with its [`Runtimes`]. Dropping it stops its work and waits for that.
#[derive(Debug)]
pub struct ControlThread {
    stop: watch::Sender<Option<StopMode>>,
    handle: Option<JoinHandle<Result<(), NodeError>>>,
}

impl ControlThread {
    /// Runs `work` on new runtimes, whose threads all log inside `span`. When it ends or is killed,
    /// the runtimes are torn down, an ephemeral directory is removed, and `on_exit` is called.
    pub fn spawn(
        options: NodeOptions,
        span: Span,
        work: impl AsyncFnOnce(NodeOptions, Env, StopSignal) -> Result<(), NodeError> + Send + 'static,
        on_exit: impl FnOnce(Option<&NodeError>) + Send + 'static,
    ) -> Result<Self, NodeError> {
        let work: BoxedWork = Box::new(|options, env, stop| Box::pin(work(options, env, stop)));
        let (stop, requests) = watch::channel(None);
        let run = move || {
            let _entered = span.entered();
            let result = run_on_new_runtimes(options, requests, work);
            on_exit(result.as_ref().err());
            result
        };
        let handle = Runtimes::control_thread().spawn(run).map_err(NodeError::Runtime)?;
        Ok(Self { stop, handle: Some(handle) })
    }

    pub fn request_stop(&self, mode: StopMode) {
        self.stop.send_modify(|requested| *requested = (*requested).max(Some(mode)));
    }

    /// Stops the work, and blocks until its threads have released their ports and directories.
    pub fn join(&mut self) -> Result<(), NodeError> {
        self.request_stop(StopMode::Controlled);
        let Some(handle) = self.handle.take() else { return Ok(()) };
        handle.join().unwrap_or(Err(NodeError::Panic))
    }
}

impl Drop for ControlThread {
    fn drop(&mut self) {
        if let Err(error) = self.join() {
            tracing::error!(%error, "a node did not stop cleanly");
        }
    }
}

fn run_on_new_runtimes(
    options: NodeOptions,
    mut requests: watch::Receiver<Option<StopMode>>,
    work: BoxedWork,
) -> Result<(), NodeError> {
    // Tokio panics when the system refuses one of its first threads.
    let runtimes = catch_unwind(|| Runtimes::new(&options.config))
        .unwrap_or_else(|_| Err(io::ErrorKind::WouldBlock.into()))
        .map_err(NodeError::Runtime)?;
    let ephemeral_dir = options.ephemeral_dir();
    let work = work(options, runtimes.env.clone(), StopSignal(requests.clone()));
    let work_until_killed = async {
        tokio::select! {
            biased;
            _ = requests.wait_for(|mode| *mode == Some(StopMode::Kill)) => Ok(()),
            result = work => result,
        }
    };
    let result = catch_unwind(AssertUnwindSafe(|| runtimes.control.block_on(work_until_killed)));
    let files = runtimes.env.files.clone();
    runtimes.shut_down(SHUTDOWN_GRACE);
    if let Some(dir) = ephemeral_dir {
        // It may not exist yet.
        let _ = files.remove_dir_all(&dir);
    }
    result.unwrap_or(Err(NodeError::Panic))
}
