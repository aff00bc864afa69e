package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import ottla.test.Ottla;
import ottla.test.WithOttla;

/** The first example of the manual. */
class OrdersTest {
    private final StringSerializer text = new StringSerializer();

    @Test @WithOttla(topics = "orders")
    void sendsAnOrder(Ottla kafka) throws Exception {
        try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", kafka.bootstrapServers()), text, text)) {
            assertEquals(0, producer.send(new ProducerRecord<>("orders", "tea")).get().offset());
        }
    }
}
