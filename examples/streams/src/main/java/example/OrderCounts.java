package example;

import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

/** Counts the records of the topic "orders" by value, exactly once, and writes the counts to "order-counts". */
public final class OrderCounts {
    public static void main(String[] args) {
        Properties config = new Properties();
        config.put("bootstrap.servers", args.length > 0 ? args[0] : "localhost:9092");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        config.put("statestore.cache.max.bytes", 0); // emits every update
        config.put("application.id", "order-counter");
        config.put("group.protocol", "streams");
        config.put("processing.guarantee", "exactly_once_v2");

        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("orders")
            .groupBy((key, item) -> item)
            .count()
            .toStream()
            .mapValues(count -> Long.toString(count))
            .to("order-counts");

        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        // Local counts may stem from an earlier, ephemeral broker. Streams rebuilds them from the changelog topic.
        streams.cleanUp();
        streams.start();
    }
}
