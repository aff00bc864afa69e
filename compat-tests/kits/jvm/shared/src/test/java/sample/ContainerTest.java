package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.github.dockerjava.api.model.PortBinding;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.junit.jupiter.api.Test;
import org.testcontainers.DockerClientFactory;
import org.testcontainers.containers.ContainerLaunchException;
import org.testcontainers.containers.Network;
import org.testcontainers.containers.output.WaitingConsumer;
import org.testcontainers.images.builder.Transferable;
import org.testcontainers.junit.jupiter.Testcontainers;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

@SuppressWarnings("deprecation")
class ContainerTest {
    private static final DockerImageName CONFLUENT = DockerImageName.parse("confluentinc/cp-kafka:7.8.0");
    private static final String PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required ";

    @Test
    void dockerIsUnreachable() {
        assertFalse(DockerClientFactory.instance().isDockerAvailable());
    }

    @Test
    void variablesAreSettings() throws Exception {
        try (var kafka = new ConfluentKafkaContainer(CONFLUENT).withEnv("KAFKA_NUM_PARTITIONS", "5")) {
            kafka.start();
            assertEquals(Map.of(1, kafka.getFirstMappedPort()), Clients.ports(kafka.getBootstrapServers()));
            try (var producer = Clients.producer(kafka.getBootstrapServers(), Map.of())) {
                assertEquals(5, producer.partitionsFor("orders").size());
            }
            assertEquals("confluentinc/cp-kafka:7.8.0", kafka.getDockerImageName());
        }
    }

    @Test
    void theOlderClassStartsWithZooKeeperOrKraft() throws Exception {
        String id = "MkU3OEVBNTcwNTJENDM2Qg";
        try (var zooKeeper = new org.testcontainers.containers.KafkaContainer(CONFLUENT).withEmbeddedZookeeper();
            var kraft = new org.testcontainers.containers.KafkaContainer(CONFLUENT).withKraft().withClusterId(id)) {
            zooKeeper.start();
            kraft.start();
            assertEquals("PLAINTEXT://localhost:" + zooKeeper.getMappedPort(9093), zooKeeper.getBootstrapServers());
            assertEquals(0, Clients.send(zooKeeper.getBootstrapServers(), "orders", "tea").offset());
            try (var admin = Clients.admin(kraft.getBootstrapServers())) {
                assertEquals(id, admin.describeCluster().clusterId().get());
            }
        }
    }

    @Test
    void aStoppedContainerStartsEmptyOnItsFixedPort() throws Exception {
        int port = Clients.freePort();
        try (var kafka = new KafkaContainer("apache/kafka-native:4.1.0")) {
            kafka.setPortBindings(List.of(port + ":9092"));
            for (int round = 0; round < 2; round++) {
                kafka.start();
                assertTrue(kafka.isRunning());
                assertEquals("localhost:" + port, kafka.getBootstrapServers());
                assertEquals(0, Clients.send(kafka.getBootstrapServers(), "orders", "tea").offset());
                kafka.stop();
                assertFalse(kafka.isRunning());
            }
        }
    }

    @Test
    void aModifierMayFixThePort() throws Exception {
        int port = Clients.freePort();
        try (var kafka = new KafkaContainer("apache/kafka:4.1.0").withCreateContainerCmdModifier(
            command -> command.withName("kafka").getHostConfig().withPortBindings(PortBinding.parse(port + ":9092")))) {
            kafka.start();
            assertEquals("localhost:" + port, kafka.getBootstrapServers());
        }
    }

    @Test
    void aNodeOfAClusterDoesNotRunAlone() {
        try (var kafka = new KafkaContainer("apache/kafka:4.1.0").withEnv("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@one:9094,2@two:9094")) {
            String message = assertThrows(ContainerLaunchException.class, kafka::start).getMessage();
            assertTrue(message.contains("needs Docker"), message);
        }
    }

    @Test
    void aConsumerThatThrowsDoesNotEndTheLog() {
        try (var kafka = new KafkaContainer("apache/kafka:4.1.0").withLogConsumer(frame -> {
            throw new IllegalStateException("on purpose");
        })) {
            kafka.start();
            String before = kafka.getLogs();
            kafka.stop();
            assertTrue(kafka.getLogs().length() > before.length());
        }
    }

    @Test
    void aLoginIsEnforced() throws Exception {
        try (var kafka = new ConfluentKafkaContainer(CONFLUENT)
            .withEnv("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:SASL_PLAINTEXT,BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT")
            .withEnv("KAFKA_AUTHORIZER_CLASS_NAME", "kafka.security.authorizer.AclAuthorizer").withEnv("KAFKA_SUPER_USERS", "User:shop")
            .withEnv("KAFKA_LISTENER_NAME_PLAINTEXT_SASL_ENABLED_MECHANISMS", "PLAIN")
            .withEnv("KAFKA_LISTENER_NAME_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG", PLAIN + "user_shop=\"hüsh🤫\";")) {
            kafka.start();
            assertEquals(0, sendAs(kafka.getBootstrapServers(), "hüsh🤫"));
            var refusal = assertThrows(ExecutionException.class, () -> sendAs(kafka.getBootstrapServers(), "wrong"));
            assertInstanceOf(SaslAuthenticationException.class, refusal.getCause());
        }
    }

