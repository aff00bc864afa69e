package ottla.test.replace;

import com.sun.management.HotSpotDiagnosticMXBean;
import java.io.File;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.lang.instrument.Instrumentation;
import java.lang.management.ManagementFactory;
import java.nio.file.Files;
import java.time.LocalDateTime;
import java.util.zip.ZipEntry;
import java.util.zip.ZipOutputStream;
import javax.management.JMException;
import javax.management.ObjectName;

/** The JVM lets only an agent change a class that is loaded. It takes this one from the system's loader, which may not be the kit's. */
public final class Agent {
    public static volatile Instrumentation instrumentation;

    private Agent() { }

    public static void agentmain(String options, Instrumentation given) {
        instrumentation = given;
    }

    static synchronized Instrumentation load() throws IOException, JMException, ReflectiveOperationException {
        if (instrumentation != null) {
            return instrumentation;
        }
        // Java 17 would not hold the command below to this option.
        HotSpotDiagnosticMXBean options = ManagementFactory.getPlatformMXBean(HotSpotDiagnosticMXBean.class);
        if (options.getVMOption("EnableDynamicAgentLoading").getValue().equals("false")) {
            throw new IOException("it is loaded already, which needs -XX:+EnableDynamicAgentLoading");
        }
        File jar = Files.createTempFile("ottla-", ".jar").toFile();
        try {
            writeJar(jar);
            // Unlike the Attach API, this needs neither a second process nor an option of the JVM.
            Object[] arguments = {new String[] {'"' + jar.getAbsolutePath() + '"'}};
            ManagementFactory.getPlatformMBeanServer().invoke(new ObjectName("com.sun.management:type=DiagnosticCommand"),
                "jvmtiAgentLoad", arguments, new String[] {String[].class.getName()});
            Class<?> loaded = ClassLoader.getSystemClassLoader().loadClass(Agent.class.getName());
            instrumentation = (Instrumentation) loaded.getField("instrumentation").get(null);
        } finally {
            // Windows keeps an open file.
            if (!jar.delete()) {
                jar.deleteOnExit();
            }
        }
        if (instrumentation == null) {
            throw new IOException("the JVM loads no agent");
        }
        return instrumentation;
    }

    private static void writeJar(File file) throws IOException {
        try (ZipOutputStream jar = new ZipOutputStream(new FileOutputStream(file));
            InputStream code = Agent.class.getResourceAsStream("Agent.class")) {
            String manifest = "Manifest-Version: 1.0\nAgent-Class: " + Agent.class.getName() + "\nCan-Retransform-Classes: true\n";
            add(jar, "META-INF/MANIFEST.MF", manifest.getBytes("US-ASCII"));
            add(jar, Agent.class.getName().replace('.', '/') + ".class", code.readAllBytes());
        }
    }

    private static void add(ZipOutputStream jar, String name, byte[] content) throws IOException {
        ZipEntry entry = new ZipEntry(name);
        // The present time would need the time zones, which another thread may be loading while ZoneTrigger waits for this one.
        entry.setTimeLocal(LocalDateTime.of(2000, 1, 1, 0, 0));
        jar.putNextEntry(entry);
        jar.write(content);
    }
}
