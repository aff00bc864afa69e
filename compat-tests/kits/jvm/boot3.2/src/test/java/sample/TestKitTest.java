package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Map;
import kafka.testkit.KafkaClusterTestKit;
import kafka.testkit.TestKitNodes;
import org.apache.kafka.metadata.BrokerState;
import org.junit.jupiter.api.Test;

/** In Kafka 3.6 the settings are strings, and the getters of the nodes have other types. */
class TestKitTest {
    @Test
    void aClusterHasTheNodesAndSettingsThatWereAskedFor() throws Exception {
        var nodes = new TestKitNodes.Builder().setNumBrokerNodes(2).setNumControllerNodes(1).build();
        try (var cluster = new KafkaClusterTestKit.Builder(nodes).setConfigProp("num.partitions", "3").build()) {
            cluster.format();
            cluster.startup();
            try (var producer = Clients.producer(cluster.clientProperties().getProperty("bootstrap.servers"), Map.of())) {
                assertEquals(3, producer.partitionsFor("orders").size());
            }
            cluster.brokers().get(1).shutdown();
            assertEquals(BrokerState.NOT_RUNNING, cluster.brokers().get(1).brokerState());
        }
    }
}
