package org.apache.kafka.common.test;

import java.util.Map;
import java.util.TreeMap;

import kafka.server.BrokerServer;

import harness.Cluster;
import harness.Stubs;

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.Uuid;

/**
 * Stands before Kafka's class of this name on the class path, on which the embedded clusters of Streams and Connect are
 * built: a cluster in other processes, with the features of a fresh one. In `Mode.ONE_NODE` all more brokers are
 * the first one again.
 */
public final class KafkaClusterTestKit implements AutoCloseable {
    private final Cluster cluster;
    private final TestKitNodes nodes;
    private final Map<Integer, BrokerServer> brokers = new TreeMap<>();

    public static final class Builder {
        private final Cluster.Wanted wanted = new Cluster.Wanted();
        private final TestKitNodes nodes;

        public Builder(TestKitNodes nodes) {
            this.nodes = nodes;
            nodes.controllerNodes().forEach((id, node) -> wanted.directoryIds.put(id, node.metadataDirectoryId()));
            wanted.controllers = nodes.controllerNodes().size();
            wanted.brokers = nodes.brokerNodes().size();
            wanted.clusterId = nodes.clusterId();
            wanted.brokerProtocol = nodes.brokerListenerProtocol().name;
            wanted.ofNode = Map.of(0, nodes.brokerNodes().get(0).propertyOverrides());
        }

        public Builder setConfigProp(String key, Object value) {
            wanted.settings.put(key, String.valueOf(value));
            return this;
        }

        public Builder setStandalone(boolean standalone) {
            wanted.standalone = standalone;
            return this;
        }

        public Builder setInitialVoterSet(Map<Integer, Uuid> voters) {
            wanted.initialVoters = voters;
            return this;
        }

        public KafkaClusterTestKit build() {
            return new KafkaClusterTestKit(Cluster.of(wanted), nodes);
        }
    }

    private KafkaClusterTestKit(Cluster cluster, TestKitNodes nodes) {
        this.cluster = cluster;
        this.nodes = nodes;
        cluster.brokers().forEach(node -> brokers.put(node.id, Stubs.broker(cluster, node)));
        nodes.brokerNodes().keySet().forEach(id -> brokers.putIfAbsent(id, brokers.get(0)));
    }

    public TestKitNodes nodes() {
        return nodes;
    }

    public Admin admin() {
        return Admin.create(cluster.clientSettings());
    }

    /** The launcher formats a node before its first start. */
    public void format() { }

    public void startup() {
        cluster.start();
    }

    public void waitForReadyBrokers() {
        cluster.awaitBrokers();
    }

    public String bootstrapServers() {
        return cluster.bootstrap();
    }

    public Map<Integer, BrokerServer> brokers() {
        return brokers;
    }

    public MockFaultHandler nonFatalFaultHandler() {
        return new MockFaultHandler("external");
    }

    @Override
    public void close() {
        cluster.close();
    }
}
