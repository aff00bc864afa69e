import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** What client.py does, with the Java client. */
public final class Client {
    private static String bootstrap;
    private static String topic;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        topic = arguments[1];
        for (String name : List.of("assigned", "classic", "latest", "kip848")) {
            new Thread(() -> consume(name)).start();
        }
        var idempotent = new KafkaProducer<>(settings(Map.of()), new StringSerializer(), new StringSerializer());
        var transactional = new KafkaProducer<>(
            settings(Map.of("transactional.id", topic)), new StringSerializer(), new StringSerializer());
        transactional.initTransactions();
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            List<String> words = List.of(line.split(" "));
            try {
                String verb = words.get(0);
                carryOut(verb.equals("produce") ? idempotent : transactional, verb, words.subList(1, words.size()));
                System.out.println("done");
            } catch (Exception error) {
                System.out.println("failed " + error);
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static Map<String, Object> settings(Map<String, Object> own) {
        var all = new HashMap<String, Object>(Map.of("bootstrap.servers", bootstrap, "retry.backoff.ms", 10, "reconnect.backoff.ms", 10));
        all.putAll(own);
        return all;
    }

    private static void carryOut(KafkaProducer<String, String> producer, String verb, List<String> values) throws Exception {
        if (verb.equals("transact") || verb.equals("begin")) {
            producer.beginTransaction();
        }
        var results = new ArrayList<Future<?>>();
        for (String value : values) {
            results.add(producer.send(new ProducerRecord<>(topic, value)));
        }
        for (Future<?> result : results) {
            result.get();
        }
        if (verb.equals("transact") || verb.equals("commit")) {
            producer.commitTransaction();
        } else if (verb.equals("abort")) {
            producer.abortTransaction();
        }
    }

    private static void consume(String name) {
        Map<String, Object> own = Map.of(
            "group.id", topic + "-" + name,
            "group.protocol", name.equals("kip848") ? "consumer" : "classic",
            "auto.offset.reset", name.equals("latest") ? "latest" : "earliest",
            "auto.commit.interval.ms", 500,
            "isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(settings(own), new StringDeserializer(), new StringDeserializer())) {
            if (name.equals("assigned")) {
                consumer.assign(List.of(new TopicPartition(topic, 0)));
            } else {
                consumer.subscribe(List.of(topic));
            }
            while (true) {
                consumer.poll(Duration.ofMillis(200)).forEach(record -> System.out.println("record " + name + " " + record.value()));
            }
        } catch (RuntimeException error) {
            System.out.println("error " + name + " " + error);
        }
    }
}
