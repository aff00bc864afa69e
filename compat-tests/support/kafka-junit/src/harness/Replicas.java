package harness;

import static harness.Stubs.outOfReach;
import static harness.Stubs.stub;

import java.io.File;
import java.util.List;
import java.util.stream.Stream;

import kafka.cluster.Partition;
import kafka.log.LogManager;
import kafka.server.ReplicaManager;

import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.FetchRequestData;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsTopic;
import org.apache.kafka.common.message.ListOffsetsResponseData.ListOffsetsPartitionResponse;
import org.apache.kafka.common.requests.FetchRequest;
import org.apache.kafka.common.requests.FetchResponse;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.common.requests.ListOffsetsResponse;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.MetadataCache;
import org.apache.kafka.storage.internals.log.UnifiedLog;

import scala.Option;
import scala.jdk.javaapi.CollectionConverters;

/**
 * Stand-ins for a broker's replicas, as far as the wire shows them: who leads, and the offsets of each log. Followers
 * answer too, because the requests carry the replica id of Kafka's debugging tools.
 */
record Replicas(Cluster.Node node, Asked asked, MetadataCache metadata) {
    private static final int ANY_REPLICA = ListOffsetsRequest.DEBUGGING_REPLICA_ID;
    private static final int ONLY_LEADER = ListOffsetsRequest.CONSUMER_REPLICA_ID;
    private static final long START = ListOffsetsRequest.EARLIEST_TIMESTAMP;
    private static final long END = ListOffsetsRequest.LATEST_TIMESTAMP;
    private static final short LIST_OFFSETS_VERSION = 7;
    private static final short FETCH_VERSION = 12;

    ReplicaManager replicaManager() {
        Mode.SEVERAL_NODES.require("the broker's process: BrokerServer.replicaManager");
        return stub(ReplicaManager.class, (method, arguments) -> switch (method) {
            case "metadataCache" -> metadata;
            case "localLog" -> log((TopicPartition) arguments[0], ANY_REPLICA);
            case "onlinePartition" -> partition((TopicPartition) arguments[0]);
            default -> throw outOfReach(ReplicaManager.class, method);
        });
    }

    LogManager logManager() {
        Mode.SEVERAL_NODES.require("the broker's process: BrokerServer.logManager");
        List<File> directories = Stream.of(node.settings.get("log.dirs").split(",")).map(File::new).toList();
        return stub(LogManager.class, "liveLogDirs", (method, arguments) -> CollectionConverters.asScala(directories));
    }

    private Option<Partition> partition(TopicPartition partition) {
        if (!serves(partition, ANY_REPLICA)) {
            return Option.empty();
        }
        return Option.apply(stub(Partition.class, (method, arguments) -> switch (method) {
            case "leaderLogIfLocal" -> log(partition, ONLY_LEADER);
            case "leaderReplicaIdOpt" -> Option.apply(state(partition).leader()).filter(id -> id >= 0);
            case "getLeaderEpoch" -> state(partition).leaderEpoch();
            default -> throw outOfReach(Partition.class, method);
        }));
    }

    private Option<UnifiedLog> log(TopicPartition partition, int replicaId) {
        if (!serves(partition, replicaId)) {
            return Option.empty();
        }
        return Option.apply(stub(UnifiedLog.class, (method, arguments) -> switch (method) {
            case "logStartOffset" -> listOffset(partition, ANY_REPLICA, START).offset();
            case "logEndOffset" -> listOffset(partition, ANY_REPLICA, END).offset();
            case "highWatermark" -> highWatermark(partition);
            default -> throw outOfReach(UnifiedLog.class, method);
        }));
    }

    private LeaderAndIsr state(TopicPartition partition) {
        return metadata.getLeaderAndIsr(partition.topic(), partition.partition()).orElseThrow();
    }

    private boolean serves(TopicPartition partition, int replicaId) {
        return node.isUp() && listOffset(partition, replicaId, START).errorCode() == 0;
    }

    private ListOffsetsPartitionResponse listOffset(TopicPartition partition, int replicaId, long timestamp) {
        var wanted = new ListOffsetsPartition().setPartitionIndex(partition.partition()).setTimestamp(timestamp);
        var topic = new ListOffsetsTopic().setName(partition.topic()).setPartitions(List.of(wanted));
        var request = ListOffsetsRequest.Builder.forReplica(LIST_OFFSETS_VERSION, replicaId).setTargetTimes(List.of(topic));
        return ((ListOffsetsResponse) asked.send(node, request.build())).topics().get(0).partitions().get(0);
    }

    private long highWatermark(TopicPartition partition) {
        var wanted = new FetchRequestData.FetchPartition().setPartition(partition.partition())
            .setFetchOffset(listOffset(partition, ANY_REPLICA, END).offset());
        var topic = new FetchRequestData.FetchTopic().setTopic(partition.topic()).setPartitions(List.of(wanted));
        var request = new FetchRequest(new FetchRequestData().setReplicaId(ANY_REPLICA).setTopics(List.of(topic)), FETCH_VERSION);
        return ((FetchResponse) asked.send(node, request)).data().responses().get(0).partitions().get(0).highWatermark();
    }
}
