package ottla.test.replace;

import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Collectors;
import org.springframework.kafka.test.EmbeddedKafkaBroker;

/** Makes the twins of Spring's brokers whose classes were loaded too early to be replaced. */
final class SpringTwin {
    private static final String KRAFT = "org.springframework.kafka.test.EmbeddedKafkaKraftBroker";

    private SpringTwin() { }

    static void install(String name, String neighbour) {
        Class<?> twin = name.equals(KRAFT) ? SpringBroker.class : ZooKeeperBroker.class;
        // The setters that return the broker stay with the original, from which the twin takes their values.
        Set<String> methods = Arrays.stream(twin.getMethods()).filter(method -> method.getReturnType() != EmbeddedKafkaBroker.class)
            .filter(method -> method.getDeclaringClass() != Object.class).map(Method::getName).collect(Collectors.toSet());
        Twins.makeAt("afterPropertiesSet", SpringTwin::make);
        Twins.patch(name, neighbour, methods);
    }

    private static Object make(Object original) {
        // No constructor has filled the fields of a mock.
        if (Reflection.field(original, "brokerProperties", null) == null) {
            return null;
        }
        // It was started on Kafka before its class was patched.
        if (Reflection.field(original, "initialized", new AtomicBoolean()).get()) {
            return null;
        }
        int count = Reflection.field(original, "count", 1);
        int partitions = Reflection.field(original, "partitionsPerTopic", 2);
        String[] topics = Reflection.field(original, "topics", Set.<String>of()).toArray(String[]::new);
        boolean hasZooKeeper = Reflection.field(original, "zkPort", null) != null;
        SpringBroker twin = hasZooKeeper ? withZooKeeper(count, partitions, topics) : new SpringBroker(true, count, partitions, topics) { };
        twin.replaced = original;
        twin.addressProperty = Reflection.field(original, "brokerListProperty", null);
        Reflection.<Map<?, ?>>field(original, "brokerProperties", Map.of()).forEach((key, value) -> twin.cluster.set((String) key, value));
        System.arraycopy(Reflection.field(original, "kafkaPorts", new int[count]), 0, twin.cluster.ports, 0, count);
        return twin;
    }

    private static SpringBroker withZooKeeper(int count, int partitions, String[] topics) {
        return new ZooKeeperBroker(count, partitions, topics) { };
    }
}
