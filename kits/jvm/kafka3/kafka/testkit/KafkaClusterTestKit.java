package kafka.testkit;

import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import java.util.stream.Collectors;
import org.apache.kafka.server.fault.MockFaultHandler;
import ottla.test.replace.EmbeddedCluster;
import ottla.test.replace.Reflection;
import ottla.test.replace.Replacements;
import ottla.test.replace.TestKit;

/** Takes the place of this class in Kafka 3. */
public class KafkaClusterTestKit extends TestKit {
    private final TestKitNodes nodes;
    private final MockFaultHandler fatal = new MockFaultHandler("fatal");
    private final MockFaultHandler nonFatal = new MockFaultHandler("nonFatal");

    /** For Spring's {@code getCluster}. */
    public KafkaClusterTestKit(EmbeddedCluster cluster, int count) {
        this(cluster, new TestKitNodes.Builder().setCombined(true).setNumBrokerNodes(count).setNumControllerNodes(count).build());
    }

    private KafkaClusterTestKit(EmbeddedCluster cluster, TestKitNodes nodes) {
        super(cluster, "EXTERNAL", "PLAINTEXT");
        this.nodes = nodes;
    }

    public TestKitNodes nodes() {
        return nodes;
    }

    public MockFaultHandler fatalFaultHandler() {
        return fatal;
    }

    public MockFaultHandler nonFatalFaultHandler() {
        return nonFatal;
    }

    public String quorumVotersConfig() {
        throw Replacements.unsupported("quorumVotersConfig()");
    }

    public Properties clientProperties(Properties settings) {
        return withBootstrap(settings, false);
    }

    public Properties controllerClientProperties() {
        throw Replacements.unsupported("controllerClientProperties()");
    }

    public ClientPropertiesBuilder newClientPropertiesBuilder() {
        return new ClientPropertiesBuilder();
    }

    public ClientPropertiesBuilder newClientPropertiesBuilder(Properties properties) {
        return new ClientPropertiesBuilder(properties);
    }

    public class ClientPropertiesBuilder {
        private final Properties properties;
        private boolean toControllers;

        public ClientPropertiesBuilder() {
            this(new Properties());
        }

        public ClientPropertiesBuilder(Properties properties) {
            this.properties = properties;
        }

        public ClientPropertiesBuilder setUsingBootstrapControllers(boolean value) {
            toControllers = value;
            return this;
        }

        public Properties build() {
            return withBootstrap(properties, toControllers);
        }
    }

    public static class Builder {
        private final TestKitNodes nodes;
        private final Map<String, Object> settings = new HashMap<>();

        public Builder(TestKitNodes nodes) {
            this.nodes = nodes;
        }

        public Builder setConfigProp(String key, Object value) {
            settings.put(key, value);
            return this;
        }

        public Builder setConfigProp(String key, String value) {
            return setConfigProp(key, (Object) value);
        }

        public KafkaClusterTestKit build() {
            var overrides = ((Map<?, ?>) Reflection.get(nodes, "brokerNodes")).values().stream()
                .map(node -> ((BrokerNode) node).propertyOverrides()).collect(Collectors.toList());
            return new KafkaClusterTestKit(describe(Reflection.get(nodes, "clusterId").toString(), settings, overrides), nodes);
        }
    }
}
