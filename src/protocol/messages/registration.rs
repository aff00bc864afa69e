//! The messages by which nodes join, stay in and leave the cluster: BrokerRegistration (key 62),
//! BrokerHeartbeat (63), UnregisterBroker (64), ControllerRegistration (70) and
//! UnregisterController (94). See KIP-631 and KIP-919.

use crate::dsl::messages;

messages! {
    /// `flushed_topics` is Ottla's own field: the topics of which the broker's previous process
    /// flushed every record before it acknowledged it.
    struct BrokerRegistrationRequest "0-4" flexible "0+" {
        broker_id: int32, "0+";
        cluster_id: string, "0+";
        incarnation_id: uuid, "0+";
        listeners: [Listener], "0+";
        features: [Feature], "0+";
        rack: string, "0+", null "0+";
        is_migrating_zk_broker: bool, "1+";
        log_dirs: [uuid], "2+";
        previous_broker_epoch: int64, "3+" = -1;
        flushed_topics: [uuid], "4+", tag 20000;
    }

    struct Listener {
        name: string, "0+";
        host: string, "0+";
        port: uint16, "0+";
        security_protocol: int16, "0+";
    }

    struct Feature {
        name: string, "0+";
        min_supported_version: int16, "0+";
        max_supported_version: int16, "0+";
    }

    struct BrokerRegistrationResponse "0-4" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        broker_epoch: int64, "0+" = -1;
    }

    /// `current_metadata_offset` is the offset of the last record that the broker has applied.
    /// `cordoned_log_dirs` is null until the broker knows its dynamic configuration.
    /// The fields from tag 20000 on are Ottla's own. `replica_logs` describes the broker's partitions
    /// without a leader. A controller of 0.5.0 waits for it only if `reports_logs` is set.
    struct BrokerHeartbeatRequest "0-2" flexible "0+" {
        broker_id: int32, "0+";
        broker_epoch: int64, "0+" = -1;
        current_metadata_offset: int64, "0+";
        want_fence: bool, "0+";
        want_shut_down: bool, "0+";
        offline_log_dirs: [uuid], "1+", tag 0;
        cordoned_log_dirs: [uuid], "2+", null "2+", tag 1 = None;
        reports_logs: bool, "2+", tag 20000;
        replica_logs: [ReplicaLog], "2+", tag 20001;
        health: [BrokerHealth], "2+", tag 20002;
        highest_schema_ids: [HighestSchemaId], "2+", tag 20003;
        is_draining: bool, "2+", tag 20004;
        mirror_cuts: [RequestedCut], "2+", tag 20005;
    }

    /// Ottla's own. The leader of a closed mirror in `leader_epoch` asks for a cut at `offset`.
    #[derive(Eq, Copy)]
    struct RequestedCut {
        topic_id: uuid, "2+";
        partition: int32, "2+";
        leader_epoch: int32, "2+";
        offset: int64, "2+";
    }

    /// Ottla's own. The highest id that a context of the schema registry has given out.
    struct HighestSchemaId {
        context: string, "2+";
        id: int32, "2+";
    }

    /// Ottla's own. A heartbeat with one of these is only a report, and renews no session.
    struct BrokerHealth {
        wall_ms: int64, "2+";
        committed_offset: int64, "2+";
        stalled_dirs: [uuid], "2+";
        unreadable_dirs: [uuid], "2+";
        proven_dirs: [uuid], "2+";
        unreachable_brokers: [int32], "2+";
        disks: [BrokerDisks], "2+", tag 0;
    }

    /// For the balancer. No log that is left out has more than `other_log_bytes`. `room_bytes` is what one
    /// replica may take, and the tagged fields are sums over the directories.
    struct BrokerDisks {
        room_bytes: int64, "2+";
        logs: [LogSize], "2+";
        other_log_bytes: int64, "2+";
        used_bytes: int64, "2+", tag 0;
        capacity_bytes: int64, "2+", tag 1;
        total_room_bytes: int64, "2+", tag 2;
        stray_bytes: int64, "2+", tag 3;
    }

    struct LogSize {
        topic_id: uuid, "2+";
        partition_index: int32, "2+";
        size_bytes: int64, "2+";
        evictable_bytes: int64, "2+", tag 0;
    }

    /// What a replica's log holds while its partition is in `leader_epoch`. `completeness` is 1 if it has
    /// all that it was compacted against, -1 if not, and 0 if it is empty.
    struct ReplicaLog {
        topic_id: uuid, "2+";
        partition_index: int32, "2+";
        leader_epoch: int32, "2+";
        highest_epoch: int32, "2+";
        high_watermark: int64, "2+";
        end_offset: int64, "2+";
        is_damaged: bool, "2+";
        last_epochs: [EpochEnd], "2+";
        completeness: int8, "2+", tag 0;
    }

    struct EpochEnd {
        epoch: int32, "2+";
        end_offset: int64, "2+";
    }

    /// The tagged fields are Ottla's own, and answer a `BrokerHealth`.
    struct BrokerHeartbeatResponse "0-2" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        is_caught_up: bool, "0+";
        is_fenced: bool, "0+" = true;
        should_shut_down: bool, "0+";
        is_handover_open: bool, "2+", tag 20000;
        unreachable_from: [int32], "2+", tag 20001;
        clocks: [BrokerClock], "2+", tag 20002;
    }

    struct BrokerClock {
        broker_id: int32, "2+";
        wall_ms: int64, "2+";
    }

    struct UnregisterBrokerRequest "0" flexible "0+" {
        broker_id: int32, "0+";
    }

    struct UnregisterBrokerResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
    }

    struct ControllerRegistrationRequest "0" flexible "0+" {
        controller_id: int32, "0+";
        incarnation_id: uuid, "0+";
        zk_migration_ready: bool, "0+";
        listeners: [Listener], "0+";
        features: [Feature], "0+";
    }

    struct ControllerRegistrationResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
    }

    struct UnregisterControllerRequest "0" flexible "0+" {
        controller_id: int32, "0+";
    }

    struct UnregisterControllerResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
    }
}
