package ottla.test.replace;

import java.util.Map;
import java.util.TreeMap;
import org.eclipse.microprofile.config.Config;
import ottla.test.Ottla;

/** The broker that {@code quarkus.kafka.devservices.*} describes. */
final class DevService {
    static final String NAME = "Quarkus' Dev Service for Kafka";
    private static final String PREFIX = "quarkus.kafka.devservices.";

    /** Without the prefix, and without the quotes around a name that has dots. */
    final Map<String, String> options = new TreeMap<>();

    DevService(Config config) {
        for (String key : config.getPropertyNames()) {
            if (key.startsWith(PREFIX)) {
                String option = key.substring(PREFIX.length()).replace("\"", "");
                config.getOptionalValue(key, String.class).ifPresent(value -> options.put(option, value.strip()));
            }
        }
    }

    Ottla start() {
        Replacements.announce(NAME);
        Map<String, String> variables = under("container-env.");
        under("strimzi.server-configs.").forEach((key, value) -> variables.put(Variables.nameOf(key), value));
        Ottla.Builder builder = Ottla.builder().setting("listeners", "PLAINTEXT://localhost:" + options.getOrDefault("port", "0"));
        Variables.pass(variables, builder);
        under("topic-partitions.").forEach((topic, partitions) -> builder.topics(topic + ":" + partitions));
        // Quarkus turns on the early features of Kafka 4 in its containers.
        Release release = Release.ofImage(options.getOrDefault("image-name", "")).withEarlyFeatures();
        release.choose(Variables.asSettings(variables)).ifPresent(builder::asKafka);
        return builder.start();
    }

    private Map<String, String> under(String prefix) {
        Map<String, String> found = new TreeMap<>();
        options.forEach((key, value) -> {
            if (key.startsWith(prefix)) {
                found.put(key.substring(prefix.length()), value);
            }
        });
        return found;
    }
}
