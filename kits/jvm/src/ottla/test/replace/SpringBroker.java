package ottla.test.replace;

import static org.springframework.kafka.test.EmbeddedKafkaBroker.BROKER_LIST_PROPERTY;
import static org.springframework.kafka.test.EmbeddedKafkaBroker.BROKER_NEEDED;
import static org.springframework.kafka.test.EmbeddedKafkaBroker.DEFAULT_ADMIN_TIMEOUT;
import static org.springframework.kafka.test.EmbeddedKafkaBroker.LOOPBACK;
import static org.springframework.kafka.test.EmbeddedKafkaBroker.SPRING_EMBEDDED_KAFKA_BROKERS;

import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Function;
import org.apache.kafka.clients.admin.AdminClient;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import ottla.test.Ottla;
import ottla.test.OttlaException;

/**
 * What the replacements of Spring's embedded brokers share. It has the methods of {@link EmbeddedKafkaBroker}, but only its subclasses
 * have that type, which is a class before spring-kafka-test 3.1 and an interface since.
 */
public abstract class SpringBroker implements InitializingBean, DisposableBean, Replacement {
    private static final Duration ASSIGNMENT_TIMEOUT = Duration.ofMinutes(1);

    protected final EmbeddedCluster cluster;
    private final boolean isKraft;
    private final int partitions;
    private final Set<String> topics = ConcurrentHashMap.newKeySet();
    /** The object that the test has. */
    Object replaced = this;
    String addressProperty = Replacements.springAddressProperty();
    private int adminSeconds = DEFAULT_ADMIN_TIMEOUT;

    protected SpringBroker(boolean isKraft, int count, int partitions, String[] topics) {
        this.isKraft = isKraft;
        this.partitions = partitions;
        cluster = new EmbeddedCluster(count);
        if (topics != null) {
            this.topics.addAll(Arrays.asList(topics));
        }
    }

    public EmbeddedKafkaBroker brokerProperties(Map<String, String> properties) {
        // Spring passes Properties here, whose values need not be strings.
        ((Map<?, ?>) properties).forEach((key, value) -> cluster.set(key.toString(), value));
        return (EmbeddedKafkaBroker) this;
    }

    public EmbeddedKafkaBroker brokerProperty(String property, Object value) {
        cluster.set(property, value);
        return (EmbeddedKafkaBroker) this;
    }

    public EmbeddedKafkaBroker kafkaPorts(int... ports) {
        if (ports.length != cluster.count) {
            throw new IllegalArgumentException(cluster.count + " brokers need as many ports, or 0 for each: " + Arrays.toString(ports));
        }
        System.arraycopy(ports, 0, cluster.ports, 0, ports.length);
        return (EmbeddedKafkaBroker) this;
    }

    public EmbeddedKafkaBroker brokerListProperty(String property) {
        addressProperty = property;
        return (EmbeddedKafkaBroker) this;
    }

    public EmbeddedKafkaBroker adminTimeout(int seconds) {
        adminSeconds = seconds;
        return (EmbeddedKafkaBroker) this;
    }

    public void setAdminTimeout(int seconds) {
        adminSeconds = seconds;
    }

    @Override
    public synchronized void afterPropertiesSet() {
        if (cluster.isRunning()) {
            return;
        }
        cluster.setDefault("num.partitions", partitions);
        cluster.setDefault("group.initial.rebalance.delay.ms", 0);
        cluster.setDefault("offsets.topic.replication.factor", isKraft ? cluster.count : 1);
        cluster.setDefault("default.replication.factor", isKraft ? 1 : cluster.count);
        try {
            start();
        } catch (OttlaException e) {
            // Spring's KRaft broker ignores fixed ports, so tests that name one for several cached contexts or forks pass on it.
            if (!isKraft || !e.getMessage().matches("(?s).*cannot listen on .* in use.*")) {
                throw e;
            }
            Replacements.say("a fixed port of " + getBrokersAsString() + " is in use, so this embedded broker takes free ones");
            cluster.forgetPorts();
            start();
        }
        if (addressProperty == null) {
            addressProperty = System.getProperty(BROKER_LIST_PROPERTY, SPRING_EMBEDDED_KAFKA_BROKERS);
        }
        System.setProperty(addressProperty, getBrokersAsString());
        System.setProperty(SPRING_EMBEDDED_KAFKA_BROKERS, getBrokersAsString());
    }

    private void start() {
        Ottla.Builder builder = Ottla.builder();
        topics.forEach(topic -> builder.topics(topic + ":" + partitions + ":" + cluster.count));
        cluster.start(replaced.getClass().getName(), builder, isKraft ? "EXTERNAL" : "PLAINTEXT", "PLAINTEXT");
    }

