import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.file.Path;
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.kafka.clients.producer.ProducerRecord;

/** `FlinkJob BOOTSTRAP NAME` sums NAME-in into NAME-out, on a Flink cluster in this process, until it is killed. */
public final class FlinkJob {
    public static void main(String[] args) throws Exception {
        String bootstrap = args[0], name = args[1];
        KafkaSource<String> source = KafkaSource.<String>builder().setBootstrapServers(bootstrap).setTopics(name + "-in")
            .setGroupId(name).setStartingOffsets(OffsetsInitializer.earliest())
            .setValueOnlyDeserializer(new SimpleStringSchema()).build();
        KafkaSink<String> sink = KafkaSink.<String>builder().setBootstrapServers(bootstrap)
            .setRecordSerializer((value, context, timestamp) ->
                new ProducerRecord<>(name + "-out", Sums.key(value).getBytes(UTF_8), value.getBytes(UTF_8)))
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setTransactionalIdPrefix(name)
            // Flink's default of an hour is longer than a broker allows.
            .setProperty("transaction.timeout.ms", "600000").build();
        Configuration config = Configuration.fromMap(Map.of("execution.checkpointing.interval", "1 s",
            "execution.checkpointing.dir", Path.of("checkpoints").toUri().toString(),
            "restart-strategy.type", "fixed-delay", "restart-strategy.fixed-delay.attempts", "1000000",
            "restart-strategy.fixed-delay.delay", "200 ms"));
        StreamExecutionEnvironment flink = StreamExecutionEnvironment.createLocalEnvironment(2, config);
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), "in").keyBy(Sums::key).reduce(Sums::add).sinkTo(sink);
        flink.execute(name);
    }
}
