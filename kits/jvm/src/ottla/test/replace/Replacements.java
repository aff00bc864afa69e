package ottla.test.replace;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.IOException;
import java.io.InputStream;
import java.lang.invoke.MethodHandles;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Predicate;
import java.util.stream.Stream;
import ottla.test.Ottla;
import ottla.test.OttlaException;

/** Defines classes under the names of other libraries before anything asks for the originals. The first definition wins. */
public final class Replacements {
    static final List<String> CONTAINERS = List.of("org.testcontainers.containers.KafkaContainer",
        "org.testcontainers.kafka.KafkaContainer", "org.testcontainers.kafka.ConfluentKafkaContainer");

    private static final String SERVER = "kafka.server.KafkaConfig";
    private static final ClassLoader LOADER = Replacements.class.getClassLoader();
    private static final String SPRING = "org.springframework.kafka.test.";
    private static final String STREAMS = "org.apache.kafka.streams.integration.utils.";
    /** With the containers, a class of each library that has something to replace. */
    private static final List<String> LIBRARIES = List.of(SERVER, SPRING + "EmbeddedKafkaBroker", STREAMS + "EmbeddedKafkaCluster",
        "kafka.testkit.KafkaClusterTestKit", "org.apache.kafka.common.test.KafkaClusterTestKit");
    private static final String SWITCH = "-Dottla.enabled=false";
    private static final Set<String> SAID = ConcurrentHashMap.newKeySet();
    private static final String TOO_LATE = "it has been loaded already. Run the tests on the JUnit Platform, "
        + "which takes junit-vintage-engine for JUnit 4, or call Ottla.install() earlier";
    /** The originals that were loaded before their replacements could be defined, and that get no twins. */
    private static final List<String> MISSED = new ArrayList<>();
    /** The names of the classes that have been seen to. */
    private static final Set<String> DONE = new HashSet<>();

    private static List<Definition> wanted;
    private static OttlaException failure;

    private final List<Definition> definitions = new ArrayList<>();

    private Replacements() { }

    /** Throws if an original has been loaded already, and can get no twin. */
    public static synchronized void install() {
        defineOnce(name -> true, List.of());
        if (!MISSED.isEmpty()) {
            throw new OttlaException(cannotReplace(MISSED.get(0), TOO_LATE));
        }
    }

    /** For the triggers that can come too late through no fault of the test, which then runs as it would without the kit. */
    public static synchronized void installLate() {
        defineOnce(name -> true, List.of());
        MISSED.forEach(name -> say(name + " still runs on Apache Kafka, because " + TOO_LATE));
    }

    /**
     * For a trigger that can come while a nested class of Kafka's test kit runs, whose outer class must then stay as it is.
     * {@code callers} are the classes on the trigger's stack.
     */
    static synchronized void installAnywhere(List<String> callers) {
        defineOnce(name -> name.startsWith(SPRING) || CONTAINERS.contains(name), callers);
    }

    /** Initializes no class of a library, because another thread may be doing so while it waits for the trigger. */
    private static void defineOnce(Predicate<String> isDue, List<String> callers) {
        // The application's loaders have got the replacements from QuarkusTrigger.
        boolean isInQuarkus = String.valueOf(LOADER).contains("Quarkus Base Runtime ClassLoader");
        if (failure == null && !isInQuarkus && isWanted() && isActive()) {
            try {
                wanted = wanted == null ? definitions() : wanted;
                wanted.stream().filter(it -> isDue.test(it.name) && DONE.add(it.name)).forEach(Replacements::define);
                if (DONE.add(SERVER) && exists(SERVER)) {
                    ServerTwin.install(callers);
                }
            } catch (OttlaException e) {
                // Not every trigger's caller passes a failure on.
                say(e.getMessage());
                failure = e;
            }
        }
        // Later tests must not run on Kafka unnoticed either.
        if (failure != null) {
            throw failure;
        }
    }

