package ottla.test;

import java.time.Duration;
import java.util.Map;

/** A rule for {@link Ottla#inject}. It hits one request unless told otherwise. Each method returns a new fault. */
public final class Fault {
    final Map<String, Object> fields;

    private Fault(Map<String, Object> fields) {
        this.fields = fields;
    }

    /** Answers with an error, by Kafka's name for it, such as {@code NOT_LEADER_OR_FOLLOWER}. */
    public static Fault error(Match match, String name) {
        return new Fault(Map.of("match", match.fields, "error", name));
    }

    public static Fault delay(Match match, Duration delay) {
        return new Fault(Map.of("match", match.fields, "delay_ms", delay.toMillis()));
    }

    public static Fault disconnect(Match match) {
        return new Fault(Map.of("match", match.fields, "disconnect", true));
    }

    /** Hits this many requests. */
    public Fault count(int requests) {
        return new Fault(Json.with(fields, "count", requests));
    }

    /** Hits requests until it is cleared. */
    public Fault forever() {
        return new Fault(Json.with(fields, "count", "forever"));
    }

    /** Lets the broker do the work first, so that only the acknowledgement is lost. */
    public Fault after() {
        return new Fault(Json.with(fields, "after", true));
    }

    @Override
    public String toString() {
        return Json.write(fields);
    }
}
