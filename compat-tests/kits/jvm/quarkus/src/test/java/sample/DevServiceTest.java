package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.quarkus.test.junit.QuarkusTest;
import java.util.Map;
import org.eclipse.microprofile.config.ConfigProvider;
import org.junit.jupiter.api.Test;
import org.testcontainers.kafka.KafkaContainer;
import ottla.test.Ottla;

@QuarkusTest
class DevServiceTest {
    @Test
    void hasTheTopicsAndVariablesThatWereAskedFor() {
        String servers = ConfigProvider.getConfig().getValue("kafka.bootstrap.servers", String.class);
        assertEquals(servers, Companion.address());
        try (var producer = Clients.producer(servers, Map.of())) {
            assertEquals(3, producer.partitionsFor("shop.orders").size());
            assertEquals(5, producer.partitionsFor("other").size());
        }
    }

    @Test
    void aContainerRunsOnOttlaAndTheCallDoesNoHarm() throws Exception {
        try (var kafka = new KafkaContainer("apache/kafka:3.8.0")) {
            kafka.start();
            Ottla.install();
            assertEquals(0, Clients.send(kafka.getBootstrapServers(), "orders", "tea").offset());
        }
    }
}
