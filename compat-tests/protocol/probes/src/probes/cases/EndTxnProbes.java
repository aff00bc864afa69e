package probes.cases;

import org.apache.kafka.common.message.EndTxnRequestData;
import org.apache.kafka.common.message.EndTxnResponseData;
import org.apache.kafka.common.message.InitProducerIdRequestData;
import org.apache.kafka.common.message.InitProducerIdResponseData;
import org.apache.kafka.common.message.ListTransactionsRequestData;
import org.apache.kafka.common.message.ListTransactionsResponseData;
import org.apache.kafka.common.protocol.Errors;
import probes.Check;
import probes.Probe;
import probes.Waiting;
import probes.ask.Fetch;
import probes.ask.Produce;
import probes.ask.Topics;
import probes.ask.Topics.Topic;
import probes.ask.TxnProducer;
import probes.wire.Batch;
import probes.wire.Wire;

import java.util.List;

import static org.apache.kafka.common.protocol.Errors.INVALID_PRODUCER_EPOCH;
import static org.apache.kafka.common.protocol.Errors.INVALID_PRODUCER_ID_MAPPING;
import static org.apache.kafka.common.protocol.Errors.INVALID_TXN_STATE;
import static org.apache.kafka.common.protocol.Errors.NONE;
import static org.apache.kafka.common.protocol.Errors.PRODUCER_FENCED;

/** How transactions end: by their producer, asked once or twice, by its successor, by time. */
public final class EndTxnProbes {
    private EndTxnProbes() {
    }

    @Probe(value = "C059 EndTxn may be repeated, with the same outcome only", seconds = 60)
    static void repeated(Check check) throws Exception {
        Topic topic = Topics.create(check.wire(), 1);
        for (int version : new int[]{1, 3, 4}) {
            for (boolean committed : new boolean[]{true, false}) {
                endTwice(check, topic, version, committed);
            }
        }
        EndTxnRequestData empty = new TxnProducer(check, 60_000).endOf(true);
        check.code("v5, nothing to commit", code(check, 5, empty), INVALID_TXN_STATE);
        check.code("v5, nothing to abort", code(check, 5, empty.setCommitted(false)), NONE);
        newEpochEach(check, topic);
    }

    private static void endTwice(Check check, Topic topic, int version, boolean committed) throws Exception {
        String what = "v" + version + (committed ? " commit" : " abort");
        TxnProducer producer = new TxnProducer(check, 60_000);
        EndTxnRequestData end = producer.endOf(committed);
        check.code(what + " of nothing", code(check, version, end), INVALID_TXN_STATE);
        producer.add(topic, 0);
        producer.put(topic, 0, what);
        check.code(what, code(check, version, end), NONE);
        check.code(what + " again, on another connection", code(check, version, end), NONE);
        check.code(what + ", then the opposite", code(check, version, producer.endOf(!committed)), INVALID_TXN_STATE);
        check.code(what + " of another producer id",
            code(check, version, producer.endOf(committed).setProducerId(producer.producerId + 1_000_000)),
            INVALID_PRODUCER_ID_MAPPING);
        new TxnProducer(check, producer.id, 60_000);
        check.code(what + " after another took the id over", code(check, version, end), fenced(version));
    }

    /** On a connection of its own, as a client that lost the first. */
    private static short code(Check check, int version, EndTxnRequestData request) throws Exception {
        return TxnProducer.end(check.another(), version, request).errorCode();
    }

    private static Errors fenced(int version) {
        return version < 2 ? INVALID_PRODUCER_EPOCH : PRODUCER_FENCED;
    }

    /** KIP-890: Produce adds the partition, EndTxn answers with the next epoch, and again when asked again. */
    private static void newEpochEach(Check check, Topic topic) throws Exception {
        TxnProducer producer = new TxnProducer(check, 60_000);
        check.code("Produce v12 into a partition that nobody added",
            producer.send(12, topic, 0, "v").errorCode(), NONE);
        for (String what : List.of("v5", "v5 again")) {
            EndTxnResponseData answer = TxnProducer.end(check.another(), 5, producer.endOf(true));
            check.code(what, answer.errorCode(), NONE);
            check.equal(what + ": producer id and epoch", producer.producerId + "/" + (producer.epoch + 1),
                answer.producerId() + "/" + answer.producerEpoch());
        }
        check.code("v5, then the opposite", code(check, 5, producer.endOf(false)), INVALID_TXN_STATE);
    }

    @Probe(value = "C061 a producer whose id was taken over is fenced everywhere, its transaction aborted",
        seconds = 60)
    static void takenOver(Check check) throws Exception {
        Wire wire = check.wire();
        Topic topic = Topics.create(wire, 2);
        TxnProducer old = new TxnProducer(check, 60_000);
        old.add(topic, 0);
        old.put(topic, 0, "lost", "lost too");
        TxnProducer successor = new TxnProducer(check, old.id, 60_000);
        check.equal("producer id", old.producerId, successor.producerId);
        check.that("want a higher epoch than " + old.epoch, successor.epoch > old.epoch, successor.epoch);
        TxnProducer.decided(wire, topic, 0);
        for (int version : new int[]{7, 9, 11}) {
            check.code("Produce v" + version, old.send(version, topic, 0, "late").errorCode(), INVALID_PRODUCER_EPOCH);
        }
        for (int version : new int[]{1, 3}) {
            check.code("EndTxn v" + version, code(check, version, old.endOf(true)), fenced(version));
        }
        check.code("AddPartitionsToTxn v3", old.addCode(topic, 1), PRODUCER_FENCED);
        InitProducerIdResponseData again = old.wire.call(new InitProducerIdRequestData().setTransactionalId(old.id)
            .setTransactionTimeoutMs(60_000).setProducerId(old.producerId).setProducerEpoch(old.epoch), 4);
        check.code("InitProducerId v4 with its epoch", again.errorCode(), PRODUCER_FENCED);
        successor.run(topic, true, "good");
        check.equal("read_committed", List.of("good"), Fetch.committed(wire, topic, 0));
    }

    @Probe(value = "C063 a transaction that nobody ends is aborted after its time, in partitions without records too",
        seconds = 60)
    static void timeout(Check check) throws Exception {
        Wire wire = check.wire();
        Topic topic = Topics.create(wire, 2);
        TxnProducer producer = new TxnProducer(check, 4_000);
        producer.add(topic, 0);
        producer.add(topic, 1);
        producer.put(topic, 0, "open");
        Produce.put(wire, topic, 1, Batch.of("plain"));
        producer.wire.close();
        for (int partition : new int[]{0, 1}) {
            boolean marked = Waiting.until(20_000, () -> {
                var found = Fetch.nothing().and(topic, partition, 0).one(wire);
                return found.lastStableOffset() == 2 && found.highWatermark() == 2;
            });
            check.that("want a marker in partition " + partition, marked, marked);
        }
        ListTransactionsResponseData ongoing = wire.call(new ListTransactionsRequestData()
            .setStateFilters(List.of("Ongoing")).setProducerIdFilters(List.of(producer.producerId)), 0);
        check.equal("ongoing transactions", 0, ongoing.transactionStates().size());
        check.code("EndTxn v3, late", code(check, 3, producer.endOf(true)), PRODUCER_FENCED);
        check.equal("read_committed", List.of(), Fetch.committed(wire, topic, 0));
    }
}
