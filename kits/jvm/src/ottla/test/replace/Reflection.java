package ottla.test.replace;

import java.lang.reflect.Field;
import ottla.test.OttlaException;

/** What the kit cannot ask of Kafka's classes in plain Java. */
public final class Reflection {
    private Reflection() { }

    /** Calls no constructor, since that of Kafka's servers would build a broker. */
    static <T> T allocate(Class<T> type) {
        try {
            Field unsafe = Class.forName("sun.misc.Unsafe").getDeclaredField("theUnsafe");
            unsafe.setAccessible(true);
            return type.cast(unsafe.getType().getMethod("allocateInstance", Class.class).invoke(unsafe.get(null), type));
        } catch (ReflectiveOperationException e) {
            throw new OttlaException("Kafka's server objects need the JDK's module jdk.unsupported", e);
        }
    }

    /** For a getter whose return type differs between releases. */
    public static Object get(Object owner, String getter) {
        try {
            return owner.getClass().getMethod(getter).invoke(owner);
        } catch (ReflectiveOperationException e) {
            throw new OttlaException("this release of " + owner.getClass().getName() + " has no " + getter + "()", e);
        }
    }
}
