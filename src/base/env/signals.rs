//! The signals that request a shutdown: SIGTERM, SIGINT, and SIGHUP from a closing terminal.

use std::fmt;
use std::io;

#[cfg(any(test, feature = "testing"))]
use tokio::sync::mpsc;

use super::signal_source::SignalSource;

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
    Real(SignalSource),
    #[cfg(any(test, feature = "testing"))]
    Simulated(mpsc::UnboundedReceiver<TerminationSignal>),
}

impl Signals {
    /// Installs the signal handlers, after which the signals no longer terminate the process by
    /// default. Must be called inside a runtime with I/O enabled.
    pub fn install() -> io::Result<Self> {
        SignalSource::install().map(Self::Real)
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
            Self::Real(source) => source.next().await,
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
