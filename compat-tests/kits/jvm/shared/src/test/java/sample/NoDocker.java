package sample;

import org.testcontainers.dockerclient.DockerClientProviderStrategy;
import org.testcontainers.dockerclient.TransportConfig;

/** Testcontainers ranks its ways to Docker before it tries one. Failing then makes Docker unreachable, whatever the machine has. */
public class NoDocker extends DockerClientProviderStrategy {
    @Override
    protected int getPriority() {
        throw new IllegalStateException("there is no Docker");
    }

    @Override
    public TransportConfig getTransportConfig() {
        throw new IllegalStateException("there is no Docker");
    }

    @Override
    public String getDescription() {
        return "no Docker";
    }
}
