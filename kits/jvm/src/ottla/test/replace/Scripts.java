package ottla.test.replace;

import java.io.IOException;
import java.lang.reflect.Constructor;
import java.nio.charset.Charset;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.testcontainers.containers.Container.ExecResult;
import ottla.test.Ottla;
import ottla.test.OttlaException;

/** {@code execInContainer} without a container. Only Kafka's client scripts run, since anything else would act on this machine. */
final class Scripts {
    private static final Pattern SCRIPT = Pattern.compile("(?:.*/)?kafka-(topics|configs|acls|consumer-groups|groups|get-offsets"
        + "|console-consumer|console-producer|broker-api-versions|log-dirs)(?:\\.sh)?");
    private static final String ADDRESS_OPTION = "--(bootstrap-server|broker-list|zookeeper|authorizer-properties)";
    /** Blanks, a continued line, or a piece of a word: in single quotes, in double quotes, escaped or plain. */
    private static final Pattern SHELL_PIECE =
        Pattern.compile("([ \\t]+)|\\\\\n|'([^']*)'|\"((?:[^\"\\\\$`]|\\\\.)*+)\"|\\\\(.)|([^\\s'\"\\\\|&;<>(){}$`#~]+)", Pattern.DOTALL);

    private Scripts() { }

    static ExecResult run(Ottla ottla, Map<String, String> variables, Charset charset, String[] command)
        throws IOException, InterruptedException {
        boolean isShell = command.length == 3 && (command[0] + " " + command[1]).matches("(.*/)?(ba)?sh -[el]*c");
        List<String> words = isShell ? shellWords(command[2]).orElse(List.of(command)) : List.of(command);
        Matcher script = SCRIPT.matcher(words.isEmpty() ? "" : words.get(0));
        if (!script.matches()) {
            throw new UnsupportedOperationException("Ottla runs without a container here, where only Kafka's scripts can be executed, not "
                + words + ". A container with a network runs in Docker, and -Dottla.enabled=false runs the original");
        }
        // This is how Testcontainers 1.16 and 1.17 tell the broker its mapped port. A child process advertises that already.
        if (words.stream().anyMatch(word -> word.startsWith("advertised.listeners=[PLAINTEXT://" + ottla.bootstrapServers() + ","))) {
            return result(0, "", "");
        }
        List<String> arguments = new ArrayList<>();
        for (int index = 1; index < words.size(); index++) {
            if (words.get(index).matches(ADDRESS_OPTION)) {
                index++;
            } else if (!words.get(index).matches(ADDRESS_OPTION + "=.*")) {
                arguments.add(words.get(index));
            }
        }
        ProcessBuilder tool = ottla.tool(script.group(1), arguments.toArray(String[]::new));
        if (isInternal(String.join(" ", words), variables)) {
            int position = tool.command().indexOf(ottla.bootstrapServers());
            ottla.ready("inter_broker").ifPresent(address -> tool.command().set(position, address));
        }
        return execute(tool, charset);
    }

    /** Empty if the line needs more of a shell than its quoting. */
    private static Optional<List<String>> shellWords(String line) {
        List<String> words = new ArrayList<>();
        String rest = line.strip();
        for (boolean isInWord = false; !rest.isEmpty();) {
            Matcher piece = SHELL_PIECE.matcher(rest);
            if (!piece.lookingAt()) {
                return Optional.empty();
            }
            rest = rest.substring(piece.end());
            isInWord &= piece.group(1) == null;
            for (int group = 2; group <= piece.groupCount(); group++) {
                if (piece.group(group) != null) {
                    String text = group == 3 ? piece.group(3).replaceAll("\\\\(?:\n|([\"\\\\$`]))", "$1") : piece.group(group);
                    words.add((isInWord ? words.remove(words.size() - 1) : "") + text);
                    isInWord = true;
                }
            }
        }
        return Optional.of(words);
    }

    /** ZooKeeper asks for no login, and as a rule neither does the inter-broker listener. */
    private static boolean isInternal(String line, Map<String, String> variables) {
        String internal = " --(zookeeper|authorizer-properties)\\b";
        for (String listener : Listeners.split(variables.get("KAFKA_LISTENERS"))) {
            if (Listeners.nameOf(listener).equals(variables.get("KAFKA_INTER_BROKER_LISTENER_NAME"))) {
                internal += "| --(bootstrap-server|broker-list)[ =]\\S*:" + Listeners.portOf(listener) + "\\b";
            }
        }
        return Pattern.compile(internal).matcher(line).find();
    }

    private static ExecResult execute(ProcessBuilder tool, Charset charset) throws IOException, InterruptedException {
        Path output = Files.createTempFile("ottla-", ".out");
        Path errors = Files.createTempFile("ottla-", ".err");
        Process process = tool.redirectOutput(output.toFile()).redirectError(errors.toFile()).start();
        try {
            process.getOutputStream().close();
            int code = process.waitFor();
            return result(code, new String(Files.readAllBytes(output), charset), new String(Files.readAllBytes(errors), charset));
        } finally {
            process.destroy();
            Files.delete(output);
            Files.delete(errors);
        }
    }

    private static ExecResult result(int code, String output, String errors) {
        try {
            Constructor<ExecResult> result = ExecResult.class.getDeclaredConstructor(int.class, String.class, String.class);
            result.setAccessible(true);
            return result.newInstance(code, output, errors);
        } catch (ReflectiveOperationException e) {
            throw new OttlaException("this release of Testcontainers has another ExecResult", e);
        }
    }
}