    /** The replacements for the libraries on the class path. A class comes before those nested in it. */
    static List<Definition> definitions() {
        Replacements all = new Replacements();
        // The replacement needs this class, which the first releases of the test kit do not have.
        if (exists("org.apache.kafka.server.fault.MockFaultHandler")) {
            all.replaceTestKit("kafka3", "kafka.testkit.");
        }
        all.replaceTestKit("kafka4", "org.apache.kafka.common.test.");
        all.replaceStreams();
        all.replaceSpring();
        all.rebase(CONTAINERS.get(0), "org.testcontainers.containers.GenericContainer");
        all.rebase(CONTAINERS.get(1), "org.testcontainers.kafka.OttlaNeighbour");
        all.rebase(CONTAINERS.get(2), "org.testcontainers.kafka.OttlaNeighbour");
        return all.definitions;
    }

    /** Whether there is a library to replace. This is asked first, because looking for the binary unpacks and runs it. */
    static boolean isWanted() {
        return isEnabled() && Stream.concat(LIBRARIES.stream(), CONTAINERS.stream()).anyMatch(Replacements::exists);
    }

    /** Whether the kit is turned on and can run. If only the binary is missing, a line says so. */
    static boolean isActive() {
        if (!isEnabled()) {
            return false;
        }
        if (!Ottla.isAvailable()) {
            String machine = System.getProperty("os.name") + " on " + System.getProperty("os.arch");
            say("there is no working binary for " + machine + ", so the tests run on Apache Kafka; OTTLA_BIN can name one");
            return false;
        }
        return true;
    }

    private static boolean isEnabled() {
        String value = System.getProperty("ottla.enabled", "true").strip();
        if (!value.matches("(?i)true|false")) {
            throw new OttlaException("ottla.enabled is `" + value + "`, but must be true or false");
        }
        return Boolean.parseBoolean(value);
    }

    /** Prints a line once. It goes past the logging libraries, which tests often silence. */
    public static void say(String line) {
        if (SAID.add(line)) {
            System.err.println("Ottla: " + line);
        }
    }

    static void announce(String replaced) {
        say(replaced + " runs on Ottla instead of Apache Kafka; " + SWITCH + " turns this off");
    }

    static void sayKafkaStarts(String starter) {
        say(starter + " starts a real Kafka, which the kit does not replace; see docs/reference/jvm-kit.md");
    }

    /** For the members that would hand out the insides of Kafka. */
    public static UnsupportedOperationException unsupported(String member) {
        return new UnsupportedOperationException(
            member + " needs Apache Kafka inside this JVM, but Ottla runs in its place; " + SWITCH + " turns that off");
    }

    /** The authorizers of a Kafka with ZooKeeper decide like the standard one, which is the name that Ottla knows. */
    static String authorizer(String name) {
        boolean isOld = name.strip().matches("kafka\\.security\\.(authorizer\\.|auth\\.Simple)AclAuthorizer");
        return isOld ? "org.apache.kafka.metadata.authorizer.StandardAuthorizer" : name;
    }

    private void replaceTestKit(String folder, String prefix) {
        if (exists(prefix + "KafkaClusterTestKit")) {
            for (String nested : new String[] {"", "$Builder", "$ClientPropertiesBuilder"}) {
                replace(folder, prefix + "KafkaClusterTestKit" + nested, prefix + "TestKitNodes");
            }
            if (folder.equals("kafka4") && !exists(prefix + "SslManager")) {
                replace(folder, prefix + "SslManager", prefix + "TestKitNodes");
            }
        }
    }

    private void replaceStreams() {
        String name = STREAMS + "EmbeddedKafkaCluster";
        // Since Kafka 4 the cluster starts its brokers through the test kit instead of this class.
        String neighbour = STREAMS + "KafkaEmbedded";
        if (!exists(neighbour) || !exists(name)) {
            return;
        }
        // Its public field `time` had another type in the first releases of Kafka 3.
        if (classFile(name).contains("org/apache/kafka/server/util/MockTime")) {
            replace("kafka3", name, neighbour);
        } else {
            sayTooOld(name);
        }
    }

    private void replaceSpring() {
        String neighbour = SPRING + "EmbeddedKafkaBroker";
        if (exists(SPRING + "EmbeddedKafkaZKBroker")) {
            replace("kafka3", SPRING + "EmbeddedKafkaKraftBroker", neighbour);
            replace("kafka3", SPRING + "EmbeddedKafkaZKBroker", neighbour);
        } else if (exists(SPRING + "EmbeddedKafkaKraftBroker")) {
            replace("kafka4", SPRING + "EmbeddedKafkaKraftBroker", neighbour);
        } else if (exists(neighbour + "$EmbeddedZookeeper")) {
            replace("kafka2", neighbour, neighbour + "$EmbeddedZookeeper");
        } else if (exists(neighbour)) {
            sayTooOld(neighbour);
        }
    }

