package sample;

import java.lang.ref.Reference;
import java.nio.channels.FileChannel;
import java.nio.file.Path;
import java.util.Map;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import ottla.test.Ottla;

/** What needs a JVM of its own. It prints what it saw. */
public final class Program {
    private Program() { }

    public static void main(String[] arguments) throws Exception {
        switch (arguments[0]) {
            case "hold" -> {
                // Neither the end of the starting thread nor a collection may end the broker.
                Thread starter = new Thread(() -> System.out.println(Ottla.start().bootstrapServers()));
                starter.start();
                starter.join();
                System.gc();
                System.out.println(ProcessHandle.current().children().findFirst().orElseThrow().pid());
                System.in.read();
            }
            case "start-with-mapped" -> {
                try (FileChannel file = FileChannel.open(Path.of(arguments[1]))) {
                    var mapped = file.map(FileChannel.MapMode.READ_ONLY, 0, 1);
                    Ottla.start();
                    Reference.reachabilityFence(mapped);
                }
            }
            case "install" -> {
                Ottla.install();
                System.out.println(EmbeddedKafkaKraftBroker.class.getSuperclass().getName());
            }
            case "install-late" -> {
                Class.forName(arguments[1], false, Program.class.getClassLoader());
                Ottla.install();
                var broker = new EmbeddedKafkaKraftBroker(1, 1, "orders");
                broker.afterPropertiesSet();
                System.out.println("same address: " + Ottla.of(broker).bootstrapServers().equals(broker.getBrokersAsString()));
            }
            case "restart-with-authorizer" -> {
                Ottla.install();
                var broker = new EmbeddedKafkaKraftBroker(1, 1, "orders");
                broker.brokerProperties(Map.of("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                    "super.users", "User:ANONYMOUS")).afterPropertiesSet();
                broker.getCluster().brokers().get(0).shutdown();
                broker.getCluster().brokers().get(0).startup();
                System.out.println("offset " + Clients.send(broker.getBrokersAsString(), "orders", "tea").offset());
            }
            default -> throw new IllegalArgumentException(arguments[0]);
        }
    }
}
