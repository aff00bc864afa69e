// LogSamples DIR : writes the files of cases/dump-log.toml with Kafka's own classes, the same bytes in each run.
import java.io.IOException;
import java.lang.reflect.Method;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.errors.UnsupportedVersionException;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.internals.RecordHeader;
import org.apache.kafka.common.message.ConsumerProtocolAssignment;
import org.apache.kafka.common.message.ConsumerProtocolSubscription;
import org.apache.kafka.common.metadata.MetadataRecordType;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.protocol.MessageUtil;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.record.internal.ControlRecordType;
import org.apache.kafka.common.record.internal.EndTransactionMarker;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.SimpleRecord;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.coordinator.group.generated.CoordinatorRecordType;
import org.apache.kafka.coordinator.group.generated.GroupMetadataKey;
import org.apache.kafka.coordinator.group.generated.GroupMetadataValue;
import org.apache.kafka.coordinator.transaction.generated.TransactionLogKey;
import org.apache.kafka.coordinator.transaction.generated.TransactionLogValue;

public class LogSamples {
    static final long TIME = 1_700_000_000_000L;
    static final byte[] TEXT = "naïve \"text\"".getBytes(StandardCharsets.UTF_8);
    static final Map<Type, Object> VALUES = Map.ofEntries(
        Map.entry(boolean.class, true), Map.entry(byte.class, (byte) 3), Map.entry(short.class, (short) 4),
        Map.entry(Short.class, (short) 5), Map.entry(int.class, 50_000), Map.entry(Integer.class, -6), Map.entry(long.class, TIME),
        Map.entry(double.class, 104857600.0), Map.entry(String.class, "é\t\"\\/"), Map.entry(Uuid.class, new Uuid(-7, 8)),
        Map.entry(byte[].class, TEXT), Map.entry(ByteBuffer.class, ByteBuffer.wrap(TEXT)));

    public static void main(String[] arguments) throws Exception {
        Path home = Path.of(arguments[0]);
        writeBatches(home.resolve("batches"));
        append(home.resolve("metadata"), batch(metadataRecords()));
        append(home.resolve("offsets"), batch(groupRecords()));
        append(home.resolve("transactions"), batch(coordinatorRecords(new TransactionLogKey(), TransactionLogValue::new)));
        for (var type : org.apache.kafka.coordinator.share.generated.CoordinatorRecordType.values()) {
            append(home.resolve("share"), batch(coordinatorRecords(type.newRecordKey(), type::newRecordValue)));
        }
    }

    static void writeBatches(Path folder) throws IOException {
        Header[] headers = {new RecordHeader("one", TEXT), new RecordHeader("two", null)};
        SimpleRecord[] records = {
            new SimpleRecord(TIME, TEXT, null, headers), new SimpleRecord(TIME + 1, null, new byte[] {'a', -1, 0, 'b', 1, 2, 3, 4})};
        long offset = 0;
        for (String codec : List.of("none", "gzip", "snappy", "lz4", "zstd")) {
            Compression compression = Compression.of(codec).build();
            append(folder, MemoryRecords.withTransactionalRecords(offset, compression, 7L, (short) 2, Integer.MAX_VALUE, 1, records));
            var marker = new EndTransactionMarker(offset == 0 ? ControlRecordType.ABORT : ControlRecordType.COMMIT, 9);
            append(folder, MemoryRecords.withEndTransactionMarker(offset + 2, TIME, 1, 7L, (short) 2, marker));
            offset += 3;
        }
        MemoryRecords afterGap = MemoryRecords.withRecords(100L, Compression.NONE, records);
        afterGap.batches().forEach(batch -> batch.setMaxTimestamp(TimestampType.LOG_APPEND_TIME, TIME + 5));
        append(folder, afterGap);
    }