    /** Null for the releases that do not set Spring Boot's property by themselves, where it would override a test's own value. */
    static String springAddressProperty() {
        String property = "spring.kafka.bootstrap-servers";
        boolean isSet = exists(SPRING + "EmbeddedKafkaKraftBroker") || classFile(SPRING + "EmbeddedKafkaBroker").contains(property);
        return isSet ? property : null;
    }

    static void sayTooOld(String name) {
        say(name + " still runs on Apache Kafka, because this release of its library is too old");
    }

    private void replace(String folder, String name, String neighbour) {
        byte[] bytes = read("META-INF/ottla/" + folder + "/" + fileOf(name) + ".bytes");
        definitions.add(new Definition(name, neighbour, bytes));
    }

    /**
     * Defines the library's own class, but with {@link OttlaContainer} as its superclass. A class file has that name once, as a
     * constant with its length in front, and no offsets that a constant of another length would break.
     */
    private void rebase(String name, String neighbour) {
        if (!exists(name)) {
            return;
        }
        String original = classFile(name);
        String superclass = constant("org/testcontainers/containers/GenericContainer");
        if (!original.contains(superclass)) {
            throw new OttlaException("Ottla cannot replace this release of " + name + "; " + SWITCH + " runs the original");
        }
        // Before 1.16 the class keeps its port in a field that only a start in Docker fills.
        if (original.contains(constant("PORT_NOT_ASSIGNED"))) {
            sayTooOld(name);
        } else {
            String rebased = original.replace(superclass, constant("ottla/test/replace/OttlaContainer"));
            definitions.add(new Definition(name, neighbour, rebased.getBytes(ISO_8859_1)));
        }
    }

    private static String classFile(String name) {
        return new String(bytesOf(name), ISO_8859_1);
    }

    static byte[] bytesOf(String name) {
        return read(fileOf(name));
    }

    private static String constant(String text) {
        return "\1\0" + (char) text.length() + text;
    }

    private static void define(Definition definition) {
        // An original needs its own nested classes.
        if (MISSED.stream().anyMatch(outer -> definition.name.startsWith(outer + "$"))) {
            return;
        }
        try {
            if (tryToDefine(definition.neighbour, definition.bytes)) {
                return;
            }
        } catch (LinkageError | ReflectiveOperationException e) {
            throw new OttlaException(cannotReplace(definition.name, e.toString()), e);
        }
        if (CONTAINERS.contains(definition.name)) {
            ContainerTwin.Maker.install();
        } else if (definition.name.startsWith(SPRING)) {
            SpringTwin.install(definition.name, definition.neighbour);
        } else {
            MISSED.add(definition.name);
        }
    }

    /** Returns false if the class is loaded already. */
    static boolean tryToDefine(String neighbour, byte[] bytes) throws ReflectiveOperationException {
        try {
            MethodHandles.privateLookupIn(Class.forName(neighbour, false, LOADER), MethodHandles.lookup()).defineClass(bytes);
            return true;
        } catch (LinkageError e) {
            // A second definition is the one failure that has no subclass of its own.
            if (e.getClass() != LinkageError.class) {
                throw e;
            }
            return false;
        }
    }

    private static String cannotReplace(String name, String reason) {
        return "Ottla cannot replace " + name + ": " + reason + ". " + SWITCH + " runs the original";
    }

    private static String fileOf(String name) {
        return name.replace('.', '/') + ".class";
    }

    static boolean exists(String name) {
        return LOADER.getResource(fileOf(name)) != null;
    }

    private static byte[] read(String resource) {
        try (InputStream input = LOADER.getResourceAsStream(resource)) {
            return input.readAllBytes();
        } catch (IOException e) {
            throw new OttlaException(resource + " could not be read", e);
        }
    }

    /** A class file that takes the place of a library's. */
    static final class Definition {
        final String name;
        /** A class of the same package, which lends its loader. */
        final String neighbour;
        final byte[] bytes;

        private Definition(String name, String neighbour, byte[] bytes) {
            this.name = name;
            this.neighbour = neighbour;
            this.bytes = bytes;
        }
    }
}
