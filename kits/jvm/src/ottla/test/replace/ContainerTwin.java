package ottla.test.replace;

import com.github.dockerjava.api.command.CreateContainerCmd;
import com.github.dockerjava.api.command.InspectContainerResponse;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.Collection;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.function.Consumer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.utility.DockerImageName;
import ottla.test.OttlaException;

/** Runs a child process for a Kafka container whose class was loaded too early to be rebased. */
final class ContainerTwin extends OttlaContainer<ContainerTwin> {
    private final GenericContainer<?> original;

    private ContainerTwin(GenericContainer<?> original) throws ExecutionException, IllegalAccessException, InterruptedException {
        super((DockerImageName) Reflection.<Future<?>>field(original.getImage(), "imageNameFuture", null).get());
        this.original = original;
        Reflection.call(original, GenericContainer.class, "configure", new Class<?>[0]);
        for (Field field : GenericContainer.class.getDeclaredFields()) {
            if (!Modifier.isStatic(field.getModifiers())) {
                field.setAccessible(true);
                field.set(this, field.get(original));
            }
        }
        hasFiles = !Reflection.<Map<?, ?>>field(original, "copyToTransferableContainerPathMap", Map.of()).isEmpty();
        Reflection.<Collection<?>>field(original, "createContainerCmdModifiers", Set.of()).forEach(this::addModifier);
    }

    /** Testcontainers 1.19 gave them a type of their own. */
    @SuppressWarnings("unchecked")
    private void addModifier(Object modifier) {
        if (modifier instanceof Consumer) {
            modifiers.add((Consumer<CreateContainerCmd>) modifier);
        } else if (!modifier.getClass().getName().startsWith("ottla.")) {
            modifiers.add(command ->
                Reflection.call(modifier, modifier.getClass(), "modify", new Class<?>[] {CreateContainerCmd.class}, command));
        }
    }

    @Override
    Object replaced() {
        return original;
    }

    @Override
    protected void containerIsStarted(InspectContainerResponse info, boolean isReused) {
        Class<?>[] types = {InspectContainerResponse.class, boolean.class};
        Reflection.call(original, GenericContainer.class, "containerIsStarted", types, info, isReused);
    }

    @Override
    protected void containerIsStopping(InspectContainerResponse info) {
        Reflection.call(original, GenericContainer.class, "containerIsStopping", new Class<?>[] {InspectContainerResponse.class}, info);
    }

    @Override
    protected void containerIsStopped(InspectContainerResponse info) {
        Reflection.call(original, GenericContainer.class, "containerIsStopped", new Class<?>[] {InspectContainerResponse.class}, info);
    }

    /** A class of its own, because a static method of the twin would initialize {@code GenericContainer}. */
    static final class Maker {
        private static final String PACKAGE = "org.testcontainers.containers.";
        private static final Set<String> METHODS = Set.of("start", "stop", "isRunning", "isCreated", "isHealthy", "getDockerImageName",
            "getContainerId", "getDockerClient", "getContainerName", "getHost", "getMappedPort", "getLogs", "followOutput",
            "execInContainer");

        private Maker() { }

        static void install() {
            Twins.makeAt("start", Maker::make);
            for (String name : new String[] {"GenericContainer", "Container", "ContainerState"}) {
                Twins.patch(PACKAGE + name, PACKAGE + "BindMode", METHODS);
            }
        }

        private static Object make(Object container) {
            // No constructor has filled the fields of a mock.
            boolean isMock = Reflection.field(container, "dependencies", null) == null;
            if (isMock || container instanceof OttlaContainer || !isKafka(container.getClass())) {
                return null;
            }
            try {
                ContainerTwin twin = new ContainerTwin((GenericContainer<?>) container);
                if (!twin.needsDocker()) {
                    return twin;
                }
                Replacements.sayKafkaStarts("a container of " + twin.getDockerImageName());
                return null;
            } catch (ExecutionException | IllegalAccessException | InterruptedException e) {
                throw new OttlaException("Ottla cannot take the place of " + container.getClass().getName(), e);
            }
        }

        private static boolean isKafka(Class<?> type) {
            return type != null && (Replacements.CONTAINERS.contains(type.getName()) || isKafka(type.getSuperclass()));
        }
    }
}
