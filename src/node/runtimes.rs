//! The two tokio runtimes on which a node runs outside the simulation.

use std::time::Duration;
use std::{io, thread};

use tokio::runtime::{Builder, Runtime};

use super::MemoryBudget;
use crate::config::BrokerConfig;
use crate::env::{Env, Net, Tasks};

/// The control thread gets as large a stack as a process's main thread.
const CONTROL_STACK_BYTES: usize = 8 << 20;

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
    pub fn new(config: &BrokerConfig, budget: MemoryBudget) -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        if budget.ceiling_bytes.is_some() {
            let cores = thread::available_parallelism().map_or(1, usize::from);
            if let Some(threads) = budget.thread_limit(cores) {
                builder.worker_threads(threads);
            }
        }
        let data = builder.thread_name("ottla-data").enable_all().build()?;
        let control = Builder::new_current_thread().enable_all().build()?;
        let tasks = Tasks::new(data.handle().clone(), control.handle().clone());
        let backlog = config.network.socket_listen_backlog_size.max(1) as u32;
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
