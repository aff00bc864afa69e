package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.test.annotation.DirtiesContext;

/** Knows nothing of Ottla, and passes on Kafka too. */
@SpringBootTest(properties = {"spring.kafka.producer.transaction-id-prefix=shop-", "spring.kafka.consumer.isolation-level=read_committed"})
@EmbeddedKafka(partitions = 1, topics = "orders", brokerProperties = "transaction.state.log.min.isr=1")
@DirtiesContext
class TransactionTest {
    @Test
    void onlyTheCommittedOrderArrives(@Autowired KafkaTemplate<String, String> template, @Autowired Shop shop) throws Exception {
        assertThrows(IllegalStateException.class, () -> template.executeInTransaction(it -> {
            it.send("orders", "aborted").join();
            throw new IllegalStateException();
        }));
        template.executeInTransaction(it -> it.send("orders", "committed"));
        assertEquals("committed", shop.nextOrder());
    }
}
