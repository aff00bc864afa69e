package sample;

import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.net.Socket;
import java.net.SocketTimeoutException;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.testcontainers.kafka.KafkaContainer;
import ottla.test.Ottla;

class PauseTest {
    private static final byte[] API_VERSIONS = {0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 0, 0, 0};

    @Test
    void aPausedNodeAnswersOnlyWhenItResumes() throws Exception {
        try (Ottla kafka = Ottla.builder().brokers(2).start()) {
            Map<Integer, Integer> ports = Clients.ports(kafka.bootstrapServers());
            assertSilentBetween(ports.get(2), () -> kafka.pauseNode(2), () -> kafka.resumeNode(2));
            assertSilentBetween(ports.get(1), kafka::pause, kafka::resume);
        }
    }

    @Test
    void dockersClientPausesAContainer() throws Exception {
        try (var kafka = new KafkaContainer("apache/kafka:3.9.0")) {
            kafka.start();
            assertSilentBetween(kafka.getFirstMappedPort(),
                () -> kafka.getDockerClient().pauseContainerCmd(kafka.getContainerId()).exec(),
                () -> kafka.getDockerClient().unpauseContainerCmd(kafka.getContainerId()).exec());
            assertThrows(UnsupportedOperationException.class, () -> kafka.getDockerClient().killContainerCmd(kafka.getContainerId()));
            kafka.stop();
            assertNull(kafka.getContainerId());
        }
    }

    private static void assertSilentBetween(int port, Runnable pause, Runnable resume) throws Exception {
        try (var socket = new Socket("localhost", port)) {
            pause.run();
            socket.getOutputStream().write(API_VERSIONS);
            socket.setSoTimeout(200);
            assertThrows(SocketTimeoutException.class, socket.getInputStream()::read);
            resume.run();
            socket.setSoTimeout(60_000);
            assertNotEquals(-1, socket.getInputStream().read());
        }
    }
}
