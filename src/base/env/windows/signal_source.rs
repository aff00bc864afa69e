//! What stands for signals on Windows: the console's events, and the process's own request.

use std::io;

use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};
use tokio::sync::Notify;

use super::TerminationSignal;

static TERMINATION: Notify = Notify::const_new();

/// Does what sending SIGTERM to this process does on Unix.
pub(super) fn request_termination() {
    TERMINATION.notify_one();
}

pub struct SignalSource {
    terminate: CtrlBreak,
    interrupt: CtrlC,
    hang_up: CtrlClose,
}

impl SignalSource {
    pub(super) fn install() -> io::Result<Self> {
        Ok(Self { terminate: ctrl_break()?, interrupt: ctrl_c()?, hang_up: ctrl_close()? })
    }

    pub(super) async fn next(&mut self) -> Option<TerminationSignal> {
        Some(tokio::select! {
            () = TERMINATION.notified() => TerminationSignal::Terminate,
            Some(()) = self.terminate.recv() => TerminationSignal::Terminate,
            Some(()) = self.interrupt.recv() => TerminationSignal::Interrupt,
            Some(()) = self.hang_up.recv() => TerminationSignal::HangUp,
        })
    }
}
