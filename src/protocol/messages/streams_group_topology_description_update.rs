//! StreamsGroupTopologyDescriptionUpdate (key 93).

use crate::dsl::messages;

messages! {
    struct StreamsGroupTopologyDescriptionUpdateRequest "0" flexible "0+" {
        group_id: text, "0+";
        member_id: text, "0+";
        topology_epoch: int32, "0+";
        topology_description: TopologyDescription, "0+";
    }

    struct TopologyDescription {
        subtopologies: [TopologyDescriptionSubtopology], "0+";
        global_stores: [TopologyDescriptionGlobalStore], "0+";
    }

    struct TopologyDescriptionSubtopology {
        subtopology_id: text, "0+";
        nodes: [TopologyDescriptionNode], "0+";
    }

    struct TopologyDescriptionNode {
        name: text, "0+";
        node_type: int8, "0+";
        source_topics: [text], "0+";
        sink_topic: text, "0+", null "0+" = None;
        stores: [text], "0+";
        successors: [text], "0+";
    }

    struct TopologyDescriptionGlobalStore {
        source: TopologyDescriptionNode, "0+";
        processor: TopologyDescriptionNode, "0+";
    }

    struct StreamsGroupTopologyDescriptionUpdateResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: text, "0+", null "0+" = None;
    }
}
