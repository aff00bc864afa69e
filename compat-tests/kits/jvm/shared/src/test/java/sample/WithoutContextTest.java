package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.TopicExistsException;
import org.junit.jupiter.api.Test;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;

/** Knows nothing of Ottla, and passes on Kafka too. */
@EmbeddedKafka(count = 3, partitions = 4, topics = {"orders", "payments"}, bootstrapServersProperty = "shop.servers")
class WithoutContextTest {
    @Test
    void brokersCountFromZero(EmbeddedKafkaBroker broker) throws Exception {
        assertEquals(Set.of(0, 1, 2), Clients.ports(broker.getBrokersAsString()).keySet());
        broker.addTopics(new NewTopic("pinned", Map.of(0, List.of(0))));
        assertEquals(0, Clients.send(broker.getBrokersAsString(), "pinned", "tea").offset());
    }

    @Test
    void topicsHaveThePartitionsOfTheAnnotationAndAReplicaOnEachBroker(EmbeddedKafkaBroker broker) throws Exception {
        Clients.send(broker.getBrokersAsString(), "unannounced", "tea");
        try (var producer = Clients.producer(broker.getBrokersAsString(), Map.of())) {
            assertEquals(List.of(3, 3, 3, 3), producer.partitionsFor("orders").stream().map(it -> it.replicas().length).toList());
            assertEquals(4, producer.partitionsFor("unannounced").size());
        }
    }

    @Test
    void aTransactionCommits(EmbeddedKafkaBroker broker) {
        try (var producer = Clients.producer(broker.getBrokersAsString(), Map.of("transactional.id", "shop"))) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("orders", "tea"));
            producer.commitTransaction();
        }
        try (var consumer = Clients.consumer(broker.getBrokersAsString(), Map.of("group.id", "committed"))) {
            broker.consumeFromAnEmbeddedTopic(consumer, "orders");
            assertEquals("tea", KafkaTestUtils.getSingleRecord(consumer, "orders").value());
        }
    }

    @Test
    void theAddressIsInTheSystemProperties(EmbeddedKafkaBroker broker) {
        assertEquals(broker.getBrokersAsString(), System.getProperty("shop.servers"));
        assertEquals(broker.getBrokersAsString(), System.getProperty("spring.embedded.kafka.brokers"));
    }

    @Test
    void addingATopicTwiceFails(EmbeddedKafkaBroker broker) {
        var results = broker.addTopicsWithResults("orders", "returns");
        assertInstanceOf(TopicExistsException.class, results.get("orders").getCause());
        assertNull(results.get("returns"));
        assertTrue(broker.getTopics().contains("returns"));
        assertThrows(KafkaException.class, () -> broker.addTopics("orders"));
        assertThrows(IllegalArgumentException.class, () -> broker.addTopics(new NewTopic("orders", 1, (short) 1)));
    }

    @Test
    void aConsumerStartsAtTheBeginningOrTheEnd(EmbeddedKafkaBroker broker) throws Exception {
        Clients.send(broker.getBrokersAsString(), "payments", "old");
        try (var all = Clients.consumer(broker.getBrokersAsString(), Map.of("group.id", "all"));
            var late = Clients.consumer(broker.getBrokersAsString(), Map.of("group.id", "late"))) {
            assertThrows(IllegalStateException.class, () -> broker.consumeFromAnEmbeddedTopic(all, "unknown"));
            broker.consumeFromAnEmbeddedTopic(all, "payments");
            assertEquals("old", KafkaTestUtils.getSingleRecord(all, "payments").value());
            broker.consumeFromAnEmbeddedTopic(late, true, "payments");
            Clients.send(broker.getBrokersAsString(), "payments", "new");
            assertEquals("new", KafkaTestUtils.getSingleRecord(late, "payments").value());
        }
    }
}
