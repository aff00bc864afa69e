import java.util.Map;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;

/** Prints the first record of "orders" that it gets in a streams group. Its arguments are the address and a directory for its state. */
public class Application {
    public static void main(String[] arguments) {
        var builder = new StreamsBuilder();
        builder.stream("orders", Consumed.with(Serdes.String(), Serdes.String())).foreach((key, value) -> {
            System.out.println(value);
            Runtime.getRuntime().halt(0);
        });
        var settings = new Properties();
        settings.putAll(Map.of("bootstrap.servers", arguments[0], "state.dir", arguments[1]));
        settings.putAll(Map.of("application.id", "far", "group.protocol", "streams"));
        new KafkaStreams(builder.build(), settings).start();
    }
}
