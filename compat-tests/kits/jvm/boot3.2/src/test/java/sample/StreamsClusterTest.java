package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;

import java.net.Socket;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.streams.integration.utils.EmbeddedKafkaCluster;
import org.junit.jupiter.api.Test;
import ottla.test.Ottla;

class StreamsClusterTest {
    @Test
    void aZooKeeperRunsForATestThatAsksForIt() throws Exception {
        var cluster = new EmbeddedKafkaCluster(1);
        cluster.start();
        int port = Integer.parseInt(cluster.zKConnectString().split(":")[1]);
        assertNotEquals(0, port);
        try (var socket = new Socket("127.0.0.1", port)) {
            assertEquals("127.0.0.1:" + port, cluster.zKConnectString());
            socket.getOutputStream().write("srvr".getBytes());
            assertEquals("Zookeeper", new String(socket.getInputStream().readNBytes(9)));
        } finally {
            cluster.stop();
        }
    }

    @Test
    void runsOnOttlaAndManagesTopics() throws Exception {
        var cluster = new EmbeddedKafkaCluster(2);
        cluster.start();
        try {
            assertEquals(2, Ottla.of(cluster).nodes().size());
            cluster.createTopic("orders", 2, 2, Map.of("retention.ms", "60000"));
            cluster.createTopics("other");
            assertEquals(Map.of("retention.ms", "60000"), cluster.getLogConfig("orders"));
            cluster.deleteTopicsAndWait("other", "missing");
            assertEquals(Set.of("orders"), cluster.getAllTopicsInCluster());
            try (var admin = Clients.admin(cluster.bootstrapServers())) {
                admin.listConsumerGroupOffsets("shop").all().get();
            }
            cluster.waitForRemainingTopics(60_000, "orders", "__consumer_offsets");
            cluster.deleteAllTopicsAndWait(60_000);
            assertEquals(Set.of(), cluster.getAllTopicsInCluster());
        } finally {
            cluster.stop();
        }
    }
}
