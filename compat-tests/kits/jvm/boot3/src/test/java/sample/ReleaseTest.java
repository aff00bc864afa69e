package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import org.testcontainers.containers.ContainerLaunchException;
import org.testcontainers.images.builder.Transferable;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;
import ottla.test.Ottla;

class ReleaseTest {
    private static final String KEY = "ottla.test.as.kafka";
    private static final String PROTOCOLS = "KAFKA_GROUP_COORDINATOR_REBALANCE_PROTOCOLS";

    @Test
    void theTagNamesIt() {
        assertEquals("3.8", inDocker("apache/kafka:3.8.1"));
        assertEquals("4.1", inDocker("mirror.example:5000/apache/kafka-native:4.1.0-rc1"));
        assertEquals("3.4", inDocker("confluentinc/cp-kafka:7.4.0.arm64"));
        assertEquals("4.0", inDocker("confluentinc/confluent-local:8.0.2"));
        assertEquals("3.0", inDocker("confluentinc/cp-kafka:5.4.3"));
        for (String unknown : List.of("apache/kafka", "apache/kafka:latest", "apache/kafka:4.10.0", "shop/broker:3.1")) {
            assertNull(inDocker(unknown), unknown);
        }
    }

    @Test
    void aFeatureThatIsTurnedOnRaisesIt() {
        assertEquals("3.9", inDocker("apache/kafka:3.9.0", PROTOCOLS + "=classic"));
        assertEquals("4.0", inDocker("apache/kafka:3.9.0", PROTOCOLS + "=classic,consumer"));
        assertEquals("4.2", inDocker("apache/kafka:4.0.0", PROTOCOLS + "=classic,consumer,share"));
        assertEquals("4.2", inDocker("apache/kafka:4.1.0", "KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR=1"));
        assertEquals("4.3", inDocker("apache/kafka:4.3.0", PROTOCOLS + "=classic,streams"));
        assertNull(inDocker("apache/kafka:4.1.0", "KAFKA_UNSTABLE_API_VERSIONS_ENABLE=true"));
    }

    @Test
    void theUsersChoiceWins() {
        try {
            System.setProperty(KEY, "3.5");
            assertEquals("3.5", inDocker("apache/kafka:3.9.0"));
            assertEquals("3.7", inDocker("apache/kafka:3.9.0", "OTTLA_TEST_AS_KAFKA=3.7"));
            System.setProperty(KEY, "latest");
            assertNull(inDocker("apache/kafka:3.9.0"));
        } finally {
            System.clearProperty(KEY);
        }
    }

    @Test
    void aNodeThatRefusesTestModeGetsNone() {
        assertNull(inDocker("apache/kafka:3.9.0", "KAFKA_CONTROLLER_QUORUM_VOTERS=1@one:9094,2@two:9094"));
        assertNull(inDocker("apache/kafka:3.9.0", "KAFKA_PROCESS_ROLES=broker"));
        assertNull(inDocker("confluentinc/cp-kafka:7.4.0", "KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181"));
        assertNull(inDocker("apache/kafka:3.9.0", "OTTLA_TEST=false"));
    }

    @Test
    void anOldContainerStillTakesScramUsers() throws Exception {
        try (var kafka = container("confluentinc/cp-kafka:7.4.0")) {
            kafka.start();
            assertEquals(8, metadataLevel(kafka.getBootstrapServers()), "that of 3.4");
            var user = new UserScramCredentialUpsertion("shop", new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), "hush");
            try (var admin = Clients.admin(kafka.getBootstrapServers())) {
                admin.alterUserScramCredentials(List.of(user)).all().get();
            }
        }
    }

    @Test
    void anEmbeddedBrokerIsThatOfTheClassPath() throws Exception {
        var broker = new EmbeddedKafkaKraftBroker(1, 1);
        broker.afterPropertiesSet();
        try (Ottla kafka = Ottla.of(broker)) {
            assertEquals(21, metadataLevel(kafka.bootstrapServers()), "that of 3.9");
        }
    }

    @Test
    @Timeout(60)
    void earlyAccessToConsumerGroupsStillWorks() {
        var broker = new EmbeddedKafkaKraftBroker(1, 1, "orders");
        broker.brokerProperty("group.coordinator.rebalance.protocols", "classic,consumer").afterPropertiesSet();
        try (Ottla kafka = Ottla.of(broker);
            var consumer = Clients.consumer(kafka.bootstrapServers(), Map.of("group.id", "shop", "group.protocol", "consumer"))) {
            consumer.subscribe(List.of("orders"));
            while (consumer.assignment().isEmpty()) {
                consumer.poll(Duration.ofMillis(20));
            }
        }
    }

    private static int metadataLevel(String servers) throws Exception {
        try (var admin = Clients.admin(servers)) {
            return admin.describeFeatures().featureMetadata().get().finalizedFeatures().get("metadata.version").maxVersionLevel();
        }
    }

    private static KafkaContainer container(String image, String... variables) {
        var kafka = new KafkaContainer(DockerImageName.parse(image).asCompatibleSubstituteFor("apache/kafka"));
        for (String variable : variables) {
            String[] parts = variable.split("=");
            kafka.addEnv(parts[0], parts[1]);
        }
        return kafka;
    }

    /** The release that Ottla's image would have got. */
    private static String inDocker(String image, String... variables) {
        try (var kafka = container(image, variables).withCopyToContainer(Transferable.of("x"), "/tmp/x")) {
            assertThrows(ContainerLaunchException.class, kafka::start);
            String release = kafka.getEnvMap().get("OTTLA_TEST_AS_KAFKA");
            assertEquals(release != null, Boolean.parseBoolean(kafka.getEnvMap().get("OTTLA_TEST")));
            return release;
        }
    }
}
