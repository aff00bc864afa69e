//! The settings that apply to one group: its own, within the broker's bounds, or else the broker's.

use std::fmt;
use std::str::FromStr;

use super::broker::GroupKeys;
use crate::ConfigMap;

/// The types of group whose assignment the coordinator computes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupType {
    Consumer,
    Share,
    Streams,
}

impl GroupType {
    pub const ALL: [Self; 3] = [Self::Consumer, Self::Share, Self::Streams];

    /// As in settings, messages and ListGroups.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

impl fmt::Display for GroupType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A group's own values of the keys that begin with its type.
pub(crate) struct OwnSettings<'a>(pub GroupType, pub Option<&'a ConfigMap>);

impl OwnSettings<'_> {
    pub fn get<T: FromStr>(&self, name: &str) -> Option<T> {
        self.1?.get(&format!("{}.{name}", self.0))?.trim().parse().ok()
    }

    /// The broker's bounds may have changed since the value was set. If they cross, the lower one
    /// wins, as in Kafka.
    pub fn bounded(&self, name: &str, [default, min, max]: [i32; 3]) -> i32 {
        self.get(name).map_or(default, |value: i32| if value < min { min } else { value.min(max) })
    }
}

/// The settings that consumer, share and streams groups have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupSettings {
    /// How long a member may go without a heartbeat.
    pub session_timeout_ms: i32,
    /// The heartbeat interval of a stable group.
    pub heartbeat_interval_ms: i32,
    /// Whether somebody has set that interval, so that it holds while the group changes too.
    pub is_heartbeat_fixed: bool,
    /// The minimum time between two assignments.
    pub assignment_interval_ms: i32,
    pub size_max: i32,
}

impl GroupSettings {
    /// Applies a group's `overrides` from the metadata image, if any, to the broker's defaults.
    pub fn resolve(kind: GroupType, overrides: Option<&ConfigMap>, keys: &GroupKeys) -> Self {
        #[rustfmt::skip]
        let ([session, heartbeat, assignment], size_max) = match kind {
            GroupType::Consumer => ([
                [keys.consumer_session_timeout_ms, keys.consumer_min_session_timeout_ms, keys.consumer_max_session_timeout_ms],
                [keys.consumer_heartbeat_interval_ms, keys.consumer_min_heartbeat_interval_ms, keys.consumer_max_heartbeat_interval_ms],
                [keys.consumer_assignment_interval_ms, keys.consumer_min_assignment_interval_ms, keys.consumer_max_assignment_interval_ms],
            ], keys.consumer_max_size),
            GroupType::Share => ([
                [keys.share_session_timeout_ms, keys.share_min_session_timeout_ms, keys.share_max_session_timeout_ms],
                [keys.share_heartbeat_interval_ms, keys.share_min_heartbeat_interval_ms, keys.share_max_heartbeat_interval_ms],
                [keys.share_assignment_interval_ms, keys.share_min_assignment_interval_ms, keys.share_max_assignment_interval_ms],
            ], keys.share_max_size),
            GroupType::Streams => ([
                [keys.streams_session_timeout_ms, keys.streams_min_session_timeout_ms, keys.streams_max_session_timeout_ms],
                [keys.streams_heartbeat_interval_ms, keys.streams_min_heartbeat_interval_ms, keys.streams_max_heartbeat_interval_ms],
                [keys.streams_assignment_interval_ms, keys.streams_min_assignment_interval_ms, keys.streams_max_assignment_interval_ms],
            ], keys.streams_max_size),
        };
        let own = OwnSettings(kind, overrides);
        Self {
            session_timeout_ms: own.bounded("session.timeout.ms", session),
            heartbeat_interval_ms: own.bounded("heartbeat.interval.ms", heartbeat),
            is_heartbeat_fixed: keys.fixed_heartbeats.contains(&kind)
                || own.get::<i32>("heartbeat.interval.ms").is_some(),
            assignment_interval_ms: own.bounded("assignment.interval.ms", assignment),
            size_max,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BrokerConfig;

    type GroupOverrides<'a> = &'a [(&'a str, &'a str)];

    #[test]
    fn group_overrides_are_clamped_to_the_broker_bounds() {
        let keys = BrokerConfig::default().group;
        let session = "consumer.session.timeout.ms";
        let heartbeat = "consumer.heartbeat.interval.ms";
        let assignment = "consumer.assignment.interval.ms";
        #[rustfmt::skip]
        let table: &[(GroupOverrides<'_>, [i32; 3])] = &[
            // overrides               session, heartbeat, assignment
            (&[],                      [45_000, 5_000, 1_000]),
            (&[(session, "50000")],    [50_000, 5_000, 1_000]),
            (&[(session, " 50000 ")],  [50_000, 5_000, 1_000]),
            (&[(session, "1")],        [45_000, 5_000, 1_000]),
            (&[(session, "90000")],    [60_000, 5_000, 1_000]),
            (&[(heartbeat, "6000")],   [45_000, 6_000, 1_000]),
            (&[(heartbeat, "99999")],  [45_000, 15_000, 1_000]),
            (&[(assignment, "0")],     [45_000, 5_000, 0]),
            (&[(assignment, "20000")], [45_000, 5_000, 15_000]),
            (&[(session, "soon")],     [45_000, 5_000, 1_000]),
            (&[("share.session.timeout.ms", "50000")], [45_000, 5_000, 1_000]),
        ];
        for (overrides, [session, heartbeat, assignment]) in table {
            let pairs =
                overrides.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            let actual = GroupSettings::resolve(GroupType::Consumer, Some(&pairs.collect()), &keys);
            let expected = GroupSettings {
                session_timeout_ms: *session,
                heartbeat_interval_ms: *heartbeat,
                assignment_interval_ms: *assignment,
                is_heartbeat_fixed: *heartbeat != 5_000,
                size_max: i32::MAX,
            };
            assert_eq!(actual, expected, "{overrides:?}");
        }
        assert_eq!(
            GroupSettings::resolve(GroupType::Consumer, None, &keys).session_timeout_ms,
            45_000
        );
    }
}
