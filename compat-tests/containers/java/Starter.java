import java.io.IOException;
import java.util.function.Function;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.Network;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starter IMAGE MODE: a starter (see ../modules.py) for the three Kafka classes of Testcontainers for Java. */
@SuppressWarnings("deprecation")
public class Starter {
    public static void main(String[] arguments) throws IOException {
        var apache = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("apache/kafka");
        var confluent = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("confluentinc/cp-kafka");
        switch (arguments[1]) {
            case "apache" -> hold(new KafkaContainer(apache).withListener("kafka:19092"), it -> it.getBootstrapServers());
            case "confluent" -> hold(new ConfluentKafkaContainer(confluent), it -> it.getBootstrapServers());
            case "old" -> hold(new org.testcontainers.containers.KafkaContainer(confluent), it -> it.getBootstrapServers());
            case "old-kraft" ->
                hold(new org.testcontainers.containers.KafkaContainer(confluent).withKraft(), it -> it.getBootstrapServers());
            default -> throw new IllegalArgumentException(arguments[1]);
        }
    }

    static <T extends GenericContainer<T>> void hold(T kafka, Function<T, String> bootstrap) throws IOException {
        try (Network network = Network.newNetwork(); kafka) {
            kafka.withNetwork(network).withNetworkAliases("kafka").start();
            System.out.println("STARTED " + bootstrap.apply(kafka));
            System.in.read();
        }
    }
}
