//! The two tokio runtimes on which a node runs outside the simulation.

use std::time::Duration;
use std::{io, thread};

use tokio::runtime::{Builder, Runtime};
use tracing::Span;

use crate::MemoryBudget;
use ottla_base::env::{Env, Files, Net, Tasks, Workers};
use ottla_config::BrokerConfig;

/// The control thread gets as large a stack as a process's main thread.
const CONTROL_STACK_BYTES: usize = 8 << 20;

/// Each connection that waits for a slow disk occupies one of these threads.
const BLOCKING_THREADS_MAX: usize = 4096;
/// A runtime with no more workers gets one on top, since one always stays away from the disks.
const FEW_WORKERS: usize = 2;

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

/// How long a wait for a disk may hold up other tasks. `None` is a broker with neither another
/// disk nor another node to go on with, which is spared the cost of isolating them.
fn disk_patience(config: &BrokerConfig) -> Option<Duration> {
    let quorum_keys = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"];
    if !config.node.has_broker_role() {
        None
    } else if config.log.directories().len() > 1 {
        Some(Duration::from_millis(10))
    } else {
        let may_have_peers = config.process_node_count() == 1
            && (!config.node.has_controller_role()
                || quorum_keys.iter().any(|key| config.is_explicit(key)));
        may_have_peers.then_some(Duration::from_millis(250))
    }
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
        let (mut threads, patience) = (data_threads(config), disk_patience(config));
        let workers = patience.map(|_| {
            let count = threads.unwrap_or(thread::available_parallelism().map_or(1, usize::from));
            builder.max_blocking_threads(BLOCKING_THREADS_MAX);
            Workers::new(*threads.insert(count + usize::from(count <= FEW_WORKERS)))
        });
        if let Some(threads) = threads {
            builder.worker_threads(threads);
        }
        let adopter = workers.clone();
        let [entering, leaving] = [Span::current(), Span::current()];
        builder.on_thread_start(move || {
            entering.with_subscriber(|(id, log)| log.enter(id));
            adopter.iter().for_each(Workers::adopt_thread);
        });
        builder.on_thread_stop(move || _ = leaving.with_subscriber(|(id, log)| log.exit(id)));
        let data = builder.thread_name("ottla-data").enable_all().build()?;
        let control = Builder::new_current_thread().enable_all().build()?;
        let tasks = Tasks::new(data.handle().clone(), control.handle().clone());
        let env = Env::real(Net::Real { backlog }, tasks.with_workers(workers.clone()));
        if let Some((workers, patience)) = workers.zip(patience) {
            control.spawn(workers.watch(data.handle().clone(), env.clock.clone(), patience));
        }
        Ok(Self { data, control, env })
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
