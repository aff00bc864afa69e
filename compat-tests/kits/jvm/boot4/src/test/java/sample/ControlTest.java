package sample;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static sample.Clients.send;
import static sample.Clients.values;

import java.io.BufferedInputStream;
import java.io.DataInputStream;
import java.net.Socket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import ottla.test.Fault;
import ottla.test.Match;
import ottla.test.Ottla;
import ottla.test.OttlaException;
import ottla.test.Query;
import ottla.test.Request;
import ottla.test.SeedRecord;
import ottla.test.WithOttla;

@WithOttla(topics = {"orders", "schemas"})
class ControlTest {
    @Test
    void aLostAcknowledgementMakesNoDuplicate(Ottla kafka) throws Exception {
        Match produce = Match.api("Produce").topic("orders");
        kafka.inject(Fault.disconnect(produce).after());
        send(kafka.bootstrapServers(), "orders", "tea");
        assertEquals(2, kafka.requests(produce, 2).size());
        assertEquals(List.of("tea"), values(kafka.bootstrapServers(), "orders"));
    }

    @Test
    void theJournalShowsEachAttempt(Ottla kafka) throws Exception {
        Match match = Match.api("Produce").node(1).clientId("shöp \"1\"").topic("orders").partition(0);
        long fault = kafka.inject(Fault.error(match, "NOT_ENOUGH_REPLICAS").count(2));
        try (var producer = Clients.producer(kafka.bootstrapServers(), Map.of("client.id", "shöp \"1\""))) {
            producer.send(new ProducerRecord<>("orders", "tea")).get();
        }
        List<Request> refused = kafka.requests(Query.of(Match.any()).fault(fault).min(2));
        assertEquals("NOT_ENOUGH_REPLICAS", refused.get(0).items().get(0).error());
        assertEquals(fault, refused.get(0).fault());
        Request last = kafka.requests(Query.of(match).after(refused.get(1).seq())).get(0);
        assertEquals(List.of("Produce", "shöp \"1\"", 1, 0), List.of(last.api(), last.clientId(), last.node(), last.omittedItems()));
        Request.Item item = last.items().get(0);
        assertEquals(List.of("orders", 0, 1, 0L), List.of(item.topic(), item.partition(), item.records(), item.offset()));
        assertNull(item.error());
        assertNull(last.fault());
    }

    @Test
    void aFaultLastsUntilItIsCleared(Ottla kafka) throws Exception {
        long refusal = kafka.inject(Fault.error(Match.api("Produce"), "TOPIC_AUTHORIZATION_FAILED").forever());
        for (int round = 0; round < 2; round++) {
            var failure = assertThrows(ExecutionException.class, () -> send(kafka.bootstrapServers(), "orders", "tea"));
            assertInstanceOf(TopicAuthorizationException.class, failure.getCause());
        }
        kafka.clearFaults(refusal);
        long delay = kafka.inject(Fault.delay(Match.api("Produce"), Duration.ofMillis(1)).forever());
        send(kafka.bootstrapServers(), "orders", "tea");
        kafka.clearFaults();
        send(kafka.bootstrapServers(), "orders", "milk");
        assertEquals(1, kafka.requests(Query.of(Match.any()).fault(delay)).size());
    }

    @Test
    void tooFewRequestsFailTheTest(Ottla kafka) {
        assertThrows(AssertionError.class, () -> kafka.requests(Query.of(Match.any().group("none")).min(1).within(Duration.ZERO)));
    }

    @Test
    void aJournalThatHasOverflowedFailsTheTest(Ottla kafka) throws Exception {
        byte[] apiVersions = {0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 0, 0, 0};
        try (var socket = new Socket("localhost", Integer.parseInt(kafka.bootstrapServers().split(":")[1]))) {
            var input = new DataInputStream(new BufferedInputStream(socket.getInputStream()));
            for (int index = 0; index < 10_001; index++) {
                socket.getOutputStream().write(apiVersions);
                input.skipNBytes(input.readInt());
            }
        }
        var error = assertThrows(AssertionError.class, () -> kafka.requests(Match.api("Produce")));
        assertTrue(error.getMessage().contains("dropped"), error.getMessage());
    }

    @Test
    void resetSparesWhatIsKept(Ottla kafka) {
        kafka.seed(SeedRecord.of("orders", null, "tea"), SeedRecord.of("schemas", null, "v1"));
        kafka.reset("schemas");
        assertEquals(List.of(), values(kafka.bootstrapServers(), "orders"));
        assertEquals(List.of("v1"), values(kafka.bootstrapServers(), "schemas"));
    }

    @Test
    void aSnapshotIsRestoredAndForked(Ottla kafka) {
        try (Ottla empty = kafka.fork("start")) {
            assertEquals(List.of(), values(empty.bootstrapServers(), "orders"));
        }
        kafka.seed(SeedRecord.of("orders", null, "tea"));
        Path snapshot = kafka.snapshot("one");
        kafka.seed(SeedRecord.of("orders", null, "milk"));
        try (Ottla named = kafka.fork("one"); Ottla present = kafka.fork(); Ottla from = Ottla.builder().from(snapshot).start()) {
            kafka.restore("one");
            assertEquals(List.of("tea", "milk"), values(present.bootstrapServers(), "orders"));
            for (Ottla broker : List.of(kafka, named, from)) {
                assertEquals(List.of("tea"), values(broker.bootstrapServers(), "orders"));
            }
        }
        kafka.stop();
        assertFalse(Files.exists(snapshot));
    }

