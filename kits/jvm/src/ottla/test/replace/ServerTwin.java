package ottla.test.replace;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import kafka.network.SocketServer;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.metadata.BrokerState;
import ottla.test.Ottla;
import ottla.test.OttlaException;

/**
 * Runs in place of a server that the library embedded-kafka starts. That library is made of traits, which are loaded together with a
 * test, so nothing of it can be replaced. Other starters may reach into their servers, and get Kafka and a line that says so.
 */
final class ServerTwin implements Replacement {
    private static final String LIBRARY = "io.github.embeddedkafka.ops.KafkaOps";
    private static final String CONTROLLER = "kafka.server.ControllerServer";
    private static final List<String> BROKERS = List.of("kafka.server.KafkaServer", "kafka.server.BrokerServer");
    private static final Set<String> METHODS =
        Set.of("startup", "shutdown", "awaitShutdown", "boundPort", "brokerState", "isShutdown", "socketServer");
    /** The ZooKeepers of the running brokers. */
    private static final Set<Object> ZOOKEEPERS = ConcurrentHashMap.newKeySet();

    private final EmbeddedCluster cluster = new EmbeddedCluster(1);
    private final Map<String, Object> settings;
    /** The library keeps a stopped broker's directory or deletes it, so the data for a restart goes there. */
    private final Path saved;

    private ServerTwin(Map<String, Object> settings) {
        this.settings = settings;
        settings.forEach(cluster::set);
        saved = Path.of(Listeners.split(String.valueOf(settings.getOrDefault("log.dirs", settings.get("log.dir")))).get(0), "ottla");
    }

    static void install(List<String> callers) {
        Twins.makeAt("startup", ServerTwin::make);
        Stream.concat(BROKERS.stream(), Stream.of(CONTROLLER)).filter(Replacements::exists)
            .forEach(name -> Twins.patch(name, "kafka.server.KafkaConfig", METHODS));
        // The kit may be called for the first time from inside a start.
        if (callers.stream().anyMatch(BROKERS::contains)) {
            sayKafkaStarts(callers);
        }
    }

    private static Object make(Object server) {
        List<String> callers = callers();
        if (!callers.contains(LIBRARY)) {
            if (callers.stream().anyMatch(BROKERS::contains)) {
                sayKafkaStarts(callers);
            }
            return null;
        }
        Map<String, Object> settings = ((AbstractConfig) Reflection.get(server, "config")).originals();
        return server.getClass().getName().equals(CONTROLLER) ? new Controller(settings) : new ServerTwin(settings);
    }

    private static List<String> callers() {
        return StackWalker.getInstance().walk(frames -> frames.map(StackWalker.StackFrame::getClassName).collect(Collectors.toList()));
    }

    private static void sayKafkaStarts(List<String> callers) {
        String starter = callers.stream().dropWhile(name -> !BROKERS.contains(name))
            .filter(name -> !name.matches("(kafka\\.(server|utils)|scala|java|jdk)\\..*")).findFirst().orElse("a thread of this JVM");
        Replacements.sayKafkaStarts(starter);
    }

    public synchronized void startup() {
        if (cluster.isRunning()) {
            return;
        }
        if (ZOOKEEPERS.contains(zooKeeper())) {
            throw Replacements.unsupported("A second broker on one ZooKeeper");
        }
        Ottla.Builder builder = Files.exists(saved) ? Ottla.builder().from(saved) : Ottla.builder();
        String listener = Listeners.nameOf(cluster.forClients((String) settings.get("listeners")).get(0));
        cluster.start("embedded-kafka", builder, listener, "PLAINTEXT");
        ZOOKEEPERS.add(zooKeeper());
    }

    private Object zooKeeper() {
        return settings.getOrDefault("zookeeper.connect", this);
    }

    public synchronized void shutdown() {
        if (!cluster.isRunning()) {
            return;
        }
        try {
            save();
        } catch (IOException | UncheckedIOException | OttlaException e) {
            Replacements.say("a restart of this embedded-kafka would not find its records, because they could not be saved: " + e);
        } finally {
            cluster.stop();
            ZOOKEEPERS.remove(zooKeeper());
        }
    }

    private void save() throws IOException {
        for (Path old : Files.exists(saved) ? tree(saved, Comparator.reverseOrder()) : List.<Path>of()) {
            Files.delete(old);
        }
        Path snapshot = ottla().snapshot("ottla-restart");
        Files.createDirectories(saved.getParent());
        for (Path file : tree(snapshot, Comparator.naturalOrder())) {
            Files.copy(file, saved.resolve(snapshot.relativize(file)));
        }
    }

    private static List<Path> tree(Path folder, Comparator<Path> order) throws IOException {
        try (Stream<Path> files = Files.walk(folder)) {
            return files.sorted(order).collect(Collectors.toList());
        }
    }

    public void shutdown(Duration timeout) {
        shutdown();
    }

    /** {@link #shutdown} has waited. */
    public void awaitShutdown() { }

    public boolean isShutdown() {
        return !cluster.isRunning();
    }

    public BrokerState brokerState() {
        return cluster.isRunning() ? BrokerState.RUNNING : BrokerState.NOT_RUNNING;
    }

    public int boundPort(ListenerName listener) {
        return cluster.ports[0];
    }

    public SocketServer socketServer() {
        return Sockets.at(cluster.ports[0]);
    }

    @Override
    public Ottla ottla() {
        return cluster.ottla();
    }

    /** The broker's twin has a controller of its own. This one only tells the port that it was given. */
    private static final class Controller {
        private final int port;

        Controller(Map<String, Object> settings) {
            String name = Listeners.split((String) settings.get("controller.listener.names")).get(0);
            port = Listeners.split((String) settings.get("listeners")).stream().filter(listener -> Listeners.nameOf(listener).equals(name))
                .mapToInt(Listeners::portOf).findFirst().orElse(0);
        }

        public void startup() { }

        public void shutdown() { }

        public void awaitShutdown() { }

        public SocketServer socketServer() {
            return Sockets.at(port);
        }
    }

    private static final class Sockets extends SocketServer {
        private int port;

        private Sockets() {
            super(null, null, null, null, null);
        }

        static SocketServer at(int port) {
            Sockets sockets = Reflection.allocate(Sockets.class);
            sockets.port = port;
            return sockets;
        }

        @Override
        public int boundPort(ListenerName listener) {
            return port;
        }
    }
}
