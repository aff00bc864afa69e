import java.time.Duration;
import java.util.Map;
import java.util.Properties;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.KStream;

/** Takes one step for each line of stdin, and answers "ok" or the exception. */
public class Steps {
    private static KafkaProducer<String, String> producer;
    private static KafkaStreams streams;

    public static void main(String[] arguments) {
        for (var lines = new Scanner(System.in); lines.hasNextLine();) {
            try {
                take(lines.nextLine().split(" "));
                System.out.println("ok");
            } catch (Exception error) {
                error.printStackTrace();
                System.out.println(error.toString().replace('\n', ' '));
            }
        }
        System.exit(0);
    }

    private static void take(String[] words) throws Exception {
        switch (words[0]) {
            case "producer" -> {
                Map<String, Object> settings = Map.of("bootstrap.servers", words[1], "transactional.id", "x", "retry.backoff.ms", 10);
                producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                producer.initTransactions();
            }
            case "begin" -> producer.beginTransaction();
            case "send" -> producer.send(new ProducerRecord<>(words[1], words[2])).get();
            case "offsets" -> producer.sendOffsetsToTransaction(
                Map.of(new TopicPartition("in", 0), new OffsetAndMetadata(Long.parseLong(words[1]))), new ConsumerGroupMetadata("in"));
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "close-producer" -> producer.close(Duration.ZERO);
            case "streams" -> startStreams(words[1], words[2]);
            case "check-streams" -> {
                if (!streams.state().isRunningOrRebalancing()) {
                    throw new IllegalStateException("Streams is in the state " + streams.state());
                }
            }
            case "close-streams" -> {
                streams.close();
                streams.cleanUp();
            }
            default -> throw new IllegalArgumentException(words[0]);
        }
    }

    /** Each topology copies the topic "in" to "a" and "b". */
    private static void startStreams(String bootstrap, String topology) {
        var builder = new StreamsBuilder();
        KStream<String, String> input = builder.stream("in");
        KStream<String, String> output = switch (topology) {
            case "stateful" -> input.groupByKey().reduce((older, newer) -> newer).toStream();
            case "global-table" -> input.join(builder.<String, String>globalTable("table"), (key, value) -> key, (value, row) -> value);
            default -> input;
        };
        output.to("a");
        output.to("b");
        var settings = new Properties();
        settings.putAll(Map.of(
            "bootstrap.servers", bootstrap, "application.id", "app", "processing.guarantee", "exactly_once_v2", "state.dir", "state",
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class,
            "transaction.timeout.ms", 600_000, "fetch.max.wait.ms", 50, "retry.backoff.ms", 20, "poll.ms", 20));
        streams = new KafkaStreams(builder.build(), settings);
        streams.start();
    }
}
