package ottla.test.replace;

import java.util.Collection;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Properties;
import java.util.Set;
import java.util.TreeMap;
import java.util.stream.Collectors;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.controller.Controller;
import ottla.test.Ottla;

/** What the replacements of Kafka's {@code KafkaClusterTestKit} share. */
public abstract class TestKit implements Replacement, AutoCloseable {
    /** The users that Kafka's kit has on a SASL listener. */
    private static final String ADMIN = "plain-admin";
    private static final String ADMIN_LOGIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
        + " username=\"plain-admin\" password=\"plain-admin-secret\"";
    private static final String USERS = " user_plain-admin=\"plain-admin-secret\" user_plain-user1=\"plain-user1-secret\"";

    private final EmbeddedCluster cluster;
    private final String listener;
    private final String protocol;
    private final Map<Integer, BrokerServer> brokers = new TreeMap<>();

    protected TestKit(EmbeddedCluster cluster, String listener, String protocol) {
        this.cluster = cluster;
        this.listener = listener;
        this.protocol = protocol;
    }

    /** {@code overrides} has the own settings of each broker. */
    protected static EmbeddedCluster describe(String clusterId, Map<String, Object> settings, Collection<Map<String, String>> overrides) {
        if (Set.copyOf(overrides).size() != 1) {
            throw Replacements.unsupported(overrides.isEmpty() ? "A cluster without brokers" : "A setting for only some brokers");
        }
        EmbeddedCluster cluster = new EmbeddedCluster(overrides.size());
        settings.forEach(cluster::set);
        overrides.iterator().next().forEach(cluster::set);
        cluster.setDefault("ottla.cluster.id", clusterId);
        cluster.setDefault("default.replication.factor", 1);
        return cluster;
    }

    /** Ottla needs no formatting. */
    public void format() { }

    public void startup() {
        if (isSasl()) {
            cluster.setDefault("sasl.enabled.mechanisms", "PLAIN");
            cluster.setDefault("sasl.mechanism.inter.broker.protocol", "PLAIN");
            cluster.setDefault("listener.name." + listener.toLowerCase(Locale.ROOT) + ".plain.sasl.jaas.config",
                ADMIN_LOGIN + USERS + ";");
            cluster.setDefault("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
            cluster.setDefault("super.users", "User:" + ADMIN);
        }
        if (!cluster.isRunning()) {
            cluster.start(getClass().getName(), Ottla.builder(), listener, protocol);
        }
    }

    private boolean isSasl() {
        return protocol.equals("SASL_PLAINTEXT");
    }

    /** {@link #startup} has waited for them. */
    public void waitForReadyBrokers() {
        ottla();
    }

    public String bootstrapServers() {
        ottla();
        return cluster.addresses("localhost");
    }

    public String bootstrapControllers() {
        return ottla().nodes().stream().map(node -> (String) node.get("controller")).filter(Objects::nonNull)
            .collect(Collectors.joining(","));
    }

    public Properties clientProperties() {
        return withBootstrap(new Properties(), false);
    }

    protected <T extends Map<? super String, Object>> T withBootstrap(T settings, boolean toControllers) {
        settings.remove(toControllers ? "bootstrap.servers" : "bootstrap.controllers");
        settings.putIfAbsent(toControllers ? "bootstrap.controllers" : "bootstrap.servers",
            toControllers ? bootstrapControllers() : bootstrapServers());
        return settings;
    }

    public Admin admin() {
        return admin(Map.of());
    }

    public Admin admin(Map<String, Object> settings) {
        return admin(settings, false);
    }

    public Admin admin(Map<String, Object> settings, boolean toControllers) {
        Map<String, Object> all = withBootstrap(new HashMap<>(settings), toControllers);
        all.putIfAbsent("security.protocol", protocol);
        if (isSasl()) {
            all.putIfAbsent("sasl.mechanism", "PLAIN");
            all.putIfAbsent("sasl.jaas.config", ADMIN_LOGIN + ";");
        }
        return Admin.create(all);
    }

    public synchronized Map<Integer, BrokerServer> brokers() {
        for (int id = brokers.size(); id < cluster.count; id++) {
            brokers.put(id, NodeServer.of(cluster, id));
        }
        return brokers;
    }

    public Map<Integer, ControllerServer> controllers() {
        throw Replacements.unsupported("controllers()");
    }

    public Controller waitForActiveController() {
        throw Replacements.unsupported("waitForActiveController()");
    }

    public Map<Integer, ?> raftManagers() {
        throw Replacements.unsupported("raftManagers()");
    }

    @Override
    public Ottla ottla() {
        return cluster.ottla();
    }

    @Override
    public void close() {
        cluster.stop();
    }
}
