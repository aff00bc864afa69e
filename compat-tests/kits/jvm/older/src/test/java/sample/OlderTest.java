package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Map;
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
    void aScriptReachesTheListenerThatItNames() throws Exception {
        var isForClients = Map.of("--bootstrap-server kafka.invalid:9093", true, "--broker-list=kafka.invalid:9092", false,
            "--zookeeper kafka.invalid:2181", false, "--authorizer-properties zookeeper.connect=kafka.invalid:2181", false);
        try (var kafka = new KafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:6.2.1"))) {
            kafka.start();
            for (String option : isForClients.keySet()) {
                var result = kafka.execInContainer("sh", "-c", "kafka-broker-api-versions " + option);
                assertEquals(0, result.getExitCode(), result.getStderr());
                assertEquals(isForClients.get(option), result.getStdout().startsWith(Ottla.of(kafka).bootstrapServers()), option);
            }
        }
    }

    @Test
    void aContainerStarts() throws Exception {
        try (var kafka = new KafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:6.2.1"))) {
            kafka.start();
            assertEquals(0, Clients.send(kafka.getBootstrapServers(), "orders", "tea").offset());
        }
    }
}
