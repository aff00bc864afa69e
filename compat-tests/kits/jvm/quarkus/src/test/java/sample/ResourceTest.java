package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.quarkus.test.common.QuarkusTestResource;
import io.quarkus.test.common.QuarkusTestResourceLifecycleManager;
import io.quarkus.test.junit.QuarkusTest;
import java.util.List;
import java.util.Map;
import org.eclipse.microprofile.config.ConfigProvider;
import org.junit.jupiter.api.Test;
import org.testcontainers.kafka.KafkaContainer;
import ottla.test.Ottla;
import ottla.test.SeedRecord;

@QuarkusTest
@QuarkusTestResource(value = ResourceTest.Resource.class, restrictToAnnotatedClass = true)
class ResourceTest {
    @Test
    void itsContainerWinsOverTheDevService() {
        String servers = ConfigProvider.getConfig().getValue("kafka.bootstrap.servers", String.class);
        assertEquals(List.of("tea"), Clients.values(servers, "seeded"));
    }

    public static class Resource implements QuarkusTestResourceLifecycleManager {
        private final KafkaContainer kafka = new KafkaContainer("apache/kafka:3.8.0");

        @Override
        public Map<String, String> start() {
            kafka.start();
            Ottla.of(kafka).seed(SeedRecord.of("seeded", null, "tea"));
            return Map.of("kafka.bootstrap.servers", kafka.getBootstrapServers());
        }

        @Override
        public void stop() {
            kafka.stop();
        }
    }
}
