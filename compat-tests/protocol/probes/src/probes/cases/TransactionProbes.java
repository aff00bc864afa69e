package probes.cases;

import org.apache.kafka.common.message.TxnOffsetCommitRequestData;
import org.apache.kafka.common.message.TxnOffsetCommitResponseData;
import probes.Check;
import probes.Probe;
import probes.Spoil;
import probes.Waiting;
import probes.ask.Groups;
import probes.ask.Member;
import probes.ask.Topics;
import probes.ask.Topics.Topic;
import probes.ask.TxnProducer;
import probes.wire.Wire;

import static org.apache.kafka.common.protocol.Errors.ILLEGAL_GENERATION;
import static org.apache.kafka.common.protocol.Errors.NONE;
import static org.apache.kafka.common.protocol.Errors.UNSTABLE_OFFSET_COMMIT;

/** Offsets that are committed within a transaction. */
public final class TransactionProbes {
    private TransactionProbes() {
    }

    @Probe(value = "C043 a transactional commit is not held up by a rebalance", seconds = 60, spoil = Spoil.TEXTS)
    static void duringRebalance(Check check) throws Exception {
        Topic topic = Topics.create(check.wire(), 1);
        String group = Groups.fresh(check.wire());
        Member first = new Member(check, group, 30_000);
        Member second = new Member(check, group, 30_000);
        Member.form(first);
        Member.admit(second, first);
        check.equal("state", "CompletingRebalance", Groups.describe(check.wire(), group).groupState());
        TxnProducer producer = new TxnProducer(check, 60_000);
        producer.addOffsets(group);
        TxnOffsetCommitRequestData request = producer.commitOf(group, topic, 5).setMemberId(first.id());
        int generation = first.generation();
        check.code("of the current generation",
            commit(producer.wire, 3, request.setGenerationIdOrMemberEpoch(generation)), NONE);
        check.code("of the one before",
            commit(producer.wire, 3, request.setGenerationIdOrMemberEpoch(generation - 1)), ILLEGAL_GENERATION);
    }

    private static short commit(Wire wire, int version, TxnOffsetCommitRequestData request) throws Exception {
        TxnOffsetCommitResponseData answer = wire.call(request, version);
        return answer.topics().get(0).partitions().get(0).errorCode();
    }

    /** How a transaction comes to its end. */
    private enum End {
        COMMIT, ABORT, NEW_INCARNATION, TIMEOUT
    }

    @Probe(value = "C053 an offset of an open transaction is unstable until the transaction ends, however it does",
        seconds = 90)
    static void unstable(Check check) throws Exception {
        Wire wire = check.wire();
        Topic topic = Topics.create(wire, 2);
        String group = Groups.fresh(wire);
        Groups.commit(wire, Groups.commitOf(group, topic, 0, 1));
        long before = 1;
        for (End end : End.values()) {
            TxnProducer producer = new TxnProducer(check, end == End.TIMEOUT ? 4_000 : 60_000);
            producer.addOffsets(group);
            TxnOffsetCommitRequestData request = producer.commitOf(group, topic, before + 10);
            check.code(end + ": TxnOffsetCommit", commit(producer.wire, 2, request), NONE);
            var pending = Groups.stable(wire, group, topic, 0);
            check.code(end + ": stable, pending", pending.errorCode(), UNSTABLE_OFFSET_COMMIT);
            check.equal(end + ": stable, pending, offset", -1, pending.committedOffset());
            check.code(end + ": stable, another partition", Groups.stable(wire, group, topic, 1).errorCode(), NONE);
            check.equal(end + ": unstable will do", before, Groups.offset(wire, group, topic));
            switch (end) {
                case COMMIT, ABORT -> producer.end(end == End.COMMIT);
                case NEW_INCARNATION -> new TxnProducer(check, producer.id, 60_000);
                case TIMEOUT -> producer.wire.close();
            }
            boolean clears = Waiting.until(15_000, () -> Groups.stable(wire, group, topic, 0).errorCode() == 0);
            check.that(end + ": want it to be stable in the end", clears, clears);
            before += end == End.COMMIT ? 10 : 0;
            check.equal(end + ": afterwards", before, Groups.stable(wire, group, topic, 0).committedOffset());
        }
    }
}
