package sample;

import static org.junit.Assert.assertEquals;
import static org.junit.Assert.assertThrows;

import java.util.Set;
import org.junit.ClassRule;
import org.junit.Test;
import org.springframework.kafka.test.EmbeddedKafkaZKBroker;
import org.springframework.kafka.test.rule.EmbeddedKafkaRule;

/** JUnit 4's rule, which always asks for ZooKeeper. */
public class RuleTest {
    @ClassRule
    public static final EmbeddedKafkaRule RULE = new EmbeddedKafkaRule(2, true, 1, "orders").zkPort(0);

    private final EmbeddedKafkaZKBroker broker = (EmbeddedKafkaZKBroker) RULE.getEmbeddedKafka();

    @Test
    public void aBouncedBrokerReturnsOnItsPort() throws Exception {
        broker.bounce(broker.getBrokerAddress(1));
        assertEquals(Set.of(0), Clients.ports(broker.getBrokerAddress(0).toString()).keySet());
        broker.restart(1);
        assertEquals(0, Clients.send(broker.getBrokerAddress(1).toString(), "orders", "tea").offset());
    }

    @Test
    public void aServerStopsAndStartsItsNode() throws Exception {
        var server = broker.getKafkaServers().get(1);
        server.shutdown();
        server.awaitShutdown();
        assertEquals(Set.of(0), Clients.ports(broker.getBrokerAddress(0).toString()).keySet());
        server.startup();
        assertEquals("RUNNING", server.brokerState().name());
    }

    @Test
    public void kafkasInsidesAreRefused() {
        assertThrows(UnsupportedOperationException.class, broker.getKafkaServer(0)::config);
        assertThrows(UnsupportedOperationException.class, broker::getZookeeper);
    }
}
