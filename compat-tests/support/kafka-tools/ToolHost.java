import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Function;
import org.apache.kafka.common.utils.internals.Exit;
import org.apache.kafka.tools.TopicCommand;

/**
 * Runs Kafka's tools in one JVM, each as if it had a process of its own, because a JVM per command costs seconds.
 * Reads orders from stdin and writes results to stdout, a line of JSON each. Tools may run at the same time.
 */
public final class ToolHost {
    /** Starts a tool or, without a class, stops the tool of that id as SIGTERM would. */
    public record Order(int id, String mainClass, String[] arguments, byte[] stdin) {}

    public record Result(int id, int code, byte[] stdout, byte[] stderr) {}

    private static final int SIGTERM_CODE = 143;
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final PrintStream RESULTS = System.out;
    /** The threads that a tool starts belong to its call too. */
    private static final InheritableThreadLocal<Call> CALL = new InheritableThreadLocal<>();

    public static void main(String[] unused) throws IOException {
        var orders = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        redirect();
        Map<Integer, Call> calls = new HashMap<>();
        for (String line; (line = orders.readLine()) != null; ) {
            Order order = JSON.readValue(line, Order.class);
            if (order.mainClass() == null) {
                calls.get(order.id()).code.complete(SIGTERM_CODE);
            } else {
                calls.put(order.id(), new Call(order));
                new Thread(calls.get(order.id())::supervise).start();
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static void redirect() {
        System.setOut(output(call -> call.stdout));
        System.setErr(output(call -> call.stderr));
        System.setIn(new InputStream() {
            @Override
            public int read() throws IOException {
                return CALL.get().stdin.read();
            }
        });
        Exit.setExitProcedure((code, message) -> CALL.get().exit(code));
        Exit.setHaltProcedure((code, message) -> CALL.get().exit(code));
        Exit.setShutdownHookAdder((name, hook) -> CALL.get().hooks.add(hook));
    }

    private static PrintStream output(Function<Call, OutputStream> streamOf) {
        PrintStream hostErrors = System.err;
        var router = new OutputStream() {
            @Override
            public void write(int value) throws IOException {
                write(new byte[] {(byte) value});
            }

            @Override
            public void write(byte[] bytes, int start, int length) throws IOException {
                (CALL.get() == null ? hostErrors : streamOf.apply(CALL.get())).write(bytes, start, length);
            }
        };
        return new PrintStream(router, true, StandardCharsets.UTF_8) {
            /** Later tools need the stream too. */
            @Override
            public void close() {}
        };
    }

    private static final class Call {
        final Order order;
        final InputStream stdin;
        final ByteArrayOutputStream stdout = new ByteArrayOutputStream();
        final ByteArrayOutputStream stderr = new ByteArrayOutputStream();
        final List<Runnable> hooks = new CopyOnWriteArrayList<>();
        final CompletableFuture<Integer> code = new CompletableFuture<>();
        final CompletableFuture<Void> report = new CompletableFuture<>();

        Call(Order order) {
            this.order = order;
            this.stdin = new ByteArrayInputStream(order.stdin());
        }

        void supervise() {
            CALL.set(this);
            new Thread(this::runMain, "main").start();
            code.join();
            try {
                hooks.forEach(Runnable::run);
            } finally {
                var result = new Result(order.id(), code.join(), stdout.toByteArray(), stderr.toByteArray());
                RESULTS.println(JSON.valueToTree(result).toString());
                report.complete(null);
            }
        }

        void runMain() {
            // A console consumer counts its messages in static fields, so it cannot be used twice.
            boolean hasState = order.mainClass().contains(".consumer.Console");
            ClassLoader loader = hasState ? new FreshLoader() : ToolHost.class.getClassLoader();
            Thread.currentThread().setContextClassLoader(loader);
            try {
                loader.loadClass(order.mainClass()).getMethod("main", String[].class).invoke(null, (Object) order.arguments());
                code.complete(0);
            } catch (ReflectiveOperationException failure) {
                System.err.print("Exception in thread \"main\" ");
                (failure instanceof InvocationTargetException ? failure.getCause() : failure).printStackTrace();
                code.complete(1);
            }
        }

        /** Unwinds only after the result is sent: what the tool prints on its way out, a process would never print. */
        void exit(int exitCode) {
            code.complete(exitCode);
            report.join();
            throw new Error("the tool has exited");
        }
    }

    /** Loads the classes of the tools anew and shares all others. */
    private static final class FreshLoader extends URLClassLoader {
        FreshLoader() {
            super(new URL[] {TopicCommand.class.getProtectionDomain().getCodeSource().getLocation()});
        }

        @Override
        protected synchronized Class<?> loadClass(String name, boolean resolve) throws ClassNotFoundException {
            if (!name.startsWith("org.apache.kafka.tools.consumer.")) {
                return super.loadClass(name, resolve);
            }
            Class<?> loaded = findLoadedClass(name);
            return loaded != null ? loaded : findClass(name);
        }
    }
}
