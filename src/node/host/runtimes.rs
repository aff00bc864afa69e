//! The two tokio runtimes on which a node runs outside the simulation.

use std::time::Duration;
use std::{io, thread};

use tokio::runtime::{Builder, Runtime};
use tracing::Span;

use crate::MemoryBudget;
use ottla_base::env::{Env, Files, Net, Tasks};
use ottla_config::BrokerConfig;

/// The control thread gets as large a stack as a process's main thread.
const CONTROL_STACK_BYTES: usize = 8 << 20;

/// `None` is a thread per core.
fn data_threads(config: &BrokerConfig) -> Option<usize> {
    let budget = MemoryBudget::from_config(config, &Files::Real);
    let node_count = config.process_node_count();
    if budget.ceiling_bytes.is_none() && node_count <= 1 {
        return None;
    }
    let cores = thread::available_parallelism().map_or(1, usize::from);
    // The nodes of a local cluster divide the cores, but a second thread keeps one of them
    // serving while the first waits for the disk.
    let share = (node_count > 1).then(|| cores.div_ceil(node_count).max(cores.min(2)));
    budget.thread_limit(share.unwrap_or(cores)).or(share)
}

/// Two runtimes, so that a slow disk can delay clients but never the quorum.
pub struct Runtimes {
    /// Serves clients, with a thread per core unless the memory ceiling allows fewer.
    pub data: Runtime,
    /// Runs the quorum, the controller, startup and shutdown. It has no thread of its own: the
    /// caller drives it on a [`Runtimes::control_thread`].
    pub control: Runtime,
    /// The real clock, files and network, with tasks on these runtimes.
    pub env: Env,
}

impl Runtimes {
    /// The threads of the data runtime log inside the caller's span.
    pub fn new(config: &BrokerConfig) -> io::Result<Self> {
        let backlog = config.network.socket_listen_backlog_size.max(1) as u32;
        let mut builder = Builder::new_multi_thread();
        if let Some(threads) = data_threads(config) {
            builder.worker_threads(threads);
        }
        let [entering, leaving] = [Span::current(), Span::current()];
        builder.on_thread_start(move || _ = entering.with_subscriber(|(id, log)| log.enter(id)));
        builder.on_thread_stop(move || _ = leaving.with_subscriber(|(id, log)| log.exit(id)));
        let data = builder.thread_name("ottla-data").enable_all().build()?;
        let control = Builder::new_current_thread().enable_all().build()?;
        let tasks = Tasks::new(data.handle().clone(), control.handle().clone());
        Ok(Self { data, control, env: Env::real(Net::Real { backlog }, tasks) })
    }

    /// Cancels all tasks and waits up to `timeout` for blocking work to finish.
    pub fn shut_down(self, timeout: Duration) {
        // The data runtime goes last, because its standby thread runs until no `Env` is left.
        drop(self.env);
        drop(self.control);
        self.data.shutdown_timeout(timeout);
    }

    pub fn control_thread() -> thread::Builder {
        thread::Builder::new().name("ottla-control".to_owned()).stack_size(CONTROL_STACK_BYTES)
    }
}
