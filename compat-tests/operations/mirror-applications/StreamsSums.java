import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;

/** `StreamsSums BOOTSTRAP NAME PROTOCOL` sums NAME-in into NAME-out, through a repartition topic and RocksDB, until stdin ends. */
public final class StreamsSums {
    public static void main(String[] args) throws Exception {
        String name = args[1];
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(name + "-in").groupBy((key, value) -> Sums.key(value))
            .reduce(Sums::add).toStream().to(name + "-out");
        StreamsConfig config = new StreamsConfig(Map.of("bootstrap.servers", args[0], "application.id", name, "group.protocol", args[2],
            "processing.guarantee", "exactly_once_v2", "transaction.timeout.ms", 900_000, "state.dir", "state",
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class,
            "statestore.cache.max.bytes", 0, "repartition.purge.interval.ms", 0));
        try (KafkaStreams streams = new KafkaStreams(builder.build(), config)) {
            streams.start();
            System.in.readAllBytes();
        }
    }
}
