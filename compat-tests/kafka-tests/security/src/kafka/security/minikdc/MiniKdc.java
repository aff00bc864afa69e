package kafka.security.minikdc;

import java.util.Properties;

/** Stands before Kafka's Kerberos server, which every test with SASL loads, and which would need Apache Directory's jars. */
public final class MiniKdc {
    private MiniKdc() { }

    public static Properties createConfig() {
        return new Properties();
    }
}
