package compat;

import static compat.Kit.check;
import static compat.Kit.equal;
import static compat.Kit.isTrue;

import java.io.File;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.EnumMap;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.flink.api.common.JobStatus;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.runtime.entrypoint.StandaloneSessionClusterEntrypoint;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.runtime.taskexecutor.TaskExecutorResourceUtils;
import org.apache.flink.runtime.taskexecutor.TaskManagerRunner;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.TransactionListing;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/**
 * An exactly-once copy of a topic, partition by partition, while its workers and its broker are killed in the middle of
 * checkpoints. Records are numbered within their partition, so that a reader notices one that is lost, comes twice or too early.
 */
public final class FlinkSoak {
    private static final int PARTITIONS = 100;
    private static final int SLOTS = 4;
    /** Each task has a transaction of its own in each checkpoint, under a new id. */
    private static final int PARALLELISM = 8;
    /** One more than the job needs, so that it does not wait for a new one when one is killed. */
    private static final int WORKERS = PARALLELISM / SLOTS + 1;
    /** A round has each fault once. Even the slowest machine runs this many. */
    private static final int ROUNDS_MIN = 2;
    /** More rounds begin until this time is over. */
    private static final long FAULTS_MS = 4 * 60_000;
    /** A fault is over when so many records more have come through. */
    private static final int PROGRESS = 1000;
    private static final long PATIENCE_MS = 600_000;
    /** The time without any change after which the tasks that are not held count as done with their commits. */
    private static final long QUIET_MS = 3000;

    /** Who is killed, and when: before a task's records are flushed, or when some tasks have committed theirs and some have not. */
    private enum Fault { WORKER_IN_SNAPSHOT, BROKER_IN_SNAPSHOT, WORKER_IN_COMMIT, BROKER_IN_COMMIT }

    private static Path room;
    private static Configuration config;
    private static final List<Process> workers = new ArrayList<>();
    /** The first that a writer or a reader found wrong. */
    private static final AtomicReference<String> wrong = new AtomicReference<>();

    public static void main(String[] args) throws Exception {
        // A busy machine misses Pekko's 10 s, and Flink's option pekko.startup-timeout does not reach this setting.
        System.setProperty("pekko.remote.classic.startup-timeout", "300s");
        if (args[0].equals("worker")) {
            Configuration worker = Configuration.fromMap(read(Path.of(args[1])));
            TaskManagerRunner.runTaskManagerProcessSecurely(TaskExecutorResourceUtils.adjustForLocalExecution(worker));
            return;
        }
        Kit.bootstrap = args[0];
        room = Files.createTempDirectory(Path.of(System.getenv("WORK")), "soak");
        List<String> topics = new ArrayList<>();
        check("topics", () -> topics.addAll(List.of(Kit.topic(PARTITIONS), Kit.topic(PARTITIONS))));
        if (Kit.failed == 0) {
            try {
                soak(topics.get(0), topics.get(1));
            } finally {
                workers.forEach(Process::destroyForcibly);
            }
        }
        System.exit(Kit.failed == 0 ? 0 : 1);
    }

    private static void soak(String in, String out) throws Exception {
        Load load = new Load(in);
        Reader reader = new Reader(out);
        Map<Fault, Integer> faults = new EnumMap<>(Fault.class);
        check("copies-outlive-all-faults", () -> {
            startCluster();
            JobClient job = copy(in, out);
            load.start();
            reader.start();
            await("the first copies", () -> reader.progressed(PROGRESS));
            Random random = new Random(7);
            long end = System.currentTimeMillis() + FAULTS_MS;
            for (int round = 0; round < ROUNDS_MIN || System.currentTimeMillis() < end; round++) {
                for (Fault fault : Fault.values()) {
                    inject(fault, random);
                    faults.merge(fault, 1, Integer::sum);
                    // Older records may have been committed before the fault, and would show no recovery.
                    long before = load.sent;
                    await("copies after " + fault, () -> reader.progressed(before + PROGRESS));
                    System.err.println(fault + " at " + before + " records");
                }
            }
            long sent = load.end();
            await("all copies", () -> reader.progressed(sent));
            await("a running job", () -> job.getJobStatus().get() == JobStatus.RUNNING);
            job.cancel().get();
            System.err.println(sent + " records, faults " + faults);
        });
        check("every-record-once", () -> {
            long sent = load.end();
            isTrue(sent > 0, "no record was sent");
            Reader again = new Reader(out);
            again.readToTheEnd();
            equal(sent, again.count);
            equal(sent, reader.count);
        });
        check("many-transactional-ids", () -> {
            try (Admin admin = Kit.admin()) {
                int ids = admin.listTransactions().all().get().size();
                System.err.println(ids + " transactional ids");
                isTrue(ids >= PARALLELISM * Math.max(1, faults.values().stream().mapToInt(times -> times).sum()), "only " + ids);
            }
        });
    }

