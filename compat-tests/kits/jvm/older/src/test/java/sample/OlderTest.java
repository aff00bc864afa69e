package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.testcontainers.containers.KafkaContainer;
import org.testcontainers.utility.DockerImageName;
import ottla.test.Ottla;
import ottla.test.SeedRecord;

@SpringBootTest
@EmbeddedKafka(topics = "orders", bootstrapServersProperty = "spring.kafka.bootstrap-servers")
class OlderTest {
    @Test
    void theEmbeddedBrokerIsOttla(@Autowired EmbeddedKafkaBroker broker, @Autowired Shop shop) throws Exception {
        Ottla.of(broker).seed(SeedRecord.of("orders", null, "tea"));
        assertEquals("tea", shop.nextOrder());
    }

    @Test
    void aContainerStarts() throws Exception {
        try (var kafka = new KafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:6.2.1"))) {
            kafka.start();
            assertEquals(0, Clients.send(kafka.getBootstrapServers(), "orders", "tea").offset());
        }
    }
}
