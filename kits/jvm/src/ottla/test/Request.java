package ottla.test;

import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;

/** An entry of the journal: a client's request, and what the broker answered. */
public final class Request {
    private final Map<String, Object> fields;

    Request(Map<String, Object> fields) {
        this.fields = fields;
    }

    /** Its place in the journal. */
    public long seq() {
        return (Long) fields.get("seq");
    }

    public Instant time() {
        return Instant.ofEpochMilli((Long) fields.get("time_ms"));
    }

    public int node() {
        return toInteger(fields.get("node"));
    }

    public String clientId() {
        return (String) fields.get("client_id");
    }

    public String api() {
        return (String) fields.get("api");
    }

    public int version() {
        return toInteger(fields.get("version"));
    }

    /** The id of the fault that hit it, or null. */
    public Long fault() {
        return (Long) fields.get("fault");
    }

    public List<Item> items() {
        return Json.objects(fields.get("items")).stream().map(Item::new).collect(Collectors.toList());
    }

    /** How many items of a huge request the journal has left out. */
    public int omittedItems() {
        return toInteger(fields.getOrDefault("omitted_items", 0L));
    }

    @Override
    public String toString() {
        return Json.write(fields);
    }

    private static Integer toInteger(Object number) {
        return number == null ? null : Math.toIntExact((Long) number);
    }

    /** A partition, topic, group or transaction that a request names. What does not apply to it is null. */
    public static final class Item {
        private final Map<String, Object> fields;

        private Item(Map<String, Object> fields) {
            this.fields = fields;
        }

        public String topic() {
            return (String) fields.get("topic");
        }

        public Integer partition() {
            return toInteger(fields.get("partition"));
        }

        public String group() {
            return (String) fields.get("group");
        }

        public String transactionalId() {
            return (String) fields.get("transactional_id");
        }

        public Integer records() {
            return toInteger(fields.get("records"));
        }

        public Long bytes() {
            return (Long) fields.get("bytes");
        }

        public Long offset() {
            return (Long) fields.get("offset");
        }

        /** Kafka's name for the error, or null after success. */
        public String error() {
            return (String) fields.get("error");
        }

        @Override
        public String toString() {
            return Json.write(fields);
        }
    }
}
