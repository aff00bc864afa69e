package ottla.test.replace;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.github.dockerjava.api.command.CreateContainerCmd;
import com.github.dockerjava.api.command.InspectContainerResponse;
import com.github.dockerjava.api.model.ContainerConfig;
import com.github.dockerjava.api.model.ExposedPort;
import com.github.dockerjava.api.model.HostConfig;
import com.github.dockerjava.api.model.PortBinding;
import com.github.dockerjava.api.model.Ports;
import java.io.IOException;
import java.nio.charset.Charset;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import org.testcontainers.DockerClientFactory;
import org.testcontainers.containers.ContainerLaunchException;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.output.OutputFrame;
import org.testcontainers.images.builder.Transferable;
import org.testcontainers.lifecycle.Startables;
import org.testcontainers.shaded.com.github.dockerjava.core.command.CreateContainerCmdImpl;
import org.testcontainers.utility.DockerImageName;
import ottla.test.Ottla;
import ottla.test.OttlaException;

/**
 * Stands between Testcontainers' Kafka classes and {@code GenericContainer}. It starts a child process with the container's
 * variables, or Ottla's image where only a real container will do.
 */
public abstract class OttlaContainer<SELF extends OttlaContainer<SELF>> extends GenericContainer<SELF> implements Replacement {
    /** No registry has it, and it is never pulled: whatever bears this name there is somebody else's. */
    private static final String LOCAL_IMAGE = "ottla:8.4.0";
    /** The variables of identity, place and quorum, which hold only inside a container. */
    private static final String OWNED = "KAFKA_((ADVERTISED_)?LISTENERS|(NODE|BROKER)_ID|PROCESS_ROLES|(METADATA_)?LOG_DIRS?"
        + "|ZOOKEEPER_.*|CONTROLLER_(QUORUM_.*|LISTENER_NAMES))";

    private final DockerImageName wanted;
    private final List<Consumer<CreateContainerCmd>> modifiers = new ArrayList<>();
    private boolean hasFiles;
    private volatile boolean isInDocker;
    private volatile Ottla ottla;
    private int containerPort;

    protected OttlaContainer(DockerImageName wanted) {
        super(wanted);
        this.wanted = wanted;
    }

    @Override
    public SELF withCopyToContainer(Transferable transferable, String path) {
        hasFiles = true;
        return super.withCopyToContainer(transferable, path);
    }

    @Override
    public SELF withCreateContainerCmdModifier(Consumer<CreateContainerCmd> modifier) {
        modifiers.add(modifier);
        return super.withCreateContainerCmdModifier(modifier);
    }

    @Override
    public synchronized void start() {
        if (isRunning()) {
            return;
        }
        Replacements.announce(this);
        if (!isInDocker) {
            configure();
        }
        if (isInDocker || needsDocker()) {
            startImage();
            return;
        }
        Startables.deepStart(getDependencies()).join();
        try {
            ottla = options().start();
        } catch (OttlaException e) {
            throw new ContainerLaunchException(e.getMessage(), e);
        }
        getLogConsumers().forEach(this::followOutput);
        containerIsStarted(new Description(), false);
    }

    /** A network is for other containers, and without Docker there are none. */
    @SuppressWarnings("deprecation")
    private boolean needsDocker() {
        boolean isForOthers = getNetwork() != null || getNetworkMode() != null || getEnvMap().get("KAFKA_LISTENERS").contains("TC-0://");
        boolean hasPeers = Listeners.split(getEnvMap().getOrDefault("KAFKA_CONTROLLER_QUORUM_VOTERS", "")).size() > 1;
        return hasPeers || hasFiles || !getCopyToFileContainerPathMap().isEmpty() || !getBinds().isEmpty()
            || isForOthers && DockerClientFactory.instance().isDockerAvailable();
    }

    private void startImage() {
        String image = System.getProperty("ottla.image", LOCAL_IMAGE);
        isInDocker = true;
        setDockerImageName(image);
        if (image.equals(LOCAL_IMAGE)) {
            withImagePullPolicy(name -> false);
        }
        try {
            super.start();
        } catch (ContainerLaunchException | IllegalStateException e) {
            throw new ContainerLaunchException("A Kafka container with a network, files or peers needs Docker and the image " + image
                + ", which did not start. -Dottla.image=NAME names another, and -Dottla.enabled=false runs the original", e);
        }
    }

    /** Every listener but the controller's moves to a free port of this machine, and keeps its name and protocol. */
    private Ottla.Builder options() {
        Map<String, String> variables = getEnvMap();
        List<String> controllers = Listeners.split(variables.getOrDefault("KAFKA_CONTROLLER_LISTENER_NAMES", ""));
        List<String> listeners = Listeners.split(variables.get("KAFKA_LISTENERS"));
        listeners.removeIf(listener -> controllers.contains(Listeners.nameOf(listener)));
        // The Kafka classes give their clients the listener of this name.
        listeners.sort(Comparator.comparing(listener -> !Listeners.nameOf(listener).equals("PLAINTEXT")));
        containerPort = Listeners.portOf(listeners.get(0));
        Ports bindings = bindings();
        Ottla.Builder builder = Ottla.builder()
            .setting("listeners", listeners.stream().map(listener -> onThisMachine(listener, bindings)).collect(Collectors.joining(",")))
            .setting("node.id", variables.getOrDefault("KAFKA_NODE_ID", variables.getOrDefault("KAFKA_BROKER_ID", "1")));
        variables.forEach((name, value) -> {
            if (name.equals("CLUSTER_ID")) {
                builder.setting("ottla.cluster.id", value);
            } else if (value != null && name.matches("(KAFKA|OTTLA)_.*") && !name.matches(OWNED)) {
                pass(builder, name, name.equals("KAFKA_AUTHORIZER_CLASS_NAME") ? Replacements.authorizer(value) : value);
            }
        });
        return builder;
    }

