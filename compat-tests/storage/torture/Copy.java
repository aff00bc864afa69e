import java.io.FileWriter;
import java.io.PrintWriter;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.AuthorizationException;
import org.apache.kafka.common.errors.InvalidProducerEpochException;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** `Copy HOST:PORT NAME START LOG`: what copy.py does, with the Java client. */
final class Copy extends Thread {
    private static final int WORKERS = 2;
    private static final int BATCH = 200;
    private static final int ABORTED_ONE_IN = 8;

    private static String bootstrap, name, start;
    private static PrintWriter log;
    private static volatile boolean stopping;

    private final int number;
    private int count;

    private Copy(int number) { this.number = number; }

    public static void main(String[] words) throws Exception {
        bootstrap = words[0];
        name = words[1];
        start = words[2];
        log = new PrintWriter(new FileWriter(words[3]), true);
        Copy[] workers = new Copy[WORKERS];
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping = true;
            try {
                for (Copy worker : workers) worker.join();
            } catch (InterruptedException error) {
                Thread.currentThread().interrupt();
            }
        }));
        for (int number = 0; number < WORKERS; number++) {
            workers[number] = new Copy(number);
            workers[number].start();
        }
    }

    private interface Call { void run(); }

    /** Repeats what may be repeated. */
    private static void finish(Call call) {
        while (true) {
            try {
                call.run();
                return;
            } catch (TimeoutException again) {
                // its outcome is unknown, so the same has to be asked again
            }
        }
    }

    @Override public void run() {
        try (Producer<String, String> producer = new KafkaProducer<>(common(
                "transactional.id", "copy-" + name + "-" + number, "transaction.timeout.ms", 20_000,
                "max.block.ms", 10_000, "request.timeout.ms", 3_000, "delivery.timeout.ms", 30_000, "linger.ms", 2),
                new StringSerializer(), new StringSerializer());
             Consumer<String, String> consumer = new KafkaConsumer<>(common(
                "group.id", "copy-" + name, "isolation.level", "read_committed", "enable.auto.commit", false,
                "auto.offset.reset", "earliest", "session.timeout.ms", 3_000, "heartbeat.interval.ms", 500,
                "max.poll.records", BATCH), new StringDeserializer(), new StringDeserializer())) {
            finish(producer::initTransactions);
            consumer.subscribe(List.of("in"));
            while (!stopping) {
                ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(200));
                if (!records.isEmpty()) transaction(producer, consumer, records);
            }
        } catch (Exception error) {
            log.println("ended " + name + "/" + start + "/" + number + " " + String.valueOf(error).replace('\n', ' '));
        }
    }

    private static Map<String, Object> common(Object... pairs) {
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", bootstrap,
            "reconnect.backoff.max.ms", 200));
        for (int at = 0; at < pairs.length; at += 2) config.put((String) pairs[at], pairs[at + 1]);
        return config;
    }

    private void transaction(Producer<String, String> producer, Consumer<String, String> consumer,
                             ConsumerRecords<String, String> records) {
        String tag = name + "/" + start + "/" + number + "/" + ++count;
        try {
            producer.beginTransaction();
            Map<TopicPartition, OffsetAndMetadata> ends = new HashMap<>();
            int place = 0;
            for (ConsumerRecord<String, String> record : records) {
                String value = record.offset() + " " + record.value() + " " + tag + " " + place++ + " " + records.count();
                producer.send(new ProducerRecord<>("out-" + name, record.partition(), null, value));
                ends.put(new TopicPartition("in", record.partition()), new OffsetAndMetadata(record.offset() + 1));
            }
            if (ThreadLocalRandom.current().nextInt(ABORTED_ONE_IN) == 0) {
                log.println("abort " + tag);
                finish(producer::abortTransaction);
                log.println("aborted " + tag);
                rewind(consumer, records);
                return;
            }
            finish(() -> producer.sendOffsetsToTransaction(ends, consumer.groupMetadata()));
            log.println("commit " + tag + " " + ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now()));
            finish(producer::commitTransaction);
            log.println("committed " + tag);
        } catch (ProducerFencedException | InvalidProducerEpochException | AuthorizationException fatal) {
            throw fatal;
        } catch (KafkaException error) {
            finish(producer::abortTransaction);
            rewind(consumer, records);
        }
    }

    private static void rewind(Consumer<String, String> consumer, ConsumerRecords<String, String> records) {
        for (TopicPartition partition : records.partitions())
            if (consumer.assignment().contains(partition))
                consumer.seek(partition, records.records(partition).get(0).offset());
    }
}
