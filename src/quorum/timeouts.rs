//! The quorum's time limits that an operator can lengthen.

use std::time::Duration;

/// A member promises at least this long. One that does not say how long promises exactly this.
pub(super) const PROMISE_MIN: Duration = Duration::from_secs(1);
const ELECTION_TIMEOUT_MIN: Duration = Duration::from_millis(150);

/// Kafka's `controller.quorum.*.timeout.ms`. Each is zero unless it is set.
#[derive(Debug, Clone, Copy, Default)]
pub struct QuorumTimeouts {
    pub election: Duration,
    pub fetch: Duration,
    pub request: Duration,
}

impl QuorumTimeouts {
    /// For how long a follower that has heard from its leader helps to elect nobody.
    pub(super) fn promise(self) -> Duration {
        self.fetch.max(PROMISE_MIN)
    }

    /// The limit of a call that is answered from memory.
    pub(super) fn call(self) -> Duration {
        self.request.max(self.promise() / 2)
    }

    /// An election that has not been won after this long is repeated.
    pub(super) fn first_election(self) -> Duration {
        self.election.max(ELECTION_TIMEOUT_MIN)
    }
}
