package example;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Takes numbers from the queue "jobs" and prints their square roots. It rejects a job that is not a number. */
public final class Worker {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", args.length > 0 ? args[0] : "localhost:9092",
            "group.id", "workers",
            "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("jobs"));
            while (true) {
                for (ConsumerRecord<String, String> job : consumer.poll(Duration.ofSeconds(1))) {
                    try {
                        System.out.println("result: " + Math.sqrt(Long.parseLong(job.value())));
                        consumer.acknowledge(job, AcknowledgeType.ACCEPT);
                    } catch (NumberFormatException e) {
                        System.out.println("rejected: " + job.value());
                        consumer.acknowledge(job, AcknowledgeType.REJECT);
                    }
                }
            }
        }
    }
}
