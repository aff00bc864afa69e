package ottla.test.replace;

import java.time.Duration;
import kafka.server.KafkaConfig;
import kafka.server.KafkaServer;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.metadata.BrokerState;

/** Like {@link NodeServer}, in the type that a broker with ZooKeeper has. */
final class ZooKeeperNodeServer extends KafkaServer {
    private EmbeddedCluster cluster;
    private int id;

    private ZooKeeperNodeServer() {
        super(null, null, null, false);
    }

    static KafkaServer of(EmbeddedCluster cluster, int id) {
        ZooKeeperNodeServer server = Reflection.allocate(ZooKeeperNodeServer.class);
        server.cluster = cluster;
        server.id = id;
        return server;
    }

    @Override
    public void startup() {
        cluster.ottla().startNode(id);
    }

    @Override
    public void shutdown(Duration timeout) {
        shutdown();
    }

    @Override
    public void shutdown() {
        if (cluster.isRunning()) {
            cluster.ottla().stopNode(id);
        }
    }

    /** {@link #shutdown} has waited. */
    @Override
    public void awaitShutdown() { }

    @Override
    public boolean isShutdown() {
        return brokerState() == BrokerState.NOT_RUNNING;
    }

    @Override
    public BrokerState brokerState() {
        return BrokerState.valueOf(cluster.stateOf(id));
    }

    @Override
    public int boundPort(ListenerName listener) {
        return cluster.ports[id];
    }

    @Override
    public KafkaConfig config() {
        throw Replacements.unsupported("KafkaServer.config()");
    }
}
