//! When the process ends: what a signal means while the node starts, serves, or stops.

use std::time::Duration;

use tokio::sync::watch;

use crate::env::{Clock, Signals, TerminationSignal};

/// One wish to end may come as several signals: a terminal that closes and its shell both send one,
/// and so do programs that pass on what the whole group has got.
const DUPLICATE_SIGNAL_WINDOW: Duration = Duration::from_millis(300);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LifecyclePhase {
    Starting,
    Running,
    /// Asked to end.
    Stopping,
}

/// Known to the node, which works through it, and to the main thread, which waits for signals and is
/// never held up by the node.
pub struct Lifecycle(watch::Sender<LifecyclePhase>);

/// How it came to the end.
#[derive(Debug, PartialEq, Eq)]
pub enum ExitReason<T> {
    /// The node has ended by itself or in order.
    Finished(T),
    /// A start was to end; what it has on disk is as after a crash.
    StartupInterrupted(TerminationSignal),
    /// The stop was to end, too. What was not yet flushed is as after a crash.
    ShutdownInterrupted(TerminationSignal),
}

impl Default for Lifecycle {
    fn default() -> Self {
        Self(watch::Sender::new(LifecyclePhase::Starting))
    }
}

impl Lifecycle {
    /// The start is over. False: the node is to stop and does not serve any more.
    pub fn mark_running(&self) -> bool {
        self.0.send_if_modified(|phase| {
            let was_starting = *phase == LifecyclePhase::Starting;
            if was_starting {
                *phase = LifecyclePhase::Running;
            }
            was_starting
        })
    }

    /// Returns when the node is to stop.
    pub async fn wait_for_stop_request(&self) {
        // The sender lives in `self`, so waiting cannot fail.
        let _ = self.0.subscribe().wait_for(|phase| *phase == LifecyclePhase::Stopping).await;
    }

    /// Waits for the end.
    /// - `ended`: what the node comes to.
    /// - `may_cut_start`: false where a start leaves something that only a stop takes away.
    pub async fn wait_for_exit<T>(
        &self,
        mut signals: Signals,
        clock: &Clock,
        ended: impl Future<Output = T>,
        may_cut_start: bool,
    ) -> ExitReason<T> {
        tokio::pin!(ended);
        let signal = tokio::select! {
            biased;
            outcome = &mut ended => return ExitReason::Finished(outcome),
            signal = signals.next() => signal,
        };
        let asked_at = clock.now();
        if self.0.send_replace(LifecyclePhase::Stopping) == LifecyclePhase::Starting
            && may_cut_start
        {
            return ExitReason::StartupInterrupted(signal);
        }
        loop {
            tokio::select! {
                biased;
                outcome = &mut ended => return ExitReason::Finished(outcome),
                signal = signals.next() => {
                    if clock.now() - asked_at >= DUPLICATE_SIGNAL_WINDOW {
                        return ExitReason::ShutdownInterrupted(signal);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use crate::env::TerminationSignal::{HangUp, Interrupt, Terminate};

    const NOW_MS: i64 = 1_700_000_000_000;

    #[tokio::test(start_paused = true)]
    async fn a_signal_interrupts_startup_or_begins_a_shutdown_that_a_second_interrupts() {
        /// When the node ends after it was asked to, in ms; `u64::MAX`: it hangs.
        const HANGS: u64 = u64::MAX;
        #[rustfmt::skip]
        let table = [
            // serves  may cut  signals, at ms                   stop takes  comes to
            (false,    true,    vec![(5, Terminate)],              HANGS,      ExitReason::StartupInterrupted(Terminate)),
            (false,    true,    vec![(5, HangUp)],                 0,          ExitReason::StartupInterrupted(HangUp)),
            (false,    false,   vec![(5, Terminate)],              10,         ExitReason::Finished(())),
            (false,    false,   vec![(5, Interrupt), (900, Interrupt)], HANGS, ExitReason::ShutdownInterrupted(Interrupt)),
            (true,     true,    vec![(5, Interrupt)],              4_000,      ExitReason::Finished(())),
            (true,     true,    vec![(5, HangUp), (6, Terminate), (300, HangUp)], 4_000, ExitReason::Finished(())),
            (true,     true,    vec![(5, Terminate), (400, Interrupt)], 4_000, ExitReason::ShutdownInterrupted(Interrupt)),
            (true,     true,    vec![(5, Terminate), (20, Terminate), (9_000, Terminate)], HANGS, ExitReason::ShutdownInterrupted(Terminate)),
        ];
        for (serves, may_cut, sent, stop_ms, comes_to) in table {
            let (clock, life) = (Clock::simulated(NOW_MS), Lifecycle::default());
            if serves {
                assert!(life.mark_running());
            }
            let (send, signals) = Signals::simulated();
            let node = async {
                life.wait_for_stop_request().await;
                clock.sleep(Duration::from_millis(stop_ms)).await;
            };
            let sender = async {
                for (at_ms, signal) in &sent {
                    clock.sleep_until(crate::env::Instant(Duration::from_millis(*at_ms))).await;
                    send.send(*signal).unwrap();
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                end = life.wait_for_exit(signals, &clock, node, may_cut) => {
                    assert_eq!(end, comes_to, "{sent:?}");
                }
                () = sender => unreachable!(),
            }
            assert!(
                !life.mark_running(),
                "a node that is to end does not begin to serve: {sent:?}"
            );
        }
    }

    #[tokio::test]
    async fn a_node_that_ends_by_itself_needs_no_signal() {
        let (_send, signals) = Signals::simulated();
        let (tell, ended) = oneshot::channel();
        tell.send("the start failed").unwrap();
        let end = Lifecycle::default().wait_for_exit(signals, &Clock::real(), ended, true).await;
        assert_eq!(end, ExitReason::Finished(Ok("the start failed")));
    }
}
