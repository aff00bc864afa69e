//! When a member is to send its next heartbeat. Each step of a rebalance waits for one, so
//! members return soon while their group is changing, and less and less often afterwards.
//!
//! Only clients that are known not to use the interval as a timeout get a shorter one, which
//! excludes librdkafka and Streams. It costs about 20 more heartbeats per member and change.
//! Members of a quiet group still take up to 5 s to learn of a change.

use super::{GroupDraft, GroupKind};
use crate::group::decider::GroupDecider;
use ottla_security::ClientLibrary;

const INTERVAL_MS_MIN: u128 = 100;
/// A group that is changing sends at most this many heartbeats in a millisecond.
const HEARTBEATS_PER_MS_MAX: u128 = 10;
/// A member waits for this fraction of the time that has passed since the last change.
const QUIET_TIME_DIVISOR: u128 = 4;

/// Kafka's default, which `--test` lowers.
const STEADY_INTERVAL_MS: i32 = 5_000;
const HEARTBEATS_PER_SESSION_MIN: i32 = 3;

/// Whether a member may get a shorter interval than Kafka would give it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum HeartbeatPace {
    /// The member only waits for the interval.
    Quick,
    /// It may use the interval as a timeout, as librdkafka does for its next heartbeat.
    #[default]
    Steady,
}

impl From<ClientLibrary> for HeartbeatPace {
    fn from(library: ClientLibrary) -> Self {
        match library {
            ClientLibrary::Java | ClientLibrary::FranzGo | ClientLibrary::OttlaTools => Self::Quick,
            ClientLibrary::Librdkafka2_5 | ClientLibrary::Other => Self::Steady,
        }
    }
}

impl GroupDecider<'_> {
    /// Call this after the draft has been written.
    pub fn heartbeat_interval_ms<K: GroupKind>(
        &self,
        draft: &GroupDraft<K>,
        pace: HeartbeatPace,
    ) -> i32 {
        let (group, settings) = (&draft.group, self.group_settings(K::TYPE, &draft.id));
        if settings.is_heartbeat_fixed {
            return settings.heartbeat_interval_ms;
        }
        if pace == HeartbeatPace::Steady {
            let longest_ms = settings.session_timeout_ms / HEARTBEATS_PER_SESSION_MIN;
            return STEADY_INTERVAL_MS.min(longest_ms).max(settings.heartbeat_interval_ms);
        }
        let quiet_ms = match self.watches.get(&draft.id).and_then(|watch| watch.last_change) {
            _ if group.has_stale_target() => 0,
            Some(last_change) => (self.cx.now - last_change).as_millis(),
            None => u128::MAX,
        };
        let shortest_ms = INTERVAL_MS_MIN.max(group.members.len() as u128 / HEARTBEATS_PER_MS_MAX);
        let interval_ms = i32::try_from(shortest_ms.max(quiet_ms / QUIET_TIME_DIVISOR));
        interval_ms.unwrap_or(i32::MAX).min(settings.heartbeat_interval_ms)
    }
}
