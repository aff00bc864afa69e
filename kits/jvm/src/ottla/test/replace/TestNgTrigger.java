package ottla.test.replace;

import org.testng.ITestNGListener;

/** TestNG constructs this service before it makes an instance of any test. */
public final class TestNgTrigger implements ITestNGListener {
    public TestNgTrigger() {
        Replacements.installLate();
    }
}
