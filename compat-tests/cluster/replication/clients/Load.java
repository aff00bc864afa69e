import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * `Load BOOTSTRAP TOPIC`: what librdkafka.py does, with the Java client. Its member uses the consumer protocol, and each
 * transaction also commits its number as an offset.
 */
final class Load extends Thread {
    private static final int PATIENCE_MS = 300_000;
    private static final String GROUP = "java-reader", TRANSACTIONS_GROUP = "java-transactions";

    private static String bootstrap, topic;
    private static volatile int pauseMs;

    private final String writer;
    private final Map<String, Object> settings;
    private int number;

    private Load(String mode, Map<String, Object> own) {
        writer = "java-" + mode;
        settings = withCommon(own);
        settings.putAll(Map.of("acks", "all", "max.block.ms", PATIENCE_MS, "delivery.timeout.ms", PATIENCE_MS));
    }

    public static void main(String[] arguments) {
        bootstrap = arguments[0];
        topic = arguments[1];
        new Load("plain", Map.of("enable.idempotence", false)).start();
        new Load("idempotent", Map.of("enable.idempotence", true)).start();
        new Load("transactional", Map.of("transactional.id", "java", "transaction.timeout.ms", PATIENCE_MS)).start();
        new Thread(Load::read).start();
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> setPause(Integer.parseInt(line)));
        Runtime.getRuntime().halt(0);
    }

    private static void say(Object... words) {
        StringBuilder line = new StringBuilder();
        for (Object word : words) line.append(word).append(' ');
        System.out.println(line.toString().replace('\n', ' '));
    }

    private static Map<String, Object> withCommon(Map<String, Object> own) {
        Map<String, Object> all = new HashMap<>(Map.of("bootstrap.servers", bootstrap, "request.timeout.ms", 5_000,
            "reconnect.backoff.max.ms", 500, "retry.backoff.max.ms", 500, "metadata.max.age.ms", 3_000));
        all.putAll(own);
        return all;
    }

    private static synchronized void setPause(int milliseconds) {
        pauseMs = milliseconds;
        Load.class.notifyAll();
    }

    private static synchronized void waitWhileResting() throws InterruptedException {
        while (pauseMs == 0) Load.class.wait();
    }

    private static synchronized void waitForNextUnit() throws InterruptedException {
        if (pauseMs > 0) Load.class.wait(pauseMs);
    }

    private static void pause(int milliseconds) {
        try {
            Thread.sleep(milliseconds);
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    @Override public void run() {
        while (true) {
            var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
            try {
                writeUntilError(producer);
            } catch (KafkaException | IllegalStateException | InterruptedException error) {
                say("error", writer, error, error.getCause());
            }
            producer.close(Duration.ZERO);
            pause(500);
        }
    }

    private void writeUntilError(Producer<String, String> producer) throws InterruptedException {
        boolean isTransactional = settings.containsKey("transactional.id");
        if (isTransactional) producer.initTransactions();
        while (true) {
            if (pauseMs == 0) {
                producer.flush();
                say("resting", writer);
            }
            waitWhileResting();
            String unit = writer + "/" + ++number;
            if (isTransactional) transact(producer, unit);
            else send(producer, unit);
            waitForNextUnit();
        }
    }

    private void send(Producer<String, String> producer, String unit) {
        for (int place = 0; place < 3; place++) {
            String value = unit + "/" + place;
            int partition = (number + place / 2) % 3;
            say("sent", value, partition);
            producer.send(new ProducerRecord<>(topic, partition, null, value), (result, error) -> {
                if (error == null) say("acked", value, result.offset());
                else say("error", value, error);
            });
        }
    }

    @SuppressWarnings("removal") // The offset belongs to a group without members.
    private void transact(Producer<String, String> producer, String unit) {
        producer.beginTransaction();
        send(producer, unit);
        producer.sendOffsetsToTransaction(Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(number)),
            new ConsumerGroupMetadata(TRANSACTIONS_GROUP));
        producer.flush();
        if (number % 4 == 0) {
            producer.abortTransaction();
            say("aborted", unit);
            return;
        }
        say("committing", unit);
        say("storing", TRANSACTIONS_GROUP, 0, number);
        producer.commitTransaction();
        say("committed", unit);
        say("stored", TRANSACTIONS_GROUP, 0, number);
    }

    private static void read() {
        var consumer = new KafkaConsumer<>(withCommon(Map.of("group.id", GROUP, "group.protocol", "consumer",
            "isolation.level", "read_committed", "enable.auto.commit", false, "auto.offset.reset", "earliest")),
            new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        Map<Integer, Long> highest = new HashMap<>();
        Map<TopicPartition, OffsetAndMetadata> unstored = new HashMap<>();
        while (true) {
            try {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    say("read", GROUP, record.partition(), record.offset(), record.value());
                    if (record.offset() < highest.getOrDefault(record.partition(), 0L)) continue;
                    highest.put(record.partition(), record.offset() + 1);
                    unstored.put(new TopicPartition(topic, record.partition()), new OffsetAndMetadata(record.offset() + 1));
                }
                if (!unstored.isEmpty()) store(consumer, unstored);
            } catch (KafkaException error) {
                say("error", GROUP, error, error.getCause());
            }
            pause(1000);
        }
    }

    private static void store(Consumer<String, String> consumer, Map<TopicPartition, OffsetAndMetadata> ends) {
        ends.forEach((at, end) -> say("storing", GROUP, at.partition(), end.offset()));
        try {
            consumer.commitSync(new HashMap<>(ends), Duration.ofSeconds(10));
            ends.forEach((at, end) -> say("stored", GROUP, at.partition(), end.offset()));
            ends.clear();
        } catch (RetriableException | CommitFailedException error) {
            System.err.println(GROUP + " " + error);
        }
    }
}
