//! Offsets committed in transactions, and what their ends do.

use super::super::*;
use super::bench::*;
use crate::common::{ProducerEpoch, ProducerId, TopicId, TxnEnd, VerificationGuard};

const PRODUCER: (ProducerId, ProducerEpoch) = (ProducerId(9), ProducerEpoch(0));

pub fn in_transaction(ask: OffsetCommitParams) -> OffsetCommitParams {
    let (producer_id, producer_epoch) = PRODUCER;
    let proof = VerificationGuard::Required(None);
    let transaction = Some(OffsetTransaction { producer_id, producer_epoch, guard: proof });
    OffsetCommitParams { transaction, ..ask }
}

fn end_transaction(commit: bool) -> GroupRequest {
    let (producer_id, producer_epoch) = PRODUCER;
    GroupRequest::EndTransaction(TxnEnd {
        producer_id,
        producer_epoch,
        commit,
        coordinator_epoch: 0,
        transaction_version: 0,
    })
}

/// C053: an open transaction is only told to those who ask for stable offsets.
#[test]
fn transactional_offsets_become_visible_when_the_transaction_commits() {
    for commits in [true, false] {
        let mut bench = GroupFixture::new();
        bench.commit(commit_as("", -1, 1));
        assert_eq!(bench.commit(in_transaction(commit_as("", -1, 2))), "ok");
        let partitions = vec![0, 1];
        let asked = [OffsetFetchTopic { id: TopicId::NONE, name: "t".into(), partitions }];
        let stable = bench.machine.fetch_offsets(&"g".into(), Some(&asked), true);
        let outcomes: Vec<_> = stable[0].partitions.iter().map(|p| p.result.clone()).collect();
        assert_eq!(outcomes, [Err(RetriableGroupError::UnstableOffset.into()), Ok(())]);
        assert!(
            bench.machine.fetch_offsets(&"g".into(), None, true)[0].partitions[0].result.is_err()
        );
        assert_eq!(bench.offsets(), ["t-0=1"]);
        assert_eq!(bench.call(end_transaction(commits)), GroupAnswer::EndTransaction);
        assert_eq!(bench.offsets(), [if commits { "t-0=2" } else { "t-0=1" }]);
        assert!(
            bench.machine.fetch_offsets(&"g".into(), None, true)[0].partitions[0].result.is_ok()
        );
    }
}

#[test]
fn marker_without_an_open_transaction_changes_nothing() {
    let mut bench = GroupFixture::new();
    bench.commit(commit_as("", -1, 1));
    assert_eq!(bench.call(end_transaction(true)), GroupAnswer::EndTransaction);
    assert_eq!(bench.offsets(), ["t-0=1"]);
}

#[test]
fn later_plain_commit_wins_over_a_transactional_one() {
    let mut bench = GroupFixture::new();
    bench.commit(in_transaction(commit_as("", -1, 1)));
    bench.commit(commit_as("", -1, 3));
    bench.call(end_transaction(true));
    assert_eq!(bench.offsets(), ["t-0=3"]);
}

/// A tombstone takes what a transaction has under way with it.
#[test]
fn deleting_an_offset_drops_its_transactional_commits() {
    let mut bench = GroupFixture::new();
    bench.commit(in_transaction(commit_as("", -1, 1)));
    assert_eq!(summarize(&bench.call(GroupRequest::Delete("g".into()))), "ok");
    bench.call(end_transaction(true));
    assert_eq!((bench.offsets(), bench.state()), (vec![], "Dead"));
}

/// KIP-447: who names itself must be a member; who does not is let in whatever the group does.
#[test]
fn classic_group_accepts_transactional_commits_from_members_and_anonymous_clients() {
    let mut bench = GroupFixture::new();
    let members = bench.create_stable_group(2);
    let id = &*members[0].member_id;
    let table = [
        (id, 1, "ok"),
        (id, 0, "generation"),
        (id, -1, "generation"),
        ("x", 1, "unknown member"),
        ("", 1, "unknown member"),
        ("", -1, "ok"),
    ];
    for (member, generation, expected) in table {
        let ask = in_transaction(commit_as(member, generation, 1));
        assert_eq!(bench.commit(ask), expected, "stable: {member} {generation}");
    }
    bench.join(join_as(id));
    for (member, generation, expected) in table {
        let ask = in_transaction(commit_as(member, generation, 1));
        assert_eq!(bench.commit(ask), expected, "rebalancing: {member} {generation}");
    }
}

#[test]
fn commit_without_a_generation_creates_the_group() {
    for (knows, expected) in [(true, "no group"), (false, "generation")] {
        let mut bench = GroupFixture::new();
        let ask = in_transaction(commit_as("a", 1, 1));
        let ask = OffsetCommitParams { supports_group_not_found: knows, ..ask };
        assert_eq!(bench.commit(ask), expected);
        assert_eq!(bench.commit(in_transaction(commit_as("a", -1, 1))), "ok");
        bench.call(end_transaction(true));
        assert_eq!(bench.offsets(), ["t-0=1"]);
    }
}
