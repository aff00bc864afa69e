//! Signals, which give a console tool the time to flush and to commit, as a JVM's hooks do.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::timeout;

use crate::env::{Files, Signals, TerminationSignal};
use crate::tools::{ToolError, ToolResult};

/// `timeout` and some shells send one signal twice: to the process, and to its group.
const ECHO_TIME: Duration = Duration::from_millis(500);
/// A tool whose output nobody takes, or whose broker is gone, must end all the same.
const GRACE: Duration = Duration::from_secs(8);

pub struct Shutdown(Arc<OnceLock<TerminationSignal>>);

impl Shutdown {
    /// From now on the first signal is a request, and a second one ends the process.
    pub fn watch() -> ToolResult<Self> {
        let failure = |error| ToolError::message(format!("Cannot watch for signals: {error}"));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(failure)?;
        let signals =
            runtime.block_on(async { Signals::install(&Files::Real) }).map_err(failure)?;
        let request = Arc::new(OnceLock::new());
        let shutdown = Self(request.clone());
        super::spawn(move || runtime.block_on(await_signals(signals, &request)))?;
        Ok(shutdown)
    }

    /// Fails with the exit code of the signal once there has been one.
    pub fn check(&self) -> ToolResult {
        self.0.get().map_or(Ok(()), |signal| Err(ToolError::Exit(signal.exit_code())))
    }
}

async fn await_signals(mut signals: Signals, request: &OnceLock<TerminationSignal>) {
    let signal = signals.next().await;
    let _ = request.set(signal);
    let _ = timeout(ECHO_TIME, signals.next()).await;
    let _ = timeout(GRACE, signals.next()).await;
    std::process::exit(signal.exit_code().into());
}
