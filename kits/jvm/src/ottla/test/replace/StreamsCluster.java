package ottla.test.replace;

import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.function.Function;
import java.util.function.Predicate;
import kafka.zk.EmbeddedZookeeper;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.InterruptException;
import org.apache.kafka.test.TestUtils;
import ottla.test.Ottla;

/** The methods of Streams' {@code EmbeddedKafkaCluster} in Kafka 3, which does not use the test kit. */
public abstract class StreamsCluster implements Replacement {
    private static final long PATIENCE_MS = 30_000;

    private final EmbeddedCluster cluster;
    private final Properties settings;
    private final List<Properties> overrides;
    private EmbeddedZookeeper zooKeeper;

    protected StreamsCluster(int count, Properties settings, List<Properties> overrides) {
        cluster = new EmbeddedCluster(count);
        this.settings = settings;
        this.overrides = overrides;
    }

    public void start() {
        if (Set.copyOf(overrides).size() > 1) {
            throw Replacements.unsupported("A setting for only some brokers");
        }
        if (cluster.isRunning()) {
            return;
        }
        cluster.forgetPorts();
        settings.forEach((key, value) -> cluster.set(key.toString(), value));
        for (Properties own : overrides) {
            own.forEach((key, value) -> cluster.set(key.toString(), value));
        }
        cluster.setDefault("default.replication.factor", 1);
        cluster.setDefault("offsets.topic.replication.factor", 1);
        cluster.setDefault("group.min.session.timeout.ms", 0);
        cluster.setDefault("message.max.bytes", 1_000_000);
        cluster.start(getClass().getName(), Ottla.builder(), "PLAINTEXT", "PLAINTEXT");
    }

    public synchronized void stop() {
        if (zooKeeper != null) {
            zooKeeper.shutdown();
            zooKeeper = null;
        }
        cluster.stop();
    }

    @Override
    public Ottla ottla() {
        return cluster.ottla();
    }

    /** Some applications keep data of their own there, so the first call starts one. It knows nothing of the brokers. */
    public synchronized String zKConnectString() {
        if (zooKeeper == null) {
            zooKeeper = new EmbeddedZookeeper();
        }
        return "127.0.0.1:" + zooKeeper.port();
    }

    public String bootstrapServers() {
        return Listeners.split(ottla().bootstrapServers()).get(0);
    }

    public void createTopics(String... topics) throws InterruptedException {
        for (String topic : topics) {
            createTopic(topic);
        }
    }

    public void createTopic(String topic) throws InterruptedException {
        createTopic(topic, 1, 1);
    }

    public void createTopic(String topic, int partitions, int replicas) throws InterruptedException {
        createTopic(topic, partitions, replicas, Map.of());
    }

    public void createTopic(String topic, int partitions, int replicas, Map<String, String> configs) throws InterruptedException {
        NewTopic wanted = new NewTopic(topic, partitions, (short) replicas).configs(configs);
        ask(admin -> admin.createTopics(List.of(wanted)).all());
        awaitTopics(PATIENCE_MS, present -> present.contains(topic));
    }

    public void deleteTopic(String topic) {
        deleteTopics(topic);
    }

    public void deleteTopics(String... topics) {
        Set<String> present = getAllTopicsInCluster();
        present.retainAll(List.of(topics));
        ask(admin -> admin.deleteTopics(present).all());
    }

    public void deleteTopicAndWait(String topic) throws InterruptedException {
        deleteTopicsAndWait(topic);
    }

    public void deleteTopicsAndWait(String... topics) throws InterruptedException {
        deleteTopicsAndWait(PATIENCE_MS, topics);
    }

    public void deleteTopicsAndWait(long timeoutMs, String... topics) throws InterruptedException {
        deleteTopics(topics);
        if (timeoutMs > 0) {
            awaitTopics(timeoutMs, present -> Collections.disjoint(present, List.of(topics)));
        }
    }

    public void deleteAllTopicsAndWait(long timeoutMs) throws InterruptedException {
        deleteTopicsAndWait(timeoutMs, getAllTopicsInCluster().toArray(String[]::new));
    }

    public void waitForRemainingTopics(long timeoutMs, String... topics) throws InterruptedException {
        Set<String> expected = Set.copyOf(List.of(topics));
        awaitTopics(timeoutMs, expected::equals);
    }

    public Set<String> getAllTopicsInCluster() {
        return ask(admin -> admin.listTopics(new ListTopicsOptions().listInternal(true)).names());
    }

    /** Only what has been set for this topic. */
    public Properties getLogConfig(String topic) {
        ConfigResource resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        var config = ask(admin -> admin.describeConfigs(List.of(resource)).values().get(resource));
        Properties own = new Properties();
        for (ConfigEntry entry : config.entries()) {
            if (entry.source() == ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG) {
                own.setProperty(entry.name(), entry.value());
            }
        }
        return own;
    }

    private void awaitTopics(long timeoutMs, Predicate<Set<String>> condition) throws InterruptedException {
        TestUtils.waitForCondition(() -> condition.test(getAllTopicsInCluster()), timeoutMs, "The cluster has other topics.");
    }

    private <T> T ask(Function<Admin, Future<T>> question) {
        Properties client = new Properties();
        if (String.valueOf(settings.get("listeners")).contains("SSL")) {
            client.putAll(settings);
            client.keySet().removeIf(key -> !key.toString().startsWith("ssl.truststore."));
            client.put("security.protocol", "SSL");
        }
        client.put("bootstrap.servers", bootstrapServers());
        try (Admin admin = Admin.create(client)) {
            return question.apply(admin).get();
        } catch (InterruptedException e) {
            throw new InterruptException(e);
        } catch (ExecutionException e) {
            throw new KafkaException(e);
        }
    }
}
