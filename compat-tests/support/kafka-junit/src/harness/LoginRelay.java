package harness;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.Base64;

import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;

/**
 * Stands at the address of a PLAINTEXT listener that has a test's principal builder. For each connection it asks that builder
 * for the user, logs in at the broker with an unsigned OAuth token of that name, and then copies bytes both ways.
 */
final class LoginRelay {
    private static final int TOKEN_SECONDS = 3600;

    /** Where the broker really listens. */
    final int brokerPort = Ports.free();
    private final ServerSocket server;
    private final String listener;
    private final KafkaPrincipalBuilder builder;

    LoginRelay(int port, String listener, KafkaPrincipalBuilder builder) {
        this.listener = listener;
        this.builder = builder;
        try {
            server = new ServerSocket(port, 0, InetAddress.getByName("localhost"));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
        spawn(() -> {
            while (true) {
                Socket client = server.accept();
                spawn(() -> serve(client));
            }
        });
    }

    private void serve(Socket client) throws IOException {
        var context = new PlaintextAuthenticationContext(client.getInetAddress(), listener);
        String message = "n,,\1auth=Bearer " + token(builder.build(context).getName()) + "\1\1";
        try (client; Socket broker = Wire.logIn(brokerPort, "OAUTHBEARER", message)) {
            client.setTcpNoDelay(true);
            broker.setSoTimeout(0);
            spawn(() -> {
                try (broker) {
                    client.getInputStream().transferTo(broker.getOutputStream());
                }
            });
            broker.getInputStream().transferTo(client.getOutputStream());
        }
    }

    private static String token(String user) {
        long end = System.currentTimeMillis() / 1000 + TOKEN_SECONDS;
        return base64("{\"alg\":\"none\"}") + "." + base64("{\"sub\":\"" + user + "\",\"exp\":" + end + "}") + ".";
    }

    private static String base64(String text) {
        return Base64.getUrlEncoder().withoutPadding().encodeToString(text.getBytes(StandardCharsets.UTF_8));
    }

    private interface Task {
        void run() throws IOException;
    }

    private static void spawn(Task task) {
        Thread thread = new Thread(() -> {
            try {
                task.run();
            } catch (IOException e) {
                // One side has closed its socket, and the other learns of it when its own is closed.
            }
        }, "login-relay");
        thread.setDaemon(true);
        thread.start();
    }

    void close() {
        try {
            server.close();
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
