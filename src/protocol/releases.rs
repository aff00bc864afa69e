//! The APIs and features that older releases of Kafka offer to clients, for `--as-kafka`. A compat
//! test compares the table with the schemas in each release's jar, and with a running Kafka 3.9.

use std::fmt;
use std::str::FromStr;

use super::api::ApiKey;
use super::feature_levels::{Feature, METADATA_VERSION, MetadataVersion};

/// The version of an API that a release's brokers do not have, with ZooKeeper or without.
const ABSENT: i16 = -1;

/// Each release, with its newest stable version of the APIs that the next release has raised.
#[rustfmt::skip]
const RELEASES: &[(&str, &[(ApiKey, i16)])] = {
    use ApiKey::*;
    &[
        ("3.0", &[(Fetch, 12), (Metadata, 11)]),
        ("3.1", &[(JoinGroup, 7), (LeaveGroup, 4), (DescribeLogDirs, 2)]),
        ("3.2", &[(DescribeAcls, 2), (CreateAcls, 2), (DeleteAcls, 2), (DescribeLogDirs, 3),
                  (CreateDelegationToken, 2), (DescribeDelegationToken, 2), (DescribeQuorum, 0),
                  (UpdateFeatures, 0), (UnregisterBroker, ABSENT)]),
        ("3.3", &[]),
        ("3.4", &[(Fetch, 13), (ListOffsets, 7)]),
        ("3.5", &[(AddPartitionsToTxn, 3)]),
        ("3.6", &[(Produce, 9), (Fetch, 15), (OffsetCommit, 8), (OffsetFetch, 8),
                  (DescribeCluster, 0), (ConsumerGroupHeartbeat, ABSENT),
                  (ListConfigResources, ABSENT), (GetTelemetrySubscriptions, ABSENT),
                  (PushTelemetry, ABSENT)]),
        ("3.7", &[(Produce, 10), (FindCoordinator, 4), (ListGroups, 4), (InitProducerId, 4),
                  (AddPartitionsToTxn, 4), (AddOffsetsToTxn, 3), (EndTxn, 3), (TxnOffsetCommit, 3),
                  (ListTransactions, 0), (ConsumerGroupDescribe, ABSENT),
                  (DescribeTopicPartitions, ABSENT)]),
        ("3.8", &[(Fetch, 16), (ListOffsets, 8), (FindCoordinator, 5), (ApiVersions, 3),
                  (DescribeQuorum, 1), (AddRaftVoter, ABSENT), (RemoveRaftVoter, ABSENT)]),
        ("3.9", &[(Produce, 11), (ListOffsets, 9), (Metadata, 12), (DescribeGroups, 5), (EndTxn, 4),
                  (TxnOffsetCommit, 4), (UpdateFeatures, 1), (DescribeCluster, 1),
                  (ConsumerGroupHeartbeat, 0), (ConsumerGroupDescribe, 0)]),
        ("4.0", &[(Produce, 12), (Fetch, 17), (AlterPartitionReassignments, 0),
                  (ListTransactions, 1), (ListConfigResources, 0),
                  (ShareGroupHeartbeat, ABSENT), (ShareGroupDescribe, ABSENT),
                  (ShareFetch, ABSENT), (ShareAcknowledge, ABSENT),
                  (InitializeShareGroupState, ABSENT), (ReadShareGroupState, ABSENT),
                  (WriteShareGroupState, ABSENT), (DeleteShareGroupState, ABSENT),
                  (ReadShareGroupStateSummary, ABSENT), (DescribeShareGroupOffsets, ABSENT),
                  (AlterShareGroupOffsets, ABSENT), (DeleteShareGroupOffsets, ABSENT)]),
        ("4.1", &[(ListOffsets, 10), (OffsetCommit, 9), (OffsetFetch, 9), (WriteTxnMarkers, 1),
                  (ShareFetch, 1), (ShareAcknowledge, 1),
                  (WriteShareGroupState, 0), (ReadShareGroupStateSummary, 0), (DescribeShareGroupOffsets, 0),
                  (AddRaftVoter, 0), (StreamsGroupHeartbeat, ABSENT), (StreamsGroupDescribe, ABSENT)]),
        ("4.2", &[(DescribeLogDirs, 4)]),
        ("4.3", &[(ApiVersions, 4), (TxnOffsetCommit, 5), (DeleteGroups, 2),
                  (UnregisterController, ABSENT), (StreamsGroupHeartbeat, 0), (StreamsGroupDescribe, 0),
                  (StreamsGroupTopologyDescriptionUpdate, ABSENT)]),
        ("4.4", &[]),
    ]
};

