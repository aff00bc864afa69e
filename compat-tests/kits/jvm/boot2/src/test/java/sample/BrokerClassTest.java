package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;

import kafka.server.KafkaServer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import ottla.test.Ottla;

/** Before spring-kafka-test 3.1 the broker is a class. */
class BrokerClassTest {
    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void aLineSaysThatNoZooKeeperRuns(CapturedOutput output) {
        new EmbeddedKafkaBroker(1).getZookeeperConnectionString();
        assertEquals(1, output.getErr().lines().filter(line -> line.contains("no ZooKeeper runs")).count());
    }

    @Test
    void itStartsAgainAndLeavesBootsPropertyAlone() throws Exception {
        var broker = new EmbeddedKafkaBroker(1, true, 1, "orders").kafkaPorts(0).zkPort(0);
        for (int round = 0; round < 2; round++) {
            broker.afterPropertiesSet();
            assertNotEquals(broker.getBrokersAsString(), System.getProperty("spring.kafka.bootstrap-servers"));
            assertEquals(0, Clients.send(System.getProperty("spring.embedded.kafka.brokers"), "orders", "tea").offset());
            broker.getKafkaServers().forEach(KafkaServer::shutdown);
            assertEquals("stopped", Ottla.of(broker).nodes().get(0).get("state"));
            broker.destroy();
        }
    }
}
