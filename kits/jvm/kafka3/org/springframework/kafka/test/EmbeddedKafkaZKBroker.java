package org.springframework.kafka.test;

import ottla.test.replace.Replacements;
import ottla.test.replace.ZooKeeperBroker;

/** Takes the place of Spring's class of this name. */
public class EmbeddedKafkaZKBroker extends ZooKeeperBroker implements EmbeddedKafkaBroker {
    public EmbeddedKafkaZKBroker(int count) {
        this(count, false);
    }

    public EmbeddedKafkaZKBroker(int count, boolean controlledShutdown, String... topics) {
        this(count, controlledShutdown, 2, topics);
    }

    public EmbeddedKafkaZKBroker(int count, boolean controlledShutdown, int partitions, String... topics) {
        super(count, partitions, topics);
    }

    @Override
    public EmbeddedKafkaZKBroker kafkaPorts(int... ports) {
        super.kafkaPorts(ports);
        return this;
    }

    public EmbeddedKafkaZKBroker zkPort(int port) {
        setZkPort(port);
        return this;
    }

    public EmbeddedKafkaZKBroker zkConnectionTimeout(int millis) {
        return this;
    }

    public EmbeddedKafkaZKBroker zkSessionTimeout(int millis) {
        return this;
    }

    public EmbeddedZookeeper getZookeeper() {
        throw Replacements.unsupported("getZookeeper()");
    }

    /** Only gives {@link #getZookeeper} its type. It is not defined, so Spring's class of this name stays. */
    public static final class EmbeddedZookeeper { }
}
