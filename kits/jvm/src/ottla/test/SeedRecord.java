package ottla.test;

import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.Map;

/** A record for {@link Ottla#seed(SeedRecord...)}. Each method returns a new record. */
public final class SeedRecord {
    final Map<String, Object> fields;

    private SeedRecord(Map<String, Object> fields) {
        this.fields = fields;
    }

    /** A null key is none, and a null value a tombstone. */
    public static SeedRecord of(String topic, String key, String value) {
        return new SeedRecord(Map.of("topic", topic)).with("key", key).with("value", value);
    }

    public static SeedRecord ofBytes(String topic, byte[] key, byte[] value) {
        return new SeedRecord(Map.of("topic", topic)).withBytes("key", key).withBytes("value", value);
    }

    /** Without this, a key is placed as Java's producer does it. */
    public SeedRecord partition(int index) {
        return with("partition", index);
    }

    public SeedRecord timestamp(Instant time) {
        return with("timestamp", time.toEpochMilli());
    }

    public SeedRecord header(String name, String value) {
        List<Object> headers = new ArrayList<>((List<?>) fields.getOrDefault("headers", List.of()));
        headers.add(Arrays.asList(name, value));
        return with("headers", headers);
    }

    private SeedRecord withBytes(String name, byte[] bytes) {
        return bytes == null ? with(name, null) : with(name + "_base64", Base64.getEncoder().encodeToString(bytes));
    }

    private SeedRecord with(String name, Object value) {
        return new SeedRecord(Json.with(fields, name, value));
    }

    @Override
    public String toString() {
        return Json.write(fields);
    }
}
