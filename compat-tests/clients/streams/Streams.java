package compat;

import static compat.Kit.await;
import static compat.Kit.check;
import static compat.Kit.equal;
import static compat.Kit.isTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.LongStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.GroupListing;
import org.apache.kafka.clients.admin.TransactionListing;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StoreQueryParameters;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.state.QueryableStoreTypes;
import org.apache.kafka.streams.state.Stores;

/** Words are counted exactly once, through a repartition topic and a changelog, whatever ends in between. */
public final class Streams {
    private static final int WORDS_IN_LINE = 3;
    private static final String FAILS_ONCE = "line-300";
    private static final AtomicBoolean FAILED = new AtomicBoolean();
    private static String in;
    private static String out;
    private static String app;
    private static String protocol = "classic";
    private static int instanceCount;
    private static KafkaStreams running;
    /** Lines sent so far. */
    private static int sent;

    public static void main(String[] args) throws Exception {
        Kit.bootstrap = args[0];
        app = Kit.fresh("count");
        check("counts-once-over-failure-and-restart", Streams::countOnce);
        check("internal-topics-are-kept-as-they-must", Streams::internalTopics);
        for (String how : new String[] {"term", "kill"}) {
            check("counts-outlive-" + how, () -> {
                Kit.broker(how);
                send(200);
                countedOnce();
            });
        }
        check("offsets-are-committed-in-transactions", Streams::offsets);
        check("classic-group-becomes-streams-group", () -> changeProtocol("streams", GroupType.STREAMS));
        check("streams-group-becomes-classic-group", () -> changeProtocol("classic", GroupType.CLASSIC));
        check("streams-group-spreads-tasks-over-two-instances", Streams::twoInstances);
        check("streams-group-creates-internal-topics", Streams::internalTopics);
        check("streams-group-outlives-kill", () -> {
            Kit.broker("kill");
            send(200);
            countedOnce();
        });
        check("streams-group-promotes-standbys", () -> {
            send(200);
            leave(running);
            countedOnce();
        });
        System.exit(Kit.failed == 0 ? 0 : 1);
    }

    private static void countOnce() throws Exception {
        in = Kit.topic(2);
        out = Kit.topic(2);
        send(1000);
        start(1);
        await("some counts", () -> updates().size() > 100);
        await("the failure", FAILED::get);
        send(1000);
        // before it can have counted them
        isTrue(running.close(Duration.ofMillis(Kit.PATIENCE_MS)), "it does not end");
        // the new one has no local state: the changelog brings the counts back
        start(2);
        countedOnce();
        equal((long) sent, running.store(StoreQueryParameters.fromNameAndType("counts",
            QueryableStoreTypes.<String, Long>keyValueStore())).get("all"));
    }

    /** The application goes on from the offsets and the state that it had under the other protocol. */
    private static void changeProtocol(String name, GroupType type) throws Exception {
        await("an empty group", () -> listing().groupState().orElseThrow() == GroupState.EMPTY);
        protocol = name;
        send(200);
        start(1);
        countedOnce();
        equal(type, listing().type().orElseThrow());
        leave(running);
    }

