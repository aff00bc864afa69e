package ottla.test;

import java.util.Map;

/** What {@link Ottla#advance} has removed. */
public final class Advance {
    private final Map<String, Object> fields;

    Advance(Map<String, Object> fields) {
        this.fields = fields;
    }

    public long deletedSegments() {
        return (Long) fields.get("deleted_segments");
    }

    public long abortedTransactions() {
        return (Long) fields.get("aborted_transactions");
    }

    public long expiredOffsets() {
        return (Long) fields.get("expired_offsets");
    }

    @Override
    public String toString() {
        return Json.write(fields);
    }
}