    /** Without a locale Java turns all but ASCII in a child's variables into `?`, so such a value goes under the name of its setting. */
    private static void pass(Ottla.Builder builder, String name, String value) {
        if (value.matches("\\p{ASCII}*") || name.endsWith("_OPTS")) {
            builder.variable(name, value);
        } else {
            String words = name.replaceFirst("^KAFKA_(CFG_)?", "").toLowerCase(Locale.ROOT);
            builder.setting(words.replace("___", "-").replace('_', '.').replace("..", "_"), value);
        }
    }

    /** Tests also fix a port by changing Docker's command, so their modifiers get one that is never sent. */
    private Ports bindings() {
        Ports given = new Ports(getPortBindings().stream().map(PortBinding::parse).toArray(PortBinding[]::new));
        CreateContainerCmd command = new CreateContainerCmdImpl(unsent -> null, null, getDockerImageName())
            .withHostConfig(new HostConfig().withPortBindings(given)).withCmd(getCommandParts())
            .withEnv(getEnv()).withLabels(new HashMap<>(getLabels()));
        modifiers.forEach(modifier -> modifier.accept(command));
        return command.getHostConfig().getPortBindings();
    }

    private static String onThisMachine(String listener, Ports bindings) {
        Ports.Binding[] bound = bindings == null ? null : bindings.getBindings().get(ExposedPort.tcp(Listeners.portOf(listener)));
        String fixed = bound == null ? null : bound[0].getHostPortSpec();
        return Listeners.nameOf(listener) + "://localhost:" + (fixed == null ? "0" : fixed);
    }

    @Override
    public synchronized void stop() {
        if (isInDocker) {
            super.stop();
        } else if (isRunning()) {
            containerIsStopping(new Description());
            ottla.stop();
            containerIsStopped(new Description());
        }
    }

    @Override
    public Ottla ottla() {
        if (ottla == null) {
            throw new IllegalStateException(isInDocker ? "this container runs in Docker" : "the container has not been started");
        }
        return ottla;
    }

    @Override
    public boolean isRunning() {
        return isInDocker ? super.isRunning() : ottla != null && ottla.isRunning();
    }

    @Override
    public boolean isCreated() {
        return isInDocker ? super.isCreated() : isRunning();
    }

    @Override
    public boolean isHealthy() {
        return isInDocker ? super.isHealthy() : isRunning();
    }

    /** The original pulls the image to answer this. */
    @Override
    public String getDockerImageName() {
        return isInDocker ? super.getDockerImageName() : wanted.asCanonicalNameString();
    }

    @Override
    public String getContainerName() {
        return isInDocker ? super.getContainerName() : "/ottla";
    }

    @Override
    public String getHost() {
        return isInDocker ? super.getHost() : "localhost";
    }

    @Override
    public Integer getMappedPort(int port) {
        if (isInDocker) {
            return super.getMappedPort(port);
        }
        String address = ottla().bootstrapServers();
        if (port != containerPort) {
            throw new IllegalArgumentException("port " + port + " is not mapped; without Docker only " + containerPort + " is");
        }
        return Listeners.portOf(address);
    }

    @Override
    public String getLogs() {
        return isInDocker ? super.getLogs() : ottla == null ? "" : ottla.log();
    }

    @Override
    public String getLogs(OutputFrame.OutputType... types) {
        return isInDocker ? super.getLogs(types) : getLogs();
    }

    @Override
    public void followOutput(Consumer<OutputFrame> consumer) {
        followOutput(consumer, OutputFrame.OutputType.STDOUT, OutputFrame.OutputType.STDERR);
    }

    /** The log counts as stdout, where Kafka's images have it. */
    @Override
    public void followOutput(Consumer<OutputFrame> consumer, OutputFrame.OutputType... types) {
        if (isInDocker) {
            super.followOutput(consumer, types);
        } else if (List.of(types).contains(OutputFrame.OutputType.STDOUT)) {
            ottla().followLog(line -> consumer.accept(new OutputFrame(OutputFrame.OutputType.STDOUT, line.getBytes(UTF_8))));
        }
    }

    @Override
    public ExecResult execInContainer(Charset charset, String... command) throws IOException, InterruptedException {
        return isInDocker ? super.execInContainer(charset, command) : Scripts.run(ottla(), charset, command);
    }

    /** What the hooks of a subclass get to know of a child process. */
    private static final class Description extends InspectContainerResponse {
        @Override
        public ContainerConfig getConfig() {
            return new ContainerConfig().withHostName("localhost");
        }
    }
}
