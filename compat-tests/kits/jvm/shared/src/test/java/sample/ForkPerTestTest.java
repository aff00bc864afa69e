package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static sample.Clients.values;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import ottla.test.Ottla;
import ottla.test.SeedRecord;
import ottla.test.WithOttla;

class ForkPerTestTest {
    private static final Set<Ottla> SEEN = ConcurrentHashMap.newKeySet();

    @Test
    void parallelTestsGetForksThatEndWithThem() {
        var parallel = Map.of("junit.jupiter.execution.parallel.enabled", "true", "junit.jupiter.execution.parallel.mode.default",
            "concurrent");
        assertEquals(4, Launches.run(Catalogue.class, parallel).getTestsSucceededCount());
        assertEquals(4, SEEN.size());
        SEEN.forEach(kafka -> assertFalse(kafka.isRunning()));
    }

    @WithOttla(topics = "products")
    static class Catalogue {
        @BeforeAll
        static void fill(Ottla kafka) {
            kafka.seed(SeedRecord.of("products", "1", "tea"));
        }

        @RepeatedTest(3)
        void addsAProduct(Ottla kafka) {
            kafka.seed(SeedRecord.of("products", "2", "milk"));
            assertEquals(List.of("tea", "milk"), values(kafka.bootstrapServers(), "products"));
        }

        @BeforeEach
        void remember(Ottla kafka) {
            SEEN.add(kafka);
        }

        @Test
        @WithOttla(brokers = 1, settings = "num.partitions = 3", seed = "src/test/resources/orders.jsonl", asKafka = "3.9")
        void hasOptionsOfItsOwn(Ottla kafka) throws Exception {
            assertEquals(1, kafka.nodes().size());
            try (var admin = Clients.admin(kafka.bootstrapServers())) {
                assertEquals(Set.of("orders"), admin.listTopics().names().get());
                assertEquals(3, admin.describeTopics(List.of("orders")).allTopicNames().get().get("orders").partitions().size());
                assertFalse(admin.describeFeatures().featureMetadata().get().finalizedFeatures().containsKey("group.version"));
            }
        }
    }
}
