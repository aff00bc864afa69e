import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** `Client BOOTSTRAP TOPIC`: what client.py does, with the Java client. Its members use the consumer protocol. */
final class Client {
    private static final int PATIENCE_MS = 300_000;
    private static final Map<String, Producer<String, String>> TRANSACTIONAL = new ConcurrentHashMap<>();

    private static String bootstrap, topic;
    private static Producer<String, String> producer;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        topic = arguments[1];
        producer = newProducer(Map.of());
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> new Thread(() -> {
            String[] words = line.split(" ");
            try {
                System.out.println("done " + words[0] + " " + carryOut(words));
            } catch (Exception error) {
                error.printStackTrace();
                System.out.println("failed " + words[0] + " " + error.toString().replace('\n', ' '));
            }
        }).start());
        Runtime.getRuntime().halt(0);
    }

    private static long carryOut(String[] words) throws Exception {
        switch (words[1]) {
            case "produce" -> {
                return deliver(producer, words[2], Integer.parseInt(words[3]));
            }
            case "begin" -> begin(words[2], words[3], words[4].split(","), words[5], Long.parseLong(words[6]));
            case "commit" -> TRANSACTIONAL.get(words[2]).commitTransaction();
            case "abort" -> TRANSACTIONAL.get(words[2]).abortTransaction();
            case "consume" -> consume(words[2]);
            default -> throw new IllegalArgumentException(words[1]);
        }
        return 0;
    }

    private static Map<String, Object> settings(Map<String, Object> own) {
        Map<String, Object> all = new HashMap<>(Map.of("bootstrap.servers", bootstrap, "request.timeout.ms", 5_000,
            "reconnect.backoff.max.ms", 200, "retry.backoff.ms", 20, "retry.backoff.max.ms", 200));
        all.putAll(own);
        return all;
    }

    private static Producer<String, String> newProducer(Map<String, Object> own) {
        Map<String, Object> all = settings(own);
        all.putAll(Map.of("max.block.ms", PATIENCE_MS, "delivery.timeout.ms", PATIENCE_MS));
        return new KafkaProducer<>(all, new StringSerializer(), new StringSerializer());
    }

    private static long deliver(Producer<String, String> through, String value, int partition) throws Exception {
        return through.send(new ProducerRecord<>(topic, partition, null, value)).get().offset();
    }

    @SuppressWarnings("removal") // The offsets belong to a group without members.
    private static void begin(String id, String value, String[] partitions, String group, long offset)
        throws Exception {
        if (!TRANSACTIONAL.containsKey(id)) {
            TRANSACTIONAL.put(id, newProducer(Map.of("transactional.id", id, "transaction.timeout.ms", PATIENCE_MS)));
            TRANSACTIONAL.get(id).initTransactions();
        }
        Producer<String, String> through = TRANSACTIONAL.get(id);
        through.beginTransaction();
        Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
        for (String partition : partitions) {
            deliver(through, value, Integer.parseInt(partition));
            offsets.put(new TopicPartition(topic, Integer.parseInt(partition)), new OffsetAndMetadata(offset));
        }
        through.sendOffsetsToTransaction(offsets, new ConsumerGroupMetadata(group));
    }

    private static void consume(String group) {
        var consumer = new KafkaConsumer<>(settings(Map.of("group.id", group, "group.protocol", "consumer",
            "isolation.level", "read_committed", "enable.auto.commit", false, "auto.offset.reset", "earliest")),
            new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        Map<TopicPartition, OffsetAndMetadata> ends = new HashMap<>();
        boolean isCommitted = true;
        while (true) {
            for (var record : consumer.poll(Duration.ofMillis(200))) {
                System.out.println("read " + group + " " + record.value());
                ends.merge(new TopicPartition(topic, record.partition()), new OffsetAndMetadata(record.offset() + 1),
                    (one, other) -> one.offset() > other.offset() ? one : other);
                isCommitted = false;
            }
            if (isCommitted) continue;
            try {
                consumer.commitSync(ends);
                isCommitted = true;
                ends.forEach((at, end) ->
                    System.out.println("committed " + group + " " + at.partition() + " " + end.offset()));
            } catch (RetriableException | CommitFailedException error) {
                System.err.println(group + " " + error);
            }
        }
    }
}
