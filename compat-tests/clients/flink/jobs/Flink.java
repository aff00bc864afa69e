package compat;

import static compat.Kit.check;
import static compat.Kit.equal;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.IntFunction;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.DeploymentOptions;
import org.apache.flink.configuration.MemorySize;
import org.apache.flink.configuration.RestOptions;
import org.apache.flink.configuration.RestartStrategyOptions;
import org.apache.flink.configuration.StateRecoveryOptions;
import org.apache.flink.configuration.TaskManagerOptions;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.sink.internal.FlinkKafkaInternalProducer;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.TableEnvironment;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/** An exactly-once copy that fails, stops with a savepoint and goes on from it, and a table; all on one cluster in this process. */
public final class Flink {
    private static final int HALF = 1000;
    /** Of this process, since Flink makes the functions anew after each failure. */
    private static final AtomicBoolean FAILED = new AtomicBoolean();
    private static final AtomicInteger MAPPED = new AtomicInteger();
    private static Path room;
    private static Configuration config;
    private static JobClient job;

    public static void main(String[] args) throws Exception {
        Kit.bootstrap = args[0];
        room = Files.createTempDirectory(Path.of(System.getenv("WORK")), "flink");
        // first, since it needs no cluster: at a broker that cannot do this nothing else is worth a try
        check("what-is-committed-is-fenced", Flink::commitTwice);
        if (Kit.failed > 0) System.exit(1);
        Configuration cluster = new Configuration();
        cluster.set(TaskManagerOptions.MEMORY_SEGMENT_SIZE, MemorySize.parse("32kb"));
        try (MiniCluster flink = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(cluster)
            .setNumTaskManagers(1).setNumSlotsPerTaskManager(2).withRandomPorts().setCommonBindAddress("localhost").build())) {
            flink.start();
            config = configuration(flink.getRestAddress().get().getPort());
            copies();
            check("table-upserts", Flink::table);
        }
        System.exit(Kit.failed == 0 ? 0 : 1);
    }

    /** What a recovery does with each transaction of its checkpoint: most are committed already. */
    private static void commitTwice() throws Exception {
        String out = Kit.topic(1);
        Properties properties = new Properties();
        properties.putAll(Kit.config("key.serializer", "org.apache.kafka.common.serialization.StringSerializer",
            "value.serializer", "org.apache.kafka.common.serialization.StringSerializer"));
        String id = Kit.fresh("id");
        try (FlinkKafkaInternalProducer<String, String> first = new FlinkKafkaInternalProducer<>(properties, id);
            FlinkKafkaInternalProducer<String, String> recovered = new FlinkKafkaInternalProducer<>(properties, id)) {
            first.initTransactions();
            first.beginTransaction();
            first.send(new ProducerRecord<>(out, "once"));
            first.flush();
            recovered.resumeTransaction(first.getProducerId(), first.getEpoch());
            first.commitTransaction();
            Kit.fails("ProducerFencedException", () -> {
                recovered.commitTransaction();
                return "a second commit";
            });
        }
        equal(List.of("once"), committed(out));
    }

    private static void copies() throws Exception {
        String in = Kit.topic(3);
        String out = Kit.topic(2);
        String name = Kit.fresh("copy");
        check("exactly-once-over-a-failure", () -> {
            send(in, 0, HALF, i -> "v" + i);
            job = copy(in, out, name, null);
            await(out, HALF);
            equal(values(0, HALF), committed(out));
            equal(true, FAILED.get());
        });
        check("savepoint-resumes", () -> {
            MAPPED.set(0);
            send(in, HALF, 2 * HALF, i -> "v" + i);
            Kit.await("the middle", () -> MAPPED.get() > HALF / 10);
            String savepoint = job.stopWithSavepoint(false, room.resolve("savepoint").toUri().toString(),
                SavepointFormatType.CANONICAL).get(Kit.PATIENCE_MS, TimeUnit.MILLISECONDS);
            int before = committed(out).size();
            Kit.isTrue(before > HALF && before < 2 * HALF, "stopped with " + before + ", not in the middle");
            job = copy(in, out, name, savepoint);
            await(out, 2 * HALF);
            try (Admin admin = Kit.admin()) {
                Kit.await("the group's offsets", () -> 2 * HALF == admin.listConsumerGroupOffsets(name)
                    .partitionsToOffsetAndMetadata().get().values().stream().mapToLong(offset -> offset.offset()).sum());
            }
            job.cancel().get(Kit.PATIENCE_MS, TimeUnit.MILLISECONDS);
            equal(values(0, 2 * HALF), committed(out));
        });
    }

    /** Until a reader of committed records has seen so many. */
    private static void await(String out, int count) {
        try (Consumer<String, String> consumer = Kit.consumer("isolation.level", "read_committed")) {
            consumer.assign(List.of(new TopicPartition(out, 0), new TopicPartition(out, 1)));
            Kit.take(consumer, count);
        }
    }

    private static JobClient copy(String in, String out, String name, String savepoint) throws Exception {
        Configuration own = new Configuration(config);
        if (savepoint != null) own.set(StateRecoveryOptions.SAVEPOINT_PATH, savepoint);
        KafkaSource<String> source = KafkaSource.<String>builder().setBootstrapServers(Kit.bootstrap).setTopics(in)
            .setGroupId(name).setStartingOffsets(OffsetsInitializer.earliest())
            .setValueOnlyDeserializer(new SimpleStringSchema()).build();
        KafkaSink<String> sink = KafkaSink.<String>builder().setBootstrapServers(Kit.bootstrap)
            .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder().setTopic(out)
                .setValueSerializationSchema(new SimpleStringSchema()).build())
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setTransactionalIdPrefix(name)
            // one tries the ids that a transaction may have been left open under, the other asks the broker for them
            .setTransactionNamingStrategy(
                savepoint == null ? TransactionNamingStrategy.INCREMENTING : TransactionNamingStrategy.POOLING)
            // Flink's own hour is longer than a broker allows
            .setProperty("transaction.timeout.ms", "600000").build();
        StreamExecutionEnvironment flink = new StreamExecutionEnvironment(own);
        flink.setParallelism(2);
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), "in").uid("in")
            .map(new FailOnce()).uid("map").sinkTo(sink).uid("out");
        return flink.executeAsync(name);
    }

    private static void table() throws Exception {
        String in = Kit.topic(2);
        String out = Kit.topic(2, "cleanup.policy", "compact");
        send(in, 0, 300, i -> "{\"word\":\"w" + i % 7 + "\",\"n\":" + i + "}");
        TableEnvironment tables = TableEnvironment.create(EnvironmentSettings.newInstance().withConfiguration(config).build());
        String servers = "'properties.bootstrap.servers'='" + Kit.bootstrap + "'";
        tables.executeSql("CREATE TABLE numbers (word STRING, n BIGINT) WITH ('connector'='kafka','topic'='" + in + "'," + servers
            + ",'scan.startup.mode'='earliest-offset','scan.bounded.mode'='latest-offset','format'='json')");
        tables.executeSql("CREATE TABLE sums (word STRING, total BIGINT, many BIGINT, PRIMARY KEY (word) NOT ENFORCED) WITH ("
            + "'connector'='upsert-kafka','topic'='" + out + "'," + servers + ",'key.format'='json','value.format'='json')");
        tables.executeSql("INSERT INTO sums SELECT word, SUM(n), COUNT(*) FROM numbers GROUP BY word")
            .await(Kit.PATIENCE_MS, TimeUnit.MILLISECONDS);
        Map<String, String> last = new TreeMap<>();
        for (ConsumerRecord<String, String> record : Kit.readAll(out)) last.put(record.key(), record.value());
        Map<String, String> want = new TreeMap<>();
        for (int word = 0; word < 7; word++) {
            int rest = word;
            var sum = IntStream.range(0, 300).filter(i -> i % 7 == rest).summaryStatistics();
            want.put("{\"word\":\"w" + word + "\"}",
                "{\"word\":\"w" + word + "\",\"total\":" + sum.getSum() + ",\"many\":" + sum.getCount() + "}");
        }
        equal(want, last);
    }

    private static Configuration configuration(int port) {
        Configuration config = new Configuration();
        config.set(DeploymentOptions.TARGET, "remote");
        config.set(RestOptions.ADDRESS, "localhost");
        config.set(RestOptions.PORT, port);
        config.set(CheckpointingOptions.CHECKPOINTING_INTERVAL, Duration.ofMillis(100));
        config.set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, room.resolve("checkpoints").toUri().toString());
        config.set(RestartStrategyOptions.RESTART_STRATEGY, "fixed-delay");
        config.set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_ATTEMPTS, 1);
        config.set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_DELAY, Duration.ofMillis(10));
        return config;
    }

    private static void send(String topic, int from, int to, IntFunction<String> value) {
        try (Producer<String, String> producer = Kit.producer()) {
            for (int i = from; i < to; i++) producer.send(new ProducerRecord<>(topic, String.valueOf(i), value.apply(i)));
        }
    }

    private static List<String> values(int from, int to) {
        return IntStream.range(from, to).mapToObj(i -> "v" + i).sorted().collect(Collectors.toList());
    }

    private static List<String> committed(String topic) {
        return Kit.values(Kit.readAll(topic, "isolation.level", "read_committed")).stream().sorted().collect(Collectors.toList());
    }

    /** Slow enough for checkpoints in between; fails once, some records after the first checkpoint that had any. */
    public static final class FailOnce implements MapFunction<String, String>, CheckpointListener {
        private int mapped;
        private int failsAt = Integer.MAX_VALUE;

        @Override public String map(String value) throws Exception {
            MAPPED.incrementAndGet();
            if (++mapped > failsAt && FAILED.compareAndSet(false, true)) throw new IllegalStateException("on purpose");
            Thread.sleep(1);
            return value;
        }

        @Override public void notifyCheckpointComplete(long checkpoint) {
            if (mapped > 0) failsAt = Math.min(failsAt, mapped + 50);
        }
    }
}
