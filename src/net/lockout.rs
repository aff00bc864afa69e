//! Notices that the controllers deny this node's own requests, and tells the operator.
//!
//! The usual cause is an ACL on the cluster that takes CLUSTER_ACTION from nodes that are no super
//! users. If that ends the quorum, nobody can delete the ACL again.

use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::Notify;

use ottla_base::common::lock;
use ottla_base::env::{Clock, Instant};
use ottla_base::telemetry::RateLimit;

const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// A denial is no lockout while another controller has accepted a request this recently.
const ACCEPTANCE_LIFETIME: Duration = Duration::from_secs(3);
/// A follower sends nothing once it has a leader again, so a lockout must also end by itself.
const DENIAL_LIFETIME: Duration = Duration::from_secs(10);

/// What the controllers have lately made of this node's requests.
pub struct Lockout {
    clock: Clock,
    verdicts: Mutex<Verdicts>,
    on_lockout: Notify,
    warnings: RateLimit,
}

#[derive(Default)]
struct Verdicts {
    accepted_until: Instant,
    denied_until: Instant,
    explanation: String,
}

impl Lockout {
    pub(super) fn new(clock: &Clock) -> Self {
        let warnings = RateLimit::once_per(WARNING_INTERVAL);
        Self {
            clock: clock.clone(),
            verdicts: Mutex::default(),
            on_lockout: Notify::new(),
            warnings,
        }
    }

    pub(super) fn note_acceptance(&self) {
        let accepted_until = self.clock.deadline_in(ACCEPTANCE_LIFETIME);
        *lock(&self.verdicts) = Verdicts { accepted_until, ..Verdicts::default() };
    }

    pub(super) fn note_denial(&self, address: &str, principal: &str) {
        let now = self.clock.now();
        let explanation = format!(
            "the controller at {address} denies CLUSTER_ACTION on the cluster to this node's \
             principal {principal}; add that to `super.users` on all nodes and restart them, then \
             correct the ACLs"
        );
        if let Some(suppressed) = self.warnings.try_acquire(now.0) {
            tracing::warn!(
                reason = explanation,
                suppressed,
                "this node is locked out of the quorum"
            );
        }
        let mut verdicts = lock(&self.verdicts);
        if now >= verdicts.accepted_until {
            (verdicts.denied_until, verdicts.explanation) = (now + DENIAL_LIFETIME, explanation);
            self.on_lockout.notify_one();
        }
    }

    /// The principal and the remedy, while no controller accepts this node.
    pub fn explanation(&self) -> Option<String> {
        let verdicts = lock(&self.verdicts);
        (self.clock.now() < verdicts.denied_until).then(|| verdicts.explanation.clone())
    }

    /// Waits until the node is or has been locked out.
    pub async fn wait(&self) {
        self.on_lockout.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_is_locked_out_while_it_gets_denials_and_nothing_else() {
        #[rustfmt::skip]
        let table = [
            // One second each: accepted, denied, or no request.
            ("",            false),
            ("d",           true),
            ("ada",         false),
            ("adadad",      false),
            ("addd",        true),
            ("addda",       false),
            ("d--------",   true),
            ("d---------",  false),
        ];
        for (seconds, is_locked_out) in table {
            let clock = Clock::simulated(0);
            let lockout = Lockout::new(&clock);
            for verdict in seconds.chars() {
                match verdict {
                    'a' => lockout.note_acceptance(),
                    'd' => lockout.note_denial("c:9093", "User:node"),
                    _ => {}
                }
                clock.sleep(Duration::from_secs(1)).await;
            }
            assert_eq!(lockout.explanation().is_some(), is_locked_out, "{seconds}");
        }
    }
}
