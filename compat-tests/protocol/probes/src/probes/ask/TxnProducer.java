package probes.ask;

import org.apache.kafka.common.message.AddOffsetsToTxnRequestData;
import org.apache.kafka.common.message.AddOffsetsToTxnResponseData;
import org.apache.kafka.common.message.AddPartitionsToTxnRequestData;
import org.apache.kafka.common.message.AddPartitionsToTxnRequestData.AddPartitionsToTxnTopic;
import org.apache.kafka.common.message.AddPartitionsToTxnResponseData;
import org.apache.kafka.common.message.EndTxnRequestData;
import org.apache.kafka.common.message.EndTxnResponseData;
import org.apache.kafka.common.message.FindCoordinatorRequestData;
import org.apache.kafka.common.message.InitProducerIdRequestData;
import org.apache.kafka.common.message.InitProducerIdResponseData;
import org.apache.kafka.common.message.ProduceRequestData;
import org.apache.kafka.common.message.ProduceResponseData.PartitionProduceResponse;
import org.apache.kafka.common.message.TxnOffsetCommitRequestData;
import org.apache.kafka.common.message.TxnOffsetCommitRequestData.TxnOffsetCommitRequestPartition;
import org.apache.kafka.common.message.TxnOffsetCommitRequestData.TxnOffsetCommitRequestTopic;
import org.apache.kafka.common.protocol.Errors;
import probes.Check;
import probes.Waiting;
import probes.Wrong;
import probes.ask.Topics.Topic;
import probes.wire.Batch;
import probes.wire.Wire;

import java.io.IOException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;

/**
 * A transactional producer on a connection of its own, as clients were before KIP-890: it adds partitions itself and
 * keeps its epoch. Its methods ask again while the answer only means "not yet"; other refusals end the probe, but for
 * methods that return a code.
 */
public final class TxnProducer {
    private static final Set<Short> NOT_YET = Set.of(Errors.COORDINATOR_LOAD_IN_PROGRESS.code(),
        Errors.COORDINATOR_NOT_AVAILABLE.code(), Errors.NOT_COORDINATOR.code(), Errors.CONCURRENT_TRANSACTIONS.code());

    public final Wire wire;
    public final String id;
    public final long producerId;
    public final short epoch;
    private final Map<String, Integer> sequences = new HashMap<>();

    public TxnProducer(Check check, int timeoutMs) throws Exception {
        this(check, Waiting.fresh("x"), timeoutMs);
    }

    /** Takes the transactional id over from whoever has it. */
    public TxnProducer(Check check, String id, int timeoutMs) throws Exception {
        this.id = id;
        wire = check.another();
        var init = new InitProducerIdRequestData().setTransactionalId(id).setTransactionTimeoutMs(timeoutMs);
        InitProducerIdResponseData[] answer = new InitProducerIdResponseData[1];
        must("InitProducerId", () -> {
            wire.call(new FindCoordinatorRequestData().setKeyType((byte) 1).setCoordinatorKeys(List.of(id)), 4);
            answer[0] = wire.call(init, 4);
            return answer[0].errorCode();
        });
        producerId = answer[0].producerId();
        epoch = answer[0].producerEpoch();
    }

    private static void must(String what, Callable<Short> ask) throws Exception {
        short code = settled(ask);
        if (code != 0) {
            throw new Wrong(what + ": " + Errors.forCode(code));
        }
    }

    private static short settled(Callable<Short> ask) throws Exception {
        short[] code = new short[1];
        Waiting.until(15_000, () -> {
            code[0] = ask.call();
            return !NOT_YET.contains(code[0]);
        });
        return code[0];
    }

    public void add(Topic topic, int partition) throws Exception {
        must("AddPartitionsToTxn", () -> addCode(topic, partition));
    }

    public short addCode(Topic topic, int partition) throws IOException {
        var request = new AddPartitionsToTxnRequestData().setV3AndBelowTransactionalId(id)
            .setV3AndBelowProducerId(producerId).setV3AndBelowProducerEpoch(epoch);
        request.v3AndBelowTopics().mustAdd(new AddPartitionsToTxnTopic().setName(topic.name())
            .setPartitions(List.of(partition)));
        AddPartitionsToTxnResponseData answer = wire.call(request, 3);
        return answer.resultsByTopicV3AndBelow().iterator().next().resultsByPartition().iterator().next()
            .partitionErrorCode();
    }

    /** One batch, with the next sequence numbers of the partition. */
    public PartitionProduceResponse send(int version, Topic topic, int partition, String... values)
            throws IOException {
        int sequence = sequences.getOrDefault(topic.name() + partition, 0);
        Batch batch = Batch.of(values).producer(producerId, epoch, sequence).transactional();
        ProduceRequestData request = Produce.request(topic, Map.of(partition, batch.bytes())).setTransactionalId(id);
        PartitionProduceResponse answer = Produce.only(wire.call(request, version));
        if (answer.errorCode() == 0) {
            sequences.put(topic.name() + partition, sequence + values.length);
        }
        return answer;
    }

    /** Into a partition that was added. */
    public void put(Topic topic, int partition, String... values) throws Exception {
        must("Produce", () -> send(Produce.VERSION, topic, partition, values).errorCode());
    }

    public EndTxnRequestData endOf(boolean committed) {
        return new EndTxnRequestData().setTransactionalId(id).setProducerId(producerId).setProducerEpoch(epoch)
            .setCommitted(committed);
    }

    public void end(boolean committed) throws Exception {
        must("EndTxn", () -> end(wire, 3, endOf(committed)).errorCode());
    }

    /** On any connection, until the transaction before is over. */
    public static EndTxnResponseData end(Wire wire, int version, EndTxnRequestData request) throws Exception {
        EndTxnResponseData[] answer = new EndTxnResponseData[1];
        settled(() -> {
            answer[0] = wire.call(request, version);
            return answer[0].errorCode();
        });
        return answer[0];
    }

    /** A transaction of one batch in partition 0, from its begin until its marker is there. */
    public void run(Topic topic, boolean committed, String... values) throws Exception {
        add(topic, 0);
        put(topic, 0, values);
        end(committed);
        decided(wire, topic, 0);
    }

    /** Waits until no transaction is open in the partition. */
    public static void decided(Wire wire, Topic topic, int partition) throws Exception {
        boolean decided = Waiting.until(15_000, () -> {
            var found = Fetch.nothing().and(topic, partition, 0).atMost(1).one(wire);
            return found.lastStableOffset() == found.highWatermark();
        });
        if (!decided) {
            throw new Wrong("the last stable offset does not reach the high watermark");
        }
    }

    /** The group's offsets become part of the transaction. */
    public void addOffsets(String group) throws Exception {
        must("AddOffsetsToTxn", () -> {
            AddOffsetsToTxnResponseData answer = wire.call(new AddOffsetsToTxnRequestData().setTransactionalId(id)
                .setProducerId(producerId).setProducerEpoch(epoch).setGroupId(group), 3);
            return answer.errorCode();
        });
    }

    /** For partition 0, without a member. */
    public TxnOffsetCommitRequestData commitOf(String group, Topic topic, long offset) {
        var partition = new TxnOffsetCommitRequestPartition().setPartitionIndex(0).setCommittedOffset(offset);
        var request = new TxnOffsetCommitRequestData().setTransactionalId(id).setGroupId(group)
            .setProducerId(producerId).setProducerEpoch(epoch);
        request.topics().add(new TxnOffsetCommitRequestTopic().setName(topic.name()).setPartitions(List.of(partition)));
        return request;
    }
}