    @Override
    public synchronized void destroy() {
        if (cluster.isRunning() && !isKraft) {
            System.clearProperty(addressProperty);
            System.clearProperty(SPRING_EMBEDDED_KAFKA_BROKERS);
        }
        cluster.stop();
    }

    @Override
    public Ottla ottla() {
        return cluster.ottla();
    }

    public String getBrokersAsString() {
        return cluster.addresses(isKraft ? "localhost" : LOOPBACK);
    }

    protected int[] ports() {
        return cluster.ports.clone();
    }

    public Set<String> getTopics() {
        return new HashSet<>(topics);
    }

    public int getPartitionsPerTopic() {
        return partitions;
    }

    public void doWithAdmin(java.util.function.Consumer<AdminClient> callback) {
        doWithAdminFunction(admin -> {
            callback.accept(admin);
            return null;
        });
    }

    public <T> T doWithAdminFunction(Function<AdminClient, T> callback) {
        try (AdminClient admin = AdminClient.create(Map.of("bootstrap.servers", getBrokersAsString()))) {
            return callback.apply(admin);
        }
    }

    public void addTopics(String... added) {
        throwFirst(addTopicsWithResults(added));
    }

    public void addTopics(NewTopic... added) {
        throwFirst(addTopicsWithResults(added));
    }

    private static void throwFirst(Map<String, Exception> results) {
        results.values().stream().filter(Objects::nonNull).findFirst().ifPresent(failure -> {
            throw new KafkaException(failure);
        });
    }

    public Map<String, Exception> addTopicsWithResults(String... added) {
        return create(Arrays.stream(added).distinct().map(name -> new NewTopic(name, partitions, (short) cluster.count))
            .toArray(NewTopic[]::new));
    }

    public Map<String, Exception> addTopicsWithResults(NewTopic... added) {
        for (NewTopic topic : added) {
            if (topics.contains(topic.name())) {
                throw new IllegalArgumentException("topic already exists: " + topic);
            }
            if (topic.replicationFactor() > cluster.count) {
                throw new IllegalArgumentException("the replication factor is above the number of brokers: " + topic);
            }
        }
        return create(added);
    }

    /** Maps each name to its failure, or to null. */
    private Map<String, Exception> create(NewTopic[] added) {
        if (!cluster.isRunning()) {
            throw new IllegalArgumentException(BROKER_NEEDED);
        }
        Map<String, Exception> results = new HashMap<>();
        doWithAdmin(admin -> admin.createTopics(List.of(added)).values().forEach((name, done) -> results.put(name, failureOf(done))));
        topics.addAll(results.keySet());
        return results;
    }

    private Exception failureOf(Future<?> future) {
        try {
            future.get(adminSeconds, TimeUnit.SECONDS);
            return null;
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            return e;
        } catch (ExecutionException | TimeoutException e) {
            return e;
        }
    }

    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer) {
        consumeFromAllEmbeddedTopics(consumer, false);
    }

    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topics.toArray(String[]::new));
    }

    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, String topic) {
        consumeFromEmbeddedTopics(consumer, false, topic);
    }

    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, boolean seekToEnd, String topic) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topic);
    }

    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, String... wanted) {
        consumeFromEmbeddedTopics(consumer, false, wanted);
    }

    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd, String... wanted) {
        Set<String> unknown = new HashSet<>(List.of(wanted));
        unknown.removeAll(topics);
        if (!unknown.isEmpty()) {
            throw new IllegalStateException("topic(s):'" + unknown + "' are not in embedded topic list");
        }
        Assignment assignment = new Assignment();
        consumer.subscribe(List.of(wanted), assignment);
        for (long start = System.nanoTime(); !assignment.first.isDone(); consumer.poll(Duration.ofMillis(20))) {
            if (System.nanoTime() - start > ASSIGNMENT_TIMEOUT.toNanos()) {
                throw new IllegalStateException("the consumer was assigned no partitions of " + List.of(wanted));
            }
        }
        Collection<TopicPartition> assigned = assignment.first.join();
        if (seekToEnd) {
            consumer.seekToEnd(assigned);
            // A seek is lazy, and would otherwise pass over the records that the test sends next.
            assigned.forEach(consumer::position);
        } else {
            consumer.seekToBeginning(assigned);
        }
    }

    private static final class Assignment implements ConsumerRebalanceListener {
        private final CompletableFuture<Collection<TopicPartition>> first = new CompletableFuture<>();

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> assigned) {
            first.complete(assigned);
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> revoked) { }
    }
}
