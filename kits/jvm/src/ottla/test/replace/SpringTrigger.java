package ottla.test.replace;

import java.util.List;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;

/** Spring finds this in spring.factories before it makes a test's context. That covers JUnit 4 and TestNG. */
public final class SpringTrigger implements ContextCustomizerFactory {
    /** Spring constructs all factories before it calls one, and Spring Boot's loads the Kafka containers when it is called. */
    public SpringTrigger() {
        Replacements.installLate();
    }

    @Override
    public ContextCustomizer createContextCustomizer(Class<?> testClass, List<ContextConfigurationAttributes> attributes) {
        return null;
    }
}
