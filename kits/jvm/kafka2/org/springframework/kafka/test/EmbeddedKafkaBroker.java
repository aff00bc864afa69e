package org.springframework.kafka.test;

import ottla.test.replace.Replacements;
import ottla.test.replace.ZooKeeperBroker;

/** Takes the place of Spring's class of this name before spring-kafka-test 3.1. */
public class EmbeddedKafkaBroker extends ZooKeeperBroker {
    public static final String BEAN_NAME = "embeddedKafka";
    public static final String SPRING_EMBEDDED_KAFKA_BROKERS = "spring.embedded.kafka.brokers";
    public static final String BROKER_LIST_PROPERTY = "spring.embedded.kafka.brokers.property";
    public static final int DEFAULT_ADMIN_TIMEOUT = 10;

    public EmbeddedKafkaBroker(int count) {
        this(count, false);
    }

    public EmbeddedKafkaBroker(int count, boolean controlledShutdown, String... topics) {
        this(count, controlledShutdown, 2, topics);
    }

    public EmbeddedKafkaBroker(int count, boolean controlledShutdown, int partitions, String... topics) {
        super(count, partitions, topics);
    }

    public EmbeddedKafkaBroker zkPort(int port) {
        setZkPort(port);
        return this;
    }

    public EmbeddedKafkaBroker zkConnectionTimeout(int millis) {
        return this;
    }

    public EmbeddedKafkaBroker zkSessionTimeout(int millis) {
        return this;
    }

    public EmbeddedZookeeper getZookeeper() {
        throw Replacements.unsupported("getZookeeper()");
    }

    /** Only gives {@link #getZookeeper} its type. It is not defined, so Spring's class of this name stays. */
    public static final class EmbeddedZookeeper { }
}
