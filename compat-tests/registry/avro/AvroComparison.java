import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.InputStream;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.NameValidator;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** AvroComparison URL SEED : asks a registry and Apache Avro about the same random schemas. */
final class AvroComparison {
    private static final int PAIRS = 10_000;
    private static final int CONNECTIONS = 4;
    private static final ObjectMapper JSON = new ObjectMapper();

    private final Check texts = new Check("texts_equal_those_of_java");
    private final Check refusals = new Check("what_java_cannot_parse_is_refused");
    private final Check compatible = new Check("pairs_that_java_accepts_are_compatible");
    private final Check incompatible = new Check("pairs_that_java_rejects_are_incompatible");
    private final String url;

    private AvroComparison(String url) {
        this.url = url;
    }

    public static void main(String[] arguments) throws Exception {
        new AvroComparison(arguments[0]).run(new Random(Long.parseLong(arguments[1])));
    }

    private void run(Random seeds) throws Exception {
        List<Callable<Void>> pairs = new ArrayList<>();
        seeds.longs(PAIRS).forEach(seed -> pairs.add(() -> {
            comparePair(new Random(seed));
            return null;
        }));
        ExecutorService pool = Executors.newFixedThreadPool(CONNECTIONS);
        List<Future<Void>> results = pool.invokeAll(pairs);
        pool.shutdown();
        for (Future<Void> result : results) {
            result.get();
        }
        List.of(texts, refusals, compatible, incompatible).forEach(Check::report);
    }

    /** Draws pairs until both schemas are valid. */
    private void comparePair(Random random) throws IOException {
        while (true) {
            long plan = random.nextLong();
            String writerText = RandomSchema.text(plan, random);
            String readerText = RandomSchema.text(plan, random);
            Schema writer = register("writer" + plan, writerText);
            Schema reader = writer == null ? null : register("reader" + plan, readerText);
            if (reader != null) {
                boolean reads = reads(reader, writer);
                JsonNode answer = post("/compatibility/subjects/writer" + plan + "/versions/1?verbose=true", readerText);
                (reads ? compatible : incompatible).expect(answer, "is_compatible", reads, readerText + " after " + writerText);
                return;
            }
        }
    }

    /** Returns null for an invalid schema. */
    private Schema register(String subject, String text) throws IOException {
        JsonNode answer = post("/subjects/" + subject + "/versions", text);
        Schema schema;
        try {
            schema = new Schema.Parser(NameValidator.STRICT_VALIDATOR).parse(text);
        } catch (AvroRuntimeException | NumberFormatException invalid) {
            refusals.expect(answer, "error_code", 42201, text + " (" + invalid + ")");
            return null;
        }
        texts.expect(answer, "schema", schema, text);
        return schema;
    }

    private static boolean reads(Schema reader, Schema writer) {
        try {
            return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult().getIncompatibilities().isEmpty();
        } catch (AvroRuntimeException ambiguousAlias) {
            return false;
        }
    }

    private JsonNode post(String path, String schema) throws IOException {
        HttpURLConnection connection = (HttpURLConnection) URI.create(url + path).toURL().openConnection(Proxy.NO_PROXY);
        connection.setRequestProperty("Content-Type", "application/json");
        connection.setDoOutput(true);
        JSON.writeValue(connection.getOutputStream(), Map.of("schema", schema));
        try (InputStream body = connection.getResponseCode() == 200 ? connection.getInputStream() : connection.getErrorStream()) {
            return JSON.readTree(body.readAllBytes());
        }
    }

    /** One test, made of many cases. It shows the shortest that failed. */
    private static final class Check {
        private final String name;
        private int cases;
        private int failures;
        private String shortest = "too few cases";

        Check(String name) {
            this.name = name;
        }

        synchronized void expect(JsonNode answer, String member, Object expected, String input) {
            cases++;
            if (!answer.path(member).asText().equals(expected.toString())) {
                String failure = input.replace("\n", "\\n") + ": expected " + expected + ", got " + answer;
                shortest = failures == 0 || failure.length() < shortest.length() ? failure : shortest;
                failures++;
            }
        }

        void report() {
            System.err.println(name + ": " + cases + " cases");
            boolean passes = failures == 0 && cases >= PAIRS / 20;
            System.out.println(passes ? "PASS " + name : "FAIL " + name + " -- " + failures + " of " + cases + ": " + shortest);
        }
    }
}
