package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.io.InputStream;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Stream;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import ottla.test.replace.Replacement;

/** Tests are compiled against the originals, so a replacement must have every public member of the release that is used. */
class PublicMembersTest {
    private static final ClassLoader LOADER = PublicMembersTest.class.getClassLoader();
    private static final ClassLoader ORIGINALS = new Originals();

    static Stream<String> replaced() {
        Stream<String> kits = Stream.of("kafka.testkit.KafkaClusterTestKit", "org.apache.kafka.common.test.KafkaClusterTestKit")
            .flatMap(kit -> Stream.of(kit, kit + "$Builder", kit + "$ClientPropertiesBuilder"));
        String streams = "org.apache.kafka.streams.integration.utils.";
        if (LOADER.getResource(fileOf(streams + "KafkaEmbedded")) != null) {
            kits = Stream.concat(kits, Stream.of(streams + "EmbeddedKafkaCluster"));
        }
        Stream<String> others = Stream.of("org.springframework.kafka.test.EmbeddedKafkaKraftBroker",
            "org.springframework.kafka.test.EmbeddedKafkaZKBroker", "org.testcontainers.kafka.KafkaContainer",
            "org.testcontainers.kafka.ConfluentKafkaContainer", "org.testcontainers.containers.KafkaContainer");
        // Where the broker is still a class, Kafka's test kit is too old to be replaced.
        String broker = "org.springframework.kafka.test.EmbeddedKafkaBroker";
        boolean isClass = LOADER.getResource(fileOf(broker + "$EmbeddedZookeeper")) != null;
        return Stream.concat(isClass ? Stream.of(broker) : kits, others).filter(name -> LOADER.getResource(fileOf(name)) != null);
    }

    @ParameterizedTest(name = "{0}")
    @MethodSource("replaced")
    void nothingIsMissing(String name) throws Exception {
        Class<?> original = ORIGINALS.loadClass(name);
        Class<?> replacement = Class.forName(name, false, LOADER);
        assertFalse(Replacement.class.isAssignableFrom(original));
        assertTrue(Replacement.class.isAssignableFrom(Class.forName(name.split("\\$")[0], false, LOADER)));
        Set<String> missing = members(original);
        missing.removeAll(members(replacement));
        assertEquals(Set.of(), missing);
    }

    private static Set<String> members(Class<?> type) {
        Set<String> members = new TreeSet<>();
        for (Class<?> above = type; above != null; above = above.getSuperclass()) {
            members.add(above.getName());
            Stream.of(above.getInterfaces()).forEach(it -> members.add(it.getName()));
        }
        Stream.of(type.getConstructors()).forEach(it -> members.add("new " + Arrays.toString(it.getParameterTypes())));
        Stream.of(type.getFields()).forEach(it -> members.add(it.getType() + " " + it.getName()));
        Stream.of(type.getMethods()).forEach(it -> members.add(Modifier.toString(it.getModifiers() & Modifier.STATIC) + " "
            + it.getReturnType() + " " + it.getName() + Arrays.toString(it.getParameterTypes())));
        return members;
    }

    private static String fileOf(String name) {
        return name.replace('.', '/') + ".class";
    }

    /** Loads the libraries once more, from their jars. */
    private static final class Originals extends ClassLoader {
        Originals() {
            super(getPlatformClassLoader());
        }

        @Override
        protected Class<?> findClass(String name) throws ClassNotFoundException {
            try (InputStream input = LOADER.getResourceAsStream(fileOf(name))) {
                if (input == null) {
                    throw new ClassNotFoundException(name);
                }
                byte[] bytes = input.readAllBytes();
                return defineClass(name, bytes, 0, bytes.length);
            } catch (IOException e) {
                throw new ClassNotFoundException(name, e);
            }
        }
    }
}
