package compat;

import static compat.Kit.check;
import static compat.Kit.equal;
import static compat.Kit.isTrue;

import java.io.InputStream;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.api.TableEnvironment;
import org.apache.flink.types.Row;
import org.apache.flink.util.CloseableIterator;
import org.apache.flink.util.ExceptionUtils;

/** Three tables on one topic, as three releases of a job would declare it. Each check builds on the one before. */
public final class AvroTables {
    private static final String COLUMNS = "id BIGINT, price DECIMAL(6, 2), customer ROW<name STRING>";
    private static String registry;
    private static String topic;
    private static TableEnvironment tables;

    public static void main(String[] args) throws Exception {
        Kit.bootstrap = args[0];
        registry = args[1];
        topic = Kit.topic(1);
        tables = TableEnvironment.create(Configuration.fromMap(Map.of("parallelism.default", "1", "rest.bind-address", "localhost",
            "jobmanager.bind-host", "localhost", "taskmanager.bind-host", "localhost")));
        check("keys-and-values-are-written-and-read", AvroTables::roundTrip);
        check("old-and-new-tables-read-both-versions", AvroTables::evolution);
        check("an-incompatible-table-fails-its-job", AvroTables::refusal);
        System.exit(Kit.failed == 0 ? 0 : 1);
    }

    private static void roundTrip() throws Exception {
        declare("orders", COLUMNS);
        tables.executeSql("INSERT INTO orders VALUES (1, 2.50, ROW('Ada'))").await();
        equal(List.of("+I[1, 2.50, +I[Ada]]"), rows("orders"));
        equal(List.of("[1]", "[1]"), List.of(versions("key"), versions("value")));
    }

    private static void evolution() throws Exception {
        declare("noted", COLUMNS + ", note STRING");
        tables.executeSql("INSERT INTO noted VALUES (2, 4.00, ROW('Bo'), 'gift')").await();
        equal(List.of("+I[1, 2.50, +I[Ada], null]", "+I[2, 4.00, +I[Bo], gift]"), rows("noted"));
        equal(List.of("+I[1, 2.50, +I[Ada]]", "+I[2, 4.00, +I[Bo]]"), rows("orders"));
        equal(List.of("[1]", "[1,2]"), List.of(versions("key"), versions("value")));
    }

    private static void refusal() throws Exception {
        declare("broken", "id BIGINT, price BOOLEAN");
        String outcome = "the job has passed";
        try {
            tables.executeSql("INSERT INTO broken VALUES (3, TRUE)").await();
        } catch (ExecutionException e) {
            outcome = ExceptionUtils.findThrowableWithMessage(e, "error code: ").orElse(e).getMessage();
        }
        isTrue(outcome.endsWith("error code: 409") && outcome.contains("price"), outcome);
        equal("[1,2]", versions("value"));
    }

    private static void declare(String table, String columns) {
        tables.executeSql("""
            CREATE TABLE %s (%s) WITH (
              'connector' = 'kafka', 'topic' = '%s', 'properties.bootstrap.servers' = '%s',
              'scan.startup.mode' = 'earliest-offset', 'scan.bounded.mode' = 'latest-offset',
              'key.format' = 'avro-confluent', 'key.avro-confluent.url' = '%5$s', 'key.fields' = 'id',
              'value.format' = 'avro-confluent', 'value.avro-confluent.url' = '%5$s', 'value.fields-include' = 'EXCEPT_KEY')
            """.formatted(table, columns, topic, Kit.bootstrap, registry));
    }

    private static List<String> rows(String table) throws Exception {
        List<String> rows = new ArrayList<>();
        try (CloseableIterator<Row> found = tables.executeSql("SELECT * FROM " + table).collect()) {
            found.forEachRemaining(row -> rows.add(row.toString()));
        }
        return rows;
    }

    private static String versions(String part) throws Exception {
        try (InputStream body = URI.create(registry + "/subjects/" + topic + "-" + part + "/versions").toURL().openStream()) {
            return new String(body.readAllBytes(), StandardCharsets.UTF_8).strip();
        }
    }
}
