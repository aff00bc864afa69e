package compat;

import static compat.Kit.*;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/** Transactions: what readers see of them, copies that are made once, producers that are fenced. */
final class Transactions {
    private static final int RECORDS = 100;

    private Transactions() { }

    static void checks() {
        check("transaction-commit-and-abort", Transactions::commitAndAbort);
        check("open-transaction-holds-readers-back", Transactions::lastStableOffset);
        check("copy-with-offsets-in-transactions", Transactions::copy);
        check("second-producer-fences-the-first", Transactions::fenced);
    }

    static Producer<String, String> transactional(String transactionalId) {
        Producer<String, String> producer = producer("transactional.id", transactionalId, "max.block.ms", 20_000);
        producer.initTransactions();
        return producer;
    }

    static List<String> committed(String topic) {
        return values(readAll(topic, "isolation.level", "read_committed"));
    }

    private static void commitAndAbort() throws Exception {
        String topic = topic(1);
        try (Producer<String, String> producer = transactional(fresh("txn"))) {
            for (int round = 0; round < 4; round++) {
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(topic, "" + round));
                producer.flush();
                if (round % 2 == 0) producer.commitTransaction();
                else producer.abortTransaction();
            }
        }
        equal(List.of("0", "2"), committed(topic));
        equal(4, readAll(topic).size());
    }

    private static void lastStableOffset() throws Exception {
        String topic = topic(1);
        send(topic, "before");
        try (Producer<String, String> producer = transactional(fresh("open"))) {
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(topic, "open")).get();
            send(topic, "behind");
            equal(1L, end(topic, "read_committed"));
            equal(3L, end(topic, "read_uncommitted"));
            equal(List.of("before"), committed(topic));
            producer.commitTransaction();
            // the marker is written after the coordinator has answered
            await("the end behind the marker", () -> end(topic, "read_committed") == 4);
        }
        equal(List.of("before", "open", "behind"), committed(topic));
    }

    private static long end(String topic, String isolation) {
        TopicPartition partition = new TopicPartition(topic, 0);
        try (Consumer<String, String> consumer = consumer("isolation.level", isolation)) {
            return consumer.endOffsets(List.of(partition)).get(partition);
        }
    }

    /** The second transaction is aborted: neither its records nor its offsets may be seen, and it is made again. */
    private static void copy() throws Exception {
        String in = topic(2), out = topic(2), group = fresh("copy");
        try (Producer<String, String> producer = producer()) {
            for (int i = 0; i < RECORDS; i++) producer.send(new ProducerRecord<>(in, i % 2, null, "" + i));
        }
        try (Consumer<String, String> consumer =
                 consumer("group.id", group, "max.poll.records", 20, "isolation.level", "read_committed");
             Producer<String, String> producer = transactional(group)) {
            consumer.subscribe(List.of(in));
            long deadline = System.currentTimeMillis() + PATIENCE_MS;
            int round = 0;
            for (long copied = 0; copied < RECORDS; equal(copied, rewind(consumer))) {
                isTrue(System.currentTimeMillis() < deadline, "only " + copied + " copies");
                ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(200));
                if (records.isEmpty()) continue;
                producer.beginTransaction();
                records.forEach(r -> producer.send(new ProducerRecord<>(out, r.partition(), null, r.value())));
                producer.sendOffsetsToTransaction(positions(consumer), consumer.groupMetadata());
                if (++round == 2) {
                    producer.flush(); // what is not sent yet would just be dropped
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                    copied += records.count();
                }
            }
        }
        List<Integer> copies = committed(out).stream().map(Integer::valueOf).collect(Collectors.toCollection(ArrayList::new));
        Collections.sort(copies);
        equal(IntStream.range(0, RECORDS).boxed().collect(Collectors.toList()), copies);
        isTrue(readAll(out).size() > RECORDS, "nothing was aborted");
    }

    private static Map<TopicPartition, OffsetAndMetadata> positions(Consumer<String, String> consumer) {
        return consumer.assignment().stream()
            .collect(Collectors.toMap(p -> p, p -> new OffsetAndMetadata(consumer.position(p))));
    }

    /** Goes back to what the group has committed; returns the sum of it. */
    private static long rewind(Consumer<String, String> consumer) {
        Map<TopicPartition, OffsetAndMetadata> committed = new HashMap<>(consumer.committed(consumer.assignment()));
        committed.replaceAll((partition, offset) -> offset == null ? new OffsetAndMetadata(0) : offset);
        committed.forEach(consumer::seek);
        return committed.values().stream().mapToLong(OffsetAndMetadata::offset).sum();
    }

    private static void fenced() throws Exception {
        String topic = topic(1), transactionalId = fresh("fenced");
        try (Producer<String, String> first = transactional(transactionalId)) {
            first.beginTransaction();
            first.send(new ProducerRecord<>(topic, "first")).get();
            try (Producer<String, String> second = transactional(transactionalId)) {
                fails("ProducerFencedException", () -> {
                    first.commitTransaction();
                    return null;
                });
                second.beginTransaction();
                second.send(new ProducerRecord<>(topic, "second"));
                second.commitTransaction();
            }
        }
        equal(List.of("second"), committed(topic));
    }
}
