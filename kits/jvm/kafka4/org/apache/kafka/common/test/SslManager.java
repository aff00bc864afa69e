package org.apache.kafka.common.test;

/** Defined only before Kafka 4.4, where reflection on {@link KafkaClusterTestKit} would otherwise miss this type. */
public class SslManager { }