    private static long sendAs(String servers, String password) throws Exception {
        try (var producer = Clients.producer(servers, Map.of("security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "PLAIN",
            "sasl.jaas.config", PLAIN + "username=\"shop\" password=\"" + password + "\";"))) {
            return producer.send(new ProducerRecord<>("orders", "tea")).get().offset();
        }
    }

    @Test
    void kafkasScriptsAreExecutedAndNothingElse() throws Exception {
        try (var kafka = new KafkaContainer("apache/kafka:4.1.0")) {
            kafka.start();
            var created = kafka.execInContainer("/opt/kafka/bin/kafka-topics.sh", "--bootstrap-server", "localhost:9093",
                "--create", "--topic", "orders");
            assertEquals(0, created.getExitCode(), created.getStderr());
            var listed = kafka.execInContainer("sh", "-c", "kafka-topics --list --bootstrap-server=localhost:9093");
            assertEquals("orders\n", listed.getStdout());
            assertEquals(1, kafka.execInContainer("kafka-topics", "--create", "--topic", "orders").getExitCode());
            assertThrows(UnsupportedOperationException.class, () -> kafka.execInContainer("true"));
            assertThrows(UnsupportedOperationException.class, () -> kafka.execInContainer("sh", "-c", "kafka-topics --list; true"));
        }
    }

    @Test
    void aShellLineMayHaveQuotes() throws Exception {
        try (var kafka = new KafkaContainer("apache/kafka:4.1.0")) {
            kafka.start();
            String create = "kafka-topics --create \\\n --topic ";
            var names = Map.of("'a'\"b\"\\c --config 'cleanup.policy=compact'", "Created topic abc.",
                "\"d \\\"e\\\\ \\$f \\g\"\n", "d \"e\\ $f \\g", "''h' | $i'", "h | $i", "j=[k]", "j=[k]");
            for (var name : names.entrySet()) {
                var result = kafka.execInContainer("sh", "-c", create + name.getKey());
                assertTrue((result.getStdout() + result.getStderr()).contains(name.getValue()), result.toString());
            }
            for (String name : new String[] {"l | true", "\"$HOME\"", "'m", "n\ntrue", "`true`"}) {
                assertThrows(UnsupportedOperationException.class, () -> kafka.execInContainer("sh", "-c", create + name));
            }
        }
    }

    @Test
    void theLogReachesItsConsumers() throws Exception {
        var log = new WaitingConsumer();
        try (var kafka = new KafkaContainer("apache/kafka:4.1.0").withEnv("KAFKA_NO_SUCH_KEY", "1").withLogConsumer(log)) {
            kafka.start();
            log.waitUntil(frame -> frame.getUtf8String().contains("no.such.key"), 1, TimeUnit.MINUTES);
            assertTrue(kafka.getLogs().contains("no.such.key"));
        }
    }

    @Test
    void aNetworkDoesNotMatterWithoutDocker() throws Exception {
        try (var kafka = new KafkaContainer("apache/kafka:4.1.0").withNetwork(Network.newNetwork()).withListener("kafka:19092")) {
            kafka.start();
            assertEquals(0, Clients.send(kafka.getBootstrapServers(), "orders", "tea").offset());
        }
    }

    @Test
    void filesNeedDocker() {
        try (var kafka = new KafkaContainer("apache/kafka:4.1.0").withCopyToContainer(Transferable.of("x"), "/etc/kafka/secrets/x")) {
            String message = assertThrows(ContainerLaunchException.class, kafka::start).getMessage();
            assertTrue(message.contains("needs Docker and the image ottla:"), message);
        }
    }

    @Test
    void aRefusedSettingFailsTheStart() {
        try (var kafka = new KafkaContainer("apache/kafka:4.1.0").withEnv("KAFKA_AUTHORIZER_CLASS_NAME", "sample.ShopAuthorizer")) {
            String message = assertThrows(ContainerLaunchException.class, kafka::start).getMessage();
            assertTrue(message.contains("Ottla loads no Java classes"), message);
        }
    }

    @Test
    void disabledWithoutDockerStillSkips() {
        assertEquals(1, Launches.run(OnlyWithDocker.class, Map.of()).getTestsSkippedCount());
    }

    @Testcontainers(disabledWithoutDocker = true)
    static class OnlyWithDocker {
        @Test
        void isSkipped() { }
    }
}
