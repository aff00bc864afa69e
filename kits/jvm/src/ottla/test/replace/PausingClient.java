package ottla.test.replace;

import com.github.dockerjava.api.DockerClient;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.testcontainers.shaded.com.github.dockerjava.core.command.PauseContainerCmdImpl;
import org.testcontainers.shaded.com.github.dockerjava.core.command.UnpauseContainerCmdImpl;
import ottla.test.Ottla;

/** Docker's client, except that it pauses and resumes the child processes which stand for containers. */
final class PausingClient implements InvocationHandler {
    /** By their container ids. Tests use the client of one container for others too. */
    static final Map<String, Ottla> CHILDREN = new ConcurrentHashMap<>();

    private final DockerClient docker;

    private PausingClient(DockerClient docker) {
        this.docker = docker;
    }

    static DockerClient around(DockerClient docker) {
        Class<?>[] types = {DockerClient.class};
        return (DockerClient) Proxy.newProxyInstance(DockerClient.class.getClassLoader(), types, new PausingClient(docker));
    }

    @Override
    public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
        String id = arguments != null && arguments[0] instanceof String ? (String) arguments[0] : "";
        Ottla child = CHILDREN.get(id);
        if (child != null) {
            return command(method.getName(), id, child);
        }
        try {
            return method.invoke(docker, arguments);
        } catch (InvocationTargetException e) {
            throw e.getCause();
        }
    }

    private static Object command(String name, String id, Ottla child) {
        switch (name) {
            case "pauseContainerCmd":
                return new PauseContainerCmdImpl(command -> run(child::pause), id);
            case "unpauseContainerCmd":
                return new UnpauseContainerCmdImpl(command -> run(child::resume), id);
            default:
                throw new UnsupportedOperationException("Ottla runs without a container here, so there is no " + name
                    + ". A container with a network runs in Docker, and -Dottla.enabled=false runs the original");
        }
    }

    private static Void run(Runnable call) {
        call.run();
        return null;
    }
}
