package ottla.test;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.time.Duration;
import java.util.Base64;
import java.util.Map;

/** Calls the broker's HTTP port. {@code HttpURLConnection} is ready much sooner than {@code HttpClient}, and keeps no threads. */
final class Routes {
    static final Duration DEFAULT_WAIT = Duration.ofSeconds(30);
    private static final Duration PATIENCE = Duration.ofMinutes(2);

    private final String address;
    private final String login;
    private final Child child;

    Routes(String address, String login, Child child) {
        this.address = address;
        this.login = login;
        this.child = child;
    }

    Map<String, Object> post(String path, Map<String, ?> request) {
        return Json.object(call(path, Json.write(request).getBytes(UTF_8), Duration.ZERO));
    }

    Map<String, Object> await(String path, Map<String, Object> request, Duration wait) {
        return Json.object(call(path, Json.write(Json.with(request, "wait_ms", wait.toMillis())).getBytes(UTF_8), wait));
    }

    /** A GET if there is no body. {@code wait} is how long the route was told to wait. */
    Object call(String path, byte[] body, Duration wait) {
        if (!child.isAlive()) {
            throw new OttlaException("Ottla has stopped:\n" + child.lastWords());
        }
        try {
            HttpURLConnection connection = (HttpURLConnection) URI.create("http://" + address + path).toURL()
                .openConnection(Proxy.NO_PROXY);
            connection.setReadTimeout((int) Math.min(Integer.MAX_VALUE, PATIENCE.plus(wait).toMillis()));
            connection.setRequestProperty("Connection", "close");
            if (login != null) {
                connection.setRequestProperty("Authorization", "Basic " + Base64.getEncoder().encodeToString(login.getBytes(UTF_8)));
            }
            if (body != null) {
                connection.setRequestProperty("Content-Type", "application/json");
                connection.setDoOutput(true);
                // Otherwise Java sends a POST again if its answer is lost.
                connection.setFixedLengthStreamingMode(body.length);
                try (OutputStream output = connection.getOutputStream()) {
                    output.write(body);
                }
            }
            return answer(path, connection);
        } catch (IOException e) {
            throw new OttlaException("Ottla did not answer " + path + ": " + e + "\n" + child.lastWords(), e);
        }
    }

    private static Object answer(String path, HttpURLConnection connection) throws IOException {
        int status = connection.getResponseCode();
        String text;
        try (InputStream input = status < 300 ? connection.getInputStream() : connection.getErrorStream()) {
            text = input == null ? "" : new String(input.readAllBytes(), UTF_8);
        }
        if (status < 300) {
            return Json.read(text);
        }
        Object reason = text.startsWith("{") ? Json.object(Json.read(text)).get("error") : text;
        if (status == HttpURLConnection.HTTP_PRECON_FAILED) {
            throw new AssertionError(reason);
        } else if (status == HttpURLConnection.HTTP_UNAUTHORIZED) {
            reason = "it needs the option `login`, with a user of the broker, or Ottla.of(broker, \"user:password\")";
        } else if (status == HttpURLConnection.HTTP_NOT_FOUND && path.startsWith("/nodes") && !text.startsWith("{")) {
            reason = "only a broker with the option `brokers` and one listener has nodes to control";
        }
        throw new OttlaException("Ottla refused " + path + " with " + status + ": " + reason);
    }
}