    @Test
    void aForkLeavesItsParentsPortAndSeedBehind() throws Exception {
        Ottla.Builder parent = Ottla.builder().variable("OTTLA_HTTP_PORT", String.valueOf(Clients.freePort()))
            .setting("listeners", "PLAINTEXT://localhost:" + Clients.freePort()).seed(Path.of("src/test/resources/orders.jsonl"));
        try (Ottla kafka = parent.start(); Ottla fork = kafka.fork(); Ottla second = fork.fork()) {
            assertEquals(2, values(second.bootstrapServers(), "orders").size());
        }
    }

    @Test
    void seededRecordsKeepTheirText(Ottla kafka) {
        String text = "\"zwölf\" \\ \n 🍵";
        Instant time = Instant.now().minusSeconds(60);
        assertEquals(2, kafka.seed(SeedRecord.of("new", "k", text).partition(0).timestamp(time).header("h", "1").header("h", "2"),
            SeedRecord.ofBytes("new", text.getBytes(UTF_8), null)));
        var records = Clients.records(kafka.bootstrapServers(), "new");
        assertEquals(List.of("k", text, time.toEpochMilli(), 2),
            List.of(records.get(0).key(), records.get(0).value(), records.get(0).timestamp(), records.get(0).headers().toArray().length));
        assertEquals(text, records.get(1).key());
        assertNull(records.get(1).value());
        assertEquals(2, kafka.seed(Path.of("src/test/resources/orders.jsonl")));
        assertEquals(List.of("{\"id\":9007199254740993}", "zwölf"), values(kafka.bootstrapServers(), "orders"));
    }

    @Test
    void aForkHasItsOwnRegistryWithTheParentsSchemas() throws Exception {
        try (Ottla kafka = Ottla.builder().setting("listeners", "PLAINTEXT://localhost:0").start()) {
            assertEquals(200, postSchema(kafka.registryUrl() + "/subjects/orders-value/versions"));
            try (Ottla present = kafka.fork(); Ottla empty = kafka.fork("start")) {
                assertEquals(200, postSchema(present.registryUrl() + "/subjects/orders-value"));
                assertEquals(404, postSchema(empty.registryUrl() + "/subjects/orders-value"));
            }
        }
        try (Ottla without = Ottla.builder().setting("ottla.registry", false).start()) {
            assertRefused("`ottla.registry` is false", without::registryUrl);
        }
    }

    @Test
    void aRecordExpires(Ottla kafka) {
        kafka.seed(SeedRecord.of("orders", null, "tea"));
        assertEquals(1, kafka.advance(Duration.ofDays(8)).deletedSegments());
        assertEquals(List.of(), values(kafka.bootstrapServers(), "orders"));
    }

    @Test
    void aLeaderDies() throws Exception {
        try (Ottla kafka = Ottla.builder().brokers(3).topics("orders:1:3").start(); var admin = Clients.admin(kafka.bootstrapServers())) {
            int leader = admin.describeTopics(List.of("orders")).allTopicNames().get().get("orders").partitions().get(0).leader().id();
            send(kafka.bootstrapServers(), "orders", "tea");
            kafka.killNode(leader);
            assertEquals(1, send(kafka.bootstrapServers(), "orders", "milk").offset());
            kafka.startNode(leader);
            assertEquals("running", kafka.nodes().get(leader - 1).get("state"));
        }
    }

    @Test
    void withSaslTheCallsLogIn() {
        Ottla.Builder secured = Ottla.builder().setting("ottla.sasl", "admin:hush");
        try (Ottla without = secured.start(); Ottla with = secured.login("admin:hush").start()) {
            assertRefused("`login`", without::reset);
            with.reset();
        }
    }

    @Test
    void mistakesAreNamed(Ottla kafka) {
        assertRefused("Prodcue", () -> kafka.inject(Fault.disconnect(Match.api("Prodcue"))));
        assertRefused("missing", () -> kafka.restore("missing"));
        assertRefused("missing", () -> kafka.fork("missing"));
        assertRefused("missing.jsonl", () -> kafka.seed(Path.of("missing.jsonl")));
        assertRefused("`brokers`", () -> kafka.stopNode(1));
        assertRefused("num.partitions", () -> Ottla.builder().setting("num.partitions", "many").start());
        kafka.stop();
        assertRefused("has stopped", kafka::reset);
    }

    private static int postSchema(String url) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(url)).POST(HttpRequest.BodyPublishers.ofString("{\"schema\": \"\\\"int\\\"\"}"));
        return HttpClient.newHttpClient().send(request.build(), HttpResponse.BodyHandlers.discarding()).statusCode();
    }

    private static void assertRefused(String cause, Executable call) {
        String message = assertThrows(OttlaException.class, call).getMessage();
        assertTrue(message.contains(cause), message);
    }
}
