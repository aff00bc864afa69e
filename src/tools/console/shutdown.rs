//! Signal handling that lets a console tool flush and commit, like a JVM's shutdown hooks.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::timeout;

use crate::{ToolError, ToolResult};
use ottla_base::env::{Signals, TerminationSignal};

/// `timeout` and some shells send one signal twice: to the process, and to its group.
const DUPLICATE_SIGNAL_WINDOW: Duration = Duration::from_millis(500);
/// Limits shutdown, so that a tool exits even if its output is blocked or its broker is gone.
const GRACE_PERIOD: Duration = Duration::from_secs(8);

pub struct ShutdownSignal(Arc<OnceLock<TerminationSignal>>);

impl ShutdownSignal {
    /// Installs the handlers. The first signal requests shutdown, and a second one exits the
    /// process.
    pub fn watch() -> ToolResult<Self> {
        let failure = |error| ToolError::message(format!("Cannot watch for signals: {error}"));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(failure)?;
        let signals = runtime.block_on(async { Signals::install() }).map_err(failure)?;
        let request = Arc::new(OnceLock::new());
        let shutdown = Self(request.clone());
        super::spawn(move || runtime.block_on(await_signals(signals, &request)))?;
        Ok(shutdown)
    }

    /// Fails with the signal's exit code once a signal has arrived.
    pub fn check(&self) -> ToolResult {
        self.0.get().map_or(Ok(()), |signal| Err(ToolError::Exit(signal.exit_code())))
    }
}

async fn await_signals(mut signals: Signals, request: &OnceLock<TerminationSignal>) {
    let signal = signals.next().await;
    let _ = request.set(signal);
    let _ = timeout(DUPLICATE_SIGNAL_WINDOW, signals.next()).await;
    let _ = timeout(GRACE_PERIOD, signals.next()).await;
    std::process::exit(signal.exit_code().into());
}
