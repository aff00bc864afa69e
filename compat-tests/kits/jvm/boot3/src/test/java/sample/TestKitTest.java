package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.Map;
import java.util.Set;
import kafka.testkit.KafkaClusterTestKit;
import kafka.testkit.TestKitNodes;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.metadata.BrokerState;
import org.junit.jupiter.api.Test;

class TestKitTest {
    @Test
    void aClusterHasTheNodesAndSettingsThatWereAskedFor() throws Exception {
        var nodes = new TestKitNodes.Builder().setNumBrokerNodes(2).setNumControllerNodes(1).build();
        try (var cluster = new KafkaClusterTestKit.Builder(nodes).setConfigProp("num.partitions", 3).build()) {
            cluster.format();
            cluster.startup();
            cluster.waitForReadyBrokers();
            assertEquals(Set.of(0, 1), Clients.ports(cluster.bootstrapServers()).keySet());
            try (var admin = Admin.create(cluster.clientProperties());
                var producer = Clients.producer(cluster.bootstrapServers(), Map.of())) {
                assertEquals(nodes.clusterId(), admin.describeCluster().clusterId().get());
                assertEquals(3, producer.partitionsFor("orders").size());
            }
            try (var admin = Admin.create(Map.of("bootstrap.controllers", cluster.bootstrapControllers()))) {
                assertEquals(0, admin.describeMetadataQuorum().quorumInfo().get().leaderId());
            }
            cluster.brokers().get(1).shutdown();
            assertEquals(BrokerState.RUNNING, cluster.brokers().get(0).brokerState());
            assertEquals(BrokerState.NOT_RUNNING, cluster.brokers().get(1).brokerState());
            assertThrows(UnsupportedOperationException.class, cluster::controllers);
        }
    }
}
