import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.FlatMapFunction;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.StateRecoveryOptions;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.util.Collector;
import org.apache.kafka.clients.producer.ProducerRecord;

/**
 * `Numbers BOOTSTRAP TOPIC PARTITIONS SUBTASKS [CHECKPOINT]` writes 0, 1, 2, … to each partition, exactly once. The sink's subtasks take
 * turns. It keeps all checkpoints in its working directory. At the end of stdin it commits the rest and stops. A failure exits with 1.
 */
public final class Numbers {
    private static final int NUMBERS_PER_SECOND = 100;

    private Numbers() {}

    /** Pairs a number with each partition, and prints how far the source is at each checkpoint. */
    private static final class Spread implements FlatMapFunction<Long, Tuple2<Long, Integer>>, CheckpointedFunction {
        private final int partitionCount;
        private long nextNumber;

        Spread(int partitionCount) {
            this.partitionCount = partitionCount;
        }

        @Override
        public void flatMap(Long number, Collector<Tuple2<Long, Integer>> out) {
            nextNumber = number + 1;
            for (int partition = 0; partition < partitionCount; partition++) {
                out.collect(Tuple2.of(number, partition));
            }
        }

        @Override
        public void snapshotState(FunctionSnapshotContext context) {
            System.out.println("checkpoint " + context.getCheckpointId() + " ends before " + nextNumber);
        }

        @Override
        public void initializeState(FunctionInitializationContext context) {}
    }

    private static KafkaSink<Tuple2<Long, Integer>> sink(String bootstrap, String topic) {
        KafkaRecordSerializationSchema<Tuple2<Long, Integer>> serializer =
            (pair, context, time) -> new ProducerRecord<>(topic, pair.f1, null, pair.f0.toString().getBytes(StandardCharsets.UTF_8));
        return KafkaSink.<Tuple2<Long, Integer>>builder().setBootstrapServers(bootstrap).setRecordSerializer(serializer)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setTransactionalIdPrefix(topic)
            .setProperty("transaction.timeout.ms", "900000").build();
    }

    public static void main(String[] args) throws Exception {
        Configuration config = Configuration.fromMap(Map.of(
            "execution.checkpointing.interval", "500 ms",
            "execution.checkpointing.dir", Path.of("checkpoints").toUri().toString(),
            "execution.checkpointing.create-subdir", "false",
            "execution.checkpointing.num-retained", "100000",
            "execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION",
            "restart-strategy.type", "none",
            "rest.bind-address", "localhost"));
        if (args.length > 4) {
            config.set(StateRecoveryOptions.SAVEPOINT_PATH, args[4]);
        }
        StreamExecutionEnvironment flink = StreamExecutionEnvironment.createLocalEnvironment(Integer.parseInt(args[3]), config);
        DataGeneratorSource<Long> source =
            new DataGeneratorSource<>(index -> index, Long.MAX_VALUE, RateLimiterStrategy.perSecond(NUMBERS_PER_SECOND), Types.LONG);
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), "numbers").setParallelism(1)
            .flatMap(new Spread(Integer.parseInt(args[2]))).setParallelism(1)
            .partitionCustom((Long number, int subtaskCount) -> (int) (number % subtaskCount), pair -> pair.f0)
            .sinkTo(sink(args[0], args[1]));
        JobClient job = flink.executeAsync("numbers");
        job.getJobExecutionResult().whenComplete((result, error) -> {
            if (error != null) {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
        });
        System.in.readAllBytes();
        job.stopWithSavepoint(false, Path.of("savepoints").toUri().toString(), SavepointFormatType.CANONICAL).get();
        System.exit(0);
    }
}
