import java.io.IOException;
import java.util.List;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData.Subtopology;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData.TopicInfo;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData.Topology;
import org.apache.kafka.common.message.StreamsGroupTopologyDescriptionUpdateRequestData;
import org.apache.kafka.common.message.StreamsGroupTopologyDescriptionUpdateRequestData.TopologyDescriptionGlobalStore;
import org.apache.kafka.common.message.StreamsGroupTopologyDescriptionUpdateRequestData.TopologyDescriptionNode;
import org.apache.kafka.common.message.StreamsGroupTopologyDescriptionUpdateRequestData.TopologyDescriptionSubtopology;
import org.apache.kafka.common.requests.StreamsGroupHeartbeatRequest;
import org.apache.kafka.common.requests.StreamsGroupTopologyDescriptionUpdateRequest;

/**
 * Sends one request as the member of a streams group, and prints the response: {@code StreamsMember HOST:PORT NAME join|describe|leave}.
 * NAME is the group and its input topic.
 */
public final class StreamsMember {
    private static final String MEMBER = "member";

    public static void main(String[] arguments) throws IOException {
        String broker = arguments[0], name = arguments[1], action = arguments[2];
        System.out.println(Records.call(broker, action.equals("describe") ? description(name) : heartbeat(name, action.equals("join"))));
    }

    private static StreamsGroupHeartbeatRequest heartbeat(String name, boolean joins) {
        var data = new StreamsGroupHeartbeatRequestData().setGroupId(name).setMemberId(MEMBER).setMemberEpoch(joins ? 0 : -1);
        if (joins) {
            var stores = List.of(new TopicInfo().setName(name + "-counts-changelog"), new TopicInfo().setName(name + "-precious"));
            var part = new Subtopology().setSubtopologyId("0").setSourceTopics(List.of(name)).setStateChangelogTopics(stores);
            data.setTopology(new Topology().setSubtopologies(List.of(part))).setProcessId("process").setRebalanceTimeoutMs(60_000);
            data.setActiveTasks(List.of()).setStandbyTasks(List.of()).setWarmupTasks(List.of());
        }
        return new StreamsGroupHeartbeatRequest(data, (short) 1);
    }

    private static StreamsGroupTopologyDescriptionUpdateRequest description(String name) {
        var source = node("in", 1, "out", "count").setSourceTopics(List.of(name));
        var nodes = List.of(source, node("count", 2, "out").setStores(List.of("counts")), node("out", 3).setSinkTopic("sums"));
        var global = new TopologyDescriptionGlobalStore().setSource(node("rates", 1, "keep")).setProcessor(node("keep", 2));
        var data = new StreamsGroupTopologyDescriptionUpdateRequestData().setGroupId(name).setMemberId(MEMBER);
        data.topologyDescription().setGlobalStores(List.of(global))
            .setSubtopologies(List.of(new TopologyDescriptionSubtopology().setSubtopologyId("0").setNodes(nodes)));
        return new StreamsGroupTopologyDescriptionUpdateRequest(data, (short) 0);
    }

    private static TopologyDescriptionNode node(String name, int type, String... successors) {
        return new TopologyDescriptionNode().setName(name).setNodeType((byte) type).setSuccessors(List.of(successors));
    }
}
