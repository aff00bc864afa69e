import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import ottla.test.Ottla;
import ottla.test.SeedRecord;

/** A project's first test with the JVM kit. It uses nothing that only one system has. */
public final class First {
    private First() { }

    public static void main(String[] arguments) throws Exception {
        check(Ottla.isAvailable(), "there is a binary that starts");
        Path data;
        try (Ottla broker = Ottla.builder().topics("orders").start()) {
            data = Path.of(broker.ready("data_dir").orElseThrow());
            broker.seed(SeedRecord.of("orders", "key", "seeded"));
            Map<String, Object> settings = Map.of("bootstrap.servers", broker.bootstrapServers());
            try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
                check(producer.send(new ProducerRecord<>("orders", "sent")).get().offset() == 1, "the record follows the seeded one");
            }
            broker.reset();
        }
        check(!Files.exists(data), "the data is gone");
        System.out.println("passed");
    }

    private static void check(boolean holds, String what) {
        if (!holds) {
            throw new AssertionError(what);
        }
    }
}