    /** A new application, in which a thread fails once and a second instance joins while it counts. */
    private static void twoInstances() throws Exception {
        protocol = "streams";
        app = Kit.fresh("count");
        out = Kit.topic(2);
        FAILED.set(false);
        try (Admin admin = Kit.admin()) {
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, app), List.of(
                new AlterConfigOp(new ConfigEntry("streams.num.standby.replicas", "1"), AlterConfigOp.OpType.SET)))).all().get();
            start(1);
            await("some counts", () -> updates().size() > 100);
            send(1000);
            start(1);
            await("an endpoint with active and standby tasks for each instance", () -> running.metadataForAllStreamsClients().stream()
                .filter(one -> one.topicPartitions().size() == 2 && one.standbyTopicPartitions().size() == 1).count() == 2);
            equal(2, admin.describeStreamsGroups(List.of(app)).all().get().get(app).members().size());
        }
        send(200);
        countedOnce();
    }

    private static void leave(KafkaStreams instance) {
        isTrue(instance.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP)
            .withTimeout(Duration.ofMillis(Kit.PATIENCE_MS))), "it does not end");
    }

    private static GroupListing listing() throws Exception {
        try (Admin admin = Kit.admin()) {
            return admin.listGroups().all().get().stream().filter(group -> group.groupId().equals(app)).findAny().orElseThrow();
        }
    }

    private static void internalTopics() throws Exception {
        String changelog = app + "-counts-changelog", repartition = app + "-words-repartition";
        try (Admin admin = Kit.admin()) {
            admin.describeTopics(List.of(changelog, repartition)).allTopicNames().get()
                .forEach((name, topic) -> equal(2, topic.partitions().size()));
            equal("compact", config(admin, changelog).get("cleanup.policy").value());
            equal("delete", config(admin, repartition).get("cleanup.policy").value());
            equal("-1", config(admin, repartition).get("retention.ms").value());
        }
    }

    private static void offsets() throws Exception {
        isTrue(running.close(Duration.ofMillis(Kit.PATIENCE_MS)), "it does not end");
        try (Admin admin = Kit.admin()) {
            Map<String, List<Long>> committed = new TreeMap<>();
            admin.listConsumerGroupOffsets(app).partitionsToOffsetAndMetadata().get().forEach((partition, offset) ->
                committed.computeIfAbsent(partition.topic(), topic -> new ArrayList<>()).add(offset.offset()));
            equal(Set.of(in, app + "-words-repartition"), committed.keySet());
            equal((long) sent, committed.get(in).stream().mapToLong(offset -> offset).sum());
            List<TransactionListing> own = admin.listTransactions().all().get().stream()
                .filter(listing -> listing.transactionalId().startsWith(app)).collect(Collectors.toList());
            isTrue(own.stream().anyMatch(one -> one.state() == TransactionState.COMPLETE_COMMIT), "none committed: " + own);
            isTrue(own.stream().noneMatch(one -> one.state() == TransactionState.ONGOING), "left open: " + own);
        }
    }

    /** Every word's updates are 1, 2, 3, … up to what was sent, in this order. */
    private static void countedOnce() throws Exception {
        Map<String, List<Long>> want = IntStream.range(0, sent).boxed().flatMap(i -> words(line(i)).stream())
            .collect(Collectors.groupingBy(word -> word, TreeMap::new, Collectors.collectingAndThen(Collectors.counting(),
                count -> LongStream.rangeClosed(1, count).boxed().collect(Collectors.toList()))));
        await("all counts", () -> updates().values().stream().mapToInt(List::size).sum() >= sent * WORDS_IN_LINE);
        equal(want, updates());
    }

    private static Map<String, List<Long>> updates() {
        Map<String, List<Long>> updates = new TreeMap<>();
        Kit.readAll(out, "isolation.level", "read_committed").forEach(record ->
            updates.computeIfAbsent(record.key(), word -> new ArrayList<>()).add(Long.parseLong(record.value())));
        return updates;
    }

    private static void start(int threads) throws Exception {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(in, Consumed.with(Serdes.String(), Serdes.String()))
            .flatMapValues(Streams::wordsButOnce)
            .groupBy((key, word) -> word, Grouped.<String, String>as("words")
                .withKeySerde(Serdes.String()).withValueSerde(Serdes.String()))
            .count(Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("counts"))
                .withKeySerde(Serdes.String()).withValueSerde(Serdes.Long()))
            .toStream().mapValues(String::valueOf).to(out, Produced.with(Serdes.String(), Serdes.String()));
        // a member that ends does not leave its group: the next one gets its partitions when the session is over
        Properties config = new Properties();
        config.putAll(Kit.config("application.id", app, "processing.guarantee", "exactly_once_v2", "group.protocol", protocol,
            "application.server", "localhost:" + ++instanceCount, "commit.interval.ms", 100, "num.stream.threads", threads,
            "statestore.cache.max.bytes", 0, "replication.factor", 1,
            "state.dir", Files.createTempDirectory(Path.of(System.getenv("WORK")), "state").toString()));
        if (protocol.equals("classic")) config.putAll(Map.of("session.timeout.ms", 6000, "heartbeat.interval.ms", 1500));
        running = new KafkaStreams(builder.build(), config);
        running.setUncaughtExceptionHandler(error -> StreamThreadExceptionResponse.REPLACE_THREAD);
        running.start();
        await("the start", () -> running.state() == KafkaStreams.State.RUNNING);
    }

    private static String line(int number) {
        return "all " + (number % 2 == 0 ? "even" : "odd") + " line-" + number % 500;
    }

    private static List<String> words(String line) {
        return List.of(line.split(" "));
    }

    private static List<String> wordsButOnce(String line) {
        if (line.endsWith(FAILS_ONCE) && !FAILED.getAndSet(true)) throw new IllegalStateException("fails once");
        return words(line);
    }

    private static void send(int lines) {
        try (Producer<String, String> producer = Kit.producer()) {
            for (int i = sent; i < sent + lines; i++) producer.send(new ProducerRecord<>(in, String.valueOf(i), line(i)));
        }
        sent += lines;
    }

    private static Config config(Admin admin, String topic) throws Exception {
        ConfigResource resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        return admin.describeConfigs(List.of(resource)).all().get().get(resource);
    }
}
