package example;

import java.util.Locale;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Copies the topic "orders" to "orders-upper" in upper case, exactly once. */
public final class UppercaseJob {
    public static void main(String[] args) throws Exception {
        define(args.length > 0 ? args[0] : "localhost:9092").execute("uppercase");
    }

    static StreamExecutionEnvironment define(String bootstrapServers) {
        KafkaSource<String> source = KafkaSource.<String>builder()
            .setBootstrapServers(bootstrapServers)
            .setTopics("orders")
            .setGroupId("uppercase")
            .setStartingOffsets(OffsetsInitializer.earliest())
            .setProperty("isolation.level", "read_committed")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        KafkaRecordSerializationSchema<String> serializer = KafkaRecordSerializationSchema.builder()
            .setTopic("orders-upper")
            .setValueSerializationSchema(new SimpleStringSchema())
            .build();
        KafkaSink<String> sink = KafkaSink.<String>builder()
            .setBootstrapServers(bootstrapServers)
            .setRecordSerializer(serializer)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("uppercase")
            .setProperty("transaction.timeout.ms", "900000") // at most the broker's transaction.max.timeout.ms
            .build();

        StreamExecutionEnvironment environment = StreamExecutionEnvironment.getExecutionEnvironment();
        environment.setParallelism(1);
        environment.enableCheckpointing(1000);
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), "orders")
            .map(order -> order.toUpperCase(Locale.ROOT))
            .sinkTo(sink);
        return environment;
    }
}
