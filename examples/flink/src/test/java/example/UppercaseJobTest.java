package example;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import org.apache.flink.core.execution.JobClient;
import org.junit.jupiter.api.Test;
import ottla.test.Ottla;
import ottla.test.SeedRecord;
import ottla.test.WithOttla;

class UppercaseJobTest {
    @Test
    @WithOttla(topics = {"orders", "orders-upper"})
    void ordersAreCommittedInUpperCase(Ottla kafka) throws Exception {
        kafka.seed(SeedRecord.of("orders", null, "tea"), SeedRecord.of("orders", null, "milk"));
        JobClient job = UppercaseJob.define(kafka.bootstrapServers()).executeAsync();
        try {
            Process consumer = kafka.tool("console-consumer", "--topic", "orders-upper", "--from-beginning",
                "--isolation-level", "read_committed", "--max-messages", "2", "--timeout-ms", "60000").start();
            assertEquals(List.of("TEA", "MILK"), consumer.inputReader().lines().toList());
        } finally {
            job.cancel().get();
        }
    }
}
