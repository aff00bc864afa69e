package sample;

import io.quarkus.test.common.DevServicesContext;
import io.quarkus.test.common.QuarkusTestResource;
import io.quarkus.test.common.QuarkusTestResourceLifecycleManager;
import java.util.Map;

/** Learns the address of the Dev Service in the way of Quarkus' Kafka companion. It is a resource of all tests. */
@QuarkusTestResource(Companion.class)
public class Companion implements QuarkusTestResourceLifecycleManager, DevServicesContext.ContextAware {
    private static String address;

    static String address() {
        return address;
    }

    @Override
    public void setIntegrationTestContext(DevServicesContext context) {
        address = context.devServicesProperties().getOrDefault("kafka.bootstrap.servers", "none");
    }

    @Override
    public Map<String, String> start() {
        return Map.of();
    }

    @Override
    public void stop() { }
}
