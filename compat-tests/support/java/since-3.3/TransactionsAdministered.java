package compat;

import static compat.Kit.*;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.AbortTransactionSpec;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.FenceProducersResult;
import org.apache.kafka.clients.admin.ListOffsetsResult.ListOffsetsResultInfo;
import org.apache.kafka.clients.admin.ListTransactionsOptions;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.ProducerState;
import org.apache.kafka.clients.admin.QuorumInfo;
import org.apache.kafka.clients.admin.TransactionDescription;
import org.apache.kafka.clients.admin.TransactionListing;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.ConcurrentTransactionsException;

/** Open transactions by the admin client: seen, fenced, aborted; and what else it can do since 3.3. */
final class TransactionsAdministered {
    private TransactionsAdministered() { }

    static void checks() {
        try (Admin admin = admin()) {
            check("transactions-listed", () -> listed(admin));
            check("transaction-described", () -> described(admin));
            check("producers-fenced", () -> fenced(admin));
            check("transaction-aborted-on-its-partition", () -> aborted(admin));
            check("offset-of-the-newest-record", () -> newest(admin));
            check("quorum-described", () -> quorum(admin));
        }
    }

    /** A producer with an open transaction of one record. */
    private static Producer<String, String> begin(String transactionalId, TopicPartition partition) throws Exception {
        Producer<String, String> producer = Transactions.transactional(transactionalId);
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(partition.topic(), partition.partition(), null, "open")).get();
        return producer;
    }

    private static void listed(Admin admin) throws Exception {
        TopicPartition partition = new TopicPartition(topic(1), 0);
        String open = fresh("open"), idle = fresh("idle");
        try (Producer<String, String> first = begin(open, partition);
             Producer<String, String> second = Transactions.transactional(idle)) {
            Map<String, TransactionListing> all = list(admin, new ListTransactionsOptions());
            equal(TransactionState.ONGOING, all.get(open).state());
            equal(TransactionState.EMPTY, all.get(idle).state());
            Set<String> ongoing = list(admin, new ListTransactionsOptions().filterStates(Set.of(TransactionState.ONGOING))).keySet();
            isTrue(ongoing.contains(open) && !ongoing.contains(idle), "ongoing are " + ongoing);
            long producerId = all.get(idle).producerId();
            equal(Map.of(idle, all.get(idle)), list(admin, new ListTransactionsOptions().filterProducerIds(Set.of(producerId))));
            first.abortTransaction();
        }
    }

    private static Map<String, TransactionListing> list(Admin admin, ListTransactionsOptions options) throws Exception {
        return admin.listTransactions(options).all().get().stream()
            .collect(Collectors.toMap(TransactionListing::transactionalId, listing -> listing));
    }

    private static void described(Admin admin) throws Exception {
        TopicPartition partition = new TopicPartition(topic(1), 0);
        String open = fresh("described");
        send(partition.topic(), "before");
        try (Producer<String, String> producer = begin(open, partition)) {
            TransactionDescription described = describe(admin, open);
            equal(TransactionState.ONGOING, described.state());
            equal(Set.of(partition), described.topicPartitions());
            equal(60_000L, described.transactionTimeoutMs());
            isTrue(described.transactionStartTimeMs().isPresent(), "no start");
            ProducerState state = state(admin, partition, described.producerId());
            equal(described.producerEpoch(), state.producerEpoch());
            equal(0, state.lastSequence());
            equal(1L, state.currentTransactionStartOffset().getAsLong());
            producer.commitTransaction();
            await("the marker", () ->
                !state(admin, partition, described.producerId()).currentTransactionStartOffset().isPresent());
            equal(Set.of(), describe(admin, open).topicPartitions());
        }
        fails("TransactionalIdNotFoundException", () -> describe(admin, fresh("unknown")));
    }

    private static TransactionDescription describe(Admin admin, String transactionalId) throws Exception {
        return admin.describeTransactions(List.of(transactionalId)).all().get().get(transactionalId);
    }

    private static ProducerState state(Admin admin, TopicPartition partition, long producerId) throws Exception {
        return admin.describeProducers(List.of(partition)).all().get().get(partition).activeProducers().stream()
            .filter(state -> state.producerId() == producerId).findFirst().orElseThrow();
    }

    private static void fenced(Admin admin) throws Exception {
        TopicPartition partition = new TopicPartition(topic(1), 0);
        String open = fresh("fenced");
        try (Producer<String, String> producer = begin(open, partition)) {
            TransactionDescription before = describe(admin, open);
            FenceProducersResult fence = fence(admin, open);
            equal(before.producerId(), fence.producerId(open).get());
            isTrue(fence.epochId(open).get() > before.producerEpoch(), "the epoch stays");
            fails("ProducerFencedException", () -> {
                producer.commitTransaction();
                return null;
            });
        }
        send(partition.topic(), "behind");
        await("what is behind it", () -> Transactions.committed(partition.topic()).equals(List.of("behind")));
    }

    /** The first request only begins the abort of an open transaction, and gets CONCURRENT_TRANSACTIONS. */
    private static FenceProducersResult fence(Admin admin, String transactionalId) throws Exception {
        long deadline = System.currentTimeMillis() + PATIENCE_MS;
        while (true) {
            FenceProducersResult result = admin.fenceProducers(List.of(transactionalId));
            try {
                result.all().get();
                return result;
            } catch (ExecutionException error) {
                boolean isAborting = error.getCause() instanceof ConcurrentTransactionsException;
                if (!isAborting || !Boolean.getBoolean("compat.retry.fencing")) throw error;
            }
            isTrue(System.currentTimeMillis() < deadline, "not in time: the abort");
            Thread.sleep(50);
        }
    }

    /** Without its coordinator, which is how a transaction ends that no coordinator knows. */
    private static void aborted(Admin admin) throws Exception {
        TopicPartition partition = new TopicPartition(topic(1), 0);
        String open = fresh("aborted");
        try (Producer<String, String> producer = begin(open, partition)) {
            send(partition.topic(), "behind");
            equal(List.of(), Transactions.committed(partition.topic()));
            TransactionDescription described = describe(admin, open);
            admin.abortTransaction(new AbortTransactionSpec(partition, described.producerId(),
                (short) described.producerEpoch(), 0)).all().get();
            equal(List.of("behind"), Transactions.committed(partition.topic()));
            equal(TransactionState.ONGOING, describe(admin, open).state());
            producer.abortTransaction();
        }
    }

    private static void newest(Admin admin) throws Exception {
        TopicPartition partition = new TopicPartition(Records.keeping(1), 0);
        try (Producer<String, String> producer = producer()) {
            for (long timestamp : new long[] {4000, 6000, 5000})
                producer.send(new ProducerRecord<>(partition.topic(), 0, timestamp, null, "at " + timestamp)).get();
        }
        ListOffsetsResultInfo found = newest(admin, partition);
        equal(List.of(1L, 6000L), List.of(found.offset(), found.timestamp()));
        try (Producer<String, String> producer = begin(fresh("newest"), partition)) {
            producer.commitTransaction();
        }
        // a marker is a record too, and is written after the coordinator has answered
        await("the marker", () -> newest(admin, partition).offset() == 4);
    }

    private static ListOffsetsResultInfo newest(Admin admin, TopicPartition partition) throws Exception {
        return admin.listOffsets(Map.of(partition, OffsetSpec.maxTimestamp())).partitionResult(partition).get();
    }

    private static void quorum(Admin admin) throws Exception {
        QuorumInfo quorum = admin.describeMetadataQuorum().quorumInfo().get();
        equal(1, quorum.leaderId());
        equal(List.of(1), quorum.voters().stream().map(QuorumInfo.ReplicaState::replicaId).collect(Collectors.toList()));
        isTrue(quorum.highWatermark() > 0 && quorum.leaderEpoch() > 0, "no log: " + quorum);
    }
}