/// A release of Kafka from 3.0 on. It reads `3.9` and `3.9.1`, and displays as the former.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KafkaRelease(usize);

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error(
    "`{text}` is not a known release of Kafka; choose from {}",
    Vec::from_iter(RELEASES.iter().map(|(name, _)| *name)).join(", ")
)]
pub struct UnknownRelease {
    text: String,
}

impl FromStr for KafkaRelease {
    type Err = UnknownRelease;

    fn from_str(text: &str) -> Result<Self, UnknownRelease> {
        let is_patch =
            |rest: &str| rest.strip_prefix('.').is_some_and(|it| it.parse::<u8>().is_ok());
        let index = RELEASES.iter().position(|(name, _)| {
            text.trim().strip_prefix(name).is_some_and(|rest| rest.is_empty() || is_patch(rest))
        });
        index.map(Self).ok_or_else(|| UnknownRelease { text: text.to_owned() })
    }
}

impl fmt::Display for KafkaRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(RELEASES[self.0].0)
    }
}

impl KafkaRelease {
    /// The newest version of `key` that both this release and Ottla have.
    pub fn max_version(self, key: ApiKey) -> Option<i16> {
        let mut limits = RELEASES[self.0..].iter().flat_map(|(_, limits)| *limits);
        match limits.find(|(limited, _)| *limited == key) {
            Some((_, version)) => Some(*version).filter(|version| *version != ABSENT),
            None => key.spec().map(|spec| spec.max_version),
        }
    }

    /// `None` before 3.3, which brought the first feature.
    fn metadata_version(self) -> Option<MetadataVersion> {
        MetadataVersion::parse(RELEASES[self.0].0, MetadataVersion::LATEST_PRODUCTION)
    }

    /// The level of `feature` in a new cluster. Ottla needs a `metadata.version` in any case.
    pub fn default_level(self, feature: &str) -> i16 {
        let version = self.metadata_version().unwrap_or(MetadataVersion::OLDEST);
        match feature {
            METADATA_VERSION => version.level(),
            _ => Feature::from_name(feature).map_or(0, |known| known.default_level(version)),
        }
    }

    /// The highest level of `feature` that the release supports, which is 0 if it has none.
    pub fn max_level(self, feature: &str) -> i16 {
        let Some(version) = self.metadata_version() else { return 0 };
        // A feature with a dependency came with that, and became the default later.
        let dependency = Feature::from_name(feature).and_then(|known| known.dependency(1));
        self.default_level(feature).max(dependency.is_some_and(|since| since <= version).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn release(name: &str) -> KafkaRelease {
        name.parse().unwrap()
    }

    #[test]
    fn a_release_is_read_with_or_without_its_patch_number() {
        assert_eq!(["3.9", " 3.9.2 "].map(|name| release(name).to_string()), ["3.9", "3.9"]);
        for name in ["3", "3.10", "3.9.", "3.9.x", "2.8", "4.5", "3.9-IV0"] {
            let message = name.parse::<KafkaRelease>().unwrap_err().to_string();
            assert!(message.contains(name) && message.contains("3.0, 3.1, 3.2"), "{message}");
        }
    }

    #[test]
    fn each_limit_is_a_supported_version_below_that_of_the_next_release() {
        for (index, (name, limits)) in RELEASES.iter().enumerate() {
            for (key, version) in *limits {
                let next = KafkaRelease(index + 1).max_version(*key).unwrap();
                let is_supported = key.spec().unwrap().supports_version(*version);
                assert!(*version < next && (is_supported || *version == ABSENT), "{name} {key}");
            }
        }
    }

    #[test]
    fn features_have_the_levels_of_their_release() {
        #[rustfmt::skip]
        let table = [
            // release feature                           default max
            ("3.2", "metadata.version",                  7,  0),
            ("3.3", "metadata.version",                  7,  7),
            ("3.9", "metadata.version",                  21, 21),
            ("3.9", "transaction.version",               0,  0),
            ("3.9", "group.version",                     0,  0),
            ("4.0", "transaction.version",               2,  2),
            ("4.0", "eligible.leader.replicas.version",  0,  1),
            ("4.4", "metadata.version",                  33, 33),
        ];
        for (name, feature, default, max) in table {
            let levels = (release(name).default_level(feature), release(name).max_level(feature));
            assert_eq!(levels, (default, max), "{name} {feature}");
        }
    }
}
