import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.message.ProduceRequestData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.SimpleRecord;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.ProduceRequest;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Utils;

/**
 * Writes what the console producer cannot: {@code Records HOST:PORT TOPIC plain|committed|open|hanging}.
 * Partitions 0 and 1 get five records each, a minute apart from 2024-01-01T00:00Z on. The transactional id is
 * TOPIC-committed or TOPIC-open. A hanging transaction is one record in partition 0 that no coordinator knows of.
 */
public final class Records {
    private static final long START_MS = 1_704_067_200_000L;
    private static final long HANGING_PRODUCER_ID = 987_654_321;

    public static void main(String[] arguments) throws Exception {
        String broker = arguments[0], topic = arguments[1], mode = arguments[2];
        if (mode.equals("hanging")) {
            hang(broker, topic);
            return;
        }
        boolean isPlain = mode.equals("plain");
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", broker, "linger.ms", 0));
        settings.putAll(isPlain ? Map.of() : Map.of("transactional.id", topic + "-" + mode, "transaction.timeout.ms", 900_000));
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        if (!isPlain) {
            producer.initTransactions();
            producer.beginTransaction();
        }
        for (int number = 0; number < 10; number++) {
            // A batch per record gives logs of the same size in every run.
            producer.send(new ProducerRecord<>(topic, number % 2, START_MS + number / 2 * 60_000, "key", "value")).get();
        }
        if (mode.equals("committed")) {
            producer.commitTransaction();
        }
        // Closing would abort the open transaction.
        if (!mode.equals("open")) {
            producer.close();
        }
    }

    /** Brokers take this only while transaction.partition.verification.enable is false. */
    private static void hang(String broker, String topic) throws IOException {
        short version = 9;
        var record = new SimpleRecord(System.currentTimeMillis() - 3_600_000, new byte[1]);
        var batch = MemoryRecords.withTransactionalRecords(Compression.NONE, HANGING_PRODUCER_ID, (short) 0, 0, record);
        var partition = new ProduceRequestData.PartitionProduceData().setRecords(batch);
        var data = new ProduceRequestData().setAcks((short) -1).setTimeoutMs(30_000).setTransactionalId("unknown");
        data.topicData().add(new ProduceRequestData.TopicProduceData().setName(topic).setPartitionData(List.of(partition)));
        call(broker, new ProduceRequest(data, version));
    }

    /** Sends one request, and throws the error of its response. */
    static AbstractResponse call(String broker, AbstractRequest body) throws IOException {
        var header = new RequestHeader(body.apiKey(), body.version(), "records", 1);
        byte[] request = Utils.toArray(body.serializeWithHeader(header));
        try (var socket = new Socket(Utils.getHost(broker), Utils.getPort(broker))) {
            var output = new DataOutputStream(socket.getOutputStream());
            output.writeInt(request.length);
            output.write(request);
            var input = new DataInputStream(socket.getInputStream());
            var response = AbstractResponse.parseResponse(ByteBuffer.wrap(input.readNBytes(input.readInt())), header);
            response.errorCounts().keySet().forEach(Errors::maybeThrow);
            return response;
        }
    }
}
