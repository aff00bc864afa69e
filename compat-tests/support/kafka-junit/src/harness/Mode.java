package harness;

/** How much of what a test asks for its cluster has. Each mode adds to the one before, and Kafka is recorded in the same one. */
public enum Mode {
    /** One broker and one replica, however many a test asks for. Ottla's broker is its own controller. */
    ONE_NODE,
    /** Every broker, controller and replica, with a static or a dynamic quorum. */
    SEVERAL_NODES,
    /** Secured listeners, a login file, SCRAM users and an authorizer. */
    SECURED;

    private static final Mode CURRENT = valueOf(System.getProperty("harness.mode"));

    public static boolean isOneNode() {
        return CURRENT == ONE_NODE;
    }

    public static boolean isSecured() {
        return CURRENT == SECURED;
    }

    /** Ends the running test as skipped, for want of `what`, in a mode before this one. */
    public void require(String what) {
        if (CURRENT.compareTo(this) < 0) {
            throw Cluster.abort(what);
        }
    }
}
