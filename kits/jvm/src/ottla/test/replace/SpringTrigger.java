package ottla.test.replace;

import java.util.List;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;

/** Spring finds this in spring.factories, and calls it before it makes a test's context. That covers JUnit 4 and TestNG. */
public final class SpringTrigger implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(Class<?> testClass, List<ContextConfigurationAttributes> attributes) {
        Replacements.install();
        return null;
    }
}
