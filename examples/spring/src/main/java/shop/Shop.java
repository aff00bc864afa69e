package shop;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.KafkaListener;

/** The application under test. */
@SpringBootApplication
public class Shop {
    private final BlockingQueue<String> orders = new LinkedBlockingQueue<>();

    public static void main(String[] arguments) {
        SpringApplication.run(Shop.class, arguments);
    }

    @KafkaListener(topics = "orders")
    void receive(String order) {
        orders.add(order);
    }

    public String nextOrder() throws InterruptedException {
        return orders.poll(1, TimeUnit.MINUTES);
    }
}
