package sample;

import static org.junit.Assert.assertEquals;

import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.junit.ClassRule;
import org.junit.Test;
import org.junit.runner.JUnitCore;
import org.junit.runner.RunWith;
import org.springframework.kafka.test.rule.EmbeddedKafkaRule;
import org.springframework.test.context.junit4.SpringRunner;
import org.testcontainers.kafka.KafkaContainer;
import ottla.test.Ottla;

/** Runs one of its tests on JUnit 4 alone. Like the build tools, it does not initialize the class first. */
public final class WithoutPlatform {
    private WithoutPlatform() { }

    public static void main(String[] arguments) {
        Class<?> test = switch (arguments[0]) {
            case "spring" -> WithSpring.class;
            case "container" -> WithContainer.class;
            case "spring-container" -> WithSpringAndContainer.class;
            case "rule" -> WithRule.class;
            default -> Plain.class;
        };
        var result = JUnitCore.runClasses(test);
        System.out.println(result.getRunCount() + " run, failures: " + result.getFailures());
    }

    @RunWith(SpringRunner.class)
    public static class WithSpring {
        @ClassRule
        public static final EmbeddedKafkaRule RULE = new EmbeddedKafkaRule(1);

        @Test
        public void runsOnOttla() {
            assertEquals(1, Ottla.of(RULE.getEmbeddedKafka()).nodes().size());
        }
    }

    /** JUnit loads the type of the field before anything of the kit runs. */
    public static class WithContainer {
        private final KafkaContainer kafka = new KafkaContainer("apache/kafka:3.9.0");

        @Test
        public void runsOnOttla() {
            kafka.start();
            assertEquals(Ottla.of(kafka).bootstrapServers(), kafka.getBootstrapServers());
        }
    }

    @RunWith(SpringRunner.class)
    public static class WithSpringAndContainer extends WithContainer { }

    /** The rule loads its broker's class before anything of the kit runs. */
    public static class WithRule {
        @ClassRule
        public static final EmbeddedKafkaRule RULE = new EmbeddedKafkaRule(3, true, 2, "orders").brokerProperty("num.partitions", 5);

        @Test
        public void runsOnOttla() throws Exception {
            var broker = RULE.getEmbeddedKafka();
            assertEquals(3, Ottla.of(broker).nodes().size());
            assertEquals(broker.getBrokersAsString(), System.getProperty("spring.embedded.kafka.brokers"));
            broker.addTopics("bills");
            try (var producer = Clients.producer(broker.getBrokersAsString(), Map.of())) {
                assertEquals(List.of(2, 2, 5), Stream.of("orders", "bills", "other").map(it -> producer.partitionsFor(it).size()).toList());
            }
        }
    }

    public static class Plain {
        static {
            Ottla.install();
        }

        @ClassRule
        public static final EmbeddedKafkaRule RULE = new EmbeddedKafkaRule(1);

        @Test
        public void runsOnOttla() {
            assertEquals(1, Ottla.of(RULE.getEmbeddedKafka()).nodes().size());
        }
    }
}
