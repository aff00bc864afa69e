import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.StateRecoveryOptions;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** `FlinkSums BOOTSTRAP NAME NAMING` sums NAME-in into NAME-out. At the end of stdin it stops with a savepoint for its next run. */
public final class FlinkSums {
    public static void main(String[] args) throws Exception {
        String bootstrap = args[0], name = args[1];
        KafkaSource<String> source = KafkaSource.<String>builder().setBootstrapServers(bootstrap).setTopics(name + "-in")
            .setGroupId(name).setValueOnlyDeserializer(new SimpleStringSchema()).build();
        KafkaSink<String> sink = KafkaSink.<String>builder().setBootstrapServers(bootstrap)
            .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder().setTopic(name + "-out")
                .setKeySerializationSchema(new SimpleStringSchema()).setValueSerializationSchema(new SimpleStringSchema()).build())
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setTransactionalIdPrefix(name)
            .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(args[2]))
            .setProperty("transaction.timeout.ms", "900000").build();
        // No checkpoint comes before the savepoint, so that always holds transactions, which the next run commits again.
        Configuration config = Configuration.fromMap(Map.of("execution.checkpointing.interval", "1 d",
            "execution.checkpointing.min-pause", "1 d", "restart-strategy.type", "none", "rest.bind-address", "localhost"));
        Path pointer = Path.of(name + ".savepoint");
        if (Files.exists(pointer)) {
            config.set(StateRecoveryOptions.SAVEPOINT_PATH, Files.readString(pointer));
        }
        StreamExecutionEnvironment flink = StreamExecutionEnvironment.createLocalEnvironment(2, config);
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), "in").keyBy(Sums::key).reduce(Sums::add).sinkTo(sink);
        JobClient job = flink.executeAsync(name);
        job.getJobExecutionResult().whenComplete((result, error) -> {
            if (error != null) {
                Runtime.getRuntime().halt(1);
            }
        });
        System.in.readAllBytes();
        Files.writeString(pointer, job.stopWithSavepoint(false, Path.of(name).toUri().toString(), SavepointFormatType.CANONICAL).get());
        System.exit(0);
    }
}
