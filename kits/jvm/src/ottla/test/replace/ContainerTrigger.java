package ottla.test.replace;

import com.github.dockerjava.api.command.CreateContainerCmd;
import org.testcontainers.core.CreateContainerCmdModifier;

/** Since 1.19, Testcontainers constructs this service with each container, and shows it those that it starts in Docker. */
public final class ContainerTrigger implements CreateContainerCmdModifier {
    private static final String BROKERS = "((.*/)?(kafka|kafka-native|cp-kafka|cp-enterprise-kafka|cp-server|confluent-local|redpanda)"
        + "|.*/strimzi-test-container/.*)([:@].*)?";

    public ContainerTrigger() {
        Replacements.installLate();
    }

    @Override
    public CreateContainerCmd modify(CreateContainerCmd command) {
        if (String.valueOf(command.getImage()).matches(BROKERS) && Replacements.isActive()) {
            Replacements.sayKafkaStarts("a container of " + command.getImage());
        }
        return command;
    }
}
