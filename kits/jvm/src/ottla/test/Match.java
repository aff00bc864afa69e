package ottla.test;

import java.util.Map;
import java.util.Objects;

/** Selects requests, for a {@link Fault} or from the journal. All its conditions must hold. Each method returns a new match. */
public final class Match {
    final Map<String, Object> fields;

    private Match(Map<String, Object> fields) {
        this.fields = fields;
    }

    /** Every request of a client. */
    public static Match any() {
        return new Match(Map.of());
    }

    /** The requests of one API, by Kafka's name for it, such as {@code Produce} or {@code OffsetCommit}. */
    public static Match api(String name) {
        return any().with("api", name);
    }

    public Match node(int id) {
        return with("node", id);
    }

    public Match clientId(String id) {
        return with("client_id", id);
    }

    public Match topic(String name) {
        return with("topic", name);
    }

    public Match partition(int index) {
        return with("partition", index);
    }

    public Match group(String id) {
        return with("group", id);
    }

    public Match transactionalId(String id) {
        return with("transactional_id", id);
    }

    private Match with(String name, Object value) {
        return new Match(Json.with(fields, name, Objects.requireNonNull(value, name)));
    }

    @Override
    public String toString() {
        return Json.write(fields);
    }
}
