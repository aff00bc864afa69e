package ottla.test.replace;

import java.io.IOException;
import java.lang.instrument.ClassFileTransformer;
import java.lang.instrument.Instrumentation;
import java.lang.instrument.UnmodifiableClassException;
import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.lang.reflect.Method;
import java.security.ProtectionDomain;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.UnaryOperator;
import javax.management.JMException;

/**
 * For the classes that cannot be replaced: those that are loaded already, and Kafka's servers, which others may need as they are.
 * When such an object is started, it can get a twin that runs on Ottla. The twin then gets the calls for which it has a method.
 */
public final class Twins {
    private static final Map<Object, Object> TWINS = Collections.synchronizedMap(new IdentityHashMap<>());
    /** By the name of the method that starts an original. A maker returns null to let it run. */
    private static final Map<String, UnaryOperator<Object>> MAKERS = new ConcurrentHashMap<>();
    private static final Set<String> PATCHED = ConcurrentHashMap.newKeySet();

    private Twins() { }

    /** What a patched method calls in its own place, or null. */
    public static MethodHandle find(Object original, String name, MethodType type) throws IllegalAccessException {
        Object twin = TWINS.get(original);
        if (twin == null && MAKERS.containsKey(name)) {
            twin = MAKERS.get(name).apply(original);
        }
        if (twin == null) {
            return null;
        }
        TWINS.put(original, twin);
        try {
            Method method = twin.getClass().getMethod(name, type.parameterArray());
            method.setAccessible(true);
            return MethodHandles.lookup().unreflect(method).asFixedArity().bindTo(twin);
        } catch (NoSuchMethodException e) {
            return null;
        }
    }

    /** The object itself if it has none. */
    public static Object of(Object original) {
        return TWINS.getOrDefault(original, original);
    }

    static void makeAt(String start, UnaryOperator<Object> maker) {
        MAKERS.put(start, maker);
    }

    static boolean areMadeAt(String start) {
        return MAKERS.containsKey(start);
    }

    /** A class that is not loaded yet needs no agent, of which Java 21 and later warn. {@code neighbour} is in its package. */
    static void patch(String name, String neighbour, Set<String> methods) {
        if (!PATCHED.add(name)) {
            return;
        }
        try {
            // A class of a parent loader could not call the kit.
            if (Class.forName(neighbour, false, Twins.class.getClassLoader()).getClassLoader() != Twins.class.getClassLoader()) {
                throw new ClassNotFoundException("it has another class loader than the kit");
            }
            if (!Replacements.tryToDefine(neighbour, ClassPatch.apply(Replacements.bytesOf(name), methods))) {
                patchLoaded(Class.forName(name, false, Twins.class.getClassLoader()), methods);
            }
        } catch (IOException | JMException | ReflectiveOperationException | UnmodifiableClassException | RuntimeException
            | LinkageError e) {
            Replacements.say("the kit cannot change " + name + ", so a real Kafka may start through it: " + e);
        }
    }

    /** A transformer gets the class with what other agents have added, which must stay. */
    private static void patchLoaded(Class<?> type, Set<String> methods)
        throws IOException, JMException, ReflectiveOperationException, UnmodifiableClassException {
        Instrumentation instrumentation = Agent.load();
        // It stays, because every later transformation, such as Mockito's, begins with the original again.
        instrumentation.addTransformer(new ClassFileTransformer() {
            @Override
            public byte[] transform(ClassLoader loader, String name, Class<?> changed, ProtectionDomain domain, byte[] bytes) {
                return changed == type ? ClassPatch.apply(bytes, methods) : null;
            }
        }, true);
        instrumentation.retransformClasses(type);
    }
}
