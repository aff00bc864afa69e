package compat;

import static compat.Kit.await;
import static compat.Kit.check;
import static compat.Kit.equal;
import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RENEW;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A work queue. Each check has a topic and a share group of the same name. */
public final class Share {
    private Share() { }

    public static void main(String[] arguments) {
        Kit.bootstrap = arguments[0];
        check("consumers share the records of two partitions, each once", Share::sharing);
        check("a released record returns, and a rejected one does not", Share::releasing);
        check("a lock expires unless it is renewed", Share::locks);
        check("read_committed skips an aborted transaction", Share::transactions);
        check("rejected and exhausted records become dead letters", Share::deadLetters);
        check("after kill -9 only unfinished records return", Share::crash);
        System.exit(Kit.failed == 0 ? 0 : 1);
    }

    private static String queue(int partitions, String... settings) throws Exception {
        String name = Kit.topic(partitions);
        List<AlterConfigOp> changes = new ArrayList<>();
        changes.add(new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET));
        for (int at = 0; at < settings.length; at += 2) {
            changes.add(new AlterConfigOp(new ConfigEntry(settings[at], settings[at + 1]), AlterConfigOp.OpType.SET));
        }
        try (Admin admin = Kit.admin()) {
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, name), changes)).all().get();
        }
        return name;
    }

    private static KafkaShareConsumer<String, String> consumer(String queue, Object... pairs) {
        Map<String, Object> config = Kit.config("group.id", queue, "share.acknowledgement.mode", "explicit", "fetch.max.wait.ms", 100);
        config.putAll(Kit.config(pairs));
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(queue));
        return consumer;
    }

    /** The next records must be these values with these delivery counts. It acknowledges as many as there are types. */
    private static void expect(KafkaShareConsumer<String, String> consumer, String want, AcknowledgeType... types) throws Exception {
        List<ConsumerRecord<String, String>> records = new ArrayList<>();
        // A poll that begins just as records arrive leaves the consumer fetching in the background, where it takes others' records.
        // So the first poll is long enough, unless it has fetched only a transaction's marker.
        await(want, () -> {
            consumer.poll(Duration.ofMillis(Kit.PATIENCE_MS / 4)).forEach(records::add);
            return !records.isEmpty();
        });
        equal(want, String.join(" ", records.stream().map(it -> it.value() + it.deliveryCount().orElseThrow()).toList()));
        for (int at = 0; at < types.length; at++) {
            consumer.acknowledge(records.get(at), types[at]);
        }
        consumer.commitSync().values().forEach(error -> equal(Optional.empty(), error));
    }

    private static void sharing() throws Exception {
        String queue = queue(2);
        try (var producer = Kit.producer("compression.type", "lz4")) {
            for (int number = 0; number < 6000; number++) {
                producer.send(new ProducerRecord<>(queue, number % 2, null, "job " + number));
            }
        }
        List<String> jobs = new ArrayList<>();
        try (var whole = consumer(queue, "share.acknowledgement.mode", "implicit");
             var exact = consumer(queue, "share.acknowledgement.mode", "implicit", "share.acquire.mode", "record_limit",
                 "max.poll.records", 150)) {
            await("all jobs", () -> {
                whole.poll(Duration.ofMillis(20)).forEach(record -> jobs.add(record.value()));
                var records = exact.poll(Duration.ofMillis(20));
                Kit.isTrue(records.count() <= 150, "too many records");
                records.forEach(record -> jobs.add(record.value()));
                return jobs.size() >= 6000;
            });
        }
        equal(List.of(6000, 6000), List.of(jobs.size(), new HashSet<>(jobs).size()));
    }

    private static void releasing() throws Exception {
        String queue = queue(1);
        Kit.send(queue, "a", "b", "c");
        try (var consumer = consumer(queue)) {
            expect(consumer, "a1 b1 c1", ACCEPT, RELEASE, REJECT);
            expect(consumer, "b2");
        }
        try (var consumer = consumer(queue)) {
            expect(consumer, "b3", ACCEPT);
        }
    }

    private static void locks() throws Exception {
        String queue = queue(1, "share.record.lock.duration.ms", "3000");
        Kit.send(queue, "a");
        try (var slow = consumer(queue); var other = consumer(queue)) {
            for (int round = 0; round < 8; round++) {
                expect(slow, "a1", RENEW);
                equal(0, other.poll(Duration.ofMillis(500)).count());
            }
            expect(other, "a2", ACCEPT);
        }
    }

    private static void transactions() throws Exception {
        String queue = queue(1, "share.isolation.level", "read_committed");
        try (var producer = Kit.producer("transactional.id", queue); var consumer = consumer(queue)) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(queue, "aborted")).get();
            producer.abortTransaction();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(queue, "committed"));
            producer.commitTransaction();
            expect(consumer, "committed1", ACCEPT);
        }
    }

    private static void deadLetters() throws Exception {
        String letters = Kit.fresh("dlq.jobs");
        String queue = queue(1, "errors.deadletterqueue.topic.name", letters, "errors.deadletterqueue.copy.record.enable", "true",
            "share.delivery.count.limit", "2");
        Kit.send(queue, "a", "b");
        try (var consumer = consumer(queue); Admin admin = Kit.admin()) {
            expect(consumer, "a1 b1", REJECT, RELEASE);
            await("the first letter", () -> admin.listTopics().names().get().contains(letters) && Kit.readAll(letters).size() == 1);
            expect(consumer, "b2", RELEASE);
            await("the second letter", () -> Kit.readAll(letters).size() == 2);
        }
        List<String> got = new ArrayList<>();
        for (var letter : Kit.readAll(letters)) {
            got.add(letter.value());
            for (String name : List.of("topic", "partition", "offset", "group", "delivery.count", "message")) {
                got.add(new String(letter.headers().lastHeader("__dlq.errors." + name).value(), StandardCharsets.UTF_8));
            }
        }
        equal(List.of("a", queue, "0", "0", queue, "1", "Offset rejected by client.",
            "b", queue, "0", "1", queue, "2", "Offset delivery count exceeded the threshold."), got);
    }

    private static void crash() throws Exception {
        String queue = queue(1);
        Kit.send(queue, "a", "b", "c", "d", "e");
        try (var before = consumer(queue); var after = consumer(queue)) {
            expect(before, "a1 b1 c1 d1 e1", ACCEPT, RELEASE, ACCEPT, REJECT);
            Kit.broker("kill");
            expect(after, "b2 e1", ACCEPT, ACCEPT);
        }
    }
}
