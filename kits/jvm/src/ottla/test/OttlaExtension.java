package ottla.test;

import java.nio.file.Path;
import java.util.Optional;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;

/** The JUnit extension behind {@link WithOttla}. */
public final class OttlaExtension implements ParameterResolver {
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(OttlaExtension.class);

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == Ottla.class;
    }

    @Override
    public Ottla resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return context.getStore(NAMESPACE).getOrComputeIfAbsent(context.getUniqueId(), id -> new Held(start(context)), Held.class).ottla;
    }

    /** The nearest level that has a broker or an annotation decides. */
    private static Ottla start(ExtensionContext context) {
        for (ExtensionContext level = context; level != null; level = level.getParent().orElse(null)) {
            Held outer = level == context ? null : level.getStore(NAMESPACE).get(level.getUniqueId(), Held.class);
            if (outer != null) {
                return outer.ottla.fork();
            }
            Optional<WithOttla> options = AnnotationSupport.findAnnotation(level.getElement(), WithOttla.class);
            if (options.isPresent()) {
                return start(options.get());
            }
        }
        return Ottla.start();
    }

    private static Ottla start(WithOttla options) {
        Ottla.Builder builder = Ottla.builder().topics(options.topics());
        for (String setting : options.settings()) {
            String[] parts = setting.split("=", 2);
            if (parts.length != 2) {
                throw new OttlaException("the setting `" + setting + "` is not like KEY=VALUE");
            }
            builder.setting(parts[0].strip(), parts[1].strip());
        }
        if (options.brokers() != 0) {
            builder.brokers(options.brokers());
        }
        if (!options.seed().isEmpty()) {
            builder.seed(Path.of(options.seed()));
        }
        if (!options.asKafka().isEmpty()) {
            builder.asKafka(options.asKafka());
        }
        return builder.login(options.login().isEmpty() ? null : options.login()).start();
    }

    /** JUnit closes it when its test or class ends: by the first interface before 5.13, and since then by the second. */
    @SuppressWarnings("deprecation")
    private static final class Held implements ExtensionContext.Store.CloseableResource, AutoCloseable {
        private final Ottla ottla;

        Held(Ottla ottla) {
            this.ottla = ottla;
        }

        @Override
        public void close() {
            ottla.stop();
        }
    }
}
