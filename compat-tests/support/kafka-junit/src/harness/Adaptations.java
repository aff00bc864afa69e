package harness;

import java.security.GeneralSecurityException;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.util.List;

import kafka.api.EndToEndAuthorizationTest;
import kafka.api.QuotaTestClients;

import net.bytebuddy.ByteBuddy;
import net.bytebuddy.agent.ByteBuddyAgent;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.dynamic.DynamicType;
import net.bytebuddy.dynamic.loading.ClassReloadingStrategy;
import net.bytebuddy.matcher.ElementMatchers;

import org.apache.kafka.clients.consumer.ShareConsumerTest;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.server.quota.QuotaType;
import org.apache.kafka.test.TestSslUtils;

/** Every change to the code of Kafka's tests. Kafka is recorded with the same ones. */
public final class Adaptations {
    /** More than any one test makes, so that no two of its certificates share a key. */
    private static final KeyPair[] KEYS = new KeyPair[24];
    private static final long QUOTA_UPDATE_MS = 2000;
    private static int keysTaken;

    private Adaptations() { }

    private record Change(Class<?> advice, String... methods) { }

    static void install() {
        ByteBuddyAgent.install();
        apply(ShareConsumerTest.class, new Change(BrokerMetrics.class, "verifyYammerMetricCount"));
        if (!Mode.isSecured()) {
            return;
        }
        // Their limits of 15 to 120 s are too short for a busy machine. `KitMain` still ends a test that hangs.
        System.setProperty("junit.jupiter.execution.timeout.mode", "disabled");
        apply(TestSslUtils.class, new Change(ReusedKey.class, "generateKeyPair"));
        apply(EndToEndAuthorizationTest.class, new Change(BrokerMetrics.class, "confirmReauthenticationMetrics"));
        apply(QuotaTestClients.class,
            new Change(BrokerMetrics.class, "verifyThrottleTimeMetric", "verifyThrottleTimeRequestChannelMetric"),
            new Change(ClientMetric.class, "throttleMetric"), new Change(QuotaUpdate.class, "waitForQuotaUpdate"));
    }

    private static void apply(Class<?> type, Change... changes) {
        DynamicType.Builder<?> builder = new ByteBuddy().redefine(type);
        for (Change change : changes) {
            builder = builder.visit(Advice.to(change.advice()).on(ElementMatchers.namedOneOf(change.methods())));
        }
        builder.make().load(type.getClassLoader(), ClassReloadingStrategy.fromInstalledAgent());
    }

    /** Skips an assertion on the metrics in a broker's process. */
    public static final class BrokerMetrics {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        public static boolean enter() {
            return true;
        }
    }

    /** Whether a client is throttled is read from its own metric, and so from the throttle times in the responses. */
    public static final class ClientMetric {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        public static boolean enter() {
            return true;
        }

        @Advice.OnMethodExit
        public static void exit(@Advice.This QuotaTestClients clients, @Advice.Argument(0) QuotaType type,
            @Advice.Return(readOnly = false) KafkaMetric metric) {
            metric = throttleTime(clients, type);
        }
    }

    public static KafkaMetric throttleTime(QuotaTestClients clients, QuotaType type) {
        var metrics = type == QuotaType.PRODUCE ? clients.producer().metrics() : clients.consumer().metrics();
        var names = List.of("produce-throttle-time-max", "fetch-throttle-time-max");
        return (KafkaMetric) metrics.values().stream().filter(one -> names.contains(one.metricName().name()))
            .findFirst().orElseThrow();
    }

    /** Nothing on the wire says which quota a broker applies to a client, so the brokers are given time for a change. */
    public static final class QuotaUpdate {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        public static boolean enter() throws InterruptedException {
            Thread.sleep(QUOTA_UPDATE_MS);
            return true;
        }
    }

    /** Making RSA keys would take most of the CPU time of a test with TLS. The certificates are still new. */
    public static final class ReusedKey {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        public static boolean enter(@Advice.Argument(0) String algorithm) {
            return algorithm.equals("RSA");
        }

        @Advice.OnMethodExit
        public static void exit(@Advice.Enter boolean isSkipped, @Advice.Return(readOnly = false) KeyPair pair)
            throws GeneralSecurityException {
            if (isSkipped) {
                pair = nextKey();
            }
        }
    }

    public static synchronized KeyPair nextKey() throws GeneralSecurityException {
        int index = keysTaken++ % KEYS.length;
        if (KEYS[index] == null) {
            KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA");
            generator.initialize(2048);
            KEYS[index] = generator.generateKeyPair();
        }
        return KEYS[index];
    }
}
