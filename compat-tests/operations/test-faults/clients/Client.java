import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** What client.py does, with the Java client. */
public class Client {
    public static void main(String[] arguments) throws IOException, InterruptedException {
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split(" ");
            String verb = words[0];
            String name = words[2];
            int count = Integer.parseInt(words[3]);
            Map<String, Object> settings = new HashMap<>(
                Map.of("bootstrap.servers", words[1], "client.id", name, "retry.backoff.ms", 10, "reconnect.backoff.ms", 10));
            try {
                boolean isConsumer = verb.equals("consume") || verb.equals("commit");
                System.out.println(isConsumer ? consume(verb, settings, name, count) : produce(verb, settings, name, count));
            } catch (ExecutionException | KafkaException error) {
                error.printStackTrace();
                Throwable cause = error instanceof ExecutionException ? error.getCause() : error;
                System.out.println(cause instanceof TimeoutException ? "TIMED_OUT" : Errors.forException(cause).name());
            }
        }
    }

    static String produce(String verb, Map<String, Object> settings, String name, int count)
            throws ExecutionException, InterruptedException {
        boolean isTransactional = verb.equals("transact");
        settings.putAll(Map.of("enable.idempotence", isTransactional || verb.equals("idempotent"), "batch.size", 1, "linger.ms", 0));
        if (isTransactional) {
            settings.put("transactional.id", name);
        } else if (verb.equals("impatient")) {
            settings.putAll(Map.of("request.timeout.ms", 1000, "delivery.timeout.ms", 1000));
        }
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            if (isTransactional) {
                producer.initTransactions();
                producer.beginTransaction();
            }
            List<Future<?>> results = new ArrayList<>();
            for (int value = 0; value < count; value++) {
                // Two such keys do not fit into one batch.
                results.add(producer.send(new ProducerRecord<>(name, 0, "k".repeat(250), String.valueOf(value))));
            }
            for (Future<?> result : results) {
                result.get();
            }
            if (isTransactional) {
                producer.commitTransaction();
            }
        }
        return "ok";
    }

    static String consume(String verb, Map<String, Object> settings, String name, int count) {
        settings.putAll(
            Map.of("group.id", name, "enable.auto.commit", false, "isolation.level", "read_committed", "fetch.max.wait.ms", 50));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            var partition = new TopicPartition(name, 0);
            consumer.assign(List.of(partition));
            if (verb.equals("commit")) {
                consumer.commitSync(Map.of(partition, new OffsetAndMetadata(count)));
                return "ok";
            }
            consumer.seek(partition, 0);
            List<String> values = new ArrayList<>();
            while (values.size() < count) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> values.add(record.value()));
            }
            return String.join(" ", values);
        }
    }
}
