package ottla.test;

import java.time.Duration;
import java.util.Map;

/** Chooses the records for {@link Ottla#read(ReadQuery)}. Each method returns a new query. */
public final class ReadQuery {
    final Map<String, Object> fields;
    final Duration wait;

    private ReadQuery(Map<String, Object> fields, Duration wait) {
        this.fields = fields;
        this.wait = wait;
    }

    public static ReadQuery of(String topic) {
        return new ReadQuery(Map.of("topic", topic), Routes.DEFAULT_WAIT);
    }

    public ReadQuery partition(int index) {
        return with("partition", index);
    }

    /** Leaves out the records below this offset. */
    public ReadQuery offset(long first) {
        return with("offset", first);
    }

    /** Replaces each key and value that names a schema by its JSON. */
    public ReadQuery decode() {
        return with("decode", true);
    }

    /** Waits until there are this many. */
    public ReadQuery min(int records) {
        return with("min", records);
    }

    /** How long to wait for {@link #min}; by default 30 seconds. */
    public ReadQuery within(Duration time) {
        return new ReadQuery(fields, time);
    }

    private ReadQuery with(String name, Object value) {
        return new ReadQuery(Json.with(fields, name, value), wait);
    }

    @Override
    public String toString() {
        return Json.write(fields);
    }
}
