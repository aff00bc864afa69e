package org.springframework.kafka.test;

import java.util.Arrays;
import java.util.List;
import kafka.server.KafkaServer;
import kafka.zookeeper.ZooKeeperClient;
import org.springframework.kafka.test.core.BrokerAddress;
import ottla.test.replace.Replacements;
import ottla.test.replace.SpringBroker;

/** Takes the place of Spring's class of this name. No ZooKeeper runs, so its options have no effect. */
public class EmbeddedKafkaZKBroker extends SpringBroker {
    public static final String SPRING_EMBEDDED_ZOOKEEPER_CONNECT = "spring.embedded.zookeeper.connect";
    public static final int DEFAULT_ZK_SESSION_TIMEOUT = 18_000;
    public static final int DEFAULT_ZK_CONNECTION_TIMEOUT = 18_000;

    private int zkPort;

    public EmbeddedKafkaZKBroker(int count) {
        this(count, false);
    }

    public EmbeddedKafkaZKBroker(int count, boolean controlledShutdown, String... topics) {
        this(count, controlledShutdown, 2, topics);
    }

    public EmbeddedKafkaZKBroker(int count, boolean controlledShutdown, int partitions, String... topics) {
        super(false, count, partitions, topics);
    }

    @Override
    public EmbeddedKafkaZKBroker kafkaPorts(int... ports) {
        super.kafkaPorts(ports);
        return this;
    }

    /** Tests have placeholders for the property, which must resolve even though nothing listens there. */
    @Override
    public void afterPropertiesSet() {
        super.afterPropertiesSet();
        System.setProperty(SPRING_EMBEDDED_ZOOKEEPER_CONNECT, getZookeeperConnectionString());
    }

    public BrokerAddress getBrokerAddress(int index) {
        return getBrokerAddresses()[index];
    }

    public BrokerAddress[] getBrokerAddresses() {
        return Arrays.stream(ports()).mapToObj(port -> new BrokerAddress(LOOPBACK, port)).toArray(BrokerAddress[]::new);
    }

    /** Stops that broker, until {@link #restart}. */
    public void bounce(BrokerAddress address) {
        int[] ports = ports();
        for (int id = 0; id < ports.length; id++) {
            if (ports[id] == address.getPort()) {
                ottla().stopNode(id);
            }
        }
    }

    public void restart(int index) {
        ottla().startNode(index);
    }

    public EmbeddedKafkaZKBroker zkPort(int port) {
        zkPort = port;
        return this;
    }

    public void setZkPort(int port) {
        zkPort = port;
    }

    public int getZkPort() {
        return zkPort;
    }

    public String getZookeeperConnectionString() {
        return LOOPBACK + ":" + zkPort;
    }

    public EmbeddedKafkaZKBroker zkConnectionTimeout(int millis) {
        return this;
    }

    public EmbeddedKafkaZKBroker zkSessionTimeout(int millis) {
        return this;
    }

    public List<KafkaServer> getKafkaServers() {
        throw Replacements.unsupported("getKafkaServers()");
    }

    public KafkaServer getKafkaServer(int id) {
        throw Replacements.unsupported("getKafkaServer()");
    }

    public EmbeddedZookeeper getZookeeper() {
        throw Replacements.unsupported("getZookeeper()");
    }

    public ZooKeeperClient getZooKeeperClient() {
        throw Replacements.unsupported("getZooKeeperClient()");
    }

    /** Only gives {@link #getZookeeper} its type. It is not defined, so Spring's class of this name stays. */
    public static final class EmbeddedZookeeper { }
}
