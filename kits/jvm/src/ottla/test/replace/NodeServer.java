package ottla.test.replace;

import java.time.Duration;
import kafka.server.BrokerServer;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.metadata.BrokerState;

/**
 * A node, in the type by which tests stop and start one of Kafka's. Kafka's class itself stays as it is, because other libraries
 * in the same JVM may run a real broker with it.
 */
final class NodeServer extends BrokerServer {
    private EmbeddedCluster cluster;
    private int id;

    private NodeServer() {
        super(null);
    }

    static BrokerServer of(EmbeddedCluster cluster, int id) {
        NodeServer server = Reflection.allocate(NodeServer.class);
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
        throw Replacements.unsupported("BrokerServer.config()");
    }
}
