package sample;

import java.io.IOException;
import java.net.ServerSocket;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Kafka's own clients, with the settings that all tests need. */
final class Clients {
    private Clients() { }

    static KafkaProducer<String, String> producer(String servers, Map<String, Object> settings) {
        return new KafkaProducer<>(with(servers, settings), new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> consumer(String servers, Map<String, Object> settings) {
        Map<String, Object> all = with(servers, settings);
        all.putAll(Map.of("fetch.max.wait.ms", 20, "isolation.level", "read_committed"));
        return new KafkaConsumer<>(all, new StringDeserializer(), new StringDeserializer());
    }

    static Admin admin(String servers) {
        return Admin.create(with(servers, Map.of()));
    }

    private static Map<String, Object> with(String servers, Map<String, Object> settings) {
        Map<String, Object> all = new HashMap<>(settings);
        all.put("bootstrap.servers", servers);
        return all;
    }

    static RecordMetadata send(String servers, String topic, String value) throws Exception {
        try (var producer = producer(servers, Map.of())) {
            return producer.send(new ProducerRecord<>(topic, value)).get();
        }
    }

    static List<ConsumerRecord<String, String>> records(String servers, String topic) {
        try (var consumer = consumer(servers, Map.of())) {
            var partitions = consumer.partitionsFor(topic).stream().map(it -> new TopicPartition(topic, it.partition())).toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            var ends = consumer.endOffsets(partitions);
            List<ConsumerRecord<String, String>> records = new ArrayList<>();
            while (partitions.stream().anyMatch(it -> consumer.position(it) < ends.get(it))) {
                consumer.poll(Duration.ofMillis(20)).forEach(records::add);
            }
            return records;
        }
    }

    static List<String> values(String servers, String topic) {
        return records(servers, topic).stream().map(ConsumerRecord::value).toList();
    }

    /** Each broker's port by its id. */
    static Map<Integer, Integer> ports(String servers) throws Exception {
        try (Admin admin = admin(servers)) {
            Map<Integer, Integer> ports = new HashMap<>();
            for (Node node : admin.describeCluster().nodes().get()) {
                ports.put(node.id(), node.port());
            }
            return ports;
        }
    }

    static int freePort() throws IOException {
        try (ServerSocket socket = new ServerSocket(0)) {
            return socket.getLocalPort();
        }
    }
}
