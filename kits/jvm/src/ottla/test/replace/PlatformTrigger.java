package ottla.test.replace;

import org.junit.platform.launcher.TestExecutionListener;

/**
 * The JUnit Platform constructs this service before it looks at any test. A {@code LauncherSessionListener} would be passed over
 * by the old launcher of Surefire 2, and could come after a listener that starts a container.
 */
public final class PlatformTrigger implements TestExecutionListener {
    public PlatformTrigger() {
        Replacements.install();
    }
}
