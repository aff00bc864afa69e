package sample;

import com.github.dockerjava.api.command.CreateContainerCmd;
import java.util.Map;
import java.util.ServiceLoader;
import kafka.server.KafkaConfig;
import kafka.server.KafkaServer;
import kafka.zk.EmbeddedZookeeper;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.utils.Time;
import org.testcontainers.core.CreateContainerCmdModifier;
import org.testcontainers.shaded.com.github.dockerjava.core.command.CreateContainerCmdImpl;
import scala.Option;

/** Starts a Kafka as a library that the kit does not know would, and calls nothing of the kit. */
public final class RealKafka {
    private RealKafka() { }

    /** The first argument is a directory. The others are images, whose commands are prepared as for Docker but never sent. */
    public static void main(String[] arguments) throws Exception {
        var config = new KafkaConfig(Map.of("zookeeper.connect", "localhost:" + new EmbeddedZookeeper().port(),
            "listeners", "PLAINTEXT://localhost:0", "log.dirs", arguments[0]));
        var server = new KafkaServer(config, Time.SYSTEM, Option.empty(), false);
        server.startup();
        String address = "localhost:" + server.boundPort(new ListenerName("PLAINTEXT"));
        System.out.println("offset " + Clients.send(address, "orders", "tea").offset() + " in " + server.logManager().allLogs().size());
        for (int index = 1; index < arguments.length; index++) {
            CreateContainerCmd command = new CreateContainerCmdImpl(unsent -> null, null, arguments[index]);
            ServiceLoader.load(CreateContainerCmdModifier.class).forEach(modifier -> modifier.modify(command));
        }
        Runtime.getRuntime().halt(0);
    }
}
