package org.springframework.kafka.test;

import kafka.testkit.KafkaClusterTestKit;
import ottla.test.replace.SpringBroker;

/** Takes the place of Spring's class of this name in spring-kafka-test 3. */
public class EmbeddedKafkaKraftBroker extends SpringBroker implements EmbeddedKafkaBroker {
    private KafkaClusterTestKit kit;

    public EmbeddedKafkaKraftBroker(int count, int partitions, String... topics) {
        super(true, count, partitions, topics);
    }

    @Override
    public EmbeddedKafkaKraftBroker kafkaPorts(int... ports) {
        super.kafkaPorts(ports);
        return this;
    }

    public synchronized KafkaClusterTestKit getCluster() {
        if (kit == null) {
            kit = new KafkaClusterTestKit(cluster, ports().length);
        }
        return kit;
    }
}
