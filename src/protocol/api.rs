//! The table of API keys. It lists every key of Kafka 4.4 and, for the supported ones, the version
//! range, the first flexible version, the listeners, and whether the controller handles them.
//!
//! ApiVersions, header decoding, the guard and dispatch all derive from this table. A test compares
//! it with a real Kafka broker.

use std::fmt;

/// The listeners on which an API is available.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListenerScope {
    /// Broker listeners only.
    Broker,
    /// Controller listeners only.
    Controller,
    /// Broker and controller listeners.
    Both,
}

impl ListenerScope {
    pub const fn has_broker(self) -> bool {
        !matches!(self, Self::Controller)
    }

    pub const fn has_controller(self) -> bool {
        !matches!(self, Self::Broker)
    }
}

/// The versions and routing of one supported API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ApiSpec {
    pub key: ApiKey,
    pub min_version: i16,
    pub max_version: i16,
    /// The first version with compact lengths and tagged fields, or `i16::MAX` if there is none.
    pub first_flexible_version: i16,
    pub scope: ListenerScope,
    /// Whether brokers pass the request on to the active controller.
    pub is_forwarded: bool,
}

impl ApiSpec {
    pub const fn supports_version(&self, version: i16) -> bool {
        self.min_version <= version && version <= self.max_version
    }

    /// Whether `version` has compact lengths and tagged fields.
    pub const fn is_flexible(&self, version: i16) -> bool {
        version >= self.first_flexible_version
    }

    /// The lowest version listed in ApiVersions. Produce is advertised from 0 although versions 0
    /// to 2 are rejected, because librdkafka otherwise disables features (KAFKA-18659).
    pub const fn advertised_min_version(&self) -> i16 {
        match self.key {
            ApiKey::Produce => 0,
            _ => self.min_version,
        }
    }
}

macro_rules! api_keys {
    ($($key:literal $name:ident
        $($min:literal ..= $max:literal $flexible:tt $scope:ident $routing:ident)?;)*) => {
        /// An API of Kafka 4.4, supported or not, or a private one of Ottla. `as i16` gives its number on
        /// the wire.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(i16)]
        pub enum ApiKey {
            $($name = $key,)*
        }

        impl ApiKey {
            /// All keys of Kafka in ascending order, which leaves out the private last four.
            pub const ALL: &[Self] = [$(Self::$name,)*].split_last_chunk::<4>().unwrap().0;

            /// Returns `None` if this API is not supported.
            pub const fn spec(self) -> Option<&'static ApiSpec> {
                match self {
                    $(Self::$name => api_keys!(
                        @spec $name $($min, $max, $flexible, $scope, $routing)?
                    ),)*
                }
            }

            /// Kafka's name for the API, without the `Request` suffix.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }
        }

        impl TryFrom<i16> for ApiKey {
            type Error = UnknownApiKey;

            fn try_from(key: i16) -> Result<Self, UnknownApiKey> {
                match key {
                    $($key => Ok(Self::$name),)*
                    _ => Err(UnknownApiKey(key)),
                }
            }
        }
    };
    (@spec $name:ident) => { None };
    (@spec $name:ident $min:literal, $max:literal, $flexible:tt, $scope:ident, $routing:ident) => {
        Some(&ApiSpec {
            key: ApiKey::$name,
            min_version: $min,
            max_version: $max,
            first_flexible_version: api_keys!(@flexible $flexible),
            scope: api_keys!(@scope $scope),
            is_forwarded: api_keys!(@forwarded $routing),
        })
    };
    (@flexible never) => { i16::MAX };
    (@flexible $from:literal) => { $from };
    (@scope broker) => { ListenerScope::Broker };
    (@scope controller) => { ListenerScope::Controller };
    (@scope both) => { ListenerScope::Both };
    (@forwarded local) => { false };
    (@forwarded forwarded) => { true };
}

#[derive(Debug, Clone, Copy, thiserror::Error, PartialEq, Eq)]
#[error("{0} is not an API key of Kafka 4.4")]
pub struct UnknownApiKey(pub i16);

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Iterates over Kafka's supported APIs in key order.
pub fn supported_apis() -> impl Iterator<Item = &'static ApiSpec> {
    ApiKey::ALL.iter().filter_map(|key| key.spec())
}

