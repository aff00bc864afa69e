package harness;

import static org.apache.kafka.common.test.JaasUtils.KAFKA_PLAIN_ADMIN;
import static org.apache.kafka.common.test.JaasUtils.KAFKA_PLAIN_ADMIN_PASSWORD;
import static org.apache.kafka.common.test.JaasUtils.KAFKA_PLAIN_USER1;
import static org.apache.kafka.common.test.JaasUtils.KAFKA_PLAIN_USER1_PASSWORD;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.List;
import java.util.Map;
import java.util.Set;

import org.apache.kafka.common.test.JaasModule;
import org.apache.kafka.common.test.JaasUtils;

/** The two users and the authorizer that a @ClusterTest with SASL_PLAINTEXT expects of its cluster. */
public final class PlainUsers {
    private PlainUsers() { }

    public static void addIfWanted(Cluster.Wanted wanted) {
        if (!wanted.brokerProtocol.equals("SASL_PLAINTEXT")) {
            System.clearProperty("java.security.auth.login.config");
            return;
        }
        Map.of("sasl.enabled.mechanisms", "PLAIN", "sasl.mechanism.inter.broker.protocol", "PLAIN",
            "sasl.mechanism.controller.protocol", "PLAIN").forEach(wanted.settings::putIfAbsent);
        Map<String, String> rights = Map.of("authorizer.class.name", Plugins.STANDARD_AUTHORIZER,
            "super.users", "User:" + KAFKA_PLAIN_ADMIN);
        if (wanted.controllerProtocol.equals("SASL_PLAINTEXT")) {
            rights.forEach(wanted.settings::putIfAbsent);
        } else {
            rights.forEach(wanted.brokerSettings::put);
        }
        var users = Map.of(KAFKA_PLAIN_ADMIN, KAFKA_PLAIN_ADMIN_PASSWORD, KAFKA_PLAIN_USER1, KAFKA_PLAIN_USER1_PASSWORD);
        var module = JaasModule.plainLoginModule(KAFKA_PLAIN_ADMIN, KAFKA_PLAIN_ADMIN_PASSWORD, true, users);
        try {
            var section = new JaasUtils.JaasSection(JaasUtils.KAFKA_SERVER_CONTEXT_NAME, List.of(module));
            JaasUtils.refreshJavaLoginConfigParam(JaasUtils.writeJaasContextsToFile(Set.of(section)));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
