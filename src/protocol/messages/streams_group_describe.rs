//! StreamsGroupDescribe (key 89).

pub use super::streams_group_heartbeat::{Endpoint, KeyValue, TaskIds, TaskOffset, TopicInfo};
use crate::dsl::messages;

messages! {
    struct StreamsGroupDescribeRequest "0-1" flexible "0+" {
        group_ids: [text], "0+";
        include_authorized_operations: bool, "0+";
        include_topology_description: bool, "1+";
    }

    struct StreamsGroupDescribeResponse "0-1" flexible "0+" {
        throttle_time_ms: int32, "0+";
        groups: [DescribedGroup], "0+";
    }

    struct DescribedGroup {
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
        group_id: text, "0+";
        group_state: text, "0+";
        group_epoch: int32, "0+";
        assignment_epoch: int32, "0+";
        topology: Topology, "0+", null "0+" = None;
        members: [Member], "0+";
        authorized_operations: int32, "0+" = -2147483648;
        topology_description: TopologyDescription, "1+", null "1+" = None;
        topology_description_status: int8, "1+";
        assignor_name: text, "1+", null "1+" = None;
    }

    struct Topology {
        epoch: int32, "0+";
        subtopologies: [Subtopology], "0+", null "0+" = None;
    }

    struct Subtopology {
        subtopology_id: text, "0+";
        source_topics: [text], "0+";
        repartition_sink_topics: [text], "0+";
        state_changelog_topics: [TopicInfo], "0+";
        repartition_source_topics: [TopicInfo], "0+";
    }

    struct Member {
        member_id: text, "0+";
        member_epoch: int32, "0+";
        instance_id: text, "0+", null "0+" = None;
        rack_id: text, "0+", null "0+" = None;
        client_id: text, "0+";
        client_host: text, "0+";
        topology_epoch: int32, "0+";
        process_id: text, "0+";
        user_endpoint: Endpoint, "0+", null "0+" = None;
        client_tags: [KeyValue], "0+";
        task_offsets: [TaskOffset], "0+";
        task_end_offsets: [TaskOffset], "0+";
        assignment: Assignment, "0+";
        target_assignment: Assignment, "0+";
        is_classic: bool, "0+";
    }

    struct Assignment {
        active_tasks: [TaskIds], "0+";
        standby_tasks: [TaskIds], "0+";
        warmup_tasks: [TaskIds], "0+";
    }

    struct TopologyDescription {
        subtopologies: [TopologyDescriptionSubtopology], "1+";
        global_stores: [TopologyDescriptionGlobalStore], "1+";
    }

    struct TopologyDescriptionSubtopology {
        subtopology_id: text, "1+";
        nodes: [TopologyDescriptionNode], "1+";
    }

    struct TopologyDescriptionNode {
        name: text, "1+";
        node_type: int8, "1+";
        source_topics: [text], "1+";
        sink_topic: text, "1+", null "1+" = None;
        stores: [text], "1+";
        successors: [text], "1+";
    }

    struct TopologyDescriptionGlobalStore {
        source: TopologyDescriptionNode, "1+";
        processor: TopologyDescriptionNode, "1+";
    }
}
