package org.apache.kafka.common.test;

import java.util.Map;
import java.util.TreeMap;

import kafka.server.BrokerServer;

import harness.Cluster;
import harness.Stubs;

/**
 * Stands before Kafka's class of this name on the class path, on which the embedded clusters of Streams and Connect are
 * built: a cluster in other processes, with the features of a fresh one. All more brokers are the first one again.
 */
public final class KafkaClusterTestKit implements AutoCloseable {
    private final Cluster cluster;
    private final Map<Integer, BrokerServer> brokers = new TreeMap<>();

    public static final class Builder {
        private final Cluster.Wanted wanted = new Cluster.Wanted();

        public Builder(TestKitNodes nodes) {
            wanted.brokers = nodes.brokerNodes().size();
            wanted.clusterId = nodes.clusterId();
            wanted.brokerProtocol = nodes.brokerListenerProtocol().name;
            wanted.ofNode = Map.of(0, nodes.brokerNodes().get(0).propertyOverrides());
        }

        public Builder setConfigProp(String key, Object value) {
            wanted.settings.put(key, String.valueOf(value));
            return this;
        }

        public KafkaClusterTestKit build() {
            return new KafkaClusterTestKit(Cluster.of(wanted));
        }
    }

    private KafkaClusterTestKit(Cluster cluster) {
        this.cluster = cluster;
        BrokerServer broker = Stubs.broker(cluster, cluster.node(0));
        for (int id = 0; id < cluster.wanted().brokers; id++) {
            brokers.put(id, broker);
        }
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
