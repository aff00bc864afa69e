package ottla.test.replace;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import io.quarkus.builder.BuildChainBuilder;
import io.quarkus.builder.BuildContext;
import io.quarkus.deployment.builditem.CuratedApplicationShutdownBuildItem;
import io.quarkus.deployment.builditem.DevServicesResultBuildItem;
import io.quarkus.deployment.builditem.DevServicesSharedNetworkBuildItem;
import io.quarkus.deployment.builditem.DockerStatusBuildItem;
import io.quarkus.deployment.builditem.LaunchModeBuildItem;
import io.quarkus.deployment.builditem.QuarkusBuildCloseablesBuildItem;
import io.quarkus.deployment.builditem.Startable;
import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import org.eclipse.microprofile.config.Config;
import org.eclipse.microprofile.config.ConfigProvider;
import ottla.test.Ottla;

/**
 * Gives Quarkus a Dev Service in the place of its own for Kafka. A mere setting would not do: test resources such as that of the
 * Kafka companion ask the Dev Services for the address, and start a container if those have none.
 */
@SuppressWarnings("deprecation")
final class DevServiceStep {
    private static final String ADDRESS = "kafka.bootstrap.servers";
    private static final String FEATURE = "kafka-client";
    private static final String COMPOSE_FILE = "(docker-)?compose-dev-?service.*\\.ya?ml";
    private static final Pattern COMPOSED_KAFKA = Pattern.compile("image:.*(kafka|strimzi|redpanda)");

    private DevServiceStep() { }

    /** Quarkus' own step needs Docker's status, so it comes after this one. */
    static void addTo(BuildChainBuilder chain) {
        chain.addBuildStep(DevServiceStep::run)
            .consumes(LaunchModeBuildItem.class)
            .consumes(DevServicesSharedNetworkBuildItem.class)
            .consumes(QuarkusBuildCloseablesBuildItem.class)
            .consumes(CuratedApplicationShutdownBuildItem.class)
            .beforeConsume(DockerStatusBuildItem.class)
            .produces(DevServicesResultBuildItem.class)
            .build();
    }

    private static void run(BuildContext context) {
        Config config = ConfigProvider.getConfig();
        if (!context.consume(LaunchModeBuildItem.class).isTest() || !isWanted(config)) {
            return;
        }
        boolean hasNetwork = !context.consumeMulti(DevServicesSharedNetworkBuildItem.class).isEmpty()
            || flag(config, "quarkus.devservices.launch-on-shared-network", false);
        if (hasNetwork || isComposed(config)) {
            Replacements.say(DevService.NAME + " still runs in Docker, because it shares a network or a Compose file with containers");
            return;
        }
        DevService service = new DevService(config);
        if (Replacements.exists("io.quarkus.deployment.builditem.DevServicesResultBuildItem$OwnedServiceBuilder")) {
            context.produce(Deferred.describe(service));
        } else {
            Ottla ottla = service.start();
            context.consume(CuratedApplicationShutdownBuildItem.class).addCloseTask(ottla::stop, true);
            context.produce(new DevServicesResultBuildItem(FEATURE, null, Map.of(ADDRESS, ottla.bootstrapServers())));
        }
        turnOffOriginal(context.consume(QuarkusBuildCloseablesBuildItem.class));
    }

    /** Quarkus' own step starts nothing if it sees any address. This one is gone when the build ends. */
    private static void turnOffOriginal(QuarkusBuildCloseablesBuildItem atEnd) {
        String before = System.setProperty(ADDRESS, "localhost:0");
        if (before == null) {
            atEnd.add(() -> System.clearProperty(ADDRESS));
        } else {
            atEnd.add(() -> System.setProperty(ADDRESS, before));
        }
    }

    private static boolean isWanted(Config config) {
        return flag(config, "quarkus.devservices.enabled", true)
            && flag(config, "quarkus.kafka.devservices.enabled", true)
            && config.getOptionalValue(ADDRESS, String.class).isEmpty();
    }

    private static boolean flag(Config config, String key, boolean usual) {
        return config.getOptionalValue(key, Boolean.class).orElse(usual);
    }

    /** Quarkus takes the Kafka of a Compose file if there is one, and the file's other services expect the records there. */
    private static boolean isComposed(Config config) {
        String[] usual = new File(".").list((folder, name) -> name.matches(COMPOSE_FILE));
        List<String> files = config.getOptionalValues("quarkus.compose.devservices.files", String.class).orElse(List.of(usual));
        return flag(config, "quarkus.compose.devservices.enabled", true) && files.stream().anyMatch(DevServiceStep::hasKafka);
    }

    private static boolean hasKafka(String file) {
        try {
            return COMPOSED_KAFKA.matcher(Files.readString(Path.of(file), ISO_8859_1)).find();
        } catch (IOException e) {
            // Quarkus reports a file that cannot be read.
            return false;
        }
    }

    /** Newer releases build the applications of all test profiles first, and start a service only when its tests are due. */
    private static final class Deferred implements Startable {
        private final DevService service;
        private Ottla ottla;

        private Deferred(DevService service) {
            this.service = service;
        }

        static DevServicesResultBuildItem describe(DevService service) {
            return DevServicesResultBuildItem.owned()
                .name(FEATURE)
                .serviceConfig(service.options)
                .startable(() -> new Deferred(service))
                .configProvider(Map.of(ADDRESS, Deferred::getConnectionInfo))
                .build();
        }

        @Override
        public void start() {
            ottla = service.start();
        }

        @Override
        public String getConnectionInfo() {
            return ottla.bootstrapServers();
        }

        @Override
        public String getContainerId() {
            return null;
        }

        @Override
        public void close() {
            ottla.stop();
        }
    }
}
