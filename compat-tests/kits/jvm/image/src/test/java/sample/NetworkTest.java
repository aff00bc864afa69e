package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import org.junit.jupiter.api.Test;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.Network;
import org.testcontainers.images.builder.Transferable;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;
import ottla.test.Ottla;

/** Runs beside an engine that has only Ottla's image, so Kafka's could not be started. */
@SuppressWarnings("deprecation")
class NetworkTest {
    private static final DockerImageName CONFLUENT = DockerImageName.parse("confluentinc/cp-kafka:7.8.0");

    @Test
    void otherContainersReachEachClassByItsListener() throws Exception {
        try (Network network = Network.newNetwork();
            var apache = new KafkaContainer("apache/kafka:4.1.0").withNetwork(network).withListener("apache:19092");
            var confluent = new ConfluentKafkaContainer(CONFLUENT).withNetwork(network).withListener("confluent:19092");
            var older = new org.testcontainers.containers.KafkaContainer(CONFLUENT).withNetwork(network).withListener(() -> "older:19092");
            var other = new GenericContainer<>("ottla:8.4.0").withNetwork(network).withCommand("sleep", "600")) {
            List.of(apache, confluent, older, other).forEach(GenericContainer::start);
            for (String name : List.of("apache", "confluent", "older")) {
                String send = "echo " + name + " | kafka-console-producer --topic orders --bootstrap-server " + name + ":19092";
                assertEquals(0, other.execInContainer("sh", "-c", send).getExitCode());
            }
            assertEquals(List.of("apache"), Clients.values(apache.getBootstrapServers(), "orders"));
            assertEquals(List.of("confluent"), Clients.values(confluent.getBootstrapServers(), "orders"));
            assertEquals(List.of("older"), Clients.values(older.getBootstrapServers(), "orders"));
            try (var admin = Clients.admin(confluent.getBootstrapServers())) {
                var features = admin.describeFeatures().featureMetadata().get().finalizedFeatures();
                assertEquals(20, features.get("metadata.version").maxVersionLevel(), "that of 3.8");
            }
        }
    }

    @Test
    void aContainerWithAFileHasIt() throws Exception {
        try (var kafka = new KafkaContainer("apache/kafka:4.1.0").withCopyToContainer(Transferable.of("hush"), "/tmp/secret")) {
            kafka.start();
            assertEquals("hush", kafka.execInContainer("cat", "/tmp/secret").getStdout());
            assertTrue(kafka.getDockerImageName().contains("ottla"));
        }
    }

    @Test
    void anyOtherIsAChildProcessEvenWithDocker() {
        try (var kafka = new KafkaContainer("apache/kafka:4.1.0")) {
            kafka.start();
            assertTrue(Ottla.of(kafka).isRunning());
        }
    }
}
