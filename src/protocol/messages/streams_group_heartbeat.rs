//! StreamsGroupHeartbeat (key 88).

use crate::dsl::messages;

messages! {
    struct StreamsGroupHeartbeatRequest "0-1" flexible "0+" {
        group_id: text, "0+";
        member_id: text, "0+";
        member_epoch: int32, "0+";
        endpoint_information_epoch: int32, "0+";
        instance_id: text, "0+", null "0+" = None;
        rack_id: text, "0+", null "0+" = None;
        rebalance_timeout_ms: int32, "0+" = -1;
        topology: Topology, "0+", null "0+" = None;
        active_tasks: [TaskIds], "0+", null "0+" = None;
        standby_tasks: [TaskIds], "0+", null "0+" = None;
        warmup_tasks: [TaskIds], "0+", null "0+" = None;
        process_id: text, "0+", null "0+" = None;
        user_endpoint: Endpoint, "0+", null "0+" = None;
        client_tags: [KeyValue], "0+", null "0+" = None;
        task_offsets: [TaskOffset], "0+", null "0+" = None;
        task_end_offsets: [TaskOffset], "0+", null "0+" = None;
        shutdown_application: bool, "0+";
    }

    struct Topology {
        epoch: int32, "0+";
        subtopologies: [Subtopology], "0+";
    }

    struct Subtopology {
        subtopology_id: text, "0+";
        source_topics: [text], "0+";
        source_topic_regex: [text], "0+";
        state_changelog_topics: [TopicInfo], "0+";
        repartition_sink_topics: [text], "0+";
        repartition_source_topics: [TopicInfo], "0+";
        copartition_groups: [CopartitionGroup], "0+";
    }

    struct TopicInfo {
        name: text, "0+";
        partitions: int32, "0+";
        replication_factor: int16, "0+";
        topic_configs: [KeyValue], "0+";
    }

    struct KeyValue {
        key: text, "0+";
        value: text, "0+";
    }

    struct CopartitionGroup {
        source_topics: [int16], "0+";
        source_topic_regex: [int16], "0+";
        repartition_source_topics: [int16], "0+";
    }

    struct TaskIds {
        subtopology_id: text, "0+";
        partitions: [int32], "0+";
    }

    struct Endpoint {
        host: text, "0+";
        port: uint16, "0+";
    }

    struct TaskOffset {
        subtopology_id: text, "0+";
        partition: int32, "0+";
        offset: int64, "0+";
    }

    struct StreamsGroupHeartbeatResponse "0-1" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
        member_id: text, "0+";
        member_epoch: int32, "0+";
        heartbeat_interval_ms: int32, "0+";
        acceptable_recovery_lag_legacy: int32, "0";
        task_offset_interval_ms: int32, "0+";
        acceptable_recovery_lag: int64, "1+" = -1;
        status: [Status], "0+", null "0+";
        active_tasks: [TaskIds], "0+", null "0+" = None;
        standby_tasks: [TaskIds], "0+", null "0+" = None;
        warmup_tasks: [TaskIds], "0+", null "0+" = None;
        topology_description_required: bool, "1+";
        endpoint_information_epoch: int32, "0+";
        partitions_by_user_endpoint: [EndpointToPartitions], "0+", null "0+" = None;
    }

    struct Status {
        status_code: int8, "0+";
        status_detail: text, "0+";
    }

    struct EndpointToPartitions {
        user_endpoint: Endpoint, "0+";
        active_partitions: [TopicPartition], "0+";
        standby_partitions: [TopicPartition], "0+";
    }

    struct TopicPartition {
        topic: text, "0+";
        partitions: [int32], "0+";
    }
}
