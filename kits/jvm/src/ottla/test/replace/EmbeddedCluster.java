package ottla.test.replace;

import static ottla.test.replace.Listeners.nameOf;
import static ottla.test.replace.Listeners.portOf;
import static ottla.test.replace.Listeners.split;

import java.util.Arrays;
import java.util.Collection;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.UUID;
import java.util.stream.Collectors;
import org.apache.kafka.common.config.types.Password;
import ottla.test.Ottla;
import ottla.test.OttlaException;

/** A local cluster that is described by the settings of an embedded Kafka. Its nodes count from 0, as those of Kafka do. */
public final class EmbeddedCluster implements Replacement {
    /** The settings of identity, place and quorum, which the local cluster chooses. */
    private static final String OWNED = "(node|broker)\\.id|port|process\\.roles|(metadata\\.)?log\\.dirs?|zookeeper\\..*"
        + "|controller\\.(quorum\\..*|listener\\.names)|security\\.inter\\.broker\\.protocol";
    private static final String INTER_BROKER = "inter.broker.listener.name";

    final int count;
    /** One for each node; 0 is a free one. */
    final int[] ports;
    private final Map<String, String> settings = new TreeMap<>();
    private volatile Ottla ottla;

    EmbeddedCluster(int count) {
        this.count = count;
        ports = new int[count];
    }

    /** Takes the types of values that Kafka takes. */
    void set(String key, Object value) {
        settings.put(key, text(value));
    }

    void setDefault(String key, Object value) {
        settings.putIfAbsent(key, text(value));
    }

    private static String text(Object value) {
        if (value instanceof Collection) {
            return ((Collection<?>) value).stream().map(EmbeddedCluster::text).collect(Collectors.joining(","));
        }
        if (value instanceof Password) {
            return ((Password) value).value();
        }
        return value instanceof Class ? ((Class<?>) value).getName() : String.valueOf(value);
    }

    /** {@code listener} and {@code protocol} are what the library gives its clients unless the settings say otherwise. */
    void start(String replaced, Ottla.Builder builder, String listener, String protocol) {
        Replacements.announce(replaced);
        Map<String, String> kept = new TreeMap<>(settings);
        kept.keySet().removeIf(key -> key.matches(OWNED));
        String standard = "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL";
        String own = listener.equals(protocol) ? "" : "," + listener + ":" + protocol;
        kept.putIfAbsent("listener.security.protocol.map", standard + own);
        kept.computeIfPresent("authorizer.class.name", (key, name) -> Replacements.authorizer(name));
        placeListeners(builder, kept, listener);
        String logins = System.getProperty("java.security.auth.login.config");
        if (logins != null && kept.keySet().stream().anyMatch(key -> key.contains("sasl."))) {
            builder.variable("KAFKA_OPTS", "-Djava.security.auth.login.config=\"" + logins + "\"");
        }
        // Every embedded broker of Kafka 4 is that of its test kit, which turns on the early features.
        Release.ofClassPath().withEarlyFeatures().choose(kept).ifPresent(builder::asKafka);
        // The test's settings may have an authorizer and no user, and the kit must still stop and start nodes.
        String login = kept.computeIfAbsent("ottla.test.login", key -> "kit:" + UUID.randomUUID());
        ottla = builder.login(login).settings(kept).start();
        String[] addresses = ottla.bootstrapServers().split(",");
        Arrays.setAll(ports, node -> ports[node] != 0 ? ports[node] : portOf(addresses[node]));
    }

    void forgetPorts() {
        Arrays.fill(ports, 0);
        settings.computeIfPresent("listeners", (key, listeners) -> listeners.replaceAll(":\\d+\\s*(?=,|$)", ":0"));
        settings.remove("advertised.listeners");
    }

    private void placeListeners(Ottla.Builder builder, Map<String, String> kept, String usual) {
        List<String> listeners = forClients(settings.getOrDefault("listeners", usual + "://localhost:0"));
        if (listeners.isEmpty()) {
            throw new OttlaException("`listeners` has none for clients: " + settings.get("listeners"));
        }
        listeners.sort(Comparator.comparing(listener -> !nameOf(listener).equalsIgnoreCase(usual)));
        String first = listeners.get(0);
        if (portOf(first) != 0) {
            ports[0] = portOf(first);
        }
        listeners.set(0, first.substring(0, first.lastIndexOf(':') + 1) + ports[0]);
        if (count == 1 && listeners.size() > 1) {
            // A local cluster has only one listener for clients.
            kept.put("node.id", "0");
        } else {
            listeners = listeners.subList(0, 1);
            builder.brokers(count);
            kept.put("ottla.brokers.first.id", "0");
            if (Arrays.stream(ports).anyMatch(port -> port != 0)) {
                kept.put("ottla.brokers.ports", Arrays.stream(ports).mapToObj(String::valueOf).collect(Collectors.joining(",")));
            }
        }
        List<String> names = listeners.stream().map(Listeners::nameOf).collect(Collectors.toList());
        kept.put("listeners", String.join(",", listeners));
        List<String> advertised = forClients(kept.getOrDefault("advertised.listeners", ""));
        advertised.removeIf(listener -> !names.contains(nameOf(listener)));
        kept.compute("advertised.listeners", (key, given) -> advertised.isEmpty() ? null : String.join(",", advertised));
        String between = settings.getOrDefault(INTER_BROKER, settings.get("security.inter.broker.protocol"));
        kept.put(INTER_BROKER, names.contains(between) ? between : names.get(0));
    }

    List<String> forClients(String listeners) {
        List<String> controllers = split(settings.getOrDefault("controller.listener.names", "CONTROLLER"));
        List<String> all = split(listeners);
        all.removeIf(listener -> controllers.contains(nameOf(listener)));
        return all;
    }

    boolean isRunning() {
        return ottla != null && ottla.isRunning();
    }

    /** By the names of Kafka's {@code BrokerState}. */
    String stateOf(int id) {
        Object state = isRunning() ? ottla.nodes().get(id).get("state") : "stopped";
        return Map.of("starting", "STARTING", "running", "RUNNING", "stopping", "SHUTTING_DOWN").getOrDefault(state, "NOT_RUNNING");
    }

    String addresses(String host) {
        return Arrays.stream(ports).mapToObj(port -> host + ":" + port).collect(Collectors.joining(","));
    }

    @Override
    public Ottla ottla() {
        if (ottla == null) {
            throw new IllegalStateException("the embedded broker has not been started");
        }
        return ottla;
    }

    void stop() {
        if (ottla != null) {
            ottla.stop();
        }
    }
}
