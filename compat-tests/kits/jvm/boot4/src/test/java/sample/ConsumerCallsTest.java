package sample;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BiConsumer;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import ottla.test.Ottla;
import ottla.test.OttlaException;
import ottla.test.ReadQuery;
import ottla.test.SeedOption;
import ottla.test.SeedRecord;
import ottla.test.StoredRecord;
import ottla.test.WithOttla;

/** The applications of docs/guides/test-consumers.md, on the Java client. */
class ConsumerCallsTest {
    private static final Duration ENOUGH = Duration.ofSeconds(60);
    private static final Duration IN_VAIN = Duration.ofSeconds(2);
    private static final TopicPartition ORDERS = new TopicPartition("orders", 0);
    private static final List<SeedRecord> ITEMS = Stream.of("tea", "milk", "rice").map(it -> SeedRecord.of("orders", null, it)).toList();
    private static final List<Map<String, Object>> MEMBERS = List.of(
        Map.of("heartbeat.interval.ms", 100),
        Map.of("heartbeat.interval.ms", 100, "group.instance.id", "one"),
        Map.of("group.protocol", "consumer"),
        Map.of("group.protocol", "consumer", "group.instance.id", "one"));

    private enum Bug {
        NONE, DIES_OF_TOMBSTONES, MISSPELLS_ITS_TOPIC, COMMITS_THE_RECORDS_OFFSET, BILLS_TWICE, DIES_OF_A_FAILED_COMMIT, COUNTS_OFFSETS
    }

    private static final class Billing extends Thread {
        private final Set<String> billed = ConcurrentHashMap.newKeySet();
        private final String servers;
        private final Map<String, Object> settings = new HashMap<>();
        private final Bug bug;
        private volatile boolean isStopping;

        Billing(String servers, Map<String, Object> member, Bug bug) {
            this.servers = servers;
            this.bug = bug;
            settings.putAll(member);
            settings.putAll(Map.of("group.id", "billing", "auto.offset.reset", "earliest", "enable.auto.commit", false));
        }

        @Override
        public void run() {
            try (var consumer = Clients.consumer(servers, settings); var producer = Clients.producer(servers, Map.of())) {
                consumer.subscribe(List.of(bug == Bug.MISSPELLS_ITS_TOPIC ? "order" : "orders"));
                while (!isStopping) {
                    for (ConsumerRecord<String, String> order : consumer.poll(Duration.ofMillis(20))) {
                        boolean isOrder = order.value() != null || bug == Bug.DIES_OF_TOMBSTONES;
                        if (isOrder && (billed.add(order.value()) || bug == Bug.BILLS_TWICE)) {
                            producer.send(new ProducerRecord<>("invoices", "for " + order.value()));
                            producer.flush();
                        }
                        commit(consumer, order);
                    }
                }
            }
        }

        private void commit(KafkaConsumer<String, String> consumer, ConsumerRecord<String, String> order) {
            long offset = switch (bug) {
                case COMMITS_THE_RECORDS_OFFSET -> order.offset();
                case COUNTS_OFFSETS -> billed.size();
                default -> order.offset() + 1;
            };
            try {
                consumer.commitSync(Map.of(ORDERS, new OffsetAndMetadata(offset)));
            } catch (KafkaException e) {
                if (bug == Bug.DIES_OF_A_FAILED_COMMIT) {
                    throw e;
                }
            }
        }
    }

    /** The test passes with each kind of member, and fails with the bug. */
    private static void finds(Bug bug, BiConsumer<Ottla, Duration> test) throws Throwable {
        for (Map<String, Object> member : MEMBERS) {
            run(member, Bug.NONE, test, ENOUGH);
        }
        assertThrows(AssertionError.class, () -> run(MEMBERS.get(0), bug, test, IN_VAIN));
    }

    private static void run(Map<String, Object> member, Bug bug, BiConsumer<Ottla, Duration> test, Duration wait) throws Exception {
        try (Ottla kafka = Ottla.builder().topics("orders", "invoices").setting("auto.create.topics.enable", false).start()) {
            Billing billing = new Billing(kafka.bootstrapServers(), member, bug);
            billing.start();
            try {
                test.accept(kafka, wait);
            } finally {
                billing.isStopping = true;
                billing.join();
            }
        }
    }

