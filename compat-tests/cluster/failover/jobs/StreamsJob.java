import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/** `StreamsJob BOOTSTRAP NAME` sums NAME-in into NAME-out, through a repartition topic and a changelog, until it is killed. */
public final class StreamsJob {
    public static void main(String[] args) {
        String name = args[1];
        StreamsBuilder builder = new StreamsBuilder();
        // A store in memory has to be restored from its changelog after every failure.
        builder.<String, String>stream(name + "-in").groupBy((key, value) -> Sums.key(value))
            .reduce(Sums::add, Materialized.as(Stores.inMemoryKeyValueStore("sums"))).toStream().to(name + "-out");
        Properties config = new Properties();
        config.put("bootstrap.servers", args[0]);
        config.put("application.id", name);
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("group.protocol", "classic");
        config.put("replication.factor", 3);
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        config.put("statestore.cache.max.bytes", 0);
        config.put("commit.interval.ms", 500);
        // A thread that fails stays in its group, so the next one waits for the end of this session.
        config.put("session.timeout.ms", 6000);
        config.put("heartbeat.interval.ms", 1500);
        config.put("state.dir", "state");
        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        streams.setUncaughtExceptionHandler(error -> StreamThreadExceptionResponse.REPLACE_THREAD);
        streams.start();
    }
}
