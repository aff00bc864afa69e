package sample;

import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClass;

import java.util.Map;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.junit.platform.launcher.listeners.TestExecutionSummary;

/** Runs a test class from within a test, which can then look at what it left. The build tools pass over static nested classes. */
final class Launches {
    private Launches() { }

    static TestExecutionSummary run(Class<?> tests, Map<String, String> parameters) {
        var listener = new SummaryGeneratingListener();
        var request = LauncherDiscoveryRequestBuilder.request().selectors(selectClass(tests)).configurationParameters(parameters).build();
        LauncherFactory.create().execute(request, listener);
        for (var failure : listener.getSummary().getFailures()) {
            throw new AssertionError(failure.getTestIdentifier().getDisplayName(), failure.getException());
        }
        return listener.getSummary();
    }
}
