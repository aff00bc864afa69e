package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.test.KafkaClusterTestKit;
import org.apache.kafka.common.test.TestKitNodes;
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
            try (var admin = cluster.admin(); var producer = Clients.producer(cluster.bootstrapServers(), Map.of())) {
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

    @Test
    void aSaslListenerHasTheUsersOfKafkasKit() throws Exception {
        var nodes = new TestKitNodes.Builder().setNumBrokerNodes(1).setNumControllerNodes(1)
            .setBrokerSecurityProtocol(SecurityProtocol.SASL_PLAINTEXT).build();
        try (var cluster = new KafkaClusterTestKit.Builder(nodes).build()) {
            cluster.startup();
            try (var admin = cluster.admin(); var user = cluster.admin(Map.of("sasl.jaas.config",
                "org.apache.kafka.common.security.plain.PlainLoginModule required username=plain-user1 password=plain-user1-secret;"))) {
                assertEquals(0, admin.describeAcls(AclBindingFilter.ANY).values().get().size());
                var refusal = assertThrows(Exception.class, () -> user.describeAcls(AclBindingFilter.ANY).values().get());
                assertEquals("ClusterAuthorizationException", refusal.getCause().getClass().getSimpleName());
            }
            cluster.brokers().get(0).shutdown();
        }
    }

    @Test
    void aSettingForOneBrokerOfTwoIsRefused() {
        var nodes = new TestKitNodes.Builder().setNumBrokerNodes(2).setNumControllerNodes(1)
            .setPerServerProperties(Map.of(1, Map.of("broker.rack", "b"))).build();
        assertThrows(UnsupportedOperationException.class, new KafkaClusterTestKit.Builder(nodes)::build);
    }
}
