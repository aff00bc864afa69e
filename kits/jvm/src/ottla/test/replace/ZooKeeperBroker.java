package ottla.test.replace;

import static org.springframework.kafka.test.EmbeddedKafkaBroker.LOOPBACK;

import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import kafka.server.KafkaServer;
import kafka.zookeeper.ZooKeeperClient;
import org.springframework.kafka.test.core.BrokerAddress;

/** What the replacements of Spring's brokers with ZooKeeper share. None runs, so its options have no effect. */
public abstract class ZooKeeperBroker extends SpringBroker {
    public static final String SPRING_EMBEDDED_ZOOKEEPER_CONNECT = "spring.embedded.zookeeper.connect";
    public static final int DEFAULT_ZK_SESSION_TIMEOUT = 18_000;
    public static final int DEFAULT_ZK_CONNECTION_TIMEOUT = 18_000;

    private int zkPort;

    protected ZooKeeperBroker(int count, int partitions, String[] topics) {
        super(false, count, partitions, topics);
    }

    /** Tests have placeholders for the property, which must resolve even though nothing listens there. */
    @Override
    public void afterPropertiesSet() {
        super.afterPropertiesSet();
        System.setProperty(SPRING_EMBEDDED_ZOOKEEPER_CONNECT, LOOPBACK + ":" + zkPort);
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

    public void setZkPort(int port) {
        zkPort = port;
    }

    public int getZkPort() {
        return zkPort;
    }

    public String getZookeeperConnectionString() {
        Replacements.say("no ZooKeeper runs at getZookeeperConnectionString(); a test that uses it needs -Dottla.enabled=false");
        return LOOPBACK + ":" + zkPort;
    }

    public List<KafkaServer> getKafkaServers() {
        return IntStream.range(0, cluster.count).mapToObj(this::getKafkaServer).collect(Collectors.toList());
    }

    public KafkaServer getKafkaServer(int id) {
        return ZooKeeperNodeServer.of(cluster, Objects.checkIndex(id, cluster.count));
    }

    public ZooKeeperClient getZooKeeperClient() {
        throw Replacements.unsupported("getZooKeeperClient()");
    }
}
