package ottla.test;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import ottla.test.replace.Replacement;
import ottla.test.replace.Replacements;
import ottla.test.replace.Twins;

/**
 * A broker, or a local cluster, in a child process that ends with this JVM at the latest. A call returns when clients can see its
 * effect, and throws an {@link OttlaException} if the broker refuses it. Several threads may call at once.
 */
public final class Ottla implements AutoCloseable {
    /** One name keeps these snapshots from piling up. A fork that is starting survives a replacement. */
    private static final String FORK_SNAPSHOT = "ottla-fork";

    private final Builder options;
    private final Child child;
    private final Map<String, Object> ready;
    private final Routes routes;
    private volatile Path snapshots;

    private Ottla(Builder options, Child child) {
        this.options = options;
        this.child = child;
        ready = child.awaitReady();
        routes = new Routes((String) ready.get("http"), options.login, child);
    }

    /** Starts one broker on a free port. */
    public static Ottla start() {
        return builder().start();
    }

    public static Builder builder() {
        return new Builder();
    }

    /** The broker behind a started {@code EmbeddedKafkaBroker}, {@code KafkaClusterTestKit} or Kafka container. */
    public static Ottla of(Object replaced) {
        Object twin = Twins.of(replaced);
        if (!(twin instanceof Replacement)) {
            throw new OttlaException(replaced.getClass().getName() + " does not run on Ottla");
        }
        return ((Replacement) twin).ottla();
    }

    /** The same for a broker with SASL or an authorizer. The calls log in with this {@code user:password}. */
    public static Ottla of(Object replaced, String login) {
        Ottla broker = of(replaced);
        return new Ottla(broker.options.copy().login(login), broker.child);
    }

    /** Whether there is a binary for this machine. Without one nothing is replaced, and {@link #start} fails. */
    public static boolean isAvailable() {
        return Binary.exists();
    }

    /** Replaces the classes of Spring, Kafka and Testcontainers. The JUnit Platform, TestNG, Spring and Quarkus do so unasked. */
    public static void install() {
        Replacements.install();
    }

    /** The value for a client's {@code bootstrap.servers}. */
    public String bootstrapServers() {
        return (String) ready.get("bootstrap");
    }

    /** A field of the ready line as text, such as {@code http} or {@code data_dir}. */
    public Optional<String> ready(String field) {
        return Optional.ofNullable(ready.get(field)).map(Object::toString);
    }

    /** The value for a serializer's {@code schema.registry.url}. */
    public String registryUrl() {
        if (ready.get("registry") == null) {
            throw new OttlaException("the broker has no schema registry: the setting `ottla.registry` is false");
        }
        return (String) ready.get("registry");
    }

    /** Removes all records, idle groups, faults and the journal. Topics, schemas and clients stay, as do the records of {@code keep}. */
    public void reset(String... keep) {
        routes.post("/test/reset", Map.of("keep", List.of(keep)));
    }

    /** Saves records, topics, schemas and committed offsets under a name. The folder that it returns lasts as long as this broker. */
    public Path snapshot(String name) {
        Path path = Path.of((String) routes.post("/test/snapshot", Map.of("name", name)).get("path"));
        snapshots = path.getParent();
        return path;
    }

    /** Goes back to a snapshot. The one named {@code start} always exists. */
    public void restore(String name) {
        routes.post("/test/restore", Map.of("name", name));
    }

    /** Starts another broker with the settings and the present data of this one. The caller stops it. */
    public Ottla fork() {
        return options.forFork(snapshot(FORK_SNAPSHOT)).start();
    }

    /** Starts another broker from a snapshot. The caller stops it. */
    public Ottla fork(String name) {
        if (snapshots == null) {
            snapshot(FORK_SNAPSHOT);
        }
        if (!name.matches("[\\w-]+") || !Files.isDirectory(snapshots.resolve(name))) {
            throw new OttlaException("there is no snapshot `" + name + "`");
        }
        return options.forFork(snapshots.resolve(name)).start();
    }

    /** Writes records, creates their topics if need be, and returns their number. */
    public long seed(SeedRecord... records) {
        return seed(List.of(records));
    }

    public long seed(Iterable<SeedRecord> records) {
        return seed(records, new SeedOption[0]);
    }

    public long seed(Iterable<SeedRecord> records, SeedOption... options) {
        StringBuilder lines = new StringBuilder();
        records.forEach(record -> lines.append(Json.write(record.fields)).append('\n'));
        return seedLines(lines.toString().getBytes(UTF_8), options);
    }

    /** Writes the records of a JSON Lines file. */
    public long seed(Path file) {
        return seed(file, new SeedOption[0]);
    }

    public long seed(Path file, SeedOption... options) {
        try {
            return seedLines(Files.readAllBytes(file), options);
        } catch (IOException e) {
            throw new OttlaException("the seed file could not be read: " + e, e);
        }
    }

