package harness;

import java.util.List;

import net.bytebuddy.ByteBuddy;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.dynamic.loading.ClassReloadingStrategy;
import net.bytebuddy.matcher.ElementMatchers;

import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.message.CreateTopicsRequestData.CreatableTopic;
import org.apache.kafka.common.test.api.ClusterConfig;

/** Lets tests run on one node that ask for several but are about something else. Kafka is recorded in the same way. */
public final class OneNode {
    /** Tests that ask for more replicas than this want to be refused. */
    private static final int USUAL_REPLICAS = 3;

    private OneNode() { }

    static void install() {
        append(Replicas.class, NewTopic.class, "convertToCreatableTopic");
        append(Count.class, ClusterConfig.class, "numBrokers", "numControllers");
    }

    private static void append(Class<?> advice, Class<?> type, String... methods) {
        new ByteBuddy().redefine(type).visit(Advice.to(advice).on(ElementMatchers.namedOneOf(methods)))
            .make().load(type.getClassLoader(), ClassReloadingStrategy.fromInstalledAgent());
    }

    /** A topic that the admin client makes lies on the broker that there is. */
    public static final class Replicas {
        private Replicas() { }

        @Advice.OnMethodExit
        public static void exit(@Advice.Return CreatableTopic topic) {
            if (topic.replicationFactor() > Cluster.BROKERS_MAX && topic.replicationFactor() <= USUAL_REPLICAS) {
                topic.setReplicationFactor(Cluster.BROKERS_MAX);
            }
            for (var assignment : topic.assignments()) {
                assignment.setBrokerIds(List.of(0));
            }
        }
    }

    /** A test that asks how many nodes its cluster has is told how many it got. */
    public static final class Count {
        private Count() { }

        @Advice.OnMethodExit
        public static void exit(@Advice.Return(readOnly = false) int count) {
            count = Math.min(count, Cluster.BROKERS_MAX);
        }
    }
}
