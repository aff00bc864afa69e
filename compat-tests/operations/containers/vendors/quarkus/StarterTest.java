package compat;

import io.quarkus.test.junit.QuarkusTest;
import java.io.FileInputStream;
import java.io.IOException;
import org.eclipse.microprofile.config.ConfigProvider;
import org.junit.jupiter.api.Test;

@QuarkusTest
class StarterTest {
    @Test
    void holdsTheDevServiceUntilTheInputEnds() throws IOException {
        try (var input = new FileInputStream(System.getProperty("input"))) {
            System.out.println("STARTED " + ConfigProvider.getConfig().getValue("kafka.bootstrap.servers", String.class));
            input.read();
        }
    }
}
