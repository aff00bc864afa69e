package ottla.test.replace;

import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import ottla.test.Ottla;

/** Reads the environment variables of a Kafka container. */
final class Variables {
    private static final String SETTING = "(KAFKA|OTTLA)_.*";
    /** The variables of identity, place and quorum, which hold only inside a container. */
    private static final String OWNED = "KAFKA_((ADVERTISED_)?LISTENERS|(NODE|BROKER)_ID|PROCESS_ROLES|(METADATA_)?LOG_DIRS?"
        + "|ZOOKEEPER_.*|CONTROLLER_(QUORUM_.*|LISTENER_NAMES))";

    private Variables() { }

    /** Gives a child process those that hold for it. */
    static void pass(Map<String, String> variables, Ottla.Builder builder) {
        variables.forEach((name, value) -> {
            if (name.equals("CLUSTER_ID")) {
                builder.setting("ottla.cluster.id", value);
            } else if (value != null && name.matches(SETTING) && !name.matches(OWNED)) {
                pass(builder, name, name.equals("KAFKA_AUTHORIZER_CLASS_NAME") ? Replacements.authorizer(value) : value);
            }
        });
    }

    /** Without a locale Java turns all but ASCII in a child's variables into `?`, so such a value goes under the name of its setting. */
    private static void pass(Ottla.Builder builder, String name, String value) {
        if (value.matches("\\p{ASCII}*") || name.endsWith("_OPTS")) {
            builder.variable(name, value);
        } else {
            builder.setting(keyOf(name), value);
        }
    }

    static Map<String, String> asSettings(Map<String, String> variables) {
        Map<String, String> settings = new HashMap<>();
        variables.forEach((name, value) -> {
            if (value != null && name.matches(SETTING)) {
                settings.put(keyOf(name), value);
            }
        });
        return settings;
    }

    private static String keyOf(String name) {
        String words = name.replaceFirst("^KAFKA_(CFG_)?", "").toLowerCase(Locale.ROOT);
        return words.replace("___", "-").replace('_', '.').replace("..", "_");
    }

    static String nameOf(String key) {
        String words = key.replace("_", "__").replace("-", "___").replace('.', '_');
        return "KAFKA_" + words.toUpperCase(Locale.ROOT);
    }
}
