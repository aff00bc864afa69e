package ottla.test;

/** The broker could not be started or reached, or has refused a call. The message has its reason. */
public final class OttlaException extends RuntimeException {
    private static final long serialVersionUID = 1;

    public OttlaException(String message) {
        super(message);
    }

    public OttlaException(String message, Throwable cause) {
        super(message, cause);
    }
}