    static List<SimpleRecord> metadataRecords() throws Exception {
        List<SimpleRecord> records = new ArrayList<>();
        for (MetadataRecordType type : MetadataRecordType.values()) {
            for (byte[] value : values(type::newMetadataRecord)) {
                // Below 128 a varint is one byte, so the version's second byte is the third varint.
                ByteBuffer framed = ByteBuffer.allocate(value.length + 1).put((byte) 1).put((byte) type.id());
                records.add(new SimpleRecord(TIME, framed.put(value, 1, value.length - 1).array()));
            }
        }
        return records;
    }

    static List<SimpleRecord> groupRecords() throws Exception {
        List<SimpleRecord> records = new ArrayList<>();
        for (CoordinatorRecordType type : CoordinatorRecordType.values()) {
            records.addAll(coordinatorRecords(type.newRecordKey(), type::newRecordValue));
        }
        short version = 3;
        var member = new GroupMetadataValue.MemberMetadata()
            .setSubscription(bytes(version, fill(new ConsumerProtocolSubscription(), version)))
            .setAssignment(bytes(version, fill(new ConsumerProtocolAssignment(), version)));
        var group = new GroupMetadataValue().setProtocolType("consumer").setLeader(null)
            .setMembers(List.of(member, new GroupMetadataValue.MemberMetadata().setSubscription(TEXT)));
        records.add(new SimpleRecord(TIME, MessageUtil.toCoordinatorTypePrefixedBytes(new GroupMetadataKey()), bytes(version, group)));
        records.add(new SimpleRecord(TIME, new byte[] {0, 99}, TEXT));
        return records;
    }

    static List<SimpleRecord> coordinatorRecords(ApiMessage key, Supplier<ApiMessage> type) throws Exception {
        byte[] keyBytes = MessageUtil.toCoordinatorTypePrefixedBytes(fill(key, (short) 0));
        List<byte[]> values = values(type);
        values.add(null);
        return values.stream().map(value -> new SimpleRecord(TIME, keyBytes, value)).toList();
    }

    // Every version of a type, once with its defaults and once with every field set.
    static List<byte[]> values(Supplier<ApiMessage> type) throws Exception {
        List<byte[]> values = new ArrayList<>();
        for (short version = type.get().lowestSupportedVersion(); version <= type.get().highestSupportedVersion(); version++) {
            values.add(bytes(version, type.get()));
            values.add(bytes(version, fill(type.get(), version)));
        }
        return values;
    }

    static <T extends Message> T fill(T message, short version) throws Exception {
        for (Method setter : message.getClass().getMethods()) {
            if (!setter.getName().startsWith("set") || setter.getReturnType() != message.getClass()) continue;
            Object value = sample(setter.getGenericParameterTypes()[0], version);
            try {
                bytes(version, (Message) setter.invoke(message.duplicate(), value));
                setter.invoke(message, value);
            } catch (UnsupportedVersionException notInThisVersion) {
                // The field keeps its default.
            }
        }
        return message;
    }

    @SuppressWarnings("unchecked")
    static Object sample(Type type, short version) throws Exception {
        if (VALUES.containsKey(type)) return VALUES.get(type);
        if (type instanceof ParameterizedType list) {
            Type element = list.getActualTypeArguments()[0];
            return List.of(sample(element, version), sample(element, version));
        }
        Object value = ((Class<?>) type).getConstructor().newInstance();
        if (value instanceof Message message) return fill(message, version);
        ((Collection<Object>) value).addAll((List<?>) sample(value.getClass().getGenericSuperclass(), version));
        return value;
    }

    static byte[] bytes(short version, Message message) {
        return MessageUtil.toVersionPrefixedBytes(version, message);
    }

    static MemoryRecords batch(List<SimpleRecord> records) {
        return MemoryRecords.withRecords(Compression.NONE, records.toArray(SimpleRecord[]::new));
    }

    static void append(Path folder, MemoryRecords batch) throws IOException {
        Path log = Files.createDirectories(folder).resolve("0.log");
        Files.write(log, Utils.toArray(batch.buffer()), StandardOpenOption.CREATE, StandardOpenOption.APPEND);
    }
}
