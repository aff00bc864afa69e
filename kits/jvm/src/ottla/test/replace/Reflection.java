package ottla.test.replace;

import java.lang.reflect.Field;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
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

    /** A field of the owner's class or a superclass. Not every release has each, and then it is {@code otherwise}, as for null. */
    @SuppressWarnings("unchecked")
    static <T> T field(Object owner, String name, T otherwise) {
        for (Class<?> type = owner.getClass(); type != null; type = type.getSuperclass()) {
            try {
                Field field = type.getDeclaredField(name);
                field.setAccessible(true);
                return field.get(owner) == null ? otherwise : (T) field.get(owner);
            } catch (NoSuchFieldException | IllegalAccessException e) {
                continue;
            }
        }
        return otherwise;
    }

    /** Calls a method that {@code type} declares, even a protected one. */
    static void call(Object owner, Class<?> type, String name, Class<?>[] parameters, Object... arguments) {
        try {
            Method method = type.getDeclaredMethod(name, parameters);
            method.setAccessible(true);
            method.invoke(owner, arguments);
        } catch (ReflectiveOperationException e) {
            Throwable cause = e instanceof InvocationTargetException ? e.getCause() : e;
            throw cause instanceof RuntimeException ? (RuntimeException) cause : new OttlaException(name + "() failed", cause);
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
