// `WayBack write|check HOST:PORT`: Kafka's Java clients leave state on one broker, and find it on
// the broker that takes over its directory. A failed check ends with an exception.

import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

public class WayBack {
    static final TopicPartition LEDGER = new TopicPartition("ledger", 0);
    static final String GROUP = "auditors";
    static final Map<ConfigResource, ConfigEntry> SETTINGS = Map.of(
        new ConfigResource(ConfigResource.Type.TOPIC, LEDGER.topic()), new ConfigEntry("retention.ms", "123456789"),
        new ConfigResource(ConfigResource.Type.BROKER, "1"), new ConfigEntry("message.max.bytes", "2000000"),
        new ConfigResource(ConfigResource.Type.BROKER, ""), new ConfigEntry("log.cleaner.backoff.ms", "12345"),
        new ConfigResource(ConfigResource.Type.GROUP, GROUP), new ConfigEntry("consumer.session.timeout.ms", "50000"));

    static String bootstrap;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[1];
        Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
        try {
            if (arguments[0].equals("write")) write(admin); else check(admin);
        } catch (Exception | AssertionError failure) {
            System.err.println(failure);
            Runtime.getRuntime().halt(1);
        }
        // Closing the producers would end the open transaction.
        Runtime.getRuntime().halt(0);
    }

    static void write(Admin admin) throws Exception {
        admin.createTopics(List.of(new NewTopic(LEDGER.topic(), 1, (short) 1))).all().get();
        for (var setting : SETTINGS.entrySet()) {
            var change = new AlterConfigOp(setting.getValue(), AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(setting.getKey(), List.of(change))).all().get();
        }
        var finisher = producer("finisher");
        beginWith(finisher, "aborted").abortTransaction();
        beginWith(finisher, "committed").commitTransaction();
        try (var consumer = consumer()) {
            consumer.subscribe(List.of(LEDGER.topic()));
            expect("committed", next(consumer));
            consumer.commitSync(Map.of(LEDGER, new OffsetAndMetadata(3, "note")));
        }
        beginWith(producer("dawdler"), "open");
    }

    static void check(Admin admin) throws Exception {
        var configs = admin.describeConfigs(SETTINGS.keySet()).all().get();
        SETTINGS.forEach((resource, entry) -> expect(entry.value(), configs.get(resource).get(entry.name()).value()));
        var features = admin.describeFeatures().featureMetadata().get().finalizedFeatures();
        expect((short) 2, features.get("transaction.version").maxVersionLevel());
        expect((short) 1, features.get("group.version").maxVersionLevel());
        var committed = admin.listConsumerGroupOffsets(GROUP).partitionsToOffsetAndMetadata().get().get(LEDGER);
        expect("3 note", committed.offset() + " " + committed.metadata());
        var transactions = admin.describeTransactions(List.of("finisher", "dawdler")).all().get();
        expect(TransactionState.COMPLETE_COMMIT, transactions.get("finisher").state());
        expect(TransactionState.ONGOING, transactions.get("dawdler").state());
        try (var consumer = consumer()) {
            consumer.assign(List.of(LEDGER));
            consumer.seek(LEDGER, 0);
            expect("committed", next(consumer));
            expect(4L, consumer.endOffsets(List.of(LEDGER)).get(LEDGER));
            // The successor of the producer aborts its open transaction.
            beginWith(producer("dawdler"), "resumed").commitTransaction();
            expect("resumed", next(consumer));
        }
    }

    static Producer<String, String> producer(String transactionalId) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap, "transactional.id", transactionalId, "transaction.timeout.ms", 600000);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    static Producer<String, String> beginWith(Producer<String, String> producer, String value) throws Exception {
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(LEDGER.topic(), value)).get();
        return producer;
    }

    static Consumer<String, String> consumer() {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap, "group.id", GROUP, "isolation.level", "read_committed",
            "auto.offset.reset", "earliest", "enable.auto.commit", false, "max.poll.records", 1, "fetch.max.wait.ms", 50);
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    static String next(Consumer<String, String> consumer) {
        for (int attempt = 0; attempt < 60; attempt++) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) return record.value();
        }
        return "no record";
    }

    static void expect(Object expected, Object actual) {
        if (!expected.equals(actual)) throw new AssertionError("expected " + expected + ", got " + actual);
    }
}
