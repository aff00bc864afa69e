package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.test.context.EmbeddedKafka;

/** This test uses nothing of Ottla, and passes on Kafka too. */
@SpringBootTest
@EmbeddedKafka(topics = "orders")
class ListenerTest {
    @Test
    void theListenerGetsAnOrder(@Autowired KafkaTemplate<String, String> template, @Autowired Shop shop) throws Exception {
        template.send("orders", "tea");
        assertEquals("tea", shop.nextOrder());
    }
}