    // --- the cluster: its master is in this process, its workers are killed ------------------------------------

    private static void startCluster() throws Exception {
        // a worker that was killed is soon missed; one that is slow is not
        Map<String, String> common = new HashMap<>(Map.of("jobmanager.rpc.address", "localhost", "jobmanager.rpc.port", "0",
            "heartbeat.interval", "1 s", "heartbeat.timeout", "30 s", "pekko.ask.timeout", "2 min",
            "pekko.startup-timeout", "2 min", "io.tmp.dirs", room.toString()));
        Configuration master = Configuration.fromMap(common);
        master.addAll(Configuration.fromMap(Map.of("jobmanager.bind-host", "localhost", "rest.bind-address", "localhost",
            "rest.port", "0", "rest.bind-port", "0")));
        StandaloneSessionClusterEntrypoint flink = new StandaloneSessionClusterEntrypoint(master);
        flink.startCluster();
        common.putAll(Map.of("jobmanager.rpc.port", String.valueOf(flink.getRpcPort()), "taskmanager.host", "localhost",
            "taskmanager.bind-host", "localhost", "taskmanager.numberOfTaskSlots", String.valueOf(SLOTS)));
        Files.write(room.resolve("worker"), common.entrySet().stream().map(Object::toString).collect(Collectors.toList()));
        config = Configuration.fromMap(Map.of("execution.target", "remote", "rest.address", "localhost",
            "rest.port", String.valueOf(flink.getRestPort()), "execution.checkpointing.interval", "500 ms",
            "execution.checkpointing.dir", room.resolve("checkpoints").toUri().toString(),
            "restart-strategy.type", "fixed-delay", "restart-strategy.fixed-delay.attempts", "1000000",
            "restart-strategy.fixed-delay.delay", "200 ms"));
    }

    private static void startWorker() throws IOException {
        String java = ProcessHandle.current().info().command().orElseThrow();
        workers.add(new ProcessBuilder(java, "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.log.org.apache.flink.metrics=off",
            "-cp", System.getProperty("java.class.path"), "compat.FlinkSoak", "worker", room.resolve("worker").toString())
            .redirectErrorStream(true)
            .redirectOutput(ProcessBuilder.Redirect.appendTo(new File(room.toFile(), "workers.log"))).start());
    }

    private static Map<String, String> read(Path file) throws IOException {
        return Files.readAllLines(file).stream().map(line -> line.split("=", 2))
            .collect(Collectors.toMap(pair -> pair[0], pair -> pair[1]));
    }

    /** Has a task stand still in its checkpoint until its worker or the broker is dead; the others go on. */
    private static void inject(Fault fault, Random random) throws Exception {
        boolean inCommit = fault == Fault.WORKER_IN_COMMIT || fault == Fault.BROKER_IN_COMMIT;
        Files.createFile(room.resolve(inCommit ? "commit" : "snapshot"));
        Path held = room.resolve("held");
        await("a checkpoint for " + fault, () -> Files.exists(held));
        if (fault == Fault.WORKER_IN_SNAPSHOT || fault == Fault.WORKER_IN_COMMIT) {
            long holder = Long.parseLong(Files.readString(held));
            Process victim = workers.stream().filter(worker -> worker.pid() == holder).findFirst().orElseThrow();
            victim.destroyForcibly().waitFor();
            Files.delete(held);
        } else {
            if (Boolean.getBoolean("soak.kafka")) awaitMarkers();
            Kit.broker("crash");
            Files.delete(held);
            Thread.sleep(random.nextInt(500));
            Kit.broker("start");
        }
    }

    /** Kafka can lose the markers that it has yet to write when it is killed (docs/internals/oddities.md). Ottla is given no such time. */
    private static void awaitMarkers() throws Exception {
        Set<TransactionState> prepared = Set.of(TransactionState.PREPARE_COMMIT, TransactionState.PREPARE_ABORT);
        try (Admin admin = Kit.admin()) {
            await("the markers of all ended transactions", () -> {
                Set<TransactionListing> before = Set.copyOf(admin.listTransactions().all().get());
                Thread.sleep(QUIET_MS);
                Set<TransactionListing> after = Set.copyOf(admin.listTransactions().all().get());
                return after.equals(before) && after.stream().map(TransactionListing::state).noneMatch(prepared::contains);
            });
        }
    }

    // --- the job ----------------------------------------------------------------------------------------------

