//! Decides what a termination signal does while the node starts, runs or shuts down.

use std::time::Duration;

use tokio::sync::watch;

use ottla_base::env::{Clock, Signals, TerminationSignal};

/// Signals this close together count as one. A closing terminal and its shell each send one, and
/// wrappers forward a signal that the whole process group has already received.
const DUPLICATE_SIGNAL_WINDOW: Duration = Duration::from_millis(300);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LifecyclePhase {
    Starting,
    Running,
    Stopping,
}

/// The node's phase, shared between the control thread and the main thread. The main thread waits
/// for signals and never blocks on the node.
pub struct Lifecycle(watch::Sender<LifecyclePhase>);

/// Why the process exits.
#[derive(Debug, PartialEq, Eq)]
pub enum ExitReason<T> {
    /// The node shut down or failed, with this result.
    Finished(T),
    /// A signal arrived during startup. The next startup recovers as after a crash.
    StartupInterrupted(TerminationSignal),
    /// A second signal arrived during shutdown. The next startup recovers as after a crash.
    ShutdownInterrupted(TerminationSignal),
}

impl Default for Lifecycle {
    fn default() -> Self {
        Self(watch::Sender::new(LifecyclePhase::Starting))
    }
}

impl Lifecycle {
    /// Ends the startup phase. Returns `false` if a stop has been requested in the meantime.
    pub fn mark_running(&self) -> bool {
        self.0.send_if_modified(|phase| {
            let was_starting = *phase == LifecyclePhase::Starting;
            if was_starting {
                *phase = LifecyclePhase::Running;
            }
            was_starting
        })
    }

    pub async fn wait_for_stop_request(&self) {
        // The sender lives in `self`, so waiting cannot fail.
        let _ = self.0.subscribe().wait_for(|phase| *phase == LifecyclePhase::Stopping).await;
    }

    /// Handles signals until `node_result` resolves or a signal forces an exit. Pass
    /// `may_interrupt_startup: false` if startup creates something that only a shutdown removes.
    pub async fn wait_for_exit<T>(
        &self,
        mut signals: Signals,
        clock: &Clock,
        node_result: impl Future<Output = T>,
        may_interrupt_startup: bool,
    ) -> ExitReason<T> {
        tokio::pin!(node_result);
        let signal = tokio::select! {
            biased;
            outcome = &mut node_result => return ExitReason::Finished(outcome),
            signal = signals.next() => signal,
        };
        let first_signal_at = clock.now();
        if self.0.send_replace(LifecyclePhase::Stopping) == LifecyclePhase::Starting
            && may_interrupt_startup
        {
            return ExitReason::StartupInterrupted(signal);
        }
        loop {
            tokio::select! {
                biased;
                outcome = &mut node_result => return ExitReason::Finished(outcome),
                signal = signals.next() => {
                    if clock.now() - first_signal_at >= DUPLICATE_SIGNAL_WINDOW {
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
    use ottla_base::env::TerminationSignal::{HangUp, Interrupt, Terminate};

    const NOW_MS: i64 = 1_700_000_000_000;

    #[tokio::test(start_paused = true)]
    async fn a_signal_interrupts_startup_or_begins_a_shutdown_that_a_second_interrupts() {
        /// The duration of a shutdown that never finishes.
        const HANGS: u64 = u64::MAX;
        #[rustfmt::skip]
        let table = [
            // running, may interrupt, signals (at ms), shutdown ms, expected
            (false,    true,    vec![(5, Terminate)],              HANGS,      ExitReason::StartupInterrupted(Terminate)),
            (false,    true,    vec![(5, HangUp)],                 0,          ExitReason::StartupInterrupted(HangUp)),
            (false,    false,   vec![(5, Terminate)],              10,         ExitReason::Finished(())),
            (false,    false,   vec![(5, Interrupt), (900, Interrupt)], HANGS, ExitReason::ShutdownInterrupted(Interrupt)),
            (true,     true,    vec![(5, Interrupt)],              4_000,      ExitReason::Finished(())),
            (true,     true,    vec![(5, HangUp), (6, Terminate), (300, HangUp)], 4_000, ExitReason::Finished(())),
            (true,     true,    vec![(5, Terminate), (400, Interrupt)], 4_000, ExitReason::ShutdownInterrupted(Interrupt)),
            (true,     true,    vec![(5, Terminate), (20, Terminate), (9_000, Terminate)], HANGS, ExitReason::ShutdownInterrupted(Terminate)),
        ];
        for (is_running, may_interrupt, schedule, stop_ms, expected) in table {
            let clock = Clock::simulated(NOW_MS);
            let lifecycle = Lifecycle::default();
            if is_running {
                assert!(lifecycle.mark_running());
            }
            let (send, signals) = Signals::simulated();
            let node = async {
                lifecycle.wait_for_stop_request().await;
                clock.sleep(Duration::from_millis(stop_ms)).await;
            };
            let sender = async {
                for (at_ms, signal) in &schedule {
                    clock
                        .sleep_until(ottla_base::env::Instant(Duration::from_millis(*at_ms)))
                        .await;
                    send.send(*signal).unwrap();
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                end = lifecycle.wait_for_exit(signals, &clock, node, may_interrupt) => {
                    assert_eq!(end, expected, "{schedule:?}");
                }
                () = sender => unreachable!(),
            }
            assert!(
                !lifecycle.mark_running(),
                "a node that is to end does not begin to serve: {schedule:?}"
            );
        }
    }

    #[tokio::test]
    async fn a_node_that_ends_by_itself_needs_no_signal() {
        let (_send, signals) = Signals::simulated();
        let (sender, node_result) = oneshot::channel();
        sender.send("the start failed").unwrap();
        let end =
            Lifecycle::default().wait_for_exit(signals, &Clock::real(), node_result, true).await;
        assert_eq!(end, ExitReason::Finished(Ok("the start failed")));
    }
}
