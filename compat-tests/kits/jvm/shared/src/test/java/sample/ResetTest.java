package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.RepeatedTest;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import ottla.test.Ottla;

/** Shares its context, and so its broker and clients, with ListenerTest. */
@SpringBootTest
@EmbeddedKafka(topics = "orders")
class ResetTest {
    @BeforeEach
    void forgetTheLastTest(@Autowired EmbeddedKafkaBroker broker) {
        Ottla.of(broker).reset();
    }

    @RepeatedTest(2)
    void findsOnlyItsOwnOrder(@Autowired KafkaTemplate<String, String> template, @Autowired Shop shop,
        @Autowired EmbeddedKafkaBroker broker) throws Exception {
        template.send("orders", "tea");
        assertEquals("tea", shop.nextOrder());
        assertEquals(List.of("tea"), Clients.values(broker.getBrokersAsString(), "orders"));
    }
}
