package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import ottla.test.Fault;
import ottla.test.Match;
import ottla.test.Ottla;

/** This test shares its context, and therefore its broker, with ListenerTest. */
@SpringBootTest
@EmbeddedKafka(topics = "orders")
class RetryTest {
    private Ottla kafka;

    @BeforeEach
    void emptyTheBroker(@Autowired EmbeddedKafkaBroker broker) {
        kafka = Ottla.of(broker);
        kafka.reset();
    }

    @Test
    void aRejectedOrderIsSentAgain(@Autowired KafkaTemplate<String, String> template, @Autowired Shop shop) throws Exception {
        kafka.inject(Fault.error(Match.api("Produce"), "NOT_ENOUGH_REPLICAS"));
        template.send("orders", "milk").get();
        assertEquals("milk", shop.nextOrder());
        assertEquals(2, kafka.requests(Match.api("Produce")).size());
    }
}
