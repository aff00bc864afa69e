package ottla.test.replace;

import java.lang.reflect.Field;
import java.time.Duration;
import java.util.Map;
import kafka.server.BrokerServer;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.metadata.BrokerState;
import ottla.test.OttlaException;

/**
 * A node, in the type by which tests stop and start one of Kafka's. Kafka's class itself stays as it is, because other libraries
 * in the same JVM may run a real broker with it.
 */
final class NodeServer extends BrokerServer {
    private static final Map<String, BrokerState> STATES =
        Map.of("starting", BrokerState.STARTING, "running", BrokerState.RUNNING, "stopping", BrokerState.SHUTTING_DOWN);

    private EmbeddedCluster cluster;
    private int id;

    private NodeServer() {
        super(null);
    }

    /** Calls no constructor, since Kafka's would build a broker. */
    static BrokerServer of(EmbeddedCluster cluster, int id) {
        try {
            Field unsafe = Class.forName("sun.misc.Unsafe").getDeclaredField("theUnsafe");
            unsafe.setAccessible(true);
            Object made = unsafe.getType().getMethod("allocateInstance", Class.class).invoke(unsafe.get(null), NodeServer.class);
            NodeServer server = (NodeServer) made;
            server.cluster = cluster;
            server.id = id;
            return server;
        } catch (ReflectiveOperationException e) {
            throw new OttlaException("brokers() needs the JDK's module jdk.unsupported", e);
        }
    }

    @Override
    public void startup() {
        cluster.ottla().startNode(id);
    }

    @Override
    public void shutdown(Duration timeout) {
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
        Object state = cluster.isRunning() ? cluster.ottla().nodes().get(id).get("state") : "stopped";
        return STATES.getOrDefault(state, BrokerState.NOT_RUNNING);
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
