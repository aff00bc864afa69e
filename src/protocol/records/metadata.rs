//! Records of the metadata log, as Kafka 4.4 writes them at metadata.version 33 (4.4-IV2).
//! Each value starts with three unsigned varints: frame version 1, record type, record version.

use bytes::{Bytes, BytesMut};

use crate::codec;
use crate::dsl::messages;
use crate::schema::{HasMessageSchema, MessageSchema};
use crate::wire::{DecodeError, EncodeError, MessageCodec};
use ottla_base::common::varint;
use ottla_base::machine::{JournalRecord, Record};

/// The only frame version that Kafka has defined so far.
const FRAME_VERSION: u32 = 1;

macro_rules! metadata_records {
    ($(
        $(#[$doc:meta])*
        $enum_name:ident $([encode if $encode_cfg:meta])? {$(
            $id:literal $variant:ident $record:ident $version:literal;
        )*}
    )+) => {
        $(
            $(#[$doc])*
            #[derive(Debug, Clone, PartialEq)]
            pub enum $enum_name {
                $($variant($record),)*
            }

            $(impl From<$record> for $enum_name {
                fn from(record: $record) -> Self {
                    Self::$variant(record)
                }
            })*

            impl $enum_name {
                /// Encodes the record as the value of a log record.
                ///
                /// # Errors
                /// [`EncodeError`] if a field is too long or unexpectedly null.
                $(#[cfg($encode_cfg)])?
                pub fn encode(&self) -> Result<Bytes, EncodeError> {
                    let mut out = BytesMut::with_capacity(64);
                    varint::write_u32(&mut out, FRAME_VERSION);
                    match self {$(
                        Self::$variant(record) => {
                            varint::write_u32(&mut out, $id);
                            varint::write_u32(&mut out, $version);
                            record.encode(&mut out, $version)?;
                        }
                    )*}
                    Ok(out.freeze())
                }

                /// Decodes a record of any version written by Ottla or Kafka.
                ///
                /// # Errors
                /// [`DecodeError::UnknownKind`] for an unknown frame version or a record type
                /// outside this enum; a node must not skip such a record. Any other error means
                /// corruption.
                pub fn decode(value: &[u8]) -> Result<Self, DecodeError> {
                    let mut bytes = Bytes::copy_from_slice(value);
                    let (id, version) = read_frame_header(&mut bytes)?;
                    match id {
                        $($id => Ok(Self::$variant($record::decode(&mut bytes, version)?)),)*
                        _ => Err(unknown_kind_error("metadata record type", id)),
                    }
                }
            }
        )+

        /// The schemas of the records above.
        #[cfg(any(test, feature = "testing"))]
        pub(crate) const MESSAGES: &[&MessageSchema] = &[$($(&$record::MESSAGE,)*)+];

        /// The schema of the record type `id`.
        ///
        /// # Errors
        /// [`DecodeError::UnknownKind`] if there is no such type.
        pub fn schema_for_type(id: u32) -> Result<&'static MessageSchema, DecodeError> {
            match id {
                $($($id => Ok(&$record::MESSAGE),)*)+
                _ => Err(unknown_kind_error("metadata record type", id)),
            }
        }
    };
}

/// Consumes the three leading varints and returns the record's type and version.
pub(super) fn read_frame_header(bytes: &mut Bytes) -> Result<(u32, i16), DecodeError> {
    let frame = codec::read_varint(bytes)?;
    if frame != FRAME_VERSION {
        return Err(unknown_kind_error("metadata frame version", frame));
    }
    let id = codec::read_varint(bytes)?;
    let version = codec::read_varint(bytes)?;
    let version = i16::try_from(version)
        .map_err(|_| unknown_kind_error("metadata record version", version))?;
    Ok((id, version))
}

fn unknown_kind_error(kind: &'static str, id: u32) -> DecodeError {
    DecodeError::UnknownKind { kind, id: i64::from(id) }
}

metadata_records! {
    /// One record of the metadata log.
    MetadataRecord {
    //  id variant                   record                          version written
        0  RegisterBroker            RegisterBrokerRecord            4;
        1  UnregisterBroker          UnregisterBrokerRecord          0;
        2  Topic                     TopicRecord                     0;
        3  Partition                 PartitionRecord                 2;
        4  Config                    ConfigRecord                    0;
        5  PartitionChange           PartitionChangeRecord           2;
        7  FenceBroker               FenceBrokerRecord               0;
        8  UnfenceBroker             UnfenceBrokerRecord             0;
        9  RemoveTopic               RemoveTopicRecord               0;
        10 DelegationToken           DelegationTokenRecord           0;
        11 UserScramCredential       UserScramCredentialRecord       0;
        12 FeatureLevel              FeatureLevelRecord              0;
        14 ClientQuota               ClientQuotaRecord               0;
        15 ProducerIds               ProducerIdsRecord               0;
        17 BrokerRegistrationChange  BrokerRegistrationChangeRecord  3;
        18 AccessControlEntry        AccessControlEntryRecord        0;
        19 RemoveAccessControlEntry  RemoveAccessControlEntryRecord  0;
        20 NoOp                      NoOpRecord                      0;
        22 RemoveUserScramCredential RemoveUserScramCredentialRecord 0;
        26 RemoveDelegationToken     RemoveDelegationTokenRecord     0;
        27 RegisterController        RegisterControllerRecord        0;
        28 ClearElr                  ClearElrRecord                  0;
        29 UnregisterController      UnregisterControllerRecord      0;
    //  Ottla's own, far from the ids that Kafka may use.
        10000 RemoteState            RemoteStateRecord               0;
    }

    /// A metadata record that Kafka writes but Ottla's controller does not. Together with
    /// [`MetadataRecord`] this covers all record types of Kafka 4.4.
    KafkaOnlyRecord [encode if any(test, feature = "testing")] {
        21 ZkMigrationState          ZkMigrationStateRecord          0;
        23 BeginTransaction          BeginTransactionRecord          0;
        24 EndTransaction            EndTransactionRecord            0;
        25 AbortTransaction          AbortTransactionRecord          0;
    }
}

messages! {
    /// A broker registered. The offset of this record is the broker epoch.
    struct RegisterBrokerRecord "0-4" flexible "0+" {
        broker_id: int32, "0+";
        is_migrating_zk_broker: bool, "2+";
        incarnation_id: uuid, "0+";
        broker_epoch: int64, "0+";
        end_points: [NodeEndpoint], "0+";
        features: [NodeFeature], "0+";
        rack: text, "0+", null "0+";
        fenced: bool, "0+" = true;
        in_controlled_shutdown: bool, "1+";
        log_dirs: [uuid], "3+", tag 0;
        cordoned_log_dirs: [uuid], "4+", null "4+", tag 1 = None;
    }

    /// `name` is the listener's. `security_protocol` is Kafka's id: 0 PLAINTEXT, 1 SSL,
    /// 2 SASL_PLAINTEXT, 3 SASL_SSL.
    #[derive(Eq)]
    struct NodeEndpoint {
        name: text, "0+";
        host: text, "0+";
        port: uint16, "0+";
        security_protocol: int16, "0+";
    }

    struct NodeFeature {
        name: text, "0+";
        min_supported_version: int16, "0+";
        max_supported_version: int16, "0+";
    }

    /// A broker was permanently removed from the cluster.
    struct UnregisterBrokerRecord "0" flexible "0+" {
        broker_id: int32, "0+";
        broker_epoch: int64, "0+";
    }

    /// A topic was created; its partitions follow. `folder_id` is Ottla's own field. Unless it is nil, it
    /// names the topic's folder in the bucket.
    struct TopicRecord "0" flexible "0+" {
        name: text, "0+";
        topic_id: uuid, "0+";
        folder_id: uuid, "0+", tag 20000;
    }

    /// A partition was created, or is restated. The fields from `mirror` on are Ottla's own. That
    /// and `restore_point` have one entry at most. Formats 14 to 16 have another field with tag 20002.
    struct PartitionRecord "0-2" flexible "0+" {
        partition_id: int32, "0+" = -1;
        topic_id: uuid, "0+";
        replicas: [int32], "0+";
        isr: [int32], "0+";
        removing_replicas: [int32], "0+";
        adding_replicas: [int32], "0+";
        leader: int32, "0+" = -1;
        leader_recovery_state: int8, "0+", tag 0;
        leader_epoch: int32, "0+" = -1;
        partition_epoch: int32, "0+" = -1;
        directories: [uuid], "1+";
        eligible_leader_replicas: [int32], "2+", null "2+", tag 1 = None;
        last_known_elr: [int32], "2+", null "2+", tag 2 = None;
        mirror: [PartitionMirror], "0+", tag 20000;
        restore_point: [RestorePoint], "0+", tag 20001;
        wanted_replicas: int16, "0+", tag 20003;
        awaits_second_replica: bool, "0+", tag 20004;
        successors: [int32], "0+", tag 20005;
        first_epoch: int32, "0+", tag 20006;
    }

    /// What the bucket had of a partition when this cluster was restored from it. No replica leads
    /// without those records.
    /// - `last_epoch` is the leader epoch of the last one, or -1.
    /// - `next_epoch` is the first leader epoch after the restore.
    #[derive(Eq, Copy)]
    struct RestorePoint {
        end_offset: int64, "0+";
        last_epoch: int32, "0+";
        next_epoch: int32, "0+";
    }

    /// What a partition is, or was, a copy of (D47).
    ///
    /// - `creation_offset` tells a copy from a deleted one with the same topic id. It is 0 if the
    ///   topic was not created as a copy.
    /// - A sample may lack older records.
    /// - At `synced_ms`, the source had no record that the copy now lacks.
    /// - The records from `opening_epoch` on are this cluster's own. It is -1 while the copy is closed.
    /// - The copied records say nothing about the present producers with the `forgotten_ids`.
    /// - The `cuts` ascend in both their epochs and their offsets.
    #[derive(Eq)]
    struct PartitionMirror {
        source_cluster_id: text, "0+";
        creation_offset: int64, "0+";
        is_sample: bool, "0+";
        synced_ms: int64, "0+";
        opening_epoch: int32, "0+" = -1;
        forgotten_ids: [ProducerIdRange], "0+";
        cuts: [MirrorCut], "0+", tag 0;
    }

    /// The source lacks the records from `offset` on that were copied before `leader_epoch`.
    #[derive(Eq, Copy)]
    struct MirrorCut {
        leader_epoch: int32, "0+";
        offset: int64, "0+";
    }

    #[derive(Eq, Copy)]
    struct ProducerIdRange {
        start: int64, "0+";
        end: int64, "0+";
    }

    /// One key of one resource was set; a null value removes it. `origin` is Ottla's own field, and
    /// tells where the cluster's `min.insync.replicas` comes from.
    struct ConfigRecord "0" flexible "0+" {
        resource_type: int8, "0+";
        resource_name: text, "0+";
        name: text, "0+";
        value: text, "0+", null "0+";
        origin: int8, "0+", tag 20000;
    }

    /// The changed fields of a partition. Each record increments the partition epoch. The last two
    /// fields are Ottla's own, and a record without `successors` ends a handover.
    struct PartitionChangeRecord "0-2" flexible "0+" {
        partition_id: int32, "0+" = -1;
        topic_id: uuid, "0+";
        isr: [int32], "0+", null "0+", tag 0 = None;
        leader: int32, "0+", tag 1 = -2;
        replicas: [int32], "0+", null "0+", tag 2 = None;
        removing_replicas: [int32], "0+", null "0+", tag 3 = None;
        adding_replicas: [int32], "0+", null "0+", tag 4 = None;
        leader_recovery_state: int8, "0+", tag 5 = -1;
        directories: [uuid], "1+", null "1+", tag 8 = None;
        eligible_leader_replicas: [int32], "2+", null "2+", tag 6 = None;
        last_known_elr: [int32], "2+", null "2+", tag 7 = None;
        wanted_replicas: int16, "0+", tag 20000 = -1;
        successors: [int32], "0+", tag 20001;
    }

    /// A broker was fenced (old form of BrokerRegistrationChange).
    struct FenceBrokerRecord "0" flexible "0+" {
        id: int32, "0+";
        epoch: int64, "0+";
    }

    /// A broker was unfenced (old form of BrokerRegistrationChange).
    struct UnfenceBrokerRecord "0" flexible "0+" {
        id: int32, "0+";
        epoch: int64, "0+";
    }

    /// A topic was deleted with all its partitions.
    struct RemoveTopicRecord "0" flexible "0+" {
        topic_id: uuid, "0+";
    }

    /// A feature was finalized at a level; 0 removes it.
    struct FeatureLevelRecord "0" flexible "0+" {
        name: text, "0+";
        feature_level: int16, "0+";
    }

    /// A block of producer ids was allocated. `next_producer_id` is the first unallocated id.
    /// `skipped` is Ottla's own field, with the ids that the first mirror has left to its source.
    #[derive(Eq)]
    struct ProducerIdsRecord "0" flexible "0+" {
        broker_id: int32, "0+";
        broker_epoch: int64, "0+" = -1;
        next_producer_id: int64, "0+";
        skipped: ProducerIdRange, "0+", tag 20000;
    }

    /// The changed fields of a registration. `fenced` is 1 to fence, -1 to unfence, 0 if unchanged.
    struct BrokerRegistrationChangeRecord "0-3" flexible "0+" {
        broker_id: int32, "0+";
        broker_epoch: int64, "0+";
        fenced: int8, "0+", tag 0;
        in_controlled_shutdown: int8, "1+", tag 1;
        log_dirs: [uuid], "2+", tag 2;
        cordoned_log_dirs: [uuid], "3+", null "3+", tag 3 = None;
    }

    /// Written by Kafka's idle controller to advance the offset. Ottla's snapshots list the deleted
    /// topics in it, where other readers skip them.
    struct NoOpRecord "0" flexible "0+" {
        deleted_topic_ids: [uuid], "0+", tag 20000;
    }

    /// Clears the eligible leader replicas of a topic, or of all topics if the name is empty.
    struct ClearElrRecord "0" flexible "0+" {
        topic_name: text, "0+";
    }

    /// A token that clients may log in with (KIP-48).
    struct DelegationTokenRecord "0" flexible "0+" {
        owner: text, "0+";
        requester: text, "0+";
        renewers: [text], "0+";
        issue_timestamp: int64, "0+";
        max_timestamp: int64, "0+";
        expiration_timestamp: int64, "0+";
        token_id: text, "0+";
    }

    struct RemoveDelegationTokenRecord "0" flexible "0+" {
        token_id: text, "0+";
    }

    /// A user's SCRAM credential was set.
    struct UserScramCredentialRecord "0" flexible "0+" {
        name: text, "0+";
        mechanism: int8, "0+";
        salt: secret, "0+";
        stored_key: secret, "0+";
        server_key: secret, "0+";
        iterations: int32, "0+";
    }

    struct RemoveUserScramCredentialRecord "0" flexible "0+" {
        name: text, "0+";
        mechanism: int8, "0+";
    }

    /// A quota was set for users, clients or addresses, or removed.
    struct ClientQuotaRecord "0" flexible "0+" {
        entity: [EntityData], "0+";
        key: text, "0+";
        value: float64, "0+";
        remove: bool, "0+";
    }

    /// The entity that a quota applies to. A null name means the default for the entity type.
    struct EntityData {
        entity_type: text, "0+";
        entity_name: text, "0+", null "0+";
    }

    /// An ACL.
    struct AccessControlEntryRecord "0" flexible "0+" {
        id: uuid, "0+";
        resource_type: int8, "0+";
        resource_name: text, "0+";
        pattern_type: int8, "0+";
        principal: text, "0+";
        host: text, "0+";
        operation: int8, "0+";
        permission_type: int8, "0+";
    }

    struct RemoveAccessControlEntryRecord "0" flexible "0+" {
        id: uuid, "0+";
    }

    /// The progress of the cluster's migration from ZooKeeper.
    struct ZkMigrationStateRecord "0" flexible "0+" {
        zk_migration_state: int8, "0+";
    }

    /// The following records take effect only when the transaction ends (KIP-868).
    struct BeginTransactionRecord "0" flexible "0+" {
        name: text, "0+", null "0+", tag 0 = None;
    }

    struct EndTransactionRecord "0" flexible "0+" {
    }

    struct AbortTransactionRecord "0" flexible "0+" {
        reason: text, "0+", null "0+", tag 0 = None;
    }

    /// A controller registered its endpoints and features.
    struct RegisterControllerRecord "0" flexible "0+" {
        controller_id: int32, "0+";
        incarnation_id: uuid, "0+";
        zk_migration_ready: bool, "0+";
        end_points: [NodeEndpoint], "0+";
        features: [NodeFeature], "0+";
    }

    /// A controller was permanently removed from the cluster.
    struct UnregisterControllerRecord "0" flexible "0+" {
        controller_id: int32, "0+";
    }

    /// Ottla's own: the cluster's claim to its remote store, which replaces the previous one, and
    /// changes to the set of deleted topics that may still have objects there.
    struct RemoteStateRecord "0" flexible "0+" {
        generation: int64, "0+";
        confirmed_token: uuid, "0+";
        pending_token: uuid, "0+";
        pending_offset: int64, "0+";
        deleted_topics: [uuid], "0+";
        purged_topics: [uuid], "0+";
        pending_ms: int64, "0+", tag 0;
    }
}

impl RestorePoint {
    /// What is left of the point after a mirror's cut at `offset`.
    #[must_use]
    pub fn cut_at(self, offset: i64) -> Self {
        if offset < self.end_offset {
            Self { end_offset: offset, last_epoch: -1, ..self }
        } else {
            self
        }
    }
}

impl PartitionMirror {
    pub fn is_closed(&self) -> bool {
        self.opening_epoch < 0
    }
}

impl NodeEndpoint {
    /// The `host:port` to connect to.
    pub fn address(&self) -> String {
        ottla_base::common::format_address(&self.host, self.port)
    }
}

/// In the log a metadata record is a value without a key.
impl Record for MetadataRecord {
    fn encode(&self) -> JournalRecord {
        match MetadataRecord::encode(self) {
            Ok(value) => JournalRecord { key: None, value: Some(value) },
            Err(error) => ottla_base::common::broken_invariant(
                concat!(file!(), ":", line!()),
                "the controller limits the length of every string in a record",
                // The record itself may hold a password.
                &error.to_string(),
            ),
        }
    }

    /// An unknown type is an error: metadata that is not understood must not be served.
    fn decode(record: &JournalRecord) -> Result<Option<Self>, String> {
        let value = record.value.as_ref().map_or(&[] as &[u8], Bytes::as_ref);
        MetadataRecord::decode(value).map(Some).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn a_topic_record_has_kafkas_bytes() {
        let record = MetadataRecord::from(TopicRecord {
            name: "orders".into(),
            topic_id: Uuid::from_u128(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10),
            ..TopicRecord::default()
        });
        let mut expected = vec![1, 2, 0, 7];
        expected.extend_from_slice(b"orders");
        expected.extend(1..=16);
        expected.push(0);
        assert_eq!(record.encode().unwrap(), expected);
        assert_eq!(MetadataRecord::decode(&expected), Ok(record));
    }

    #[test]
    fn tagged_fields_are_written_in_tag_order_and_defaults_are_omitted() {
        let record = MetadataRecord::from(PartitionChangeRecord {
            partition_id: 3,
            leader: 5,
            directories: Some(vec![]),
            last_known_elr: Some(vec![7]),
            ..Default::default()
        });
        let mut expected = vec![1, 5, 2, 0, 0, 0, 3];
        expected.extend([0; 16]);
        expected.extend([3, 1, 4, 0, 0, 0, 5, 7, 5, 2, 0, 0, 0, 7, 8, 1, 1]);
        assert_eq!(record.encode().unwrap(), expected);
        assert_eq!(MetadataRecord::decode(&expected), Ok(record));
    }

    #[test]
    fn an_unknown_record_type_is_named_in_the_error() {
        let error = DecodeError::UnknownKind { kind: "metadata record type", id: 99 };
        assert_eq!(MetadataRecord::decode(&[1, 99, 0]), Err(error));
    }
}
