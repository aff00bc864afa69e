package ottla.test.replace;

import org.testcontainers.dockerclient.DockerClientProviderStrategy;
import org.testcontainers.dockerclient.TransportConfig;

/**
 * Testcontainers constructs this service when it first looks for Docker. Before 1.19 there is no {@link ContainerTrigger}, so
 * this can be the first call of the kit, from a container that is starting already. It offers no way to Docker.
 */
public final class DockerTrigger extends DockerClientProviderStrategy {
    public DockerTrigger() {
        boolean hadTwins = Twins.areMadeAt("start");
        Replacements.installLate();
        if (!hadTwins && Twins.areMadeAt("start")) {
            Replacements.say("a KafkaContainer that is starting now still runs on Apache Kafka; call Ottla.install() before it starts");
        }
    }

    @Override
    protected boolean isApplicable() {
        return false;
    }

    @Override
    public TransportConfig getTransportConfig() {
        throw new IllegalStateException("this is no way to Docker");
    }

    @Override
    public String getDescription() {
        return "Ottla's test kit";
    }
}
