package example;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import org.apache.flink.core.execution.JobClient;
import org.junit.jupiter.api.Test;
import ottla.test.Ottla;
import ottla.test.SeedRecord;
import ottla.test.StoredRecord;
import ottla.test.WithOttla;

class UppercaseJobTest {
    @Test
    @WithOttla(topics = {"orders", "orders-upper"})
    void ordersAreCommittedInUpperCase(Ottla kafka) throws Exception {
        kafka.seed(SeedRecord.of("orders", null, "tea"), SeedRecord.of("orders", null, "milk"));
        JobClient job = UppercaseJob.define(kafka.bootstrapServers()).executeAsync();
        try {
            assertEquals(List.of("TEA", "MILK"), kafka.read("orders-upper", 2).stream().map(StoredRecord::value).toList());
        } finally {
            job.cancel().get();
        }
    }
}
