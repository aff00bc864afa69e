package probes.cases;

import org.apache.kafka.common.message.FetchResponseData.AbortedTransaction;
import org.apache.kafka.common.message.FetchResponseData.PartitionData;
import org.apache.kafka.common.record.internal.ControlRecordType;
import org.apache.kafka.common.record.internal.RecordBatch;
import probes.Check;
import probes.Probe;
import probes.Spoil;
import probes.ask.Fetch;
import probes.ask.Offsets;
import probes.ask.Produce;
import probes.ask.Topics;
import probes.ask.Topics.Topic;
import probes.ask.TxnProducer;
import probes.wire.Batch;
import probes.wire.Wire;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.stream.Collectors;

import static org.apache.kafka.common.protocol.Errors.NONE;

/** What read_committed and read_uncommitted show of transactions. */
public final class IsolationProbes {
    private IsolationProbes() {
    }

    @Probe(value = "C055 read_uncommitted sees aborted records too and gets no list of what was aborted",
        seconds = 60, spoil = Spoil.PAYLOAD)
    static void levels(Check check) throws Exception {
        Wire wire = check.wire();
        Topic topic = Topics.create(wire, 1);
        TxnProducer producer = new TxnProducer(check, 60_000);
        producer.run(topic, false, "a1", "a2");
        producer.run(topic, true, "b1");
        check.equal("log end, with a marker each", 5, Offsets.end(wire, topic, 0));
        check.equal("read_uncommitted", List.of("a1", "a2", "b1"), Fetch.data(Fetch.from(topic, 0).one(wire)));
        check.equal("read_committed", List.of("b1"), Fetch.committed(wire, topic, 0));
        for (int version : new int[]{4, 12}) {
            PartitionData all = Fetch.from(topic, 0).version(version).one(wire);
            check.equal("v" + version + " read_uncommitted: aborted transactions", null, all.abortedTransactions());
            PartitionData committed = Fetch.from(topic, 0).version(version).committed().one(wire);
            check.equal("v" + version + " read_committed: aborted transactions",
                Set.of(producer.producerId + " from 0"), aborted(committed));
            PartitionData later = Fetch.from(topic, 3).version(version).committed().one(wire);
            check.equal("v" + version + " read_committed, after the abort", List.of(), later.abortedTransactions());
        }
        List<String> markers = new ArrayList<>();
        for (RecordBatch batch : Fetch.batches(Fetch.from(topic, 0).one(wire))) {
            if (batch.isControlBatch()) {
                batch.forEach(record -> markers.add(record.offset() + " " + ControlRecordType.parse(record.key())));
            }
        }
        check.equal("markers", List.of("2 ABORT", "4 COMMIT"), markers);
    }

    private static Set<String> aborted(PartitionData partition) {
        List<AbortedTransaction> listed = partition.abortedTransactions();
        return listed == null ? null : listed.stream().map(one -> one.producerId() + " from " + one.firstOffset())
            .collect(Collectors.toSet());
    }

    @Probe(value = "C057 a Fetch that begins inside aborted transactions is told of each", seconds = 60,
        spoil = Spoil.ENTRIES)
    static void insideAborted(Check check) throws Exception {
        Wire wire = check.wire();
        Topic topic = Topics.create(wire, 1);
        List<TxnProducer> producers = List.of(new TxnProducer(check, 60_000), new TxnProducer(check, 60_000));
        for (TxnProducer producer : producers) {
            producer.add(topic, 0);
        }
        for (int i = 0; i < 10; i++) {
            producers.get(i % 2).put(topic, 0, "aborted " + i);
        }
        for (TxnProducer producer : producers) {
            producer.end(false);
        }
        TxnProducer.decided(wire, topic, 0);
        producers.get(0).run(topic, true, "good");
        Set<String> both = Set.of(producers.get(0).producerId + " from 0", producers.get(1).producerId + " from 1");
        for (int offset = 5; offset < 10; offset++) {
            PartitionData found = Fetch.from(topic, offset).atMost(1).committed().one(wire);
            check.equal("aborted transactions, from " + offset, both, aborted(found));
            check.equal("records from " + offset, List.of("good"), Fetch.committed(wire, topic, offset));
        }
        check.equal("aborted transactions, after the markers", Set.of(),
            aborted(Fetch.from(topic, 12).committed().one(wire)));
    }

    @Probe(value = "C058 read_committed ends before the first open transaction and wakes when it is decided",
        seconds = 60, spoil = Spoil.OFFSETS)
    static void lastStableOffset(Check check) throws Exception {
        Wire wire = check.wire();
        Topic topic = Topics.create(wire, 1);
        Produce.put(wire, topic, Batch.of("before"));
        TxnProducer producer = new TxnProducer(check, 60_000);
        producer.add(topic, 0);
        producer.put(topic, 0, "open");
        Produce.put(wire, topic, Batch.of("after"));
        PartitionData committed = Fetch.from(topic, 0).committed().one(wire);
        PartitionData all = Fetch.from(topic, 0).one(wire);
        check.equal("read_committed", List.of("before"), Fetch.data(committed));
        check.equal("read_uncommitted", List.of("before", "open", "after"), Fetch.data(all));
        for (PartitionData found : List.of(committed, all)) {
            check.equal("last stable offset", 1, found.lastStableOffset());
            check.equal("high watermark", 3, found.highWatermark());
        }
        check.code("read_committed, above the last stable offset",
            Fetch.from(topic, 2).committed().one(wire).errorCode(), NONE);
        Fetch.from(topic, 1).committed().patient(15_000).send(wire);
        check.equal("read_committed, waiting", Wire.End.OPEN, wire.end(300));
        producer.end(true);
        check.equal("read_committed, once it is decided", List.of("open", "after"),
            Fetch.data(Fetch.first(wire.receive())));
    }
}
