package org.apache.kafka.common.test;

import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import java.util.stream.Collectors;
import org.apache.kafka.common.Uuid;
import ottla.test.replace.EmbeddedCluster;
import ottla.test.replace.Replacements;
import ottla.test.replace.TestKit;

/** Takes the place of this class in Kafka 4. */
public class KafkaClusterTestKit extends TestKit {
    private final TestKitNodes nodes;
    private final MockFaultHandler fatal = new MockFaultHandler("fatal");
    private final MockFaultHandler nonFatal = new MockFaultHandler("nonFatal");

    /** For Spring's {@code getCluster}. */
    public KafkaClusterTestKit(EmbeddedCluster cluster, int count) {
        this(cluster, new TestKitNodes.Builder().setCombined(true).setNumBrokerNodes(count).setNumControllerNodes(count).build());
    }

    private KafkaClusterTestKit(EmbeddedCluster cluster, TestKitNodes nodes) {
        super(cluster, nodes.brokerListenerName().value(), nodes.brokerListenerProtocol().name);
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

    public void restartBroker(int id, Map<String, Object> changes) {
        if (!changes.isEmpty()) {
            throw Replacements.unsupported("restartBroker() with other settings");
        }
        ottla().stopNode(id);
        ottla().startNode(id);
    }

    public void restartBrokersWithSwappedClientListenerPorts(int first, int second) {
        throw Replacements.unsupported("restartBrokersWithSwappedClientListenerPorts()");
    }

    public SslManager sslManager() {
        throw Replacements.unsupported("sslManager()");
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

        public Builder setStandalone(boolean standalone) {
            if (standalone) {
                throw Replacements.unsupported("setStandalone()");
            }
            return this;
        }

        public Builder setInitialVoterSet(Map<Integer, Uuid> voters) {
            throw Replacements.unsupported("setInitialVoterSet()");
        }

        public Builder setDeleteOnClose(boolean deletes) {
            if (!deletes) {
                throw Replacements.unsupported("setDeleteOnClose(false)");
            }
            return this;
        }

        public KafkaClusterTestKit build() {
            var overrides = nodes.brokerNodes().values().stream().map(node -> node.propertyOverrides()).collect(Collectors.toList());
            return new KafkaClusterTestKit(describe(nodes.clusterId(), settings, overrides), nodes);
        }
    }
}