    @Test
    void anOrderIsBilledAfterATombstone() throws Throwable {
        finds(Bug.DIES_OF_TOMBSTONES, (kafka, wait) -> {
            kafka.seed(SeedRecord.of("orders", "1", null), ITEMS.get(0));
            assertEquals("for tea", kafka.read(ReadQuery.of("invoices").min(1).within(wait)).get(0).value());
        });
    }

    @Test
    void itReadsItsTopic() throws Throwable {
        finds(Bug.MISSPELLS_ITS_TOPIC, (kafka, wait) -> kafka.waitForAssignment("billing", 1, wait));
    }

    @Test
    void allOrdersAreCommitted() throws Throwable {
        finds(Bug.COMMITS_THE_RECORDS_OFFSET, (kafka, wait) -> {
            kafka.seed(ITEMS);
            kafka.waitUntilCaughtUp("billing", wait);
            assertEquals(3, kafka.read("invoices").size());
        });
    }

    @Test
    void aRepeatedOrderIsBilledOnce() throws Throwable {
        finds(Bug.BILLS_TWICE, (kafka, wait) -> {
            kafka.seed(ITEMS);
            kafka.redeliver("billing");
            assertEquals(3, kafka.read("invoices").size());
        });
    }

    @Test
    void itSurvivesARebalance() throws Throwable {
        finds(Bug.DIES_OF_A_FAILED_COMMIT, (kafka, wait) -> {
            kafka.evict("billing");
            kafka.seed(ITEMS);
            kafka.waitUntilCaughtUp("billing", wait);
        });
    }

    @Test
    void offsetsMayHaveGaps() throws Throwable {
        finds(Bug.COUNTS_OFFSETS, (kafka, wait) -> {
            kafka.seed(ITEMS, SeedOption.GAPS);
            kafka.waitUntilCaughtUp("billing", wait);
        });
    }

    @Test @WithOttla
    void aRecordIsReadAsItWasSeeded(Ottla kafka) {
        kafka.seed(SeedRecord.ofBytes("orders", new byte[] {-1}, null).header("a", "ü"));
        StoredRecord record = kafka.read("orders", 1).get(0);
        assertArrayEquals(new byte[] {-1}, record.keyBytes());
        assertEquals("null ü 0", record.value() + " " + record.header("a") + " " + record.offset());
    }

    @Test @WithOttla(topics = "orders")
    void aShareGroupIsWaitedForButNotRewound(Ottla kafka) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", kafka.bootstrapServers(), "group.id", "queue");
        var steering = CompletableFuture.runAsync(() -> {
            kafka.waitForAssignment("queue");
            kafka.seed(ITEMS, SeedOption.GAPS);
            kafka.waitUntilCaughtUp("queue");
            assertRefused("share group", () -> kafka.redeliver("queue"));
        });
        int count = 0;
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            while (!steering.isDone()) {
                count += consumer.poll(Duration.ofMillis(20)).count();
            }
        }
        steering.get();
        assertEquals(3, count);
    }

    @Test @WithOttla(topics = "orders")
    void aGroupThatCommitsInTransactionsIsNotRewound(Ottla kafka) {
        kafka.seed(ITEMS);
        try (var consumer = Clients.consumer(kafka.bootstrapServers(), Map.of("group.id", "exact"));
             var producer = Clients.producer(kafka.bootstrapServers(), Map.of("transactional.id", "exact"))) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.sendOffsetsToTransaction(Map.of(ORDERS, new OffsetAndMetadata(3)), consumer.groupMetadata());
            producer.commitTransaction();
            assertRefused("in transactions", () -> kafka.redeliver("exact"));
        }
    }

    private static void assertRefused(String reason, Executable call) {
        String message = assertThrows(OttlaException.class, call).getMessage();
        assertTrue(message.contains(reason), message);
    }
}
