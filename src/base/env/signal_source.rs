//! The handlers of Unix's signals.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::TerminationSignal;
use super::os::is_ignored;

pub struct SignalSource {
    terminate: Signal,
    interrupt: Signal,
    /// `None` if the process was started with SIGHUP ignored.
    hang_up: Option<Signal>,
}

impl SignalSource {
    pub(super) fn install() -> io::Result<Self> {
        // Under `nohup` the process outlives its terminal, as a JVM does.
        let ignores_hang_up = is_ignored(libc::SIGHUP);
        ignore_sigquit()?;
        ignore_sigxfsz()?;
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: if ignores_hang_up { None } else { Some(signal(SignalKind::hangup())?) },
        })
    }

    pub(super) async fn next(&mut self) -> Option<TerminationSignal> {
        let Self { terminate, interrupt, hang_up } = self;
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
