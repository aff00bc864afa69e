package compat;

import static compat.Kit.*;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.GroupListing;
import org.apache.kafka.clients.admin.ListGroupsOptions;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;

/** Groups of both protocols side by side, as the admin client lists them since 4.0. */
final class GroupTypes {
    private GroupTypes() { }

    static void checks() {
        check("groups-listed-by-type", GroupTypes::listed);
    }

    private static void listed() throws Exception {
        String topic = topic(1), classic = fresh("classic"), next = fresh("consumer"), offsets = fresh("offsets");
        send(topic, "a");
        try (Admin admin = admin();
             Consumer<String, String> first = consumer("group.id", classic);
             Consumer<String, String> second = consumer("group.id", next, "group.protocol", "consumer")) {
            first.subscribe(List.of(topic));
            second.subscribe(List.of(topic));
            equal(List.of("a"), take(first, 1));
            equal(List.of("a"), take(second, 1));
            admin.alterConsumerGroupOffsets(offsets, Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(1))).all().get();
            Set<String> ours = Set.of(classic, next, offsets);
            Map<String, String> all = list(admin, new ListGroupsOptions(), ours);
            equal(Map.of(classic, "Classic consumer Stable", next, "Consumer consumer Stable", offsets, "Classic  Empty"), all);
            equal(Set.of(classic, offsets),
                list(admin, new ListGroupsOptions().withTypes(Set.of(GroupType.CLASSIC)), ours).keySet());
            equal(Set.of(next), list(admin, new ListGroupsOptions().withTypes(Set.of(GroupType.CONSUMER)), ours).keySet());
            equal(Set.of(), list(admin, new ListGroupsOptions().withTypes(Set.of(GroupType.SHARE)), ours).keySet());
            equal(Set.of(offsets),
                list(admin, new ListGroupsOptions().inGroupStates(Set.of(GroupState.EMPTY)), ours).keySet());
        }
    }

    /** Type, protocol and state by group. */
    private static Map<String, String> list(Admin admin, ListGroupsOptions options, Set<String> ours) throws Exception {
        return admin.listGroups(options).all().get().stream().filter(group -> ours.contains(group.groupId()))
            .collect(Collectors.toMap(GroupListing::groupId,
                group -> group.type().get() + " " + group.protocol() + " " + group.groupState().get()));
    }
}
