import com.github.dockerjava.api.command.InspectContainerResponse;
import java.io.IOException;
import java.util.HashMap;
import java.util.Map;
import java.util.function.Function;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.Network;
import org.testcontainers.images.builder.Transferable;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.redpanda.RedpandaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starter IMAGE MODE [NAME=VALUE]...: a starter (see ../modules.py) for the Kafka and Redpanda classes of Testcontainers for Java. */
@SuppressWarnings("deprecation")
public class Starter {
    static final Map<String, String> VARIABLES = new HashMap<>();

    public static void main(String[] arguments) throws IOException {
        for (int index = 2; index < arguments.length; index++) {
            String[] variable = arguments[index].split("=", 2);
            VARIABLES.put(variable[0], variable[1]);
        }
        var apache = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("apache/kafka");
        var confluent = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("confluentinc/cp-kafka");
        var redpanda = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("redpandadata/redpanda");
        switch (arguments[1]) {
            case "apache" -> hold(new KafkaContainer(apache).withListener("kafka:19092"), it -> it.getBootstrapServers());
            case "confluent" -> hold(new ConfluentKafkaContainer(confluent), it -> it.getBootstrapServers());
            case "confluent-scram" -> hold(withScram(confluent), it -> it.getBootstrapServers());
            case "old" -> hold(new org.testcontainers.containers.KafkaContainer(confluent), it -> it.getBootstrapServers());
            case "old-kraft" ->
                hold(new org.testcontainers.containers.KafkaContainer(confluent).withKraft(), it -> it.getBootstrapServers());
            case "redpanda" -> hold(new RedpandaContainer(redpanda).withListener("kafka:19092"), it -> it.getBootstrapServers());
            case "redpanda-sasl" ->
                hold(new RedpandaContainer(redpanda).enableSasl().enableAuthorization().withSuperuser("shop"), it -> it.getBootstrapServers());
            case "redpanda-basic" ->
                hold(new RedpandaContainer(redpanda).enableSchemaRegistryHttpBasicAuth(), it -> it.getBootstrapServers());
            default -> throw new IllegalArgumentException(arguments[1]);
        }
    }

    /** The module has no option for SCRAM. Its own tests add a line to the image's script, and a login file. */
    static ConfluentKafkaContainer withScram(DockerImageName image) {
        String format = "kafka-storage format --ignore-formatted -t \"$CLUSTER_ID\""
            + " --add-scram SCRAM-SHA-256=[name=shop,password=hush-shop] -c /etc/kafka/kafka.properties";
        String logins = "KafkaServer { org.apache.kafka.common.security.scram.ScramLoginModule required"
            + " username=\"shop\" password=\"hush-shop\"; };";
        return new ConfluentKafkaContainer(image) {
            @Override
            protected void containerIsStarting(InspectContainerResponse container) {
                try {
                    execInContainer("bash", "-c", "echo '" + format + "' >> /etc/confluent/docker/configure");
                } catch (IOException | InterruptedException error) {
                    throw new IllegalStateException(error);
                }
                super.containerIsStarting(container);
            }
        }.withCopyToContainer(Transferable.of(logins), "/etc/kafka/secrets/login.conf");
    }

    static <T extends GenericContainer<T>> void hold(T kafka, Function<T, String> bootstrap) throws IOException {
        try (Network network = Network.newNetwork(); kafka) {
            kafka.withEnv(VARIABLES).withNetwork(network).withNetworkAliases("kafka").start();
            System.out.println("STARTED " + bootstrap.apply(kafka));
            System.in.read();
        }
    }
}
