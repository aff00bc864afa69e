package harness;

import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClass;

import java.nio.file.Path;
import java.util.Objects;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import java.util.stream.Stream;

import org.apache.kafka.common.utils.Exit;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.LauncherDiscoveryRequest;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** Runs the tests of a file `classes`. Unlike `Main` it runs plain test methods too: their class may hold the cluster. */
public final class KitMain {
    /** What Kafka gives a test of Streams. One that does not even end a minute later ends the run. */
    private static final int LIMIT_SECONDS = 600;
    private static volatile Selection current;

    private KitMain() { }

    /** - `arguments`: the file, the kind of broker and its binary, a regular expression of tests. */
    public static void main(String[] arguments) throws Exception {
        Cluster.launchWith(Launcher.of(arguments[1], arguments[2]));
        if (Mode.isOneNode()) {
            OneReplica.install();
            OneNode.install();
        } else {
            Adaptations.install();
        }
        // A tool that fails must not take the other tests with it.
        Exit.setExitProcedure((status, message) -> {
            throw new IllegalStateException("exit with status " + status);
        });
        Told told = new Told(System.out, Path.of(System.getenv("WORK"), "seconds"));
        System.setOut(System.err);
        Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(() -> {
            if (told.currentSeconds() > LIMIT_SECONDS + 60) {
                told.hangs();
                System.exit(1);
            }
        }, 1, 1, TimeUnit.SECONDS);
        try {
            for (Selection selection : Selection.read(Path.of(arguments[0]))) {
                current = selection;
                LauncherFactory.create().execute(request(Pattern.compile(arguments[3])), told);
            }
        } catch (Exception | LinkageError e) {
            // The threads that tests leave behind would keep the process alive.
            e.printStackTrace();
            System.exit(2);
        }
        told.close();
        System.exit(told.failed() ? 1 : 0);
    }

    private static LauncherDiscoveryRequest request(Pattern only) {
        String prefix = Main.shortName(current.className()) + ".";
        PostDiscoveryFilter filter = test -> FilterResult.includedIf(
            !(test.getSource().orElse(null) instanceof MethodSource source)
                || current.includes(source.getMethodName()) && only.matcher(prefix + source.getMethodName()).find());
        return LauncherDiscoveryRequestBuilder.request()
            .configurationParameter("junit.jupiter.execution.timeout.default", LIMIT_SECONDS + " s")
            .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
            .configurationParameter("junit.jupiter.params.displayname.default", "{argumentsWithNames}")
            .selectors(selectClass(current.className())).filters(filter).build();
    }

    /** Skips invocations by their arguments, which JUnit knows only once a test runs. Found through META-INF. */
    public static final class Arguments implements ExecutionCondition {
        @Override
        public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
            return Stream.of(context.getDisplayName().split(", ")).map(current.leftOut()::get).filter(Objects::nonNull)
                .findFirst().map(ConditionEvaluationResult::disabled).orElse(ConditionEvaluationResult.enabled(""));
        }
    }
}
