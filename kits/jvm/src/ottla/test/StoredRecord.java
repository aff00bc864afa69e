package ottla.test;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Instant;
import java.util.AbstractMap.SimpleImmutableEntry;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Map;

/** A record as a consumer would get it. Its key, its value and a header's value may be null. */
public final class StoredRecord {
    private final Map<String, Object> fields;

    StoredRecord(Map<String, Object> fields) {
        this.fields = fields;
    }

    public int partition() {
        return ((Long) fields.get("partition")).intValue();
    }

    public long offset() {
        return (Long) fields.get("offset");
    }

    public Instant timestamp() {
        return Instant.ofEpochMilli((Long) fields.get("timestamp"));
    }

    /** The key as text. That is JSON if {@link ReadQuery#decode} has found its schema. */
    public String key() {
        return text(keyBytes());
    }

    public String value() {
        return text(valueBytes());
    }

    public byte[] keyBytes() {
        return side("key");
    }

    public byte[] valueBytes() {
        return side("value");
    }

    /** The last header of this name as text, or null. */
    public String header(String name) {
        byte[] last = null;
        for (Map.Entry<String, byte[]> header : headers()) {
            last = header.getKey().equals(name) ? header.getValue() : last;
        }
        return text(last);
    }

    public List<Map.Entry<String, byte[]>> headers() {
        boolean isBase64 = fields.containsKey("headers_base64");
        List<Map.Entry<String, byte[]>> headers = new ArrayList<>();
        for (Object header : (List<?>) fields.get(isBase64 ? "headers_base64" : "headers")) {
            List<?> pair = (List<?>) header;
            headers.add(new SimpleImmutableEntry<>((String) pair.get(0), bytes((String) pair.get(1), isBase64)));
        }
        return headers;
    }

    private byte[] side(String name) {
        boolean isBase64 = !fields.containsKey(name);
        return bytes((String) fields.get(isBase64 ? name + "_base64" : name), isBase64);
    }

    private static byte[] bytes(String text, boolean isBase64) {
        if (text == null) {
            return null;
        }
        return isBase64 ? Base64.getDecoder().decode(text) : text.getBytes(UTF_8);
    }

    private static String text(byte[] bytes) {
        return bytes == null ? null : new String(bytes, UTF_8);
    }

    @Override
    public String toString() {
        return Json.write(fields);
    }
}
