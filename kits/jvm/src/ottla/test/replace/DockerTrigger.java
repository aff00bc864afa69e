package ottla.test.replace;

import org.testcontainers.dockerclient.DockerClientProviderStrategy;
import org.testcontainers.dockerclient.TransportConfig;

/**
 * Testcontainers constructs this service when it first looks for Docker. JUnit 4 alone calls nothing of the kit, so this is the
 * first chance to say that a container has not been replaced. It offers no way to Docker.
 */
public final class DockerTrigger extends DockerClientProviderStrategy {
    public DockerTrigger() {
        Replacements.installOrSay();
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
