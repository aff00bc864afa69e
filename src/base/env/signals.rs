//! The signals that request a shutdown: SIGTERM, SIGINT, and SIGHUP from a closing terminal.

use std::fmt;
use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};
#[cfg(any(test, feature = "testing"))]
use tokio::sync::mpsc;

use super::platform::is_ignored;

/// A signal that requests a shutdown. It displays as its usual name, such as `SIGTERM`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TerminationSignal {
    HangUp = 1,
    Interrupt = 2,
    Terminate = 15,
}

impl TerminationSignal {
    /// The exit code that shells and the JVM use for a process terminated by this signal.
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

/// A stream of termination signals.
pub enum Signals {
    Real {
        terminate: Signal,
        interrupt: Signal,
        /// `None` if the process was started with SIGHUP ignored.
        hang_up: Option<Signal>,
    },
    #[cfg(any(test, feature = "testing"))]
    Simulated(mpsc::UnboundedReceiver<TerminationSignal>),
}

impl Signals {
    /// Installs the signal handlers, after which the signals no longer terminate the process by
    /// default. Must be called inside a runtime with I/O enabled.
    pub fn install() -> io::Result<Self> {
        // Under `nohup` the process outlives its terminal, as a JVM does.
        let ignores_hang_up = is_ignored(libc::SIGHUP);
        ignore_sigquit()?;
        ignore_sigxfsz()?;
        Ok(Self::Real {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: if ignores_hang_up { None } else { Some(signal(SignalKind::hangup())?) },
        })
    }

    /// Creates a stream that yields the signals which a test sends.
    #[cfg(any(test, feature = "testing"))]
    pub fn simulated() -> (mpsc::UnboundedSender<TerminationSignal>, Self) {
        let (sender, signals) = mpsc::unbounded_channel();
        (sender, Self::Simulated(signals))
    }

    /// Waits for the next signal. Simultaneous signals of the same kind are coalesced.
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
            #[cfg(any(test, feature = "testing"))]
            Self::Simulated(signals) => signals.recv().await,
        };
        match next {
            Some(signal) => signal,
            // The source is closed, so no further signal can arrive.
            None => std::future::pending().await,
        }
    }
}

/// Operators send SIGQUIT to a Kafka broker that seems to hang, because a JVM prints a thread dump
/// and keeps running. Ottla has no thread dump, but must not terminate either.
fn ignore_sigquit() -> io::Result<()> {
    // tokio leaves the handler installed after the stream is dropped.
    signal(SignalKind::quit()).map(drop)
}

/// A write beyond `ulimit -f` would end the process without a word. With the signal ignored it
/// fails with EFBIG, which is logged with the name of the file.
fn ignore_sigxfsz() -> io::Result<()> {
    signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw())).map(drop)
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

    #[tokio::test]
    async fn sigxfsz_does_not_terminate_the_process() {
        use rustix::process::{Signal, getpid, kill_process};
        ignore_sigxfsz().unwrap();
        kill_process(getpid(), Signal::XFSZ).unwrap();
    }

    /// Every Rust program ignores SIGPIPE.
    #[test]
    fn an_ignored_signal_is_told_from_others() {
        assert_eq!([libc::SIGPIPE, libc::SIGTERM].map(is_ignored), [true, false]);
    }
}
