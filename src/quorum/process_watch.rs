//! Notices the end of another node's process (decision D18): the silent connection to it closes, and
//! its port then refuses a new one. A host that falls silent does neither.

use std::io::{self, ErrorKind};
use std::time::Duration;

use ottla_base::common::RetryBackoff;
use ottla_base::env::{Clock, Instant};

/// The longest pause between connections to a node that cannot be reached, or closes them at once.
const RECONNECT_DELAY_MAX: Duration = Duration::from_secs(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection that lasts this long was not closed at once.
const LASTING_TIME: Duration = Duration::from_secs(2);

/// How the last connection to a process ended.
#[derive(Debug, Clone, Copy)]
pub struct Disconnection {
    pub at: Instant,
    /// The other end closed it as a kernel does, and not with a reset.
    pub was_orderly: bool,
}

/// The watch on one address.
#[derive(Default)]
pub struct ProcessWatch {
    backoff: RetryBackoff,
    disconnection: Option<Disconnection>,
}

impl ProcessWatch {
    /// Completes when the port refuses a connection after one has ended. `hold` connects, and returns
    /// a future that says at the end whether the connection was closed in order.
    pub async fn wait_for_refusal<Holding, End>(
        &mut self,
        clock: &Clock,
        hold: impl Fn() -> Holding,
    ) -> Disconnection
    where
        Holding: Future<Output = io::Result<End>>,
        End: Future<Output = bool>,
    {
        loop {
            let start = clock.now();
            match clock.timeout_at(start + CONNECT_TIMEOUT, hold()).await {
                Some(Ok(end)) => {
                    let was_orderly = end.await;
                    self.disconnection = Some(Disconnection { at: clock.now(), was_orderly });
                    if clock.now() > start + LASTING_TIME {
                        self.backoff = RetryBackoff::default();
                    }
                }
                Some(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
                    if let Some(disconnection) = self.disconnection {
                        return disconnection;
                    }
                }
                // A dying process may close its port a moment after its connections.
                Some(Err(_)) | None => {}
            }
            clock.sleep(self.backoff.next_delay(RECONNECT_DELAY_MAX)).await;
        }
    }
}
