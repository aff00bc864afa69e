package ottla.test;

import java.time.Duration;
import java.util.Map;

/** A search of the journal, for {@link Ottla#requests(Query)}. Each method returns a new query. */
public final class Query {
    final Map<String, Object> fields;

    private Query(Map<String, Object> fields) {
        this.fields = fields;
    }

    public static Query of(Match match) {
        return new Query(Map.of("match", match.fields, "min", 0, "wait_ms", 10_000L));
    }

    /** Only the requests that this fault has hit. */
    public Query fault(long id) {
        return new Query(Json.with(fields, "fault", id));
    }

    /** Only those after the request with this {@link Request#seq}. */
    public Query after(long seq) {
        return new Query(Json.with(fields, "after", seq));
    }

    /** Waits until there are this many. */
    public Query min(int requests) {
        return new Query(Json.with(fields, "min", requests));
    }

    /** How long to wait for {@link #min}; by default ten seconds. */
    public Query within(Duration wait) {
        return new Query(Json.with(fields, "wait_ms", wait.toMillis()));
    }

    @Override
    public String toString() {
        return Json.write(fields);
    }
}