    private long seedLines(byte[] lines, SeedOption... options) {
        String query = Stream.of(options).map(option -> option.name().toLowerCase(Locale.ROOT)).collect(Collectors.joining("&"));
        String path = query.isEmpty() ? "/test/records" : "/test/records?" + query;
        return (Long) Json.object(routes.call(path, lines, Duration.ZERO)).get("count");
    }

    /** The committed records that the topic has now, by partition and offset. */
    public List<StoredRecord> read(String topic) {
        return read(ReadQuery.of(topic));
    }

    /** The topic's records, once there are {@code min} of them. */
    public List<StoredRecord> read(String topic, int min) {
        return read(ReadQuery.of(topic).min(min));
    }

    /** This and the waits for groups throw an {@link AssertionError} that says what is missing when their time is over. */
    public List<StoredRecord> read(ReadQuery query) {
        Object records = routes.await("/test/read", query.fields, query.wait).get("records");
        return Json.objects(records).stream().map(StoredRecord::new).collect(Collectors.toList());
    }

    /** Waits until the group has a member, and would get each new record. */
    public void waitForAssignment(String group) {
        waitForAssignment(group, 1, Routes.DEFAULT_WAIT);
    }

    public void waitForAssignment(String group, int members, Duration wait) {
        routes.await("/test/assigned", Map.of("group", group, "members", members), wait);
    }

    /** Waits until the group has committed all that its topics hold now. */
    public void waitUntilCaughtUp(String group) {
        waitUntilCaughtUp(group, Routes.DEFAULT_WAIT);
    }

    public void waitUntilCaughtUp(String group, Duration wait) {
        routes.await("/test/caught_up", Map.of("group", group), wait);
    }

    /** Lets a running group catch up, and then read and commit all its records once more. */
    public void redeliver(String group) {
        redeliver(group, Routes.DEFAULT_WAIT);
    }

    public void redeliver(String group, Duration wait) {
        routes.await("/test/redeliver", Map.of("group", group), wait);
    }

    /** Adds a fault that removes the next member that commits from the group, and returns its id. */
    public long evict(String group) {
        return (Long) routes.post("/test/evict", Map.of("group", group)).get("id");
    }

    /** Adds a fault, and returns its id. */
    public long inject(Fault fault) {
        return (Long) routes.post("/test/faults", fault.fields).get("id");
    }

    public void clearFaults() {
        routes.post("/test/faults/clear", Map.of());
    }

    public void clearFaults(long id) {
        routes.post("/test/faults/clear", Map.of("id", id));
    }

    /** The matching requests so far. */
    public List<Request> requests(Match match) {
        return requests(Query.of(match));
    }

    /** The matching requests, once there are {@code min} of them. */
    public List<Request> requests(Match match, int min) {
        return requests(Query.of(match).min(min));
    }

    /** Throws an {@link AssertionError} if too few requests came, or if the journal has overflowed and some may be missing. */
    public List<Request> requests(Query query) {
        Duration wait = Duration.ofMillis((Long) query.fields.get("wait_ms"));
        Map<String, Object> answer = Json.object(routes.call("/test/requests", Json.write(query.fields).getBytes(UTF_8), wait));
        List<Request> found = Json.objects(answer.get("requests")).stream().map(Request::new).collect(Collectors.toList());
        if ((Long) answer.get("dropped") != 0) {
            throw new AssertionError("the journal has dropped " + answer.get("dropped") + " requests; reset, or ask with `after`");
        }
        if (found.size() < (Integer) query.fields.get("min")) {
            throw new AssertionError("only " + found.size() + " requests came for " + query);
        }
        return found;
    }

    /** Runs retention, compaction and timeouts once, as if this much time had passed. Members of groups are spared. */
    public Advance advance(Duration duration) {
        return advance(duration, false);
    }

    /** With {@code sessions}, the members of groups expire too. */
    public Advance advance(Duration duration, boolean sessions) {
        return new Advance(routes.post("/test/advance", Map.of("ms", duration.toMillis(), "sessions", sessions)));
    }

    /** Makes all nodes keep their connections and answer nothing, as {@code docker pause} would. A reset resumes them too. */
    public void pause() {
        routes.post("/test/pause", Map.of());
    }

    public void resume() {
        routes.post("/test/resume", Map.of());
    }

    /** Pauses one node, which may be the only one. */
    public void pauseNode(int id) {
        routes.post("/test/pause", Map.of("node", id));
    }

    public void resumeNode(int id) {
        routes.post("/test/resume", Map.of("node", id));
    }

    /** Shuts a node down as SIGTERM would. Stopping and starting need the option {@link Builder#brokers}. */
    public void stopNode(int id) {
        routes.post("/nodes/" + id + "/stop", Map.of());
    }

    /** Ends a node as {@code kill -9} would. */
    public void killNode(int id) {
        routes.post("/nodes/" + id + "/kill", Map.of());
    }

