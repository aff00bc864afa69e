import org.testcontainers.kafka.KafkaContainer;
import org.testng.Assert;
import org.testng.annotations.Test;
import ottla.test.Ottla;
import ottla.test.OttlaException;

public class SecuredContainer {
    private static final KafkaContainer KAFKA = new KafkaContainer("apache/kafka:4.0.0")
        .withEnv("KAFKA_AUTO_CREATE_TOPIC_ENABLE", "false")
        .withEnv("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:SASL_PLAINTEXT,BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT")
        .withEnv("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN")
        .withEnv("KAFKA_LISTENER_NAME_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG",
            "org.apache.kafka.common.security.plain.PlainLoginModule required user_shop=\"for-a-test\";");

    @Test
    public void takesCallsOnlyWithALogin() {
        KAFKA.start();
        Assert.assertThrows(OttlaException.class, () -> Ottla.of(KAFKA).reset());
        Ottla.of(KAFKA, "shop:for-a-test").reset();
        KAFKA.stop();
    }
}