api_keys! {
//  key name                      versions flexible listeners handled
    0   Produce                   3..=13   9      broker  local;
    1   Fetch                     4..=18   12     both    local;
    2   ListOffsets               1..=11   6      broker  local;
    3   Metadata                  0..=13   9      broker  local;
    4   LeaderAndIsr;
    5   StopReplica;
    6   UpdateMetadata;
    7   ControlledShutdown;
    8   OffsetCommit              2..=10   8      broker  local;
    9   OffsetFetch               1..=10   6      broker  local;
    10  FindCoordinator           0..=6    3      broker  local;
    11  JoinGroup                 0..=9    6      broker  local;
    12  Heartbeat                 0..=4    4      broker  local;
    13  LeaveGroup                0..=5    4      broker  local;
    14  SyncGroup                 0..=5    4      broker  local;
    15  DescribeGroups            0..=6    5      broker  local;
    16  ListGroups                0..=5    3      broker  local;
    17  SaslHandshake             0..=1    never  both    local;
    18  ApiVersions               0..=5    3      both    local;
    19  CreateTopics              2..=7    5      both    forwarded;
    20  DeleteTopics              1..=6    4      both    forwarded;
    21  DeleteRecords             0..=2    2      broker  local;
    22  InitProducerId            0..=5    2      broker  local;
    23  OffsetForLeaderEpoch      2..=4    4      broker  local;
    24  AddPartitionsToTxn        0..=5    3      broker  local;
    25  AddOffsetsToTxn           0..=4    3      broker  local;
    26  EndTxn                    0..=5    3      broker  local;
    27  WriteTxnMarkers           1..=2    1      broker  local;
    28  TxnOffsetCommit           0..=6    3      broker  local;
    29  DescribeAcls              1..=3    2      both    local;
    30  CreateAcls                1..=3    2      both    forwarded;
    31  DeleteAcls                1..=3    2      both    forwarded;
    32  DescribeConfigs           1..=4    4      both    local;
    33  AlterConfigs              0..=2    2      both    forwarded;
    34  AlterReplicaLogDirs       1..=2    2      broker  local;
    35  DescribeLogDirs           1..=5    2      broker  local;
    36  SaslAuthenticate          0..=2    2      both    local;
    37  CreatePartitions          0..=3    2      both    forwarded;
    38  CreateDelegationToken     1..=3    2      both    forwarded;
    39  RenewDelegationToken      1..=2    2      both    forwarded;
    40  ExpireDelegationToken     1..=2    2      both    forwarded;
    41  DescribeDelegationToken   1..=3    2      both    local;
    42  DeleteGroups              0..=3    2      broker  local;
    43  ElectLeaders              0..=2    2      both    forwarded;
    44  IncrementalAlterConfigs   0..=1    1      both    forwarded;
    45  AlterPartitionReassignments 0..=1  0      both    forwarded;
    46  ListPartitionReassignments 0..=0   0      both    forwarded;
    47  OffsetDelete              0..=0    never  broker  local;
    48  DescribeClientQuotas      0..=1    1      broker  local;
    49  AlterClientQuotas         0..=1    1      both    forwarded;
    50  DescribeUserScramCredentials 0..=0 0      both    local;
    51  AlterUserScramCredentials 0..=0    0      both    forwarded;
    52  Vote;
    53  BeginQuorumEpoch;
    54  EndQuorumEpoch;
    55  DescribeQuorum            0..=2    0      both    forwarded;
    56  AlterPartition            2..=3    0      controller local;
    57  UpdateFeatures            0..=2    0      both    forwarded;
    58  Envelope                  0..=0    0      controller local;
    59  FetchSnapshot             0..=1    0      controller local;
    60  DescribeCluster           0..=2    0      both    local;
    61  DescribeProducers         0..=0    0      broker  local;
    62  BrokerRegistration        0..=4    0      controller local;
    63  BrokerHeartbeat           0..=2    0      controller local;
    64  UnregisterBroker          0..=0    0      both    forwarded;
    65  DescribeTransactions      0..=0    0      broker  local;
    66  ListTransactions          0..=2    0      broker  local;
    67  AllocateProducerIds       0..=0    0      controller local;
    68  ConsumerGroupHeartbeat    0..=1    0      broker  local;
    69  ConsumerGroupDescribe     0..=1    0      broker  local;
    70  ControllerRegistration    0..=0    0      controller local;
    71  GetTelemetrySubscriptions 0..=0    0      broker  local;
    72  PushTelemetry             0..=0    0      broker  local;
    73  AssignReplicasToDirs      0..=0    0      controller local;
    74  ListConfigResources       0..=1    0      broker  local;
    75  DescribeTopicPartitions   0..=0    0      broker  local;
    76  ShareGroupHeartbeat       1..=1    0      broker  local;
    77  ShareGroupDescribe        1..=1    0      broker  local;
    78  ShareFetch                1..=2    0      broker  local;
    79  ShareAcknowledge          1..=2    0      broker  local;
    80  AddRaftVoter              0..=1    0      both    forwarded;
    81  RemoveRaftVoter           0..=0    0      both    forwarded;
    82  UpdateRaftVoter           0..=0    0      controller local;
    83  InitializeShareGroupState 0..=0    0      broker  local;
    84  ReadShareGroupState       0..=0    0      broker  local;
    85  WriteShareGroupState      0..=1    0      broker  local;
    86  DeleteShareGroupState     0..=0    0      broker  local;
    87  ReadShareGroupStateSummary 0..=1    0      broker  local;
    88  StreamsGroupHeartbeat     0..=1    0      broker  local;
    89  StreamsGroupDescribe      0..=1    0      broker  local;
    90  DescribeShareGroupOffsets 0..=1    0      broker  local;
    91  AlterShareGroupOffsets    0..=0    0      broker  local;
    92  DeleteShareGroupOffsets   0..=0    0      broker  local;
    93  StreamsGroupTopologyDescriptionUpdate 0..=0 0 broker local;
    94  UnregisterController      0..=0    0      both    forwarded;
    20000 OttlaQuorum             0..=0    0      controller local;
    20001 OttlaRegistry           0..=0    0      broker  local;
    20002 OttlaQuery              0..=0    0      broker  local;
    20003 OttlaMirror             0..=0    0      both    forwarded;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_all_keys_with_valid_version_ranges() {
        assert!(supported_apis().all(|spec| spec.min_version <= spec.max_version
            && spec.advertised_min_version() <= spec.min_version));
        assert_eq!(ApiKey::ALL.len(), 95);
    }

    #[test]
    fn produce_is_advertised_from_version_0_but_supported_from_3() {
        let spec = ApiKey::Produce.spec().unwrap();
        assert_eq!(
            (spec.advertised_min_version(), spec.supports_version(2), spec.supports_version(3)),
            (0, false, true)
        );
    }

    #[test]
    fn exactly_the_numbers_0_to_94_are_api_keys() {
        for key in -1..=95 {
            assert_eq!(
                ApiKey::try_from(key).map(|key| key as i16).ok(),
                (0..95).contains(&key).then_some(key)
            );
        }
    }
}
