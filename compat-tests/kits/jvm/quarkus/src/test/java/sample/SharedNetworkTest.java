package sample;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.quarkus.test.junit.QuarkusTest;
import io.quarkus.test.junit.QuarkusTestProfile;
import io.quarkus.test.junit.TestProfile;
import java.util.Map;
import java.util.Optional;
import org.eclipse.microprofile.config.ConfigProvider;
import org.junit.jupiter.api.Test;

@QuarkusTest
@TestProfile(SharedNetworkTest.Profile.class)
class SharedNetworkTest {
    @Test
    void startsNothing() {
        assertEquals(Optional.empty(), ConfigProvider.getConfig().getOptionalValue("kafka.bootstrap.servers", String.class));
        assertEquals("none", Companion.address());
    }

    public static class Profile implements QuarkusTestProfile {
        @Override
        public Map<String, String> getConfigOverrides() {
            return Map.of("quarkus.devservices.launch-on-shared-network", "true");
        }
    }
}
