package kafka.api;

import java.util.List;
import java.util.Properties;

import kafka.security.JaasTestUtils;

import org.apache.kafka.common.security.auth.KafkaPrincipal;

import scala.Option;
import scala.collection.Seq;
import scala.jdk.javaapi.CollectionConverters;

/** Kafka's tests with PLAIN in place of Kerberos, on one broker. */
public class SaslPlainSslAdminIntegrationTest extends SaslSslAdminIntegrationTest {
    private static final String MECHANISM = "PLAIN";
    private static final Seq<String> MECHANISMS = CollectionConverters.asScala(List.of(MECHANISM));

    @Override
    public int brokerCount() {
        return 1;
    }

    @Override
    public KafkaPrincipal kafkaPrincipal() {
        return new KafkaPrincipal(KafkaPrincipal.USER_TYPE, JaasTestUtils.KAFKA_PLAIN_ADMIN);
    }

    @Override
    public Option<Properties> serverSaslProperties() {
        return Option.apply(kafkaServerSaslProperties(MECHANISMS, MECHANISM));
    }

    @Override
    public Option<Properties> clientSaslProperties() {
        return Option.apply(kafkaClientSaslProperties(MECHANISM, false));
    }

    @Override
    public void setUpSasl() {
        startSasl(jaasSections(MECHANISMS, Option.apply(MECHANISM), JaasTestUtils.KAFKA_SERVER_CONTEXT_NAME));
        superuserClientConfig().put("sasl.jaas.config", jaasAdminLoginModule(MECHANISM, Option.empty()));
    }
}
