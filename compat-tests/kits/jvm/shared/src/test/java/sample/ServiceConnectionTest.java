package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.testcontainers.service.connection.ServiceConnection;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.test.annotation.DirtiesContext;
import org.testcontainers.junit.jupiter.Container;
import org.testcontainers.junit.jupiter.Testcontainers;
import org.testcontainers.kafka.KafkaContainer;

/** Knows nothing of Ottla. */
@SpringBootTest
@Testcontainers
@DirtiesContext
class ServiceConnectionTest {
    @Container
    @ServiceConnection
    static KafkaContainer kafka = new KafkaContainer("apache/kafka:4.1.0");

    @Test
    void theListenerGetsAnOrder(@Autowired KafkaTemplate<String, String> template, @Autowired Shop shop) throws Exception {
        template.send("orders", "tea");
        assertEquals("tea", shop.nextOrder());
    }
}
