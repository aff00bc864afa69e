//! The signals that ask the process to end: SIGTERM, SIGINT, and SIGHUP of a terminal that closes.

use std::fmt;
use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use super::Files;

/// One of them. Its text is the name that `kill` knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TerminationSignal {
    HangUp = 1,
    Interrupt = 2,
    Terminate = 15,
}

impl TerminationSignal {
    /// What a shell, and a JVM, say of a process that a signal has ended.
    pub fn exit_code(self) -> u8 {
        128 + self as u8
    }
}

impl fmt::Display for TerminationSignal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HangUp => "SIGHUP",
            Self::Interrupt => "SIGINT",
            Self::Terminate => "SIGTERM",
        })
    }
}

/// The signals from now on, one after another.
pub enum Signals {
    Real {
        terminate: Signal,
        interrupt: Signal,
        /// `None`: it is ignored.
        hang_up: Option<Signal>,
    },
    Simulated(mpsc::UnboundedReceiver<TerminationSignal>),
}

impl Signals {
    /// Takes the signals from the system, which then no longer ends the process by itself. Called
    /// inside a runtime with I/O.
    ///
    /// # Errors
    /// What the system says when it refuses.
    pub fn install(files: &Files) -> io::Result<Self> {
        // Started with `nohup` the process outlives its terminal, as a JVM does.
        let status = files.read("/proc/self/status".as_ref()).unwrap_or_default();
        let stays = is_ignored(&String::from_utf8_lossy(&status), TerminationSignal::HangUp);
        ignore_sigquit()?;
        Ok(Self::Real {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: if stays { None } else { Some(signal(SignalKind::hangup())?) },
        })
    }

    /// Those that a test sends.
    pub fn simulated() -> (mpsc::UnboundedSender<TerminationSignal>, Self) {
        let (send, signals) = mpsc::unbounded_channel();
        (send, Self::Simulated(signals))
    }

    /// The next one; several of a kind that come at once are one.
    pub async fn next(&mut self) -> TerminationSignal {
        let next = match self {
            Self::Real { terminate, interrupt, hang_up } => {
                let hung_up = async {
                    match hang_up {
                        Some(signal) => signal.recv().await,
                        None => None,
                    }
                };
                tokio::select! {
                    Some(()) = terminate.recv() => Some(TerminationSignal::Terminate),
                    Some(()) = interrupt.recv() => Some(TerminationSignal::Interrupt),
                    Some(()) = hung_up => Some(TerminationSignal::HangUp),
                    else => None,
                }
            }
            Self::Simulated(signals) => signals.recv().await,
        };
        match next {
            Some(signal) => signal,
            // There will be no other.
            None => std::future::pending().await,
        }
    }
}

/// A JVM answers SIGQUIT with a list of its threads and lives on, and so operators send it to a broker
/// that seems to hang. There is no such list here, but nothing ends either.
fn ignore_sigquit() -> io::Result<()> {
    // What was taken from the system once is not given back.
    signal(SignalKind::quit()).map(drop)
}

/// - `status`: the text of `/proc/self/status`; without one nothing is ignored.
fn is_ignored(status: &str, signal: TerminationSignal) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask >> (signal as u8 - 1) & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn sigquit_does_not_terminate_the_process() {
        use rustix::process::{Signal, getpid, kill_process};
        ignore_sigquit().unwrap();
        kill_process(getpid(), Signal::QUIT).unwrap();
        assert!(signal(SignalKind::quit()).is_ok());
    }

    #[test]
    fn ignored_signals_are_read_from_the_procfs_mask() {
        #[rustfmt::skip]
        let table = [
            // status                                            hang-up  terminate
            ("Name:\tottla\nSigIgn:\t0000000000001001\nSigCgt:\t0", true,  false),
            ("SigBlk:\t0000000000000001\nSigIgn:\t0000000000001000", false, false),
            ("SigIgn:\t0000000000004000\n",                         false, true),
            ("SigIgn:\tno number",                                  false, false),
            ("",                                                    false, false),
        ];
        for (status, hang_up, terminate) in table {
            assert_eq!(is_ignored(status, TerminationSignal::HangUp), hang_up, "{status}");
            assert_eq!(is_ignored(status, TerminationSignal::Terminate), terminate, "{status}");
        }
    }
}
