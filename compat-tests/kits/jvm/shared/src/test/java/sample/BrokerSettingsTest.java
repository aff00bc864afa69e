package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import ottla.test.Ottla;
import ottla.test.OttlaException;

class BrokerSettingsTest {
    private EmbeddedKafkaBroker broker = new EmbeddedKafkaKraftBroker(1, 1, "orders");

    @AfterEach
    void stop() {
        broker.destroy();
    }

    @Test
    void portsNeedNotBeConsecutive() throws Exception {
        int[] ports = {Clients.freePort(), Clients.freePort(), Clients.freePort()};
        broker = new EmbeddedKafkaKraftBroker(3, 1).kafkaPorts(ports);
        broker.afterPropertiesSet();
        assertEquals("localhost:%d,localhost:%d,localhost:%d".formatted(ports[0], ports[1], ports[2]), broker.getBrokersAsString());
        assertEquals(Map.of(0, ports[0], 1, ports[1], 2, ports[2]), Clients.ports(broker.getBrokersAsString()));
    }

    @Test
    void onlySomePortsMayBeFixed() throws Exception {
        int port = Clients.freePort();
        broker = new EmbeddedKafkaKraftBroker(3, 1).kafkaPorts(0, port, 0);
        broker.afterPropertiesSet();
        assertEquals(port, Clients.ports(broker.getBrokersAsString()).get(1));
    }

    @Test
    void aPortInUseDoesNotFailWhatPassesOnKafka() throws Exception {
        try (var taken = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            broker.kafkaPorts(taken.getLocalPort()).afterPropertiesSet();
            assertNotEquals(taken.getLocalPort(), Clients.ports(broker.getBrokersAsString()).get(0));
        }
    }

    @Test
    void norDoesTheListenersPortInUse() throws Exception {
        try (var taken = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            String listener = "PLAINTEXT://localhost:" + taken.getLocalPort();
            broker.brokerProperties(Map.of("listeners", listener, "advertised.listeners", listener)).afterPropertiesSet();
            assertNotEquals(taken.getLocalPort(), Clients.ports(broker.getBrokersAsString()).get(0));
        }
    }

    @Test
    void theAuthorizerOfZooKeeperIsTheStandardOne() throws Exception {
        broker.brokerProperties(Map.of("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer")).afterPropertiesSet();
        try (var admin = Clients.admin(broker.getBrokersAsString())) {
            assertTrue(admin.listTopics().names().get().isEmpty());
        }
    }

    @Test
    void theListenerGivesThePortAndWhatTheKitOwnsIsDropped(@TempDir Path folder) throws Exception {
        int port = Clients.freePort();
        broker.brokerProperties(Map.of("listeners", "PLAINTEXT://localhost:" + port + ", CONTROLLER://localhost:0", "port", "" + port,
            "process.roles", "broker", "broker.id", "7", "log.dir", folder.resolve("log").toString(), "zookeeper.connect", "localhost:1",
            "controller.quorum.voters", "7@localhost:1", "inter.broker.protocol.version", "3.9")).afterPropertiesSet();
        assertEquals("localhost:" + port, broker.getBrokersAsString());
        assertEquals(Map.of(0, port), Clients.ports(broker.getBrokersAsString()));
        assertFalse(Files.exists(folder.resolve("log")));
    }

    @Test
    void oneBrokerMayHaveTwoListeners() throws Exception {
        int other = Clients.freePort();
        broker.brokerProperties(Map.of("listeners", "OTHER://localhost:" + other + ",EXTERNAL://localhost:0",
            "listener.security.protocol.map", "OTHER:PLAINTEXT,EXTERNAL:PLAINTEXT")).afterPropertiesSet();
        assertNotEquals("localhost:" + other, broker.getBrokersAsString());
        Clients.send("localhost:" + other, "orders", "tea");
        assertEquals(List.of("tea"), Clients.values(broker.getBrokersAsString(), "orders"));
    }

    @Test
    void theLoginFileOfTheJvmHoldsForTheBroker(@TempDir Path folder) throws Exception {
        String module = "org.apache.kafka.common.security.plain.PlainLoginModule required username=shop password=hush";
        Path logins = Files.writeString(folder.resolve("my logins.conf"), "KafkaServer { " + module + " user_shop=hush; };");
        broker.brokerProperties(Map.of("listeners", "SASL_PLAINTEXT://localhost:0", "sasl.enabled.mechanisms", "PLAIN",
            "security.inter.broker.protocol", "SASL_PLAINTEXT", "sasl.mechanism.inter.broker.protocol", "PLAIN"));
        System.setProperty("java.security.auth.login.config", logins.toString());
        try {
            broker.afterPropertiesSet();
        } finally {
            System.clearProperty("java.security.auth.login.config");
        }
        try (var producer = Clients.producer(broker.getBrokersAsString(),
            Map.of("security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "PLAIN", "sasl.jaas.config", module + ";"))) {
            assertEquals(1, producer.partitionsFor("orders").size());
        }
    }

    @Test
    void aSettingThatNamesAJavaClassFailsTheStart() {
        broker.brokerProperties(Map.of("authorizer.class.name", "sample.ShopAuthorizer"));
        String message = assertThrows(OttlaException.class, broker::afterPropertiesSet).getMessage();
        assertTrue(message.contains("Ottla loads no Java classes"), message);
    }

    @Test
    void anEmbeddedBrokerHasARegistry() throws Exception {
        broker.afterPropertiesSet();
        try (var subjects = URI.create(Ottla.of(broker).registryUrl() + "/subjects").toURL().openStream()) {
            assertEquals("[]", new String(subjects.readAllBytes()));
        }
    }

    @Test
    void theTestKitOfABrokerStopsAndStartsIt() throws Exception {
        broker.afterPropertiesSet();
        var server = ((EmbeddedKafkaKraftBroker) broker).getCluster().brokers().get(0);
        server.shutdown();
        assertEquals("stopped", Ottla.of(broker).nodes().get(0).get("state"));
        server.startup();
        assertEquals(0, Clients.send(broker.getBrokersAsString(), "orders", "tea").offset());
    }

    @Test
    void theGlobalBrokerServesAWholeRun() {
        var parameters = Map.of("spring.kafka.global.embedded.enabled", "true", "spring.kafka.embedded.topics", "global");
        assertEquals(1, Launches.run(OnTheGlobalBroker.class, parameters).getTestsSucceededCount());
    }

    static class OnTheGlobalBroker {
        @Test
        void findsOttla() throws Exception {
            String servers = System.getProperty("spring.kafka.bootstrap-servers");
            try (var admin = Clients.admin(servers)) {
                assertTrue(admin.listTopics().names().get().contains("global"));
            }
            assertTrue(ProcessHandle.current().children().anyMatch(it -> it.info().commandLine().orElse("").contains("--topic=global")));
        }
    }
}
