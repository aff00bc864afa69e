package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Properties;
import org.apache.kafka.streams.integration.utils.EmbeddedKafkaCluster;
import org.junit.jupiter.api.Test;

/** The clusters that the tests of Streams and Connect are built on. Each one's start sends and reads a record. */
class EmbeddedClustersTest {
    @Test
    void streams() throws Exception {
        var cluster = new EmbeddedKafkaCluster(3);
        cluster.start();
        try {
            cluster.createTopic("orders", 2, 3);
            assertTrue(cluster.getAllTopicsInCluster().contains("orders"));
        } finally {
            cluster.stop();
        }
    }

    @Test
    void connectKeepsItsRecordsOverARestart() throws Exception {
        var cluster = new org.apache.kafka.connect.util.clusters.EmbeddedKafkaCluster(3, new Properties());
        cluster.start();
        try {
            cluster.createTopic("orders");
            cluster.produce("orders", "tea");
            cluster.stopOnlyBrokers();
            assertTrue(cluster.runningBrokers().isEmpty());
            cluster.restartOnlyBrokers();
            assertEquals(3, cluster.runningBrokers().size());
            assertEquals(1, cluster.consume(1, 60_000, "orders").count());
        } finally {
            cluster.stop();
        }
    }
}
