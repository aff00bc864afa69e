package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.embeddedkafka.EmbeddedKafka$;
import io.github.embeddedkafka.EmbeddedKafkaConfig$;
import org.junit.jupiter.api.Test;
import ottla.test.Ottla;
import scala.collection.immutable.Map;
import scala.collection.immutable.Map$;

class OrdersTest {
    @Test
    void embeddedKafkaRunsOnOttlaUnderJunit() throws Exception {
        Map<String, String> none = Map$.MODULE$.empty();
        var kafka = EmbeddedKafka$.MODULE$.start(EmbeddedKafkaConfig$.MODULE$.apply(0, 0, none, none, none));
        try {
            assertEquals("localhost:" + kafka.config().kafkaPort(), Ottla.of(kafka.broker()).bootstrapServers());
            assertEquals(0, Clients.send("localhost:" + kafka.config().kafkaPort(), "orders", "tea").offset());
        } finally {
            EmbeddedKafka$.MODULE$.stop();
        }
    }
}