    public void startNode(int id) {
        routes.post("/nodes/" + id + "/start", Map.of());
    }

    /** Each node's entry of {@code GET /nodes}, with {@code node_id}, {@code state}, {@code bootstrap} and more. */
    public List<Map<String, Object>> nodes() {
        return Json.objects(routes.call("/nodes", null, Duration.ZERO));
    }

    /** A command that runs one of Kafka's scripts, such as {@code topics}, against this broker. */
    public ProcessBuilder tool(String name, String... arguments) {
        List<String> all = new ArrayList<>(List.of("tools", name, "--bootstrap-server", bootstrapServers()));
        all.addAll(List.of(arguments));
        return Child.command(all);
    }

    /** The last thousand lines of the broker's log. */
    public String log() {
        return child.log();
    }

    /** Passes those lines and all later ones to {@code follower}. */
    public void followLog(Consumer<String> follower) {
        child.followLog(follower);
    }

    public boolean isRunning() {
        return child.isAlive();
    }

    /** Stops the broker and removes its data. A second call does nothing. */
    public void stop() {
        child.stop();
    }

    @Override
    public void close() {
        stop();
    }

    @Override
    public String toString() {
        return "Ottla at " + bootstrapServers();
    }

    /** The options of a broker. One builder can start several. */
    public static final class Builder {
        private final Map<String, String> arguments = new LinkedHashMap<>();
        private final List<String> topics = new ArrayList<>();
        private final Properties settings = new Properties();
        private final Map<String, String> variables = new LinkedHashMap<>();
        private String login;

        private Builder() { }

        /** Makes it a local cluster, whose nodes count from 1 and can be stopped. */
        public Builder brokers(int count) {
            return argument("--brokers", count);
        }

        /** Topics that exist from the start, each as {@code NAME[:PARTITIONS[:REPLICAS]][:KEY=VALUE]...}. */
        public Builder topics(String... added) {
            topics.addAll(List.of(added));
            return this;
        }

        /** A broker setting, under Kafka's name. */
        public Builder setting(String key, Object value) {
            settings.setProperty(key, value.toString());
            return this;
        }

        public Builder settings(Map<String, ?> added) {
            added.forEach(this::setting);
            return this;
        }

        /** An environment variable, such as {@code KAFKA_OPTS}. The broker inherits none of {@code KAFKA_*} and {@code OTTLA_*}. */
        public Builder variable(String name, String value) {
            variables.put(name, value);
            return this;
        }

        /** A JSON Lines file of records that exist from the start. */
        public Builder seed(Path file) {
            return argument("--seed", file.toAbsolutePath());
        }

        /** Starts with the data of a {@link Ottla#snapshot}. */
        public Builder from(Path snapshot) {
            return argument("--from", snapshot.toAbsolutePath());
        }

        /** Offers only the APIs and features of this release of Kafka, such as {@code 3.9}. */
        public Builder asKafka(String release) {
            return argument("--as-kafka", release);
        }

        /** The {@code user:password} with which the calls log in. A broker with SASL or an authorizer needs it. */
        public Builder login(String userAndPassword) {
            login = userAndPassword;
            return this;
        }

        private Builder argument(String name, Object value) {
            arguments.put(name, value.toString());
            return this;
        }

        /** Returns when the broker serves clients. */
        public Ottla start() {
            List<String> all = new ArrayList<>(List.of("--test", "--ephemeral", "--stop-with-stdin"));
            arguments.forEach((name, value) -> all.add(name + "=" + value));
            topics.forEach(topic -> all.add("--topic=" + topic));
            if (!settings.containsKey("listeners")) {
                all.add("--port=0");
            }
            Properties written = new Properties();
            written.setProperty("ottla.http.port", "0");
            written.setProperty("ottla.registry.port", "0");
            written.putAll(settings);
            try {
                // In a file an unknown key is only a warning, and passwords stay out of the list of processes.
                Path file = Files.createTempFile("ottla-", ".properties");
                try {
                    try (OutputStream output = Files.newOutputStream(file)) {
                        written.store(output, null);
                    }
                    all.add("--config=" + file);
                    ProcessBuilder command = Child.command(all);
                    command.environment().putAll(variables);
                    return new Ottla(copy(), new Child(command));
                } finally {
                    Files.delete(file);
                }
            } catch (IOException e) {
                throw new OttlaException("Ottla could not be started: " + e, e);
            }
        }

        /** All but the topics. */
        private Builder copy() {
            Builder copy = new Builder().login(login);
            copy.arguments.putAll(arguments);
            copy.settings.putAll(settings);
            copy.variables.putAll(variables);
            return copy;
        }

        /** The same without what the snapshot has already. The binary leaves out what two brokers cannot share. */
        private Builder forFork(Path snapshot) {
            Builder fork = copy().argument("--fork", snapshot);
            fork.arguments.remove("--seed");
            fork.arguments.remove("--from");
            return fork;
        }
    }
}
