package harness;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;

import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.utils.Utils;

/**
 * Replaces the classes that tests put into a node with settings that give the same principals, on Kafka as on Ottla.
 * - A principal builder that reads certificates becomes `ssl.principal.mapping.rules`.
 * - Any other runs in a `LoginRelay` before each of a broker's PLAINTEXT listeners. The brokers then use `HarnessListener`
 *   between themselves, as a super user.
 * - On a controller it only names the nodes, so it is dropped and the nodes, being anonymous, become super users.
 * - A subclass of StandardAuthorizer becomes StandardAuthorizer.
 */
final class Plugins {
    static final String STANDARD_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    private static final String BUILDER = "principal.builder.class";
    private static final String SERVER_RULES = "RULE:^O=A server,CN=.*$/server/,RULE:^.*,CN=super-user$/server/,";
    private static final Map<String, String> MAPPING_RULES = Map.of(
        "kafka.api.SslEndToEndAuthorizationTest$TestPrincipalBuilder", SERVER_RULES + "DEFAULT",
        "kafka.api.SslAdminIntegrationTest$TestPrincipalBuilder", SERVER_RULES + "RULE:^.*,CN=client$/client/,RULE:^.+$/ANONYMOUS/");
    private static final Set<String> AUTHORIZERS = Set.of("kafka.server.AlterCredentialsTest$TestStandardAuthorizer",
        "kafka.api.SslAdminIntegrationTest$TestableStandardAuthorizer");

    /** By the port that clients know. */
    private final Map<Integer, LoginRelay> relays = new HashMap<>();

    static boolean isReplaced(String key, String value) {
        return Mode.isSecured() && (key.endsWith(BUILDER) || AUTHORIZERS.contains(value));
    }

    void replace(Cluster.Node node, Properties settings) {
        if (AUTHORIZERS.contains(settings.getProperty("authorizer.class.name", ""))) {
            settings.put("authorizer.class.name", STANDARD_AUTHORIZER);
        }
        String common = (String) settings.remove(BUILDER);
        if (common != null && MAPPING_RULES.containsKey(common)) {
            settings.put("ssl.principal.mapping.rules", MAPPING_RULES.get(common));
        } else if (node.isBroker()) {
            for (String listener : List.copyOf(node.ports.keySet())) {
                Object builder = settings.remove(new ListenerName(listener).configPrefix() + BUILDER);
                if (!listener.equals(HarnessListener.NAME) && (builder != null || common != null)) {
                    relay(settings, listener, node.ports.get(listener), builder != null ? (String) builder : common);
                }
            }
        } else if (common != null) {
            HarnessListener.addSuperUser(settings, "User:ANONYMOUS");
        }
    }

    private void relay(Properties settings, String listener, int port, String builder) {
        String protocols = settings.getProperty("listener.security.protocol.map");
        if (!protocols.contains(listener + ":PLAINTEXT")) {
            throw Cluster.abort("the broker's process: " + builder);
        }
        LoginRelay relay = relays.computeIfAbsent(port, none -> new LoginRelay(port, listener, instantiate(builder)));
        String listeners = settings.getProperty("listeners");
        settings.putIfAbsent("advertised.listeners", listeners);
        settings.put("listeners", listeners.replace(":" + port, ":" + relay.brokerPort));
        settings.put("listener.security.protocol.map", protocols.replace(listener + ":PLAINTEXT", listener + ":SASL_PLAINTEXT"));
        String prefix = new ListenerName(listener).configPrefix();
        settings.put(prefix + "sasl.enabled.mechanisms", "OAUTHBEARER");
        settings.put(prefix + "oauthbearer.sasl.jaas.config",
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=\"unused\";");
        settings.put(prefix + "connections.max.reauth.ms", "0");
        settings.put("inter.broker.listener.name", HarnessListener.NAME);
        settings.put("sasl.mechanism.inter.broker.protocol", "PLAIN");
    }

    private static KafkaPrincipalBuilder instantiate(String name) {
        try {
            return Utils.newInstance(name, KafkaPrincipalBuilder.class);
        } catch (ClassNotFoundException e) {
            throw new IllegalStateException(e);
        }
    }

    void close() {
        relays.values().forEach(LoginRelay::close);
    }
}
