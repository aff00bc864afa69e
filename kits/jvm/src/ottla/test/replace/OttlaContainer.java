package ottla.test.replace;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.github.dockerjava.api.DockerClient;
import com.github.dockerjava.api.command.CreateContainerCmd;
import com.github.dockerjava.api.command.InspectContainerResponse;
import com.github.dockerjava.api.model.AccessMode;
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
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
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

    private final DockerImageName wanted;
    final List<Consumer<CreateContainerCmd>> modifiers = new ArrayList<>();
    private final String childId = "ottla-" + UUID.randomUUID();
    boolean hasFiles;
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
        Replacements.announce(replaced().getClass().getName());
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
        PausingClient.CHILDREN.put(childId, ottla);
        getLogConsumers().forEach(this::followOutput);
        containerIsStarted(new Description(), false);
    }

    /** The object that the test has. */
    Object replaced() {
        return this;
    }

    /** A network is for other containers, and without Docker there are none. */
    @SuppressWarnings("deprecation")
    boolean needsDocker() {
        boolean isForOthers = getNetwork() != null || getNetworkMode() != null || getEnvMap().get("KAFKA_LISTENERS").contains("TC-0://");
        return hasPeers() || hasFiles || !getCopyToFileContainerPathMap().isEmpty() || !getBinds().isEmpty()
            || isForOthers && DockerClientFactory.instance().isDockerAvailable();
    }

    private boolean hasPeers() {
        return Listeners.split(getEnvMap().getOrDefault("KAFKA_CONTROLLER_QUORUM_VOTERS", "")).size() > 1;
    }

    private Optional<String> release() {
        return Release.ofImage(wanted.asCanonicalNameString()).choose(Variables.asSettings(getEnvMap()));
    }

    /** {@code --test} is refused for a node of several processes, and for older data, which a writable mount may hold. */
    private boolean allowsTestMode() {
        String roles = getEnvMap().getOrDefault("KAFKA_PROCESS_ROLES", "broker,controller");
        String zooKeeper = getEnvMap().getOrDefault("KAFKA_ZOOKEEPER_CONNECT", "localhost");
        boolean isAlone = !hasPeers() && zooKeeper.startsWith("localhost") && Listeners.split(roles).size() == 2;
        boolean isFresh = getBinds().stream().allMatch(bind -> bind.getAccessMode() == AccessMode.ro);
        return isAlone && isFresh && Boolean.parseBoolean(getEnvMap().getOrDefault("OTTLA_TEST", "true"));
    }

    private void startImage() {
        Optional<String> release = release();
        if (release.isPresent() && allowsTestMode()) {
            addEnv("OTTLA_TEST", "true");
            addEnv("OTTLA_TEST_AS_KAFKA", release.get());
        }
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
        Variables.pass(variables, builder);
        release().ifPresent(builder::asKafka);
        return builder;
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
            PausingClient.CHILDREN.remove(childId);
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
    public String getContainerId() {
        if (isInDocker) {
            return super.getContainerId();
        }
        return isRunning() ? childId : null;
    }

    @Override
    public DockerClient getDockerClient() {
        return PausingClient.around(super.getDockerClient());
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
        return isInDocker ? super.execInContainer(charset, command) : Scripts.run(ottla(), getEnvMap(), charset, command);
    }

    /** What the hooks of a subclass get to know of a child process. */
    private static final class Description extends InspectContainerResponse {
        @Override
        public ContainerConfig getConfig() {
            return new ContainerConfig().withHostName("localhost");
        }
    }
}
