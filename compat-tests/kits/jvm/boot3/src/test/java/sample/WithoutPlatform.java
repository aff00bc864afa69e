package sample;

import static org.junit.Assert.assertEquals;

import org.junit.ClassRule;
import org.junit.Test;
import org.junit.runner.JUnitCore;
import org.junit.runner.RunWith;
import org.springframework.kafka.test.rule.EmbeddedKafkaRule;
import org.springframework.test.context.junit4.SpringRunner;
import ottla.test.Ottla;

/** Runs one of its tests on JUnit 4 alone. Like the build tools, it does not initialize the class first. */
public final class WithoutPlatform {
    private WithoutPlatform() { }

    public static void main(String[] arguments) {
        var result = JUnitCore.runClasses(arguments[0].equals("spring") ? WithSpring.class : Plain.class);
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
