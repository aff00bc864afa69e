package compat;

import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;

/** Runs all checks against the broker at HOST:PORT; written for clients from 2.8 to 4.4. */
public final class Main {
    public static void main(String[] args) throws Exception {
        Properties about = new Properties();
        about.load(Admin.class.getResourceAsStream("/kafka/kafka-version.properties"));
        System.err.println("kafka-clients " + about.getProperty("version"));
        Kit.bootstrap = args[0];
        Topics.checks();
        Records.checks();
        Groups.checks();
        Transactions.checks();
        later("TransactionsAdministered");
        later("GroupTypes");
        Restarts.checks();
        System.exit(Kit.failed == 0 ? 0 : 1);
    }

    /** Runs the checks of a class out of `since-*`, which is only there if the client can do what it checks. */
    private static void later(String name) throws ReflectiveOperationException {
        try {
            Class.forName("compat." + name).getDeclaredMethod("checks").invoke(null);
        } catch (ClassNotFoundException olderClient) {
            System.out.println("SKIP " + name + " -- this client has no such calls");
        }
    }
}