    private static JobClient copy(String in, String out) throws Exception {
        KafkaSource<String> source = KafkaSource.<String>builder().setBootstrapServers(Kit.bootstrap).setTopics(in)
            .setGroupId("soak").setStartingOffsets(OffsetsInitializer.earliest())
            .setValueOnlyDeserializer(new SimpleStringSchema()).build();
        KafkaSink<String> sink = KafkaSink.<String>builder().setBootstrapServers(Kit.bootstrap)
            .setRecordSerializer((value, context, timestamp) ->
                new ProducerRecord<>(out, partition(value), null, value.getBytes(StandardCharsets.UTF_8)))
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setTransactionalIdPrefix("soak")
            .setProperty("transaction.timeout.ms", "600000").build();
        StreamExecutionEnvironment flink = new StreamExecutionEnvironment(config);
        flink.setParallelism(PARALLELISM);
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), "in").uid("in")
            .map(new Hold(room.toString())).uid("hold").sinkTo(sink).uid("out");
        return flink.executeAsync("soak");
    }

    /** Passes all on; stands still in the next checkpoint when a file asks for it. */
    public static final class Hold extends RichMapFunction<String, String> implements CheckpointedFunction, CheckpointListener {
        private final String room;

        Hold(String room) {
            this.room = room;
        }

        @Override public String map(String value) {
            return value;
        }

        @Override public void snapshotState(FunctionSnapshotContext context) throws Exception {
            holdIf("snapshot");
        }

        @Override public void notifyCheckpointComplete(long checkpoint) throws Exception {
            holdIf("commit");
        }

        @Override public void initializeState(FunctionInitializationContext context) { }

        private void holdIf(String asked) throws Exception {
            if (!Files.deleteIfExists(Path.of(room, asked))) return;
            Path part = Files.writeString(Path.of(room, "part"), String.valueOf(ProcessHandle.current().pid()));
            Path held = Files.move(part, Path.of(room, "held"));
            while (Files.exists(held)) Thread.sleep(1);
        }
    }

    // --- records: `PARTITION:NUMBER` --------------------------------------------------------------------------

    private static int partition(String value) {
        return Integer.parseInt(value.substring(0, value.indexOf(':')));
    }

    /** Writes to all partitions until it is told to end. */
    private static final class Load extends Thread {
        private final String topic;
        private volatile boolean over;
        private volatile long sent;

        Load(String topic) {
            this.topic = topic;
        }

        @Override public void run() {
            // a broker may take its time to come back
            try (Producer<String, String> producer =
                Kit.producer("delivery.timeout.ms", 600_000, "max.block.ms", 600_000, "linger.ms", 20)) {
                while (!over) {
                    for (int partition = 0; partition < PARTITIONS; partition++)
                        producer.send(new ProducerRecord<>(topic, partition, null, partition + ":" + sent / PARTITIONS),
                            (where, error) -> { if (error != null) wrong.compareAndSet(null, "not sent: " + error); });
                    sent += PARTITIONS;
                    Thread.sleep(100);
                }
            } catch (InterruptedException interrupted) {
                throw new IllegalStateException(interrupted);
            }
        }

        /** How many there are. */
        long end() throws InterruptedException {
            over = true;
            join();
            return sent;
        }
    }

    /** Reads what is committed; in each partition the numbers have to come one after the other. */
    private static final class Reader extends Thread {
        private final List<TopicPartition> partitions;
        private final long[] next = new long[PARTITIONS];
        private volatile long count;

        Reader(String topic) {
            partitions = IntStream.range(0, PARTITIONS).mapToObj(partition -> new TopicPartition(topic, partition))
                .collect(Collectors.toList());
            setDaemon(true);
        }

        @Override public void run() {
            try (Consumer<String, String> consumer = consumer()) {
                while (wrong.get() == null) consumer.poll(Duration.ofMillis(200)).forEach(this::take);
            }
        }

        void readToTheEnd() {
            try (Consumer<String, String> consumer = consumer()) {
                Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
                while (wrong.get() == null && partitions.stream().anyMatch(at -> consumer.position(at) < ends.get(at)))
                    consumer.poll(Duration.ofMillis(200)).forEach(this::take);
            }
            equal(null, wrong.get());
        }

        boolean progressed(long to) {
            equal(null, wrong.get());
            return count >= to;
        }

        private Consumer<String, String> consumer() {
            Consumer<String, String> consumer = Kit.consumer("isolation.level", "read_committed");
            consumer.assign(partitions);
            return consumer;
        }

        private void take(ConsumerRecord<String, String> record) {
            String want = record.partition() + ":" + next[record.partition()]++;
            if (!record.value().equals(want))
                wrong.compareAndSet(null, "want " + want + ", got " + record.value() + " at offset " + record.offset());
            count++;
        }
    }

    /** With the patience that a recovery needs; meanwhile workers that are gone are replaced. */
    private static void await(String what, Kit.Condition condition) throws Exception {
        long deadline = System.currentTimeMillis() + PATIENCE_MS;
        while (!condition.holds()) {
            workers.removeIf(worker -> !worker.isAlive());
            while (workers.size() < WORKERS) startWorker();
            isTrue(System.currentTimeMillis() < deadline, "not in time: " + what);
            Thread.sleep(5);
        }
    }
}
