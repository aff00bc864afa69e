package org.apache.kafka.streams.integration.utils;

import java.util.List;
import java.util.Properties;
import org.apache.kafka.server.util.MockTime;
import ottla.test.replace.StreamsCluster;

/** Takes the place of this class in Kafka 3. */
public class EmbeddedKafkaCluster extends StreamsCluster {
    /** Tests date their records by it. The broker has the machine's clock. */
    public final MockTime time;

    public EmbeddedKafkaCluster(int count) {
        this(count, new Properties());
    }

    public EmbeddedKafkaCluster(int count, Properties settings) {
        this(count, settings, List.of());
    }

    public EmbeddedKafkaCluster(int count, Properties settings, long millis) {
        this(count, settings, List.of(), millis);
    }

    public EmbeddedKafkaCluster(int count, Properties settings, List<Properties> overrides) {
        this(count, settings, overrides, System.currentTimeMillis());
    }

    public EmbeddedKafkaCluster(int count, Properties settings, List<Properties> overrides, long millis) {
        this(count, settings, overrides, millis, System.nanoTime());
    }

    public EmbeddedKafkaCluster(int count, Properties settings, long millis, long nanos) {
        this(count, settings, List.of(), millis, nanos);
    }

    public EmbeddedKafkaCluster(int count, Properties settings, List<Properties> overrides, long millis, long nanos) {
        super(count, settings, overrides);
        time = new MockTime(millis, nanos);
    }
}
