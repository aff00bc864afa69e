package ottla.test;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import java.util.regex.Pattern;
import ottla.test.replace.Replacements;

/**
 * The broker's process. It stops when its stdin ends, and the system closes that pipe however the JVM dies. There is no
 * shutdown hook, because the hooks of Spring and others still need the broker to close their clients.
 */
final class Child {
    private static final String READY = "ottla ready ";
    private static final int START_SECONDS = 120;
    private static final int STOP_SECONDS = 30;
    private static final int LOG_LINES = 1000;
    private static final Pattern IGNORED_SETTINGS = Pattern.compile("ignoring (unknown|lines that are no) settings.*");

    private final Process process;
    private final CompletableFuture<String> readyLine = new CompletableFuture<>();
    private final Deque<String> log = new ArrayDeque<>();
    private final List<Consumer<String>> followers = new CopyOnWriteArrayList<>();
    private final Thread logReader;

    Child(ProcessBuilder command) throws IOException {
        process = command.start();
        logReader = readLines(process.getErrorStream(), this::addToLog, () -> { });
        readLines(process.getInputStream(), line -> {
            if (line.startsWith(READY)) {
                readyLine.complete(line.substring(READY.length()));
            }
        }, () -> readyLine.complete(null));
    }

    /** The binary without the variables that would configure it, since they are meant for the tests' own clients. */
    static ProcessBuilder command(List<String> arguments) {
        ProcessBuilder command = new ProcessBuilder(Binary.path().toString());
        command.command().addAll(arguments);
        command.environment().keySet().removeIf(name -> name.matches("(KAFKA|OTTLA)_.*|CLUSTER_ID"));
        // The data goes where that of an embedded Kafka would.
        String temporary = File.separatorChar == '/' ? "TMPDIR" : "TMP";
        command.environment().put(temporary, new File(System.getProperty("java.io.tmpdir")).getAbsolutePath());
        return command;
    }

    private static Thread readLines(InputStream stream, Consumer<String> action, Runnable atEnd) {
        Thread thread = new Thread(() -> {
            try (BufferedReader reader = new BufferedReader(new InputStreamReader(stream, UTF_8))) {
                for (String line = reader.readLine(); line != null; line = reader.readLine()) {
                    action.accept(line);
                }
            } catch (IOException e) {
                // Killing the process closes its streams.
            } finally {
                atEnd.run();
            }
        }, "ottla-output");
        thread.setDaemon(true);
        thread.start();
        return thread;
    }

    private synchronized void addToLog(String line) {
        if (log.size() == LOG_LINES) {
            log.removeFirst();
        }
        log.addLast(line + "\n");
        // Nobody reads the log of a test that passes.
        IGNORED_SETTINGS.matcher(line).results().forEach(warning -> Replacements.say(warning.group()));
        followers.forEach(follower -> tell(follower, line + "\n"));
    }

    /** A follower's failure must not end the thread that reads the log. */
    private static void tell(Consumer<String> follower, String line) {
        try {
            follower.accept(line);
        } catch (RuntimeException | AssertionError e) {
            System.err.println("Ottla: a follower of the log failed: " + e);
        }
    }

    synchronized String log() {
        return String.join("", log);
    }

    synchronized void followLog(Consumer<String> follower) {
        log.forEach(line -> tell(follower, line));
        followers.add(follower);
    }

    /** The end of the log, for a message. */
    String lastWords() {
        String all = log();
        return all.substring(Math.max(0, all.length() - 4000));
    }

    Map<String, Object> awaitReady() {
        String line;
        try {
            line = readyLine.get(START_SECONDS, TimeUnit.SECONDS);
        } catch (InterruptedException | ExecutionException | TimeoutException e) {
            stop();
            if (e instanceof InterruptedException) {
                Thread.currentThread().interrupt();
            }
            throw new OttlaException("Ottla did not become ready:\n" + lastWords(), e);
        }
        if (line == null) {
            stop();
            throw new OttlaException("Ottla did not start:\n" + lastWords());
        }
        return Json.object(Json.read(line));
    }

    boolean isAlive() {
        return process.isAlive();
    }

    void stop() {
        try {
            process.getOutputStream().close();
            if (!process.waitFor(STOP_SECONDS, TimeUnit.SECONDS)) {
                process.destroyForcibly().waitFor();
            }
            logReader.join(TimeUnit.SECONDS.toMillis(STOP_SECONDS));
        } catch (IOException e) {
            process.destroyForcibly();
        } catch (InterruptedException e) {
            // It has been told to stop, and does so without being waited for.
            Thread.currentThread().interrupt();
        }
    }
}
