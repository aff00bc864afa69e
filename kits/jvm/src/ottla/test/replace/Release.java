package ottla.test.replace;

import java.net.URL;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.common.utils.AppInfoParser;

/** The release of the Kafka that is replaced, and what follows from it for {@code --as-kafka}. */
final class Release {
    /** The broker's setting, and also the system property. */
    private static final String KEY = "ottla.test.as.kafka";
    private static final List<String> KNOWN =
        List.of("3.0", "3.1", "3.2", "3.3", "3.4", "3.5", "3.6", "3.7", "3.8", "3.9", "4.0", "4.1", "4.2", "4.3", "4.4");
    private static final Release LATEST = new Release("latest");
    private static final Pattern VERSION = Pattern.compile("(\\d{1,2})\\.(\\d+)\\b");
    private static final Pattern IMAGE =
        Pattern.compile("(?:.*/)?(apache/kafka(?:-native)?|confluentinc/(?:cp-kafka|cp-server|confluent-local)):(.*)");
    private static final Pattern BROKER_JAR = Pattern.compile("/kafka_2\\.\\d+-([^/]+)\\.jar!");

    private final String name;

    private Release(String name) {
        this.name = name;
    }

    static Release ofImage(String image) {
        Matcher parts = IMAGE.matcher(image);
        return parts.matches() ? parse(parts.group(2), parts.group(1).startsWith("confluentinc")) : LATEST;
    }

    /** The broker's jar has its version only in its name. That of the clients can differ, and so comes second. */
    static Release ofClassPath() {
        URL broker = Release.class.getResource("/kafka/server/KafkaConfig.class");
        Matcher jar = BROKER_JAR.matcher(String.valueOf(broker));
        String version = jar.find() ? jar.group(1) : AppInfoParser.getVersion();
        return parse(version, version.matches(".*-(ccs|ce)"));
    }

    private static Release parse(String version, boolean isConfluent) {
        Matcher numbers = VERSION.matcher(version);
        if (!numbers.lookingAt()) {
            return LATEST;
        }
        int major = Integer.parseInt(numbers.group(1)) - (isConfluent ? 4 : 0);
        String name = major < 3 ? KNOWN.get(0) : major + "." + numbers.group(2);
        return KNOWN.contains(name) ? new Release(name) : LATEST;
    }

    /** For a library that turns on unstable features by itself. In 4.0 and 4.1 those are what 4.2 has, such as share groups. */
    Release withEarlyFeatures() {
        return isBefore("4.0") ? this : atLeast("4.2");
    }

    /** The value for a broker with these settings, or none if it is to offer all that it has. */
    Optional<String> choose(Map<String, String> settings) {
        if (settings.containsKey(KEY)) {
            return Optional.of(settings.get(KEY));
        }
        String chosen = System.getProperty(KEY, "").strip();
        if (chosen.isEmpty()) {
            chosen = fitting(settings).name;
        }
        return chosen.equals(LATEST.name) ? Optional.empty() : Optional.of(chosen);
    }

    /** {@code --as-kafka} offers only what was stable, so a test that turns on more needs a later release. */
    private Release fitting(Map<String, String> settings) {
        if (has(settings, "unstable\\.\\w+\\.versions\\.enable", "true")) {
            return LATEST;
        }
        String protocols = "group\\.coordinator\\.rebalance\\.protocols";
        if (has(settings, protocols, "share|streams") || has(settings, "group\\.share\\.enable", "true")) {
            return atLeast("4.2");
        }
        // In 4.1 a test raises the feature's level after the start, and only the settings of these groups tell of that.
        if (has(settings, "(group\\.share|share\\.coordinator|group\\.streams)\\..*", ".") && !isBefore("4.1")) {
            return atLeast("4.2");
        }
        if (has(settings, protocols, "consumer") || has(settings, "group\\.coordinator\\.new\\.enable", "true")) {
            return atLeast("4.0");
        }
        return this;
    }

    /** Both arguments are patterns: for the whole key, and for a part of the value. */
    private static boolean has(Map<String, String> settings, String key, String value) {
        Pattern part = Pattern.compile(value, Pattern.CASE_INSENSITIVE);
        return settings.entrySet().stream().anyMatch(it -> it.getKey().matches(key) && part.matcher(it.getValue()).find());
    }

    private Release atLeast(String other) {
        return isBefore(other) ? new Release(other) : this;
    }

    private boolean isBefore(String other) {
        return this != LATEST && KNOWN.indexOf(name) < KNOWN.indexOf(other);
    }
}
