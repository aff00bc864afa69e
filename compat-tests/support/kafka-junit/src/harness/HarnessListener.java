package harness;

import java.io.IOException;
import java.net.Socket;
import java.util.Map;
import java.util.Properties;
import java.util.stream.Collectors;

/**
 * One more listener on every node, where the harness is a super user. There it asks for what Kafka's tests read from a
 * node's memory, whatever they have done to their own listeners and rights. The tests do not see it in a node's settings.
 */
final class HarnessListener {
    static final String NAME = "HARNESS";
    private static final String PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required "
        + "username=\"harness\" password=\"secret\" user_harness=\"secret\";";

    private HarnessListener() { }

    static void add(Cluster.Node node, Properties settings) {
        String address = NAME + "://localhost:" + node.ports.computeIfAbsent(NAME, name -> Ports.free());
        append(settings, "listeners", address);
        if (settings.containsKey("advertised.listeners")) {
            append(settings, "advertised.listeners", address);
        }
        if (!node.isBroker()) {
            append(settings, "controller.listener.names", NAME);
        }
        append(settings, "listener.security.protocol.map", NAME + ":SASL_PLAINTEXT");
        settings.put("listener.name.harness.sasl.enabled.mechanisms", "PLAIN");
        settings.put("listener.name.harness.plain.sasl.jaas.config", PLAIN);
        settings.put("listener.name.harness.connections.max.reauth.ms", "0");
        addSuperUser(settings, "User:harness");
    }

    static void addSuperUser(Properties settings, String principal) {
        settings.merge("super.users", principal, (old, more) -> old + ";" + more);
    }

    private static void append(Properties settings, String key, String item) {
        settings.merge(key, item, (old, more) -> old + "," + more);
    }

    static Socket connect(Cluster.Node node) throws IOException {
        return Wire.logIn(node.ports.get(NAME), "PLAIN", "\0harness\0secret");
    }

    static Map<String, Object> clientSettings(Cluster cluster) {
        String servers = cluster.brokers().map(node -> "localhost:" + node.ports.get(NAME)).collect(Collectors.joining(","));
        return Map.of("bootstrap.servers", servers, "security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "PLAIN",
            "sasl.jaas.config", PLAIN);
    }
}
