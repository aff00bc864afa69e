package ottla.test.replace;

import io.quarkus.builder.BuildChainBuilder;
import io.quarkus.builder.BuildContext;
import io.quarkus.builder.BuildProvider;
import io.quarkus.deployment.builditem.GeneratedClassBuildItem;
import io.quarkus.deployment.builditem.LaunchModeBuildItem;

/** Quarkus loads each library again for the application under test. It asks this service for steps when it builds that application. */
public final class QuarkusTrigger implements BuildProvider {
    @Override
    public void installInto(BuildChainBuilder chain) {
        if (!Replacements.isActive()) {
            return;
        }
        chain.addBuildStep(QuarkusTrigger::replaceClasses)
            .consumes(LaunchModeBuildItem.class)
            .produces(GeneratedClassBuildItem.class)
            .build();
        if (!Replacements.exists("io.quarkus.kafka.client.deployment.DevServicesKafkaProcessor")) {
            return;
        }
        if (Replacements.exists("io.quarkus.deployment.builditem.DockerStatusBuildItem")) {
            DevServiceStep.addTo(chain);
        } else {
            Replacements.sayTooOld(DevService.NAME);
        }
    }

    /** A generated class hides the one of the same name in a jar. */
    private static void replaceClasses(BuildContext context) {
        if (context.consume(LaunchModeBuildItem.class).isTest()) {
            for (Replacements.Definition definition : Replacements.definitions()) {
                context.produce(new GeneratedClassBuildItem(false, definition.name, definition.bytes));
            }
        }
    }
}
